//! What a broker asks of the records of a batch, in one pass over them.

use super::{BatchError, Record, RecordReader};
use crate::ids::TimestampMs;

/// Reads over the records of one batch after the other. Those that are not compressed are read where they lie; the others in
/// memory that is used again.
#[derive(Debug, Default)]
pub struct RecordCheck {
    decompressed: Vec<u8>,
    /// Of the last batch.
    decompressed_bytes: usize,
}

/// What a record says that a topic may have a rule for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFacts {
    /// Its place in the batch, from 0.
    pub place: u32,
    /// Its offset minus that of the batch: its place too, where its producer counts as it should.
    pub offset_delta: u32,
    /// The time that its producer gave it.
    pub timestamp: TimestampMs,
    /// Whether it has a key.
    pub has_key: bool,
}

/// Memory that is kept for the next batch. Few have more, and those take long enough to decompress that a new buffer is
/// nothing beside it.
const KEPT_BYTES_MAX: usize = 1 << 20;

impl RecordCheck {
    /// Proves that a batch has exactly the records that its header says, every one of which can be read, and shows them to
    /// `visit`. Gives the newest time among them; `i64::MIN` without records.
    ///
    /// # Errors
    /// Those of [`RecordReader`] and its records.
    pub fn check(
        &mut self,
        batch: &[u8],
        decompressed_bytes_max: usize,
        mut visit: impl FnMut(RecordFacts),
    ) -> Result<TimestampMs, BatchError> {
        self.check_whole(batch, decompressed_bytes_max, |facts, _| visit(facts))
    }

    /// The same for who wants to see the records themselves.
    ///
    /// # Errors
    /// The same.
    pub fn check_whole(
        &mut self,
        batch: &[u8],
        decompressed_bytes_max: usize,
        mut visit: impl FnMut(RecordFacts, &Record<'_>),
    ) -> Result<TimestampMs, BatchError> {
        let reader = RecordReader::in_buffer(batch, decompressed_bytes_max, &mut self.decompressed);
        let checked = reader.and_then(|reader| {
            let base_offset = reader.header().base_offset.get();
            let mut newest = TimestampMs(i64::MIN);
            for (record, place) in reader.records().zip(0..) {
                let record = record?;
                newest = newest.max(record.timestamp);
                let facts = RecordFacts {
                    place,
                    offset_delta: (record.offset.get() - base_offset) as u32,
                    timestamp: record.timestamp,
                    has_key: record.key.is_some(),
                };
                visit(facts, &record);
            }
            Ok(newest)
        });
        self.decompressed_bytes = self.decompressed.len();
        if self.decompressed.capacity() > KEPT_BYTES_MAX {
            self.decompressed = Vec::new();
        }
        checked
    }

    /// What the records of the last batch had to be decompressed to; 0 where they were not.
    pub const fn decompressed_bytes(&self) -> usize {
        self.decompressed_bytes
    }
}
