//! The InitProducer API: allocates IDs for idempotent producers.

use bytes::Bytes;
use ringmain_access::permissions::{ANY, Operation, Resource};
use ringmain_metadata::controller::Refusal;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::permissions::message;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{ProducerEpoch, ProducerId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, Frame};
use ringmain_wire::native::messages::{InitProducerRequest, InitProducerResponse};

use super::NativeHeader;
use super::decode;
use super::refuse;
use super::registry::apis;
use super::response::response_context;

apis! {
    InitProducer => Named, Traffic, |host, call| native_init_producer(host, call.from, call.frame, call.effects);
}

fn native_init_producer(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<InitProducerRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if request.transactional_id.is_some() {
        let problem =
            "this request gives ids to producers without transactions; leave the transactional id out";
        refuse(
            &mut host.clients,
            from,
            frame.header.api,
            frame.header.correlation,
            ErrorCode::Unsupported,
            problem,
        );
        return Flow::Next;
    }
    if !host.authorizer().permits_producer(from, &Api::InitProducer) {
        let message = message(from, Operation::Write, Resource::topic(ANY));
        refuse(
            &mut host.clients,
            from,
            frame.header.api,
            frame.header.correlation,
            ErrorCode::Unsupported,
            &message,
        );
        return Flow::Next;
    }
    host.init_producer(from, response_context(NativeHeader::of(frame)), effects)
}

pub(super) fn encode_response(header: NativeHeader, producer: Result<ProducerId, &Refusal>) -> Bytes {
    match producer {
        Ok(producer) => header.encode(&InitProducerResponse { producer, epoch: ProducerEpoch(0) }),
        Err(refusal) => super::encode_refusal(header, refusal),
    }
}
