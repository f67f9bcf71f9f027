//! The native Fetch and IncrementalFetch APIs. The batches follow the response body, in the order of the parts.

use core::time::Duration;

use ringmain_node::data::fetch_session::FetchSession;
use ringmain_node::data::fetch_watches::SessionChange;
use ringmain_node::data::{FetchPart, FetchRequest, FetchedPart};
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::requests::PARTS_MAX;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Isolation;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::fetch_session::{IncrementalFetchRequest, IncrementalFetchResponse};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::frame::{self, Frame};
use ringmain_wire::native::messages::{
    FetchRequest as NativeRequest, FetchResponse, FetchedPart as NativePart,
};

use super::NativeHeader;
use super::decode;
use super::refuse;
use super::registry::apis;
use super::response::response_context;

apis! {
    Fetch => Named, ReadOnly, |host, call| native_fetch(host, call.now.mono, call.from, call.frame, call.effects);
    IncrementalFetch => Named, ReadOnly, |host, call| native_fetch(host, call.now.mono, call.from, call.frame, call.effects);
}

fn native_fetch(
    host: &mut ShardHost,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    if !host.clients.can_fetch(from.connection) {
        return Flow::Wait;
    }
    let is_incremental = frame.header.api == Api::IncrementalFetch.number();
    let request = if is_incremental {
        decode(&mut host.clients, from, frame)
    } else {
        decode::<NativeRequest>(&mut host.clients, from, frame)
            .map(|fetch| IncrementalFetchRequest { fetch, ..Default::default() })
    };
    let Some(IncrementalFetchRequest { is_first, fetch: request, removed }) = request else {
        return Flow::Next;
    };
    if request.parts.is_empty() && !is_incremental || request.parts.len() >= PARTS_MAX {
        let problem = "a fetch has 1 to 131,071 parts";
        let header = frame.header;
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::InvalidRequest, problem);
        return Flow::Next;
    }
    let Some(quota_bytes) = host.admit_fetch(now, from.connection) else { return Flow::Wait };
    let parts = request.parts.into_iter().map(|part| FetchPart {
        partition: PartitionId::new(part.topic, part.partition),
        offset: part.offset,
        bytes_max: part.bytes_max,
        leader_epoch: part.leader_epoch,
        from_leader: false,
        isolation: Isolation::Committed,
    });
    let request = FetchRequest {
        wait_max: Duration::from_millis(u64::from(request.wait_ms_max)),
        bytes_min: request.bytes_min as usize,
        bytes_max: quota_bytes.min(request.bytes_max as usize),
        parts: parts.collect(),
        is_incremental,
    };
    if is_incremental {
        let parts = &request.parts;
        let change = if is_first {
            SessionChange::Open(parts)
        } else {
            SessionChange::Update { parts, removed: &removed }
        };
        if host.change_fetch_session(from.connection, change).is_none() {
            return super::reply(&mut host.clients, from, frame, &IncrementalFetchResponse::default());
        }
    }
    host.fetch(now, from, response_context(NativeHeader::of(frame)), request, effects)
}

pub(super) fn encode_response(
    header: NativeHeader,
    mut parts: Vec<(FetchedPart, Vec<Segment>)>,
    session: Option<&FetchSession>,
) -> Vec<Segment> {
    let native = |(part, _): &(FetchedPart, _)| NativePart {
        error: part.error.map_or(0, |reason| code_of(reason).number()),
        high_watermark: part.high_watermark,
        log_start: part.log_start,
        length: u32::try_from(part.bytes).expect("answers are bounded far below 4 GiB"),
    };

    let payload: usize = parts.iter().map(|(part, _)| part.bytes).sum();
    let payload = u32::try_from(payload).expect("answers are bounded far below 4 GiB");
    let (NativeHeader { api, correlation }, results) = (header, parts.iter().map(native));
    let head = match session.filter(|_| api == Api::IncrementalFetch.number()) {
        Some(session) => {
            let (has_session, parts) =
                (!session.has_ended(), session.reported().iter().copied().zip(results).collect());
            frame::encode(
                api,
                true,
                0,
                correlation,
                &IncrementalFetchResponse { has_session, parts },
                payload,
            )
        }
        None => {
            frame::encode(api, true, 0, correlation, &FetchResponse { parts: results.collect() }, payload)
        }
    };
    let mut segments = Vec::with_capacity(1 + parts.iter().map(|(_, batches)| batches.len()).sum::<usize>());
    segments.push(Segment::made(head));
    parts.iter_mut().for_each(|(_, batches)| segments.append(batches));
    segments
}
