//! Consumes from Kafka with consecutive long polls, each covering all partitions of a connection.

use std::sync::Arc;

use ringmain_wire::batch::{self, BatchError, Batches, RecordReader};
use ringmain_wire::ids::Offset;

use super::super::{Consumer, Partition, ProtocolError};
use super::error_code;
use super::message::{Answer, FETCH, Fields, encode_request, put_length, put_string};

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
    /// The next offset of each partition, in the order in which the broker should fill its response.
    positions: Vec<(Partition, Offset)>,
    requests: u32,
}

impl KafkaConsumer {
    /// Reads `partitions` from their first record.
    pub(super) fn new(topics: Arc<[String]>, partitions: &[Partition]) -> Self {
        let positions = partitions.iter().map(|&partition| (partition, Offset::ZERO)).collect();
        Self { topics, positions, requests: 0 }
    }

    fn ask(&mut self, out: &mut Vec<u8>) {
        self.requests = self.requests.wrapping_add(1);
        encode_request(FETCH, self.requests, out, |out| {
            out.extend((-1_i32).to_be_bytes()); // no replica
            out.extend(WAIT_MS_MAX.to_be_bytes());
            out.extend(BYTES_MIN.to_be_bytes());
            out.extend(BYTES_MAX.to_be_bytes());
            out.push(0); // uncommitted records too
            out.extend(0_i32.to_be_bytes()); // no session
            out.extend((-1_i32).to_be_bytes());
            let topics = || self.positions.chunk_by(|(one, _), (next, _)| one.topic == next.topic);
            put_length(out, topics().count());
            for partitions in topics() {
                put_string(out, &self.topics[partitions[0].0.topic as usize]);
                put_length(out, partitions.len());
                for (partition, position) in partitions {
                    out.extend(partition.index.to_be_bytes());
                    out.extend((-1_i32).to_be_bytes()); // any leader epoch
                    out.extend(position.get().to_be_bytes());
                    out.extend((-1_i64).to_be_bytes()); // no log start, as we are no replica
                    out.extend(PARTITION_BYTES_MAX.to_be_bytes());
                }
            }
            put_length(out, 0);
            put_string(out, ""); // no rack
        });
    }

    /// Returns a partition's index in `positions`. Tries `expected` first, because brokers respond in request order.
    fn place_of(&self, topic: &str, index: i32, expected: usize) -> Option<usize> {
        let is_there = |&slot: &usize| {
            self.positions.get(slot).is_some_and(|(partition, _)| {
                i64::from(partition.index) == i64::from(index)
                    && self.topics[partition.topic as usize] == topic
            })
        };
        Some(expected).filter(is_there).or_else(|| (0..self.positions.len()).find(is_there))
    }

    /// Reads one partition of a response. `expected` is its likely index in `positions`.
    fn take_partition(
        &mut self,
        topic: &str,
        expected: usize,
        fields: &mut Fields<'_>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<(), ProtocolError> {
        let index = fields.i32()?;
        let code = fields.i16()?;
        let _high_watermark = fields.i64()?;
        let _last_stable_offset = fields.i64()?;
        let _log_start = fields.i64()?;
        for _aborted_transaction in 0..fields.elements()? {
            let _producer = fields.i64()?;
            let _first_offset = fields.i64()?;
        }
        let _preferred_replica = fields.i32()?;
        let records = fields.bytes()?;
        if code != error_code::NONE {
            let name = error_code::name(code);
            return Err(ProtocolError::new(format!("{name} for partition {index} of topic {topic}")));
        }
        let slot = self.place_of(topic, index, expected).ok_or_else(|| {
            ProtocolError::new(format!("partition {index} of topic {topic} was not asked for"))
        })?;
        let (partition, position) = &mut self.positions[slot];
        *position = take_batches(records, *position, |value| take(*partition, value))?;
        Ok(())
    }
}

impl Consumer for KafkaConsumer {
    fn start(&mut self, out: &mut Vec<u8>) {
        self.ask(out);
    }

    fn parse(
        &mut self,
        bytes: &[u8],
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let Some(Answer { mut fields, length, .. }) = Answer::split(bytes)? else { return Ok(0) };
        let _throttle_ms = fields.i32()?;
        let code = fields.i16()?;
        if code != error_code::NONE {
            return Err(ProtocolError::new(format!("{} for a fetch", error_code::name(code))));
        }
        let _session = fields.i32()?;
        let mut slots = 0..;
        for _topic in 0..fields.elements()? {
            let topic = fields.string()?;
            for (_partition, slot) in (0..fields.elements()?).zip(&mut slots) {
                self.take_partition(topic, slot, &mut fields, take)?;
            }
        }
        // Rotate the partitions, so that none starves when responses are full.
        self.positions.rotate_left(1);
        self.ask(out);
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
