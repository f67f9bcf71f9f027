//! Encodes Kafka produce requests and parses their responses.

use std::sync::Arc;

use ringmain_wire::batch::{BatchBuilder, Codec};

use super::super::numbering::Numbering;
use super::super::{Acks, Answer, Answered, Partition, Producer, ProtocolError, Records};
use super::error_code;
use super::message::{self, PRODUCE, encode_request, put_length, put_null_string, put_string};

/// How long the broker may wait for replicas.
const TIMEOUT_MS: i32 = 30_000;
/// Space reserved per record in addition to its key and value.
const RECORD_HEAD_BYTES: usize = 24;

/// A producer connection. It is idempotent if `numbering` is set.
#[derive(Debug)]
pub(super) struct KafkaProducer {
    topics: Arc<[String]>,
    acks: Acks,
    codec: Codec,
    numbering: Option<Numbering>,
}

impl KafkaProducer {
    pub(super) fn new(topics: Arc<[String]>, acks: Acks, codec: Codec, numbering: Option<Numbering>) -> Self {
        Self { topics, acks, codec, numbering }
    }

    fn build_batch(&mut self, request: u32, partition: Partition, records: &Records) -> bytes::Bytes {
        let records_bytes =
            records.payload_bytes() + records.header_bytes() + records.len() * RECORD_HEAD_BYTES;
        let mut batch = BatchBuilder::with_capacity(self.codec, records_bytes);
        if let Some(numbering) = &mut self.numbering {
            numbering.number(&mut batch, request, partition, records.len());
        }
        records.append_to(&mut batch);
        batch.finish().expect("a request has at least one record and less than 2 GiB")
    }
}

impl Producer for KafkaProducer {
    fn encode(&mut self, request: u32, partition: Partition, records: &Records, out: &mut Vec<u8>) {
        let batch = self.build_batch(request, partition, records);
        encode_request(PRODUCE, request, out, |out| {
            put_null_string(out); // no transaction
            out.extend(i16::from(self.acks.number()).to_be_bytes());
            out.extend(TIMEOUT_MS.to_be_bytes());
            put_length(out, 1);
            put_string(out, &self.topics[partition.topic as usize]);
            put_length(out, 1);
            out.extend(partition.index.to_be_bytes());
            put_length(out, batch.len());
            out.extend_from_slice(&batch);
        });
    }

    fn parse(&mut self, bytes: &[u8], _out: &mut Vec<u8>) -> Result<Answered, ProtocolError> {
        let Some(message::Answer { correlation, mut fields, length }) = message::Answer::split(bytes)? else {
            return Ok(Answered { length: 0, answer: None });
        };
        fields.one_element()?;
        let _topic = fields.string()?;
        fields.one_element()?;
        let _partition = fields.i32()?;
        let code = fields.i16()?;
        let refused = (code != error_code::NONE).then(|| error_code::name(code));
        if let (Some(_), Some(numbering)) = (&refused, &mut self.numbering) {
            numbering.handle_refused(correlation);
        }
        Ok(Answered { length, answer: Some(Answer { request: correlation, refused }) })
    }
}
