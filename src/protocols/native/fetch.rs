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
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::fetch_session::{IncrementalFetchRequest, IncrementalFetchResponse};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::frame::{self, Frame};
use ringmain_wire::native::messages::{FetchRequest as NativeRequest, FetchedPart as NativePart};

use super::NativeHeader;
use super::refuse;
use super::refuse_body;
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
    let accessed = if is_incremental {
        let request = frame::access::<IncrementalFetchRequest>(frame.body);
        request.map(|request| (request.is_first, &request.fetch, &request.removed[..]))
    } else {
        frame::access::<NativeRequest>(frame.body).map(|fetch| (false, fetch, &[][..]))
    };
    let (is_first, request, removed) = match accessed {
        Ok(accessed) => accessed,
        Err(error) => {
            refuse_body(&mut host.clients, from, frame, error);
            return Flow::Next;
        }
    };
    if request.parts.is_empty() && !is_incremental || request.parts.len() >= PARTS_MAX {
        let problem = "a fetch has 1 to 131,071 parts";
        let header = frame.header;
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::InvalidRequest, problem);
        return Flow::Next;
    }
    let Some(quota_bytes) = host.admit_fetch(now, from.connection) else { return Flow::Wait };
    let mut parts = host.requests.spares.fetch_parts.take();
    parts.extend(request.parts.iter().map(|part| FetchPart {
        partition: PartitionId::new(TopicId(part.topic.0), PartitionIndex(part.partition.0.into())),
        offset: Offset(part.offset.0.into()),
        bytes_max: part.bytes_max.into(),
        leader_epoch: LeaderEpoch(part.leader_epoch.0.into()),
        from_leader: false,
        isolation: Isolation::Committed,
    }));
    let request = FetchRequest {
        wait_max: Duration::from_millis(request.wait_ms_max.to_native().into()),
        bytes_min: request.bytes_min.to_native() as usize,
        bytes_max: quota_bytes.min(request.bytes_max.to_native() as usize),
        parts,
        is_incremental,
    };
    if is_incremental {
        let removed =
            removed.iter().map(|it| PartitionId::new(TopicId(it.topic.0), PartitionIndex(it.index.0.into())));
        let (parts, removed) = (&request.parts, Vec::from_iter(removed));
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

/// Encodes what precedes the batches of a response.
pub(super) fn encode_head<'a>(
    header: NativeHeader,
    buffer: Vec<u8>,
    parts: &[(FetchedPart, Vec<Segment>)],
    session: impl FnOnce() -> Option<&'a FetchSession>,
) -> Vec<u8> {
    let native = |(part, _): &(FetchedPart, _)| NativePart {
        error: part.error.map_or(0, |reason| code_of(reason).number()),
        high_watermark: part.high_watermark,
        log_start: part.log_start,
        length: u32::try_from(part.bytes).expect("answers are bounded far below 4 GiB"),
    };

    let payload: usize = parts.iter().map(|(part, _)| part.bytes).sum();
    let payload = u32::try_from(payload).expect("answers are bounded far below 4 GiB");
    let results = parts.iter().map(native);
    match ((header.api == Api::IncrementalFetch.number()).then(session).flatten(), parts) {
        (Some(session), _) => {
            let (has_session, parts) =
                (!session.has_ended(), session.reported().iter().copied().zip(results).collect());
            header.encode_in(buffer, &IncrementalFetchResponse { has_session, parts }, payload)
        }
        (None, [only]) => header.encode_parts_in(buffer, &[native(only)], payload),
        (None, _) => header.encode_parts_in(buffer, &Vec::from_iter(results), payload),
    }
}
