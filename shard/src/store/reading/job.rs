//! A single segment read, which scans the buffered data until it finds its target or needs more.

use bytes::Bytes;
use ringmain_wal::segment::{Scan, ScanEnd, ScannedBatch, SegmentDamage};
use ringmain_wire::batch::{BatchError, BatchHeader, HEADER_BYTES};
use ringmain_wire::ids::Offset;

use super::indexes::CachedIndex;
use super::read_ahead::StreamId;
use super::request::{Purpose, ReadError, ReadRequest, ReadResult, ReadingConfig};
use super::window::{Span, Window};
use crate::compaction::DECOMPRESSED_BYTES_MAX;
use crate::encryption::Keyring;
use crate::partition::find_time;

/// Extra bytes read to get from the last indexed batch to the wanted one.
const SEARCH_BYTES: usize = 128 << 10;
/// Maximum number of chunks that a read gets in a row. Without an index, a scan of a segment takes a thousand.
const CONSECUTIVE_CHUNKS_MAX: u32 = 4;

/// A read in progress.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) request: ReadRequest,
    pub(super) window: Window,
    /// The read-ahead stream whose window the read scans, or `None` if it has its own window.
    pub(super) stream: Option<StreamId>,
    /// Whether the read continues where a previous one ended.
    pub(super) is_sequential: bool,
    /// Number of chunks requested so far.
    chunk_count: u32,
    /// Whether this read has already waited for the segment's index file.
    pub(super) has_awaited_index: bool,
}

/// The next step of a read.
#[derive(Debug)]
pub(super) enum Step {
    /// The read is finished.
    Done(Result<ReadResult, ReadError>),
    /// Read more of the file, until the window holds at least `needed_bytes`.
    Read {
        /// The required window size.
        needed_bytes: usize,
    },
}

/// Where a scan of the window stopped.
#[derive(Debug)]
enum ScanOutcome {
    /// At the wanted batch.
    Found,
    /// At the end of the segment.
    End,
    /// At bytes that are not a valid batch for that position.
    Damaged { position: u64, reason: SegmentDamage },
    /// At a batch that has not been read completely.
    Needs { bytes: usize },
}

/// What follows a corrupt batch.
#[derive(Debug)]
enum AfterDamage {
    /// The next batch, `bytes` further on.
    Batch { bytes: usize, offset: Offset },
    /// Unknown until the window holds `needed_bytes`.
    Unread { needed_bytes: usize },
}

/// What a scan does with a batch.
#[derive(Clone, Copy, Debug)]
enum ScanAction {
    /// Skip the batch and all before it: the window now begins after it.
    Skip,
    /// Keep the batch in the window.
    Keep,
    /// Keep the batch and stop scanning.
    Stop,
}

impl Job {
    /// Creates a read that starts at the nearest position in `known`.
    pub(super) fn new(request: ReadRequest, known: &CachedIndex) -> Self {
        let entry = match request.purpose {
            Purpose::Fetch { offset, .. } | Purpose::FindBatch { offset } => known.entry_for(offset),
            Purpose::FindTime { timestamp, log_start, .. } => {
                let entries = [known.entry_for_timestamp(timestamp), known.entry_for(log_start)];
                entries.into_iter().flatten().max_by_key(|entry| entry.position)
            }
        };
        let start = Window::at(0, request.extent.base);
        let window = entry.map_or(start, |entry| Window::at(entry.position, entry.base));
        Self { request, window, stream: None, is_sequential: false, chunk_count: 0, has_awaited_index: false }
    }

    /// Creates a read that continues where a previous one ended.
    pub(super) fn continuing(request: ReadRequest, window: Window, stream: Option<StreamId>) -> Self {
        Self { request, window, stream, is_sequential: true, chunk_count: 0, has_awaited_index: false }
    }

    /// Scans the window, and records the verified batches in `known`.
    pub(super) fn step(
        &mut self,
        known: &mut CachedIndex,
        keyring: &Keyring,
        batch_bytes_max: usize,
    ) -> Step {
        match self.request.purpose {
            Purpose::Fetch { offset, bytes_max } => self.fetch(offset, bytes_max, known, batch_bytes_max),
            Purpose::FindTime { timestamp, log_start, decompressed_bytes_max } => {
                let (mut found, offsets) = (Ok(None), log_start..Offset(i64::MAX));
                let scan_batches =
                    self.scan_batches(known, batch_bytes_max, |ScannedBatch { header, range }, bytes| {
                        let batch = &bytes[range];
                        let newest = || header.with_newest_time(batch, decompressed_bytes_max).max_timestamp;
                        let may_hold = || header.lacks_max_timestamp() || newest() >= timestamp;
                        if header.next_offset() > log_start && may_hold() {
                            found = find_time(keyring, batch, timestamp, &offsets, decompressed_bytes_max);
                        }
                        if found == Ok(None) { ScanAction::Skip } else { ScanAction::Stop }
                    });
                match found {
                    Ok(found) => self.end(scan_batches, ReadResult::Found(found)),
                    Err(error) => Step::Done(Err(ReadError::Key(error))),
                }
            }
            Purpose::FindBatch { offset } => {
                let mut found = None;
                let scan_batches =
                    self.scan_batches(known, batch_bytes_max, |ScannedBatch { header, .. }, _| {
                        found = (header.next_offset() > offset).then_some(header.base_offset);
                        if found.is_some() { ScanAction::Stop } else { ScanAction::Skip }
                    });
                self.end(scan_batches, ReadResult::Batch(found))
            }
        }
    }

    /// Returns whether the read has had its maximum of consecutive chunks and must yield to others.
    pub(super) const fn must_yield(&self) -> bool {
        self.chunk_count.is_multiple_of(CONSECUTIVE_CHUNKS_MAX)
    }

    /// Returns the next span to read so that the window holds at least `needed_bytes`.
    pub(super) fn next_read(&mut self, needed_bytes: usize, config: &ReadingConfig) -> Span {
        self.chunk_count += 1;
        let bytes = match self.request.purpose {
            _ if self.is_sequential || self.chunk_count > 2 => {
                config.read_bytes.min(self.request.read_chunk_bytes_max)
            }
            Purpose::Fetch { bytes_max, .. } => bytes_max.saturating_add(SEARCH_BYTES).min(config.read_bytes),
            Purpose::FindTime { .. } | Purpose::FindBatch { .. } => SEARCH_BYTES.min(config.read_bytes),
        };
        self.window.next_read(&self.request.extent, bytes, needed_bytes)
    }

    fn fetch(
        &mut self,
        offset: Offset,
        bytes_max: usize,
        known: &mut CachedIndex,
        batch_bytes_max: usize,
    ) -> Step {
        let (mut seen_bytes, mut kept_bytes, mut has_records) = (0, 0, false);
        let mut expected = self.window.expected();
        let scan_batches =
            self.scan_batches(known, batch_bytes_max, |ScannedBatch { header, range }, bytes| {
                if header.next_offset() <= offset {
                    return ScanAction::Skip;
                }
                seen_bytes += range.len();
                // Leave out trailing empty batches: a client that skips them next asks for the offset after the last record.
                if header.records > 0 || !has_records {
                    (kept_bytes, expected) = (seen_bytes, header.next_offset());
                }
                has_records |= header.records > 0;
                // Check whether the next batch fits before verifying it, which costs as much as everything else.
                let next_bytes =
                    BatchHeader::parse(&bytes[range.end..]).map_or(0, |next| next.length as usize);
                if seen_bytes.saturating_add(next_bytes) > bytes_max {
                    ScanAction::Stop
                } else {
                    ScanAction::Keep
                }
            });
        if kept_bytes == 0 {
            return self.end(scan_batches, ReadResult::Batches(Bytes::new()));
        }
        let batches = owned(self.window.bytes().slice(..kept_bytes), self.window.buffer_bytes());
        self.window.pass(kept_bytes, expected);
        Step::Done(Ok(ReadResult::Batches(batches)))
    }

    /// Passes each batch, with the window's bytes, to the callback until it stops the scan. Skips corrupt batches that are not wanted.
    fn scan_batches(
        &mut self,
        known: &mut CachedIndex,
        batch_bytes_max: usize,
        mut visit: impl FnMut(ScannedBatch, &[u8]) -> ScanAction,
    ) -> ScanOutcome {
        loop {
            let scan_batches = self.scan_until_damage(known, batch_bytes_max, &mut visit);
            // Prefer the index file, which leads past the damage without scanning everything after it.
            let is_index_known = self.has_awaited_index || !known.may_lead_past_damage();
            let behind = match scan_batches {
                ScanOutcome::Damaged { position, .. }
                    if is_index_known && position == self.window.position() =>
                {
                    self.after_damage(batch_bytes_max)
                }
                _ => None,
            };
            match behind {
                Some(AfterDamage::Batch { bytes, offset }) => self.window.pass(bytes, offset),
                Some(AfterDamage::Unread { needed_bytes }) => {
                    return ScanOutcome::Needs { bytes: needed_bytes };
                }
                None => return scan_batches,
            }
        }
    }

    /// Returns what follows the corrupt batch at the start of the window, unless that batch is wanted. Its length field is trusted only if
    /// another batch with the expected offset begins there.
    fn after_damage(&self, batch_bytes_max: usize) -> Option<AfterDamage> {
        let (Purpose::Fetch { offset: wanted, .. } | Purpose::FindBatch { offset: wanted }) =
            self.request.purpose
        else {
            return None;
        };
        let window = self.window.bytes();
        let damaged = BatchHeader::parse(window).ok()?;
        let (bytes, offset) = (damaged.length as usize, damaged.next_offset());
        if damaged.base_offset != self.window.expected() || offset > wanted || bytes > batch_bytes_max {
            return None;
        }
        let needed_bytes = bytes + HEADER_BYTES;
        if window.len() < needed_bytes {
            let is_there = self.window.position() + needed_bytes as u64 <= self.request.extent.bytes;
            return (is_there && !self.window.is_truncated()).then_some(AfterDamage::Unread { needed_bytes });
        }
        let next = BatchHeader::parse(&window[bytes..]).ok()?;
        (next.base_offset == offset).then_some(AfterDamage::Batch { bytes, offset })
    }

    /// Like `scan_batches`, but stops at the first damage.
    fn scan_until_damage(
        &mut self,
        known: &mut CachedIndex,
        batch_bytes_max: usize,
        evaluator: &mut impl FnMut(ScannedBatch, &[u8]) -> ScanAction,
    ) -> ScanOutcome {
        let window = self.window.clone();
        let end = self.request.extent.end;
        let (mut passed_bytes, mut expected) = (0, window.expected());
        let mut scan = window.scan();
        let scan_batches = loop {
            if scan.expected() >= Some(end) {
                break ScanOutcome::End;
            }
            let Some(batch) = scan.next() else {
                break self.scanned(&scan, batch_bytes_max);
            };
            let position = window.position() + batch.range.start as u64;
            let (header, behind) = (batch.header, batch.range.end);
            if header.next_offset() > end {
                break overrun_error(&header, position);
            }
            if known.lacks(&header, position) {
                let whole = &window.bytes()[batch.range.clone()];
                known.note(&header.with_newest_time(whole, DECOMPRESSED_BYTES_MAX), position);
            }
            match evaluator(batch, window.bytes()) {
                ScanAction::Skip => (passed_bytes, expected) = (behind, header.next_offset()),
                ScanAction::Keep => {}
                ScanAction::Stop => break ScanOutcome::Found,
            }
        };
        self.window.pass(passed_bytes, expected);
        scan_batches
    }

    /// Interprets the end of a scan of the window.
    fn scanned(&self, scan: &Scan<'_>, batch_bytes_max: usize) -> ScanOutcome {
        let extent = &self.request.extent;
        let position = self.window.position() + scan.consumed_bytes() as u64;
        let needed_bytes = match scan.end().expect("a scan that gives no more batches has ended") {
            ScanEnd::Done => HEADER_BYTES,
            ScanEnd::Incomplete { needed_bytes } => needed_bytes,
            ScanEnd::Damaged { position, reason } => return ScanOutcome::Damaged { position, reason },
        };
        let is_past_end = needed_bytes as u64 > extent.bytes - position;
        let error = if is_past_end || self.window.is_truncated() {
            let given_bytes = self.window.bytes().len() - scan.consumed_bytes();
            BatchError::Truncated { needed_bytes, given_bytes }
        } else if needed_bytes > batch_bytes_max {
            let [batch_bytes, batch_bytes_max] =
                [needed_bytes, batch_bytes_max].map(|bytes| u32::try_from(bytes).unwrap_or(u32::MAX));
            BatchError::TooLarge { batch_bytes, batch_bytes_max }
        } else {
            return ScanOutcome::Needs { bytes: needed_bytes };
        };
        ScanOutcome::Damaged { position, reason: SegmentDamage::Batch(error) }
    }

    fn end(&self, scan_batches: ScanOutcome, result: ReadResult) -> Step {
        match scan_batches {
            ScanOutcome::Found | ScanOutcome::End => Step::Done(Ok(result)),
            ScanOutcome::Damaged { position, reason } => {
                let path = self.request.segment().path();
                Step::Done(Err(ReadError::Damaged { path, position, reason }))
            }
            ScanOutcome::Needs { bytes } => Step::Read { needed_bytes: bytes },
        }
    }
}

/// Reports a batch that extends past the segment's end as corrupt. Even a truncated segment ends at a batch boundary.
fn overrun_error(header: &BatchHeader, position: u64) -> ScanOutcome {
    let error = BatchError::OffsetRange {
        base_offset: header.base_offset.get(),
        last_offset_delta: header.last_offset_delta,
    };
    ScanOutcome::Damaged { position, reason: SegmentDamage::Batch(error) }
}

/// Returns the bytes, copied if they would otherwise keep alive a buffer of more than twice their size.
fn owned(batches: Bytes, buffer_bytes: usize) -> Bytes {
    if batches.len() < buffer_bytes / 2 { Bytes::copy_from_slice(&batches) } else { batches }
}
