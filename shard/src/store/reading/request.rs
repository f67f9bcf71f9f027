//! The requests and results of segment reads.

use core::fmt;
use core::ops::RangeInclusive;

use bytes::Bytes;
use ringmain_wal::names::{SegmentName, segment_file_name};
use ringmain_wal::segment::SegmentDamage;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::encryption::KeyError;
use crate::event::FileError;
use crate::store::{SEGMENT_FILES_MAX, Ticket};

/// Limits on segment reads.
#[derive(Clone, Debug)]
pub(in crate::store) struct ReadingConfig {
    /// Maximum number of in-flight file operations, not counting closes. Further ones are queued.
    pub(in crate::store) reads_in_flight_max: usize,
    /// Memory limit for read-ahead.
    pub(in crate::store) read_ahead_bytes_max: usize,
    /// Bytes read at a time, in whole blocks. Exceeded only for a larger batch.
    pub(in crate::store) read_bytes: usize,
    /// Maximum batch size. A batch that claims more is corrupt, since its checksum does not cover its length.
    pub(in crate::store) batch_bytes_max: usize,
    /// Maximum number of open segment files. At least the number of in-flight operations.
    pub(in crate::store) open_files_max: usize,
    /// Maximum number of cached index entries over all segments.
    pub(in crate::store) index_entries_max: usize,
}

impl Default for ReadingConfig {
    fn default() -> Self {
        Self {
            reads_in_flight_max: 2,
            read_ahead_bytes_max: 16 << 20,
            read_bytes: 1 << 20,
            batch_bytes_max: 64 << 20,
            open_files_max: SEGMENT_FILES_MAX,
            index_entries_max: 64 * 4096,
        }
    }
}

/// A request to find something in one segment.
#[derive(Clone, Debug)]
pub(in crate::store) struct ReadRequest {
    /// The waiting request.
    pub(in crate::store) ticket: Ticket,
    /// The segment's partition.
    pub(in crate::store) partition: PartitionId,
    /// The valid part of the segment.
    pub(in crate::store) extent: SegmentExtent,
    /// The partition's truncation count. Echoed in the result, so that a stale result is detected.
    pub(in crate::store) truncations: u64,
    /// What to find.
    pub(in crate::store) purpose: Purpose,
    /// Maximum chunk size for a fetch that continues a previous one, unless a single batch is larger.
    pub(in crate::store) read_chunk_bytes_max: usize,
}

/// What to find in a segment.
#[derive(Clone, Debug)]
pub(in crate::store) enum Purpose {
    /// Whole batches, starting with the one that holds `offset` or the first after it: up to `bytes_max`, but at least one. Returns as many
    /// as are buffered, and none only if the segment has none.
    Fetch {
        /// The first record wanted.
        offset: Offset,
        /// Bytes wanted.
        bytes_max: usize,
    },
    /// The first record at or after `timestamp`, at or above `log_start`.
    FindTime {
        /// The earliest time wanted.
        timestamp: TimestampMs,
        /// The first offset that is still stored.
        log_start: Offset,
        /// Maximum decompressed size of a batch.
        decompressed_bytes_max: usize,
    },
    /// The base offset of the batch that holds `offset`, or of the first after it.
    FindBatch {
        /// The offset to look up.
        offset: Offset,
    },
}

/// The completion of a read.
#[derive(Debug)]
pub(in crate::store) struct ReadDone {
    /// The request that waited.
    pub(in crate::store) ticket: Ticket,
    /// The segment's partition.
    pub(in crate::store) partition: PartitionId,
    /// The segment's base offset.
    pub(in crate::store) base: Offset,
    /// The truncation count from the request.
    pub(in crate::store) truncations: u64,
    /// The result of the read.
    pub(in crate::store) result: Result<ReadResult, ReadError>,
}

/// What was found.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::store) enum ReadResult {
    /// Whole batches, each verified by its checksum. They keep alive at most twice their size in memory.
    Batches(Bytes),
    /// The record's offset and timestamp.
    Found(Option<(Offset, TimestampMs)>),
    /// The batch's base offset.
    Batch(Option<Offset>),
}

/// The reason why a read failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::store) enum ReadError {
    /// The segment is corrupt. The batches before the damage have been served.
    Damaged {
        /// The segment's file.
        path: String,
        /// Where the damaged batch begins, in bytes.
        position: u64,
        /// What is wrong with the batch.
        reason: SegmentDamage,
    },
    /// The file could not be opened or read.
    Failed {
        /// The file.
        path: String,
        /// The cause.
        error: FileError,
    },
    /// The segment was forgotten during the read. This is not a fault; the caller must locate the offset again.
    Forgotten,
    /// A batch that had to be searched cannot be decrypted.
    Key(KeyError),
}

impl fmt::Display for ReadError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged { path, position, reason } => write!(out, "{path} at byte {position}: {reason}"),
            Self::Failed { path, error } => write!(out, "{path}: {error}"),
            Self::Key(error) => error.fmt(out),
            Self::Forgotten => out.write_str("the segment was removed while it was being read"),
        }
    }
}

impl core::error::Error for ReadError {}

/// Identifies a read in progress. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct JobId(pub(super) u64);

/// Identifies a segment by its file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentId {
    pub(super) partition: PartitionId,
    pub(super) name: SegmentName,
}

impl SegmentId {
    /// Returns the ID range of all revisions of the partition's segment at `base`, or of all its segments for `None`.
    pub(super) fn range(partition: PartitionId, base: Option<Offset>) -> RangeInclusive<Self> {
        let (first, last) = base.map_or((Offset::ZERO, Offset(i64::MAX)), |base| (base, base));
        let first = SegmentName::from(first);
        let last = SegmentName { base: last, revision: u32::MAX, is_linked: true };
        Self { partition, name: first }..=Self { partition, name: last }
    }

    pub(super) fn path(self) -> String {
        segment_file_name(self.partition, self.name)
    }
}

impl ReadRequest {
    pub(super) fn segment(&self) -> SegmentId {
        SegmentId { partition: self.partition, name: self.extent.name() }
    }

    /// Returns whether an index would save this read a scan of more than a few chunks.
    pub(super) fn needs_index(&self) -> bool {
        /// As much as one search reads anyway.
        const SMALL_BYTES: u64 = 256 << 10;
        let begins_at_start =
            matches!(self.purpose, Purpose::Fetch { offset, .. } if offset <= self.extent.base);
        self.extent.bytes > SMALL_BYTES && !begins_at_start
    }

    pub(super) fn done(&self, result: Result<ReadResult, ReadError>) -> ReadDone {
        ReadDone {
            ticket: self.ticket,
            partition: self.partition,
            base: self.extent.base,
            truncations: self.truncations,
            result,
        }
    }
}
