//! Reads from a partition, hiding empty batches from consumers. Compaction leaves batches that only cover offsets, and a client that
//! receives nothing else would fetch the same offset forever.

use crate::reason::Reason;
use bytes::Bytes;
use ringmain_wire::batch::{BatchHeader, Batches, HEADER_BYTES, RecordReader};
use ringmain_wire::ids::Offset;

use super::tail::TailBatch;
use super::{Located, Partition};
use crate::compaction::DECOMPRESSED_BYTES_MAX;
use crate::encryption::last_record_offset;

impl Partition {
    /// Reads whole in-memory batches, from the one that contains `offset` up to the high watermark. Reads at most `bytes_max`, but at least
    /// one batch if `one_at_least` is set. Appends them to `batches` and returns their size.
    ///
    /// # Errors
    /// [`Reason::OffsetOutOfRange`] below the log start or above the high watermark.
    pub fn read(
        &self,
        offset: Offset,
        bytes_max: usize,
        one_at_least: bool,
        batches: &mut Vec<Bytes>,
    ) -> Result<usize, Reason> {
        self.check_readable(offset)?;
        Ok(take(self.committed(offset), bytes_max, one_at_least, batches))
    }

    /// Like `read`, but returns only batches that have records at or above `offset`.
    ///
    /// # Errors
    /// [`Reason::OffsetOutOfRange`] below the log start or above the high watermark.
    pub fn read_records(
        &self,
        offset: Offset,
        bytes_max: usize,
        one_at_least: bool,
        batches: &mut Vec<Bytes>,
    ) -> Result<usize, Reason> {
        self.check_readable(offset)?;
        Ok(take(self.visible(offset), bytes_max, one_at_least, batches))
    }

    /// Returns the size of the non-empty batches readable from `offset`, counting no further than `enough`. Data in segments always counts
    /// as enough.
    pub fn readable_bytes(&self, offset: Offset, enough: usize) -> usize {
        if matches!(self.locate(offset), Ok(Located::Segment(_))) {
            return enough;
        }
        let mut total = 0;
        for batch in self.visible(offset) {
            if total >= enough {
                break;
            }
            total += batch.bytes.len();
        }
        total
    }

    fn check_readable(&self, offset: Offset) -> Result<(), Reason> {
        let is_there = (self.log_start..=self.high_watermark).contains(&offset);
        if is_there { Ok(()) } else { Err(Reason::OffsetOutOfRange) }
    }

    fn committed(&self, offset: Offset) -> impl Iterator<Item = &TailBatch> {
        self.tail.from(offset).take_while(|batch| batch.next_offset <= self.high_watermark)
    }

    fn visible(&self, offset: Offset) -> impl Iterator<Item = &TailBatch> {
        // Check the length, to avoid touching cold memory.
        let has_records = |batch: &&TailBatch| batch.bytes.len() > HEADER_BYTES;
        self.committed(offset).filter(has_records).filter(move |batch| {
            let is_behind = || {
                BatchHeader::parse(&batch.bytes)
                    .is_ok_and(|header| has_record_from(&header, &batch.bytes, offset))
            };
            batch.base_offset >= offset || is_behind()
        })
    }
}

fn take<'a>(
    found: impl Iterator<Item = &'a TailBatch>,
    bytes_max: usize,
    one_at_least: bool,
    batches: &mut Vec<Bytes>,
) -> usize {
    let mut total = 0;
    for batch in found {
        let first = one_at_least && total == 0;
        if !first && total + batch.bytes.len() > bytes_max {
            break;
        }
        total += batch.bytes.len();
        batches.push(batch.bytes.clone());
    }
    total
}

/// Filters whole batches to those with records at or above `offset`. Also returns the offset after all input batches.
#[must_use]
pub fn with_records(batches: Bytes, offset: Offset) -> (Bytes, Offset) {
    let (mut kept_bytes, mut end) = (0, offset);
    let mut kept: Vec<&[u8]> = Vec::new();
    for (header, batch) in Batches::new(&batches).map_while(Result::ok) {
        end = header.next_offset();
        if has_record_from(&header, batch, offset) {
            kept_bytes += batch.len();
            kept.push(batch);
        }
    }
    let visible = if kept_bytes == batches.len() { batches } else { kept.concat().into() };
    (visible, end)
}

/// Returns whether a batch has a record at or above `offset`. An undecodable batch is passed on for the reader to handle.
fn has_record_from(header: &BatchHeader, batch: &[u8], offset: Offset) -> bool {
    if header.records == 0 || header.next_offset() <= offset {
        return false;
    }
    let is_whole = header.records == header.offsets();
    let is_below = |reader: RecordReader<'_>| {
        reader.records().all(|record| record.is_ok_and(|record| record.offset < offset))
    };
    is_whole
        || header.base_offset >= offset
        || match last_record_offset(header, batch) {
            Some(last) => last >= offset,
            None => !RecordReader::new(batch, DECOMPRESSED_BYTES_MAX).is_ok_and(is_below),
        }
}
