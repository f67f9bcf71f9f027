//! Compaction: segments written anew without the records that a later one of the same key replaces.
//!
//! Asked for by a shard's store, carried out beside its loop, a step at a time. Logic without IO: [`Compaction`] says which
//! file operation comes next and is told what came of it. A pass reads the segments that were not compacted yet and notes the
//! last offset of every key (`keys`); then it writes all segments anew, a group of neighbours at a time, with what the
//! [`sieve`](self) lets stay. The store puts each group in the place of its sources as soon as it is on stable storage.
//!
//! Offsets stay as they are, and have no gaps: batches of which nothing is left become one without records that takes their
//! offsets. Nothing else of a log's format changes for readers, checks and copies.

mod keys;
mod output;
mod sieve;
mod steps;

use ringmain_wal::group::LogSalt;
use ringmain_wal::names::SegmentName;
use ringmain_wal::segment::IndexBuilder;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::event::FileError;
use crate::inspection::InspectionDamage;
use crate::partition::epochs::EpochTable;
use crate::partition::transactions::AbortedSet;

pub use keys::KEYS_MAX;
pub use sieve::DECOMPRESSED_BYTES_MAX;
pub use steps::Compaction;

/// Segments of a partition to be compacted. One such request is under way in a shard at most.
#[derive(Clone, Debug)]
pub struct CompactionRequest {
    /// Whose segments.
    pub partition: PartitionId,
    /// All that can be compacted from the partition's first segment on; none of them empty.
    pub groups: Vec<CompactionGroup>,
    /// Everything below was compacted before.
    pub compacted_upto: Offset,
    /// Batches wholly below are deleted.
    pub log_start: Offset,
    /// Records without a value stay from here on, however old they are: some copy may not have them yet.
    pub deletions_upto: Offset,
    /// Who led there.
    pub epochs: EpochTable,
    /// Where batches begin whose producers may send them again, in order: their headers stay.
    pub remembered: Vec<Offset>,
    /// Transactions whose records go, and replace nothing. All others in these segments are committed.
    pub aborted: AbortedSet,
    /// Nothing else goes, and all batches keep their offsets.
    pub only_aborted: bool,
    /// The time that it is.
    pub now: TimestampMs,
    /// How long a record without a value stays after its first compaction, in milliseconds (`delete.retention.ms`).
    pub delete_retention_ms: u64,
    /// Keys remembered at a time; what lies behind waits for the next pass.
    pub keys_max: usize,
    /// Nobody can make two keys of one digest without knowing this.
    pub secret: LogSalt,
    /// How fast files are read and written, in bytes a second.
    pub bytes_per_second: u64,
}

/// Neighbours that become one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionGroup {
    /// The segments, oldest first, each beginning where the one before ends.
    pub sources: Vec<SegmentExtent>,
    /// What it is to be called.
    pub target: SegmentName,
}

/// Word of a compaction.
#[derive(Debug)]
pub struct Compacted {
    /// Whose segments.
    pub partition: PartitionId,
    /// What has happened.
    pub news: CompactionNews,
}

/// What has happened in a compaction.
#[derive(Debug)]
pub enum CompactionNews {
    /// A group lies on stable storage, name and all, and can take the place of its sources. More may follow.
    Written(Box<Replacement>),
    /// It has ended; the last word.
    Ended(Result<(), Obstacle>),
}

/// Why a compaction has ended early. What was told before stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A segment is damaged.
    Damaged {
        /// Its file, relative to the data directory.
        path: String,
        /// Where, in bytes from its start.
        position: u64,
        /// How.
        reason: InspectionDamage,
    },
    /// A file could not be read or written.
    Failed {
        /// Which, relative to the data directory.
        path: String,
        /// How.
        error: FileError,
    },
    /// It was asked to end.
    Cancelled,
    /// Nothing can be compacted on this host.
    Unavailable,
}

/// A segment that was written anew.
#[derive(Debug)]
pub struct Replacement {
    /// What it was made of.
    pub sources: Vec<SegmentExtent>,
    /// What was made.
    pub segment: SegmentExtent,
    /// Where its batches lie.
    pub index: IndexBuilder,
    /// Once it is in place everything below this offset is compacted; known with the last group.
    pub compacted_upto: Option<Offset>,
    /// Once it is in place, records without a value below this offset may be forgotten; 0 if none is.
    pub forgotten_upto: Offset,
}

#[cfg(test)]
mod tests;
