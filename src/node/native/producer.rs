//! InitProducer: ids for idempotent producers.

use bytes::Bytes;
use ringmain_access::permissions::{ANY, Operation, Resource};
use ringmain_metadata::controller::Refusal;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{ProducerEpoch, ProducerId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, Frame};
use ringmain_wire::native::messages::{InitProducerRequest, InitProducerResponse};

use super::Form;
use crate::host::ShardHost;
use crate::host::dispatch::Flow;
use crate::host::mail::Mail;
use crate::host::permissions::words;
use crate::host::requester::Requester;

impl ShardHost {
    pub(super) fn native_init_producer(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(request) = self.decode::<InitProducerRequest>(from, frame) else { return Flow::Next };
        if request.transactional_id.is_some() {
            let problem =
                "this request gives ids to producers without transactions; leave the transactional id out";
            self.refuse(from, frame.header.api, frame.header.correlation, ErrorCode::Unsupported, problem);
            return Flow::Next;
        }
        if !self.permits_producer(from, &Api::InitProducer) {
            let words = words(from, Operation::Write, Resource::topic(ANY));
            self.refuse(from, frame.header.api, frame.header.correlation, ErrorCode::Unsupported, &words);
            return Flow::Next;
        }
        self.init_producer(from, Form::of(frame).into(), effects)
    }
}

impl Form {
    pub(crate) fn producer(self, producer: Result<ProducerId, &Refusal>) -> Bytes {
        match producer {
            Ok(producer) => self.encode(&InitProducerResponse { producer, epoch: ProducerEpoch(0) }),
            Err(refusal) => self.refuse(refusal),
        }
    }
}
