//! Encodes Kafka produce requests and parses their responses.

use std::sync::Arc;

use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::{self, ErrorCode};

use super::super::numbering::Numbering;
use super::super::{Acks, Parsed, Partition, Producer, ProtocolError, Records, Response};
use super::frames::{self, only};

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
        let length = u32::try_from(batch.len()).expect("a batch is smaller than 2 GiB");
        let data = PartitionProduceData {
            index: partition.index.cast_signed(),
            records: kafka::Records::Apart(length),
        };
        let name = &self.topics[partition.topic as usize];
        let produce = ProduceRequest {
            transactional_id: None,
            acks: self.acks.number().into(),
            timeout_ms: TIMEOUT_MS,
            topic_data: TopicProduceData { name, partition_data: data.into(), ..Default::default() }.into(),
        };
        frames::encode(&produce, request, Some(batch), out);
    }

    fn parse(&mut self, bytes: &[u8], _out: &mut Vec<u8>) -> Result<Parsed, ProtocolError> {
        let Some((frame, length)) = frames::split(bytes)? else {
            return Ok(Parsed { length: 0, response: None });
        };
        let (correlation, response) = frames::decode::<ProduceResponse<'_>>(frame)?;
        let code = only(&only(&response.responses)?.partition_responses)?.error_code;
        let refused = (code != ErrorCode::None).then(|| code.name().to_owned());
        if let (Some(_), Some(numbering)) = (&refused, &mut self.numbering) {
            numbering.handle_refused(correlation);
        }
        Ok(Parsed { length, response: Some(Response { request: correlation, refused }) })
    }
}
