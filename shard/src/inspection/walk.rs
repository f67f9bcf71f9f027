//! Verifies the batches of a segment chunk by chunk, and builds their index.

use std::sync::Arc;

use ringmain_wal::block::{BLOCK_BYTES, round_up};
use ringmain_wal::segment::shared::Part;
use ringmain_wal::segment::{Index, IndexBuilder, IndexFooter, Scan, ScanEnd, SegmentDamage};
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::batch::{self, BatchError, BatchHeader, HEADER_BYTES};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use super::InspectionDamage;
use crate::compaction::DECOMPRESSED_BYTES_MAX;
use crate::effect::{FileId, FileOperation};
use crate::event::{FileError, FileOutcome};
use crate::gathering::{GatherRead, Wanted};
use crate::partition::epochs::EpochTable;

/// The size of a read, unless a batch is larger.
const CHUNK_BYTES: usize = 1 << 20;
/// The maximum size of a batch. One that claims to be larger is damaged.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// The progress of verifying a segment.
#[derive(Debug)]
pub(crate) struct SegmentScanner {
    extent: SegmentExtent,
    epochs: EpochTable,
    /// Bytes from `position` on that were read but not yet verified: the start of a batch.
    unverified: Vec<u8>,
    /// The end of the verified data, in bytes from the start of the segment.
    position: u64,
    /// The offset after the last verified batch.
    expected: Offset,
    /// The checksum of the verified data.
    crc: u32,
    max_timestamp: TimestampMs,
    index: IndexBuilder,
    /// The number of unverified bytes needed after the next read to make progress.
    needed_bytes: usize,
    /// For a linked segment, the locations of its batches in the file, once known.
    part: Option<Arc<Part>>,
    /// For a linked segment, the read of the next chunk and the number of its in-flight operation.
    gathering: Option<(GatherRead, usize)>,
    /// Whether [`salvage`](Self::salvage) has skipped bytes since the last intact batch.
    has_skipped: bool,
}

/// The result of processing a chunk.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// More chunks are needed.
    More,
    /// The whole valid range is verified.
    Whole,
    /// Damage was found.
    Damaged { position: u64, reason: InspectionDamage },
}

impl SegmentScanner {
    /// Starts verifying a segment whose leader epochs are `epochs`.
    pub(crate) fn of(extent: SegmentExtent, epochs: EpochTable) -> Self {
        Self {
            extent,
            epochs,
            unverified: Vec::new(),
            position: 0,
            expected: extent.base,
            crc: 0,
            max_timestamp: TimestampMs(i64::MIN),
            index: IndexBuilder::new(),
            needed_bytes: HEADER_BYTES,
            part: None,
            gathering: None,
            has_skipped: false,
        }
    }

    /// Returns the number of bytes to charge for the next operation, for throttling.
    pub(crate) fn next_bytes(&self) -> u64 {
        if self.gathering.is_some() { 0 } else { self.next_read().1.into() }
    }

    /// Returns the next read of the segment's file, which is open as `file`. Its outcome must be [gathered](Self::gather).
    pub(crate) fn poll(&mut self, partition: PartitionId, file: FileId) -> FileOperation {
        let (position, length) = self.next_read();
        let Some(shared) = self.extent.shared else { return FileOperation::Read { file, position, length } };
        let wanted = Wanted { partition, base: self.extent.base, shared, position, length };
        let (gathering, number) =
            self.gathering.get_or_insert_with(|| (GatherRead::new(wanted, self.part.take()), 0));
        let (next, operation) = gathering.poll(file).expect("what has not ended has more to read");
        *number = next;
        operation
    }

    /// Returns the outcome of the read as if the segment had its own file, or `None` if the chunk needs further reads.
    pub(crate) fn gather(
        &mut self,
        outcome: Result<FileOutcome, FileError>,
    ) -> Option<Result<FileOutcome, FileError>> {
        let Some((gathering, number)) = &mut self.gathering else { return Some(outcome) };
        let read = gathering.handle(*number, outcome)?;
        self.part = self.gathering.take().and_then(|(gathering, _)| gathering.part());
        Some(read.map(FileOutcome::Read))
    }

    /// Returns the position and length in bytes of the next block-aligned read.
    fn next_read(&self) -> (u64, u32) {
        let end = self.position + self.unverified.len() as u64;
        let position = end - end % BLOCK_BYTES as u64;
        let before = (end - position) as usize;
        let wanted = CHUNK_BYTES.max(before + self.needed_bytes.saturating_sub(self.unverified.len()));
        let left = usize::try_from(self.extent.bytes - position).unwrap_or(usize::MAX);
        let length = round_up(wanted.min(left));
        (position, u32::try_from(length).expect("a piece is a batch and a block at most"))
    }

    /// Processes the data of a read, and calls `visit` for each verified batch.
    pub(crate) fn handle_read(
        &mut self,
        read: &[u8],
        visit: &mut dyn FnMut(&BatchHeader, &[u8]),
    ) -> Progress {
        let is_cut_short = self.buffer(read);
        let unverified = core::mem::take(&mut self.unverified);
        let (verified_bytes, progress) = self.verify(&unverified, is_cut_short, visit);
        self.crc = crc32c::crc32c_append(self.crc, &unverified[..verified_bytes]);
        self.position += verified_bytes as u64;
        self.unverified = unverified;
        self.unverified.drain(..verified_bytes);
        progress
    }

    /// Like [`handle_read`](Self::handle_read), but continues at the next intact batch after damage, and builds no index.
    pub(crate) fn salvage(&mut self, read: &[u8], visit: &mut dyn FnMut(&BatchHeader, &[u8])) -> Progress {
        let is_last = self.buffer(read) || self.position + self.unverified.len() as u64 >= self.extent.bytes;
        let mut consumed_bytes = 0;
        let progress = loop {
            let rest = &self.unverified[consumed_bytes..];
            let header = BatchHeader::parse(rest).ok().filter(|header| self.may_follow(header));
            self.needed_bytes = header.map_or(HEADER_BYTES, |header| header.length as usize);
            if self.expected >= self.extent.end || is_last && rest.len() < HEADER_BYTES {
                break Progress::Whole;
            } else if !is_last && rest.len() < self.needed_bytes {
                break Progress::More;
            }
            let intact = header.zip(rest.get(..self.needed_bytes)).filter(|(_, it)| batch::check(it).is_ok());
            self.has_skipped = intact.is_none();
            consumed_bytes += intact.map_or(1, |(_, whole)| whole.len());
            if let Some((header, whole)) = intact {
                visit(&header, whole);
                self.expected = header.next_offset();
            }
        };
        self.position += consumed_bytes as u64;
        self.unverified.drain(..consumed_bytes);
        progress
    }

    /// Checks the fields of a header that no checksum covers.
    fn may_follow(&self, header: &BatchHeader) -> bool {
        let is_after_gap = self.has_skipped && (self.expected..self.extent.end).contains(&header.base_offset);
        (header.base_offset == self.expected || is_after_gap)
            && header.next_offset() <= self.extent.end
            && header.length as usize <= BATCH_BYTES_MAX
            && self.epoch_damage(header).is_none()
    }

    /// Adds the data of a read to the unverified bytes. Returns whether the file has ended early.
    fn buffer(&mut self, read: &[u8]) -> bool {
        let (position, length) = self.next_read();
        let before = (self.position + self.unverified.len() as u64 - position) as usize;
        let wanted = u64::from(length).min(self.extent.bytes - position) as usize;
        self.unverified.extend_from_slice(read.get(before..wanted.min(read.len())).unwrap_or_default());
        read.len() < wanted
    }

    /// Returns the index footer for the verified data.
    pub(crate) fn footer(&self) -> IndexFooter {
        IndexFooter {
            segment_bytes: self.position,
            end: self.expected,
            max_timestamp: self.max_timestamp,
            segment_crc: self.crc,
        }
    }

    /// Returns the index of the verified batches.
    pub(crate) fn index(&self) -> &Index {
        self.index.index()
    }

    /// Verifies the batches at the front of `bytes`. Returns their total size and the progress.
    fn verify(
        &mut self,
        bytes: &[u8],
        is_cut_short: bool,
        visit: &mut dyn FnMut(&BatchHeader, &[u8]),
    ) -> (usize, Progress) {
        let mut scan = Scan::new(bytes, self.position, Some(self.expected));
        let mut verified_bytes = 0;
        while self.expected < self.extent.end {
            let Some(batch) = scan.next() else {
                return (verified_bytes, self.scanned(&scan, is_cut_short));
            };
            let position = self.position + batch.range.start as u64;
            if batch.header.next_offset() > self.extent.end {
                return (verified_bytes, overrun_damage(&batch.header, position));
            }
            if let Some(reason) = self.epoch_damage(&batch.header) {
                return (verified_bytes, Progress::Damaged { position, reason });
            }
            let whole = &bytes[batch.range.clone()];
            visit(&batch.header, whole);
            let header = batch.header.with_newest_time(whole, DECOMPRESSED_BYTES_MAX);
            self.index.append(&header, position);
            self.expected = header.next_offset();
            self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
            verified_bytes = batch.range.end;
        }
        (verified_bytes, Progress::Whole)
    }

    /// Checks a batch's leader epoch. As for reads, offsets before the first known epoch are not checked.
    fn epoch_damage(&self, header: &BatchHeader) -> Option<InspectionDamage> {
        let (offset, found) = (header.base_offset, header.leader_epoch);
        let led = self.epochs.at(offset).filter(|&led| led != found)?;
        Some(InspectionDamage::Epoch { offset, found, led })
    }

    /// Converts the end of a scan to a progress value.
    fn scanned(&mut self, scan: &Scan<'_>, is_cut_short: bool) -> Progress {
        let position = self.position + scan.consumed_bytes() as u64;
        let needed_bytes = match scan.end().expect("a scan that gives no more batches has ended") {
            ScanEnd::Done => HEADER_BYTES,
            ScanEnd::Incomplete { needed_bytes } => needed_bytes,
            ScanEnd::Damaged { position, reason } => return damaged(position, reason),
        };
        let left_bytes = self.extent.bytes.saturating_sub(position);
        let error = if is_cut_short || needed_bytes as u64 > left_bytes {
            let given_bytes = usize::try_from(left_bytes).unwrap_or(usize::MAX);
            BatchError::Truncated { needed_bytes, given_bytes }
        } else if needed_bytes > BATCH_BYTES_MAX {
            let batch_bytes = u32::try_from(needed_bytes).unwrap_or(u32::MAX);
            BatchError::TooLarge { batch_bytes, batch_bytes_max: BATCH_BYTES_MAX as u32 }
        } else {
            self.needed_bytes = needed_bytes;
            return Progress::More;
        };
        damaged(position, SegmentDamage::Batch(error))
    }
}

fn damaged(position: u64, reason: SegmentDamage) -> Progress {
    Progress::Damaged { position, reason: InspectionDamage::Segment(reason) }
}

/// Returns the damage for a batch that extends past the segment's end. A segment ends at a batch boundary even after truncation.
fn overrun_damage(header: &BatchHeader, position: u64) -> Progress {
    let error = BatchError::OffsetRange {
        base_offset: header.base_offset.get(),
        last_offset_delta: header.last_offset_delta,
    };
    damaged(position, SegmentDamage::Batch(error))
}
