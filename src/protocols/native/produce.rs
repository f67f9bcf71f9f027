//! The native Produce API. The payload holds the batches, concatenated.

use ringmain_access::permissions::Operation;
use ringmain_metadata::controller::Refusal;
use ringmain_node::data::permissions::refuse_records;
use ringmain_node::data::{Acks, Order, PartError, ProducePart, ProducedPart};
use ringmain_node::host::ShardHost;
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::requests::PARTS_MAX;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Appended;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Frame};
use ringmain_wire::native::messages::{
    ACKS_CHECK_ONLY, ArchivedProduceRequest, PRODUCE_PARTS_MAX, ProduceRequest, ProduceResponse,
    ProducedPart as NativePart,
};

use super::NativeHeader;
use super::refuse;
use super::refuse_body;
use super::registry::apis;
use super::response::response_context;

apis! {
    Produce => Named, Traffic, |host, call| native_produce(host, call.now, call.from, call.frame, call.effects);
    ProduceToLeader => Named, Traffic, |host, call| native_produce(host, call.now, call.from, call.frame, call.effects);
}

const _: () = assert!(PRODUCE_PARTS_MAX <= PARTS_MAX);

fn native_produce(
    host: &mut ShardHost,
    now: Now,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let request = match frame::access::<ProduceRequest>(frame.body) {
        Ok(request) => request,
        Err(error) => {
            refuse_body(&mut host.clients, from, frame, error);
            return Flow::Next;
        }
    };
    if request.acks == ACKS_CHECK_ONLY {
        let response = match write_authorization_error(host.authorizer(), from, request) {
            Some(refusal) => super::encode_refusal(NativeHeader::of(frame), &refusal),
            None => NativeHeader::of(frame).encode(&ProduceResponse::default()),
        };
        host.clients.respond_immediately(from.connection, response);
        return Flow::Next;
    }
    let acks = match check_request(request, frame.payload) {
        Ok(acks) => acks,
        Err((code, problem)) => {
            refuse(&mut host.clients, from, frame.header.api, frame.header.correlation, code, problem);
            return Flow::Next;
        }
    };
    let parts = request.parts.iter().scan(frame.payload, |payload, part| {
        let (batch, rest) = payload.split_at(part.length.to_native() as usize);
        *payload = rest;
        let index = PartitionIndex(part.partition.0.to_native());
        let partition = PartitionId::new(TopicId(part.topic.0), index);
        Some(ProducePart { partition, order: Order::ByClient, sender: None, batch })
    });
    let flow = host.produce(now, from, Some(response_context(NativeHeader::of(frame))), acks, parts, effects);
    if flow == Flow::Next {
        host.charge_produced(now.mono, from.connection, frame.body.len() + frame.payload.len());
    }
    flow
}

pub(super) fn encode_response(header: NativeHeader, buffer: Vec<u8>, parts: &mut [ProducedPart]) -> Vec<u8> {
    let part = |part: &mut ProducedPart| match part.result {
        Ok(Appended { base_offset, log_start, duplicate }) => {
            NativePart { error: 0, base_offset, log_start, duplicate, message: None }
        }
        Err(PartError { reason, ref mut message, .. }) => {
            let nowhere = Offset(-1);
            NativePart {
                error: code_of(reason).number(),
                base_offset: nowhere,
                log_start: nowhere,
                duplicate: false,
                message: message.take(),
            }
        }
    };
    match parts {
        [only] => header.encode_part_in(buffer, &part(only)),
        _ => header.encode_parts_in(buffer, &Vec::from_iter(parts.iter_mut().map(part)), 0),
    }
}

/// Returns an error unless the client may write to every topic that the request names.
fn write_authorization_error(
    authorizer: Authorizer<'_>,
    from: &Requester,
    request: &ArchivedProduceRequest,
) -> Option<Refusal> {
    request.parts.iter().find_map(|part| {
        let partition = PartitionId::new(TopicId(part.topic.0), PartitionIndex(part.partition.0.to_native()));
        if let Some(PartError { reason, message, .. }) =
            refuse_records(authorizer, from, &Api::Produce, Operation::Write, partition)
        {
            return Some(Refusal { reason, message: message.unwrap_or_else(|| reason.to_string()) });
        }
        let topic =
            authorizer.state.catalog.visible_topic_of(partition).filter(|topic| topic.is_internal())?;
        let message = format!("topic {:?} is internal; it can be read but not written to", topic.name);
        Some(Refusal { reason: Reason::InvalidTopicName, message })
    })
}

fn check_request(
    request: &ArchivedProduceRequest,
    payload: &[u8],
) -> Result<Acks, (ErrorCode, &'static str)> {
    let acks = match request.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => return Err((ErrorCode::InvalidRequest, "acks is 0, 1 or -1 (all)")),
    };
    if request.parts.is_empty() || request.parts.len() > PRODUCE_PARTS_MAX {
        return Err((ErrorCode::InvalidRequest, "a produce request has 1 to 256 batches"));
    }
    let lengths = request.parts.iter().map(|part| u64::from(part.length.to_native()));
    if lengths.sum::<u64>() != payload.len() as u64 {
        return Err((ErrorCode::MalformedRequest, "the batches' lengths do not add up to the payload"));
    }
    Ok(acks)
}
