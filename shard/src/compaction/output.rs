//! Builds the output segment of a group: consecutive batches with no offset gaps, written in whole blocks.

use bytes::Bytes;
use ringmain_wal::block::{BLOCK_BYTES, aligned_zeroes, round_up};
use ringmain_wal::segment::IndexBuilder;
use ringmain_wire::batch::{BatchHeader, blank};
use ringmain_wire::ids::{LeaderEpoch, Offset};

use super::DECOMPRESSED_BYTES_MAX;
use crate::partition::epochs::EpochTable;

/// The size of a write, unless a single batch is larger.
const CHUNK_BYTES: usize = 512 << 10;
/// The maximum number of offsets that one batch can cover.
const EMPTY_BATCH_OFFSETS_MAX: i64 = 1 << 31;

/// A segment being written.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// The number of bytes already written, in whole blocks.
    written_bytes: u64,
    /// The bytes waiting to be written.
    pub(super) bytes: Vec<u8>,
    index: IndexBuilder,
    /// The offset range of removed batches, to be covered by an empty batch.
    gap: Option<Gap>,
}

#[derive(Clone, Copy, Debug)]
struct Gap {
    base: Offset,
    end: Offset,
    epoch: LeaderEpoch,
}

impl Output {
    /// Skips a batch that has no remaining records, adding its offsets to the gap.
    pub(super) fn skip_batch(&mut self, header: &BatchHeader) {
        self.skip(header.base_offset, header.next_offset(), header.leader_epoch);
    }

    /// Skips the offsets of batches that cannot be read.
    pub(super) fn skip_lost(&mut self, mut base: Offset, end: Offset, epochs: &EpochTable) {
        while base < end {
            let epoch = epochs.at(base);
            // Bisect for the end of the epoch.
            let (mut low, mut high) = (base.get() + 1, end.get().min(base.get() + EMPTY_BATCH_OFFSETS_MAX));
            while low < high {
                let middle = low + (high - low) / 2;
                (low, high) =
                    if epochs.at(Offset(middle)) == epoch { (middle + 1, high) } else { (low, middle) };
            }
            self.skip(base, Offset(low), epoch.unwrap_or_default());
            base = Offset(low);
        }
    }

    fn skip(&mut self, base: Offset, end: Offset, epoch: LeaderEpoch) {
        match &mut self.gap {
            Some(gap) if gap.epoch == epoch && end.get() - gap.base.get() <= EMPTY_BATCH_OFFSETS_MAX => {
                gap.end = end;
            }
            _ => {
                self.fill_gap();
                self.gap = Some(Gap { base, end, epoch });
            }
        }
    }

    /// Appends a complete batch.
    pub(super) fn push(&mut self, batch: &[u8]) {
        self.fill_gap();
        let start = self.bytes.len();
        self.bytes.extend_from_slice(batch);
        self.note(start);
    }

    /// Ends the segment. No further batch follows.
    pub(super) fn end(&mut self) {
        self.fill_gap();
    }

    /// Returns whether enough is buffered for a write.
    pub(super) fn is_due(&self) -> bool {
        self.bytes.len() >= CHUNK_BYTES
    }

    /// Returns the position and contents of the next whole blocks. With `is_last`, returns everything that is left, padded with zeroes.
    pub(super) fn take_chunk(&mut self, is_last: bool) -> (u64, Bytes) {
        let length = self.bytes.len();
        let taken = if is_last { length } else { length - length % BLOCK_BYTES };
        let mut chunk = aligned_zeroes(round_up(taken));
        chunk[..taken].copy_from_slice(&self.bytes[..taken]);
        self.bytes.drain(..taken);
        let position = self.written_bytes;
        self.written_bytes += taken as u64;
        (position, chunk.freeze())
    }

    /// Returns the segment's length and index.
    pub(super) fn finish(self) -> (u64, IndexBuilder) {
        (self.written_bytes, self.index)
    }

    fn fill_gap(&mut self) {
        if let Some(Gap { base, end, epoch }) = self.gap.take() {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(&blank(base, end, epoch));
            self.note(start);
        }
    }

    fn note(&mut self, start: usize) {
        let batch = &self.bytes[start..];
        let header = BatchHeader::parse(batch).expect("a batch was just written");
        let header = header.with_newest_time(batch, DECOMPRESSED_BYTES_MAX);
        self.index.append(&header, self.written_bytes + start as u64);
    }
}
