//! Validates the records of a batch for a broker, in a single pass.

use super::{BatchError, Record, RecordReader};
use crate::ids::TimestampMs;

/// Validates the records of one batch after another. Uncompressed records are read in place, and compressed ones in a reused buffer.
#[derive(Debug, Default)]
pub struct RecordCheck {
    decompressed: Vec<u8>,
    /// The decompressed size of the last batch.
    decompressed_bytes: usize,
}

/// The properties of a record that a topic's rules may restrict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFacts {
    /// The record's index in the batch, from 0.
    pub position: u32,
    /// The record's offset minus the base offset. Equals its index if the producer numbers records correctly.
    pub offset_delta: u32,
    /// The time that its producer gave it.
    pub timestamp: TimestampMs,
    /// Whether it has a key.
    pub has_key: bool,
}

/// Maximum buffer size kept for the next batch. Few batches need more, and for those an allocation is negligible next to decompression.
const KEPT_BYTES_MAX: usize = 1 << 20;

impl RecordCheck {
    /// Verifies that a batch has exactly the records that its header declares and that all are readable, and passes each to `visit`.
    /// Returns their newest timestamp, or `i64::MIN` without records.
    ///
    /// # Errors
    /// Returns the errors of [`RecordReader`] and its records.
    pub fn check(
        &mut self,
        batch: &[u8],
        decompressed_bytes_max: usize,
        mut visit: impl FnMut(RecordFacts),
    ) -> Result<TimestampMs, BatchError> {
        self.check_whole(batch, decompressed_bytes_max, |facts, _| visit(facts))
    }

    /// Like `check`, but also passes each record itself to `visit`.
    ///
    /// # Errors
    /// Returns the same errors as `check`.
    pub fn check_whole(
        &mut self,
        batch: &[u8],
        decompressed_bytes_max: usize,
        mut visit: impl FnMut(RecordFacts, &Record<'_>),
    ) -> Result<TimestampMs, BatchError> {
        let reader = RecordReader::in_buffer(batch, decompressed_bytes_max, &mut self.decompressed);
        let checked = reader.and_then(|reader| {
            let base_offset = reader.header().base_offset.get();
            let (mut newest, mut position) = (TimestampMs(i64::MIN), 0);
            for record in reader.records() {
                let record = record?;
                newest = newest.max(record.timestamp);
                let facts = RecordFacts {
                    position,
                    offset_delta: (record.offset.get() - base_offset) as u32,
                    timestamp: record.timestamp,
                    has_key: record.key.is_some(),
                };
                visit(facts, &record);
                position += 1;
            }
            Ok(newest)
        });
        self.decompressed_bytes = self.decompressed.len();
        if self.decompressed.capacity() > KEPT_BYTES_MAX {
            self.decompressed = Vec::new();
        }
        checked
    }

    /// Returns the decompressed size of the last batch's records, or 0 if they were not compressed.
    pub const fn decompressed_bytes(&self) -> usize {
        self.decompressed_bytes
    }
}
