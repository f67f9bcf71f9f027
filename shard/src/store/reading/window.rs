//! A buffered range of a segment file that begins at a batch boundary.

use bytes::{Buf, Bytes, BytesMut};
use ringmain_wal::block::{BLOCK_BYTES, round_up};
use ringmain_wal::segment::Scan;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::batch::{BatchHeader, HEADER_BYTES};
use ringmain_wire::ids::Offset;

/// A window is read again instead of copied if that takes at most this fraction of the next read.
const REREAD_DIVISOR: u64 = 16;

/// Whole blocks of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) position: u64,
    pub(super) length: u32,
}

/// The part of a segment that has been read and not yet consumed.
#[derive(Clone, Debug)]
pub(super) struct Window {
    /// The file position of the first byte, where a batch begins.
    position: u64,
    /// The base offset of that batch.
    expected: Offset,
    bytes: Bytes,
    /// Memory that `bytes` keep alive.
    buffer_bytes: usize,
    /// Whether the file ended before the end of the segment.
    is_truncated: bool,
}

impl Window {
    /// Creates an empty window at `position`.
    pub(super) const fn at(position: u64, expected: Offset) -> Self {
        Self { position, expected, bytes: Bytes::new(), buffer_bytes: 0, is_truncated: false }
    }

    pub(super) const fn position(&self) -> u64 {
        self.position
    }

    pub(super) const fn expected(&self) -> Offset {
        self.expected
    }

    pub(super) const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the memory that the window keeps alive, in bytes.
    pub(super) const fn buffer_bytes(&self) -> usize {
        self.buffer_bytes
    }

    /// Whether the file was found to be shorter than the segment.
    pub(super) const fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// Returns whether there is nothing more to read after the window.
    pub(super) fn is_last(&self, extent: &SegmentExtent) -> bool {
        self.is_truncated || self.end() >= extent.bytes
    }

    /// Returns the span that extends the window to at most `bytes`, but by at least a block and to at least `needed_bytes`.
    ///
    /// Appending to a window copies both parts. To avoid that, the span ends just after a likely batch boundary, and includes what the
    /// window still holds if that is little.
    ///
    /// # Panics
    /// Panics if there is nothing more to read.
    pub(super) fn next_read(&self, extent: &SegmentExtent, bytes: usize, needed_bytes: usize) -> Span {
        assert!(!self.is_last(extent), "nothing lies behind the last byte");
        let [first, last] = [self.position, self.end()].map(|at| at - at % BLOCK_BYTES as u64);
        let position = if self.end() - first <= bytes as u64 / REREAD_DIVISOR { first } else { last };
        let limit = first + bytes as u64;
        let end = self.likely_boundary(limit).map_or(limit, |at| limit.min(at + HEADER_BYTES as u64));
        let end = end.max(self.position + needed_bytes.max(self.bytes.len() + 1) as u64).min(extent.bytes);
        let length = round_up((end - position) as usize);
        Span { position, length: u32::try_from(length).expect("a read is far smaller than 4 GiB") }
    }

    /// Returns the last batch boundary after the window and up to `limit`, assuming that all batches are as large as its first.
    fn likely_boundary(&self, limit: u64) -> Option<u64> {
        let batch_bytes = u64::from(BatchHeader::parse(&self.bytes).ok()?.length);
        let boundary = limit - limit.checked_sub(self.position)? % batch_bytes;
        (boundary > self.end()).then_some(boundary)
    }

    /// Adds the result of reading `span`.
    pub(super) fn fill(&mut self, extent: &SegmentExtent, span: Span, mut read: Bytes) {
        if span.position <= self.position {
            self.empty();
        }
        let end = (span.position + u64::from(span.length)).min(extent.bytes);
        let wanted = (end - span.position) as usize;
        let before = (self.end() - span.position) as usize;
        self.is_truncated |= read.len() < wanted;
        read.truncate(wanted);
        read.advance(before.min(read.len()));
        if self.bytes.is_empty() {
            self.buffer_bytes = span.length as usize;
            self.bytes = read;
        } else {
            let mut joined = BytesMut::with_capacity(self.bytes.len() + read.len());
            joined.extend_from_slice(&self.bytes);
            joined.extend_from_slice(&read);
            self.buffer_bytes = joined.len();
            self.bytes = joined.freeze();
        }
    }

    /// Returns a scan over the window's batches.
    pub(super) fn scan(&self) -> Scan<'_> {
        Scan::new(&self.bytes, self.position, Some(self.expected))
    }

    /// Advances the window by `bytes`, to a batch that begins at offset `expected`.
    pub(super) fn pass(&mut self, bytes: usize, expected: Offset) {
        self.position += bytes as u64;
        self.bytes.advance(bytes);
        self.expected = expected;
        if self.bytes.is_empty() {
            self.empty();
        }
    }

    /// Releases the window's memory. The data can be read again.
    pub(super) fn empty(&mut self) {
        *self = Self::at(self.position, self.expected);
    }

    /// Returns the file position at which the window ends.
    fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}
