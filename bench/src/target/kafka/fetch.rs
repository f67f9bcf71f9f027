//! Consumes from Kafka with consecutive long polls, each covering all partitions of a connection. In a fetch session (KIP-227), a request
//! names only those whose position has changed.

use std::sync::Arc;

use ringmain_wire::batch::{self, BatchError, Batches, RecordReader};
use ringmain_wire::ids::Offset;
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData};
use ringmain_wire::kafka::{ErrorCode, Records};

use super::super::{Consumer, FULL_FETCH_PARTITIONS_MAX, Partition, ProtocolError};
use super::frames;

/// The defaults of Kafka's own consumer.
const WAIT_MS_MAX: i32 = 500;
const BYTES_MIN: i32 = 1;
const BYTES_MAX: i32 = 50 * 1024 * 1024;
const PARTITION_BYTES_MAX: i32 = 1024 * 1024;
/// Maximum decompressed size of a batch.
const DECOMPRESSED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A consumer connection with one request in flight.
#[derive(Debug)]
pub(super) struct KafkaConsumer {
    topics: Arc<[String]>,
    /// The next offset of each partition, sorted by partition.
    positions: Vec<(Partition, Offset)>,
    /// The positions that the next request names, in the order in which the broker should fill its response.
    named: Vec<(Partition, Offset)>,
    /// 0 without a session.
    session_id: i32,
    session_epoch: i32,
    requests: u32,
}

impl KafkaConsumer {
    /// Reads `partitions` from their first record.
    pub(super) fn new(topics: Arc<[String]>, partitions: &[Partition]) -> Self {
        let mut positions: Vec<_> = partitions.iter().map(|&partition| (partition, Offset::ZERO)).collect();
        positions.sort_unstable();
        Self { topics, positions, named: Vec::new(), session_id: 0, session_epoch: 0, requests: 0 }
    }

    fn send_request(&mut self, out: &mut Vec<u8>) {
        if self.session_id == 0 {
            self.session_epoch = if self.positions.len() > FULL_FETCH_PARTITIONS_MAX { 0 } else { -1 };
            self.named.clone_from(&self.positions);
            // Rotate the partitions, so that none starves when responses are full.
            self.named.rotate_left(self.requests as usize % self.positions.len());
        } else {
            self.session_epoch = self.session_epoch.checked_add(1).unwrap_or(1);
        }
        self.requests = self.requests.wrapping_add(1);
        let partition = |(partition, position): &(Partition, Offset)| FetchPartition {
            partition: partition.index.cast_signed(),
            fetch_offset: position.get(),
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..Default::default()
        };
        let topics = self.named.chunk_by(|(one, _), (next, _)| one.topic == next.topic);
        let topics = topics.map(|positions| FetchTopic {
            topic: &self.topics[positions[0].0.topic as usize],
            partitions: positions.iter().map(partition).collect(),
            ..Default::default()
        });
        // The defaults ask for uncommitted records too.
        let fetch = FetchRequest {
            max_wait_ms: WAIT_MS_MAX,
            min_bytes: BYTES_MIN,
            max_bytes: BYTES_MAX,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            topics: topics.collect(),
            ..Default::default()
        };
        frames::encode(&fetch, self.requests, None, out);
        self.named.clear();
    }

    /// Returns a partition's index in `positions`.
    fn position_of(&self, topic: &str, index: i32) -> Option<usize> {
        let (_, topic) = self.topics.iter().zip(0..).find(|(name, _)| *name == topic)?;
        let wanted = Partition { topic, index: index.try_into().ok()? };
        self.positions.binary_search_by_key(&wanted, |&(partition, _)| partition).ok()
    }

    /// Reads one partition of a response.
    fn take_partition(
        &mut self,
        topic: &str,
        data: &PartitionData<'_>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<(), ProtocolError> {
        let &PartitionData { partition_index: index, error_code: code, records, .. } = data;
        if code != ErrorCode::None {
            return Err(ProtocolError::new(format!("{code} for partition {index} of topic {topic}")));
        }
        let Records::Within(records) = records else { unreachable!("decoded messages hold their records") };
        if records.is_empty() {
            return Ok(());
        }
        let slot = self.position_of(topic, index).ok_or_else(|| {
            ProtocolError::new(format!("partition {index} of topic {topic} was not asked for"))
        })?;
        let (partition, position) = &mut self.positions[slot];
        *position = take_batches(records, *position, |value| take(*partition, value))?;
        self.named.push((*partition, *position));
        Ok(())
    }
}

impl Consumer for KafkaConsumer {
    fn start(&mut self, out: &mut Vec<u8>) {
        self.session_id = 0;
        self.send_request(out);
    }

    fn parse(
        &mut self,
        bytes: &[u8],
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let Some((frame, length)) = frames::split(bytes)? else { return Ok(0) };
        let (_, response) = frames::decode::<FetchResponse<'_>>(frame)?;
        self.session_id = match response.error_code {
            ErrorCode::None => response.session_id,
            ErrorCode::FetchSessionIdNotFound if self.session_id != 0 => 0,
            code => return Err(ProtocolError::new(format!("{code} for a fetch"))),
        };
        for topic in &response.responses {
            for data in &topic.partitions {
                self.take_partition(&topic.topic, data, take)?;
            }
        }
        self.send_request(out);
        Ok(length)
    }
}

/// Passes the values of all records from `position` onwards to `take`, and returns the next offset.
fn take_batches(
    records: &[u8],
    position: Offset,
    mut take: impl FnMut(&[u8]),
) -> Result<Offset, ProtocolError> {
    let malformed = |error: BatchError| ProtocolError::new(format!("a batch: {error}"));
    let mut next = position;
    for batch in Batches::new(records) {
        let (header, batch) = match batch {
            Ok(batch) => batch,
            // The broker truncates its response at a byte limit; the next fetch returns the rest.
            Err(BatchError::Truncated { .. }) if next > position => break,
            Err(error) => return Err(malformed(error)),
        };
        batch::check(batch).map_err(malformed)?;
        if !header.is_control() {
            for record in &RecordReader::new(batch, DECOMPRESSED_BYTES_MAX).map_err(malformed)? {
                let record = record.map_err(malformed)?;
                if record.offset >= next {
                    take(record.value.unwrap_or_default());
                }
            }
        }
        next = next.max(header.next_offset());
    }
    Ok(next)
}
