//! Produce requests of one batch each.

use ringmain_wire::batch::BatchBuilder;
use ringmain_wire::ids::{PartitionIndex, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{ProducePart, ProduceRequest, ProduceResponse};

use super::{damaged, error_name, has_moved, take_response};
use crate::target::numbering::Numbering;
use crate::target::{Parsed, Partition, ProduceOptions, Producer, ProtocolError, Records, Response};

/// How long a broker may wait for replicas.
const TIMEOUT_MS: u32 = 30_000;
/// Maximum overhead of a record in a batch, beyond its key and value.
const RECORD_OVERHEAD_BYTES: usize = 32;

pub(super) struct ProduceRequests {
    options: ProduceOptions,
    topics: Vec<TopicId>,
    /// Set for an idempotent producer.
    numbering: Option<Numbering>,
    /// Whether a batch that belongs on another node is resent there instead of counted as rejected.
    follows_leaders: bool,
}

impl ProduceRequests {
    pub(super) fn new(
        options: ProduceOptions,
        topics: Vec<TopicId>,
        numbering: Option<Numbering>,
        follows_leaders: bool,
    ) -> Self {
        Self { options, topics, numbering, follows_leaders }
    }
}

impl Producer for ProduceRequests {
    fn encode(&mut self, request: u32, partition: Partition, records: &Records, out: &mut Vec<u8>) {
        let records_bytes =
            records.payload_bytes() + records.header_bytes() + records.len() * RECORD_OVERHEAD_BYTES;
        let mut batch = BatchBuilder::with_capacity(self.options.codec, records_bytes);
        if let Some(numbering) = &mut self.numbering {
            numbering.number(&mut batch, request, partition, records.len());
        }
        records.append_to(&mut batch);
        let batch = batch.finish().expect("a request has records, and is of bounded length");
        let length = u32::try_from(batch.len()).expect("batches are bounded");
        let part = ProducePart {
            topic: self.topics[partition.topic as usize],
            partition: PartitionIndex(partition.index),
            length,
        };
        let body =
            ProduceRequest { acks: self.options.acks.number(), timeout_ms: TIMEOUT_MS, parts: vec![part] };
        out.extend_from_slice(&frame::encode(Api::Produce.number(), false, 0, request, &body, length));
        out.extend_from_slice(&batch);
    }

    fn parse(&mut self, bytes: &[u8], _out: &mut Vec<u8>) -> Result<Parsed, ProtocolError> {
        let Some((response, length)) = take_response(bytes, Api::Produce)? else {
            return Ok(Parsed { length: 0, response: None });
        };
        let error = match response.header.error {
            0 => {
                let body = frame::access::<ProduceResponse>(response.body).map_err(damaged)?;
                let part =
                    body.parts.first().ok_or_else(|| ProtocolError::new("a produce answer without parts"))?;
                part.error.to_native()
            }
            error => error,
        };
        if self.follows_leaders && has_moved(error) {
            return Err(ProtocolError::moved(format!("a batch was refused with {}", error_name(error))));
        }
        // A resent batch may have been stored long before. Without resending, a duplicate counts as a rejection.
        let is_stored = error == 0 || self.follows_leaders && error == ErrorCode::DuplicateSequence.number();
        let refused = (!is_stored).then(|| error_name(error));
        let request = response.header.correlation;
        if let (Some(_), Some(numbering)) = (&refused, &mut self.numbering) {
            numbering.handle_refused(request);
        }
        Ok(Parsed { length, response: Some(Response { request, refused }) })
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::Codec;
    use ringmain_wire::native::messages::ProducedPart;

    use super::*;
    use crate::target::Acks;

    /// Returns the reason that the batch was rejected, if it was.
    fn responded(error: ErrorCode, follows_leaders: bool) -> Result<Option<String>, ProtocolError> {
        let options = ProduceOptions { acks: Acks::All, codec: Codec::None, replicas: None };
        let mut requests = ProduceRequests::new(options, Vec::new(), None, follows_leaders);
        let part = ProducedPart { error: error.number(), ..ProducedPart::default() };
        let body = ProduceResponse { parts: vec![part] };
        let response = frame::encode(Api::Produce.number(), true, 0, 0, &body, 0);
        let responded = requests.parse(&response, &mut Vec::new())?;
        Ok(responded.response.unwrap().refused)
    }

    #[test]
    fn what_another_node_has_to_take_is_refused_only_where_nobody_looks_for_it() {
        assert!(responded(ErrorCode::NotLeader, true).unwrap_err().has_moved());
        let refused = ErrorCode::NotLeader.name().to_owned();
        assert_eq!(responded(ErrorCode::NotLeader, false), Ok(Some(refused)));
        assert_eq!(responded(ErrorCode::DuplicateSequence, true), Ok(None));
        let refused = ErrorCode::DuplicateSequence.name().to_owned();
        assert_eq!(
            responded(ErrorCode::DuplicateSequence, false),
            Ok(Some(refused)),
            "nothing is sent twice"
        );
    }
}
