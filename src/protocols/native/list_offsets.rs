//! The native ListOffsets API.

use bytes::Bytes;
use ringmain_node::data::list_offsets::Listed;
use ringmain_node::data::{OffsetFound, OffsetLookup, Position};
use ringmain_node::host::ShardHost;
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Isolation;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::messages::{
    ListOffsetsRequest, ListOffsetsResponse, ListedOffset, TIMESTAMP_END, TIMESTAMP_KNOWN_END,
    TIMESTAMP_START,
};

use super::NativeHeader;
use super::decode;
use super::refuse;
use super::registry::apis;
use super::response::response_context;

apis! {
    ListOffsets => Named, ReadOnly, |host, call| native_list_offsets(host, call.from, call.frame, call.effects);
}

/// Maximum number of partitions per request.
const PARTS_MAX: usize = 256;

fn native_list_offsets(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<ListOffsetsRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if request.parts.is_empty() || request.parts.len() > PARTS_MAX {
        let problem = "a list-offsets request has 1 to 256 parts";
        let header = frame.header;
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::InvalidRequest, problem);
        return Flow::Next;
    }
    let wanted = request.parts.into_iter().map(|part| OffsetLookup {
        isolation: Isolation::Committed,
        partition: PartitionId::new(part.topic, part.partition),
        leader_epoch: LeaderEpoch(-1),
        position: match part.timestamp {
            TIMESTAMP_END => Position::End,
            TIMESTAMP_START => Position::Start,
            TIMESTAMP_KNOWN_END => Position::KnownEnd,
            time => Position::Time(time),
        },
    });
    host.list_offsets(from, response_context(NativeHeader::of(frame)), wanted.collect(), effects)
}

pub(super) fn encode_response(header: NativeHeader, parts: Vec<Listed>) -> Bytes {
    let part = |listed: Listed| match listed {
        Ok(OffsetFound { offset, timestamp, leader_epoch }) => {
            ListedOffset { error: 0, offset, timestamp, leader_epoch }
        }
        Err(reason) => ListedOffset {
            error: code_of(reason).number(),
            offset: Offset(-1),
            timestamp: TimestampMs(-1),
            leader_epoch: LeaderEpoch(-1),
        },
    };
    header.encode(&ListOffsetsResponse { parts: parts.into_iter().map(part).collect() })
}
