//! Log compaction: rewrites segments without the records that a later record with the same key replaces.
//!
//! A shard's store requests a compaction, which runs step by step off the event loop. This is logic without IO: [`Compaction`] returns the
//! next file operation and receives its outcome. A pass reads the segments not yet compacted and records the last offset of every key
//! (`keys`). It then rewrites all segments, one group of adjacent segments at a time, with the records that the [`batch_filter`](self) retains.
//! The store replaces a group's sources as soon as its output is durable.
//!
//! Offsets do not change and have no gaps: batches with no remaining records are replaced by an empty batch that covers their offsets. The
//! log format is otherwise unchanged for readers, checks and replicas.

mod batch_filter;
mod keys;
mod output;
mod steps;

use ringmain_wal::group::LogSalt;
use ringmain_wal::names::SegmentName;
use ringmain_wal::segment::IndexBuilder;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::encryption::{KeyError, Keyring};
use crate::event::FileError;
use crate::inspection::InspectionDamage;
use crate::partition::epochs::EpochTable;
use crate::partition::transactions::AbortedSet;

pub use batch_filter::DECOMPRESSED_BYTES_MAX;
pub use keys::KEYS_MAX;
pub use steps::Compaction;

/// A request to compact segments of a partition. A shard runs at most one at a time.
#[derive(Clone, Debug)]
pub struct CompactionRequest {
    /// The partition that owns the segments.
    pub partition: PartitionId,
    /// All compactable segments, starting with the partition's first. No group is empty.
    pub groups: Vec<CompactionGroup>,
    /// Everything below this offset has already been compacted.
    pub compacted_upto: Offset,
    /// Records below this offset are deleted.
    pub log_start: Offset,
    /// Tombstones at or above this offset are kept regardless of age, because a replica may not have them yet.
    pub deletions_upto: Offset,
    /// The leader epochs of these offsets.
    pub epochs: EpochTable,
    /// The sorted base offsets of batches that their producers may resend. Their headers are kept.
    pub remembered: Vec<Offset>,
    /// Aborted transactions, whose records are removed and replace nothing. All others in these segments are committed.
    pub aborted: AbortedSet,
    /// Remove only aborted and deleted records. All batches above the log start keep their offsets.
    pub only_aborted: bool,
    /// What to search the segments for, instead of their keys.
    pub probe: Option<Probe>,
    /// The current time.
    pub now: TimestampMs,
    /// How long a tombstone is kept after its first compaction, in milliseconds (`delete.retention.ms`).
    pub delete_retention_ms: u64,
    /// The maximum number of keys tracked in one pass. Later records are left for the next pass.
    pub keys_max: usize,
    /// The hash key. Without it, an attacker cannot construct two keys with the same digest.
    pub secret: LogSalt,
    /// The keys for encrypted batches.
    pub keyring: Keyring,
    /// The rate limit for reading and writing, in bytes per second.
    pub bytes_per_second: u64,
}

/// A search of the segments that precedes or replaces their rewriting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Rewrite the segments only if they have a record below the log start.
    DeletedRecords,
    /// Report the tombstones that have a delete horizon, and rewrite nothing.
    Tombstones,
    /// Rewrite one segment with only its intact batches.
    IntactBatches,
}

/// A summary of tombstones that have a delete horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptTombstones {
    /// When the last of them expires.
    pub horizon: TimestampMs,
    /// The offset after the last of them.
    pub end: Offset,
}

/// Adjacent segments that are merged into one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionGroup {
    /// The contiguous source segments, oldest first.
    pub sources: Vec<SegmentExtent>,
    /// The name of the output segment.
    pub target: SegmentName,
}

/// A progress report from a compaction.
#[derive(Debug)]
pub struct Compacted {
    /// The partition being compacted.
    pub partition: PartitionId,
    /// The reported event.
    pub news: CompactionEvent,
}

/// An event in a compaction.
#[derive(Debug)]
pub enum CompactionEvent {
    /// A group's output and its directory entry are durable, so it can replace its sources. More may follow.
    Written(Box<Replacement>),
    /// The result of [`Probe::Tombstones`].
    Searched(Option<KeptTombstones>),
    /// The compaction has ended. This is always the last event.
    Ended(Result<(), CompactionError>),
}

/// The reason why a compaction ended early. Segments reported earlier remain valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactionError {
    /// A segment is damaged.
    Damaged {
        /// Its file, relative to the data directory.
        path: String,
        /// The position of the damage, in bytes from the start of the segment.
        position: u64,
        /// The kind of damage.
        reason: InspectionDamage,
    },
    /// A file could not be read or written.
    Failed {
        /// The file's path, relative to the data directory.
        path: String,
        /// The IO error.
        error: FileError,
    },
    /// A batch cannot be decrypted. Skipping it could let a deleted value reappear.
    Key {
        /// The file's path, relative to the data directory.
        path: String,
        /// The cause.
        error: KeyError,
    },
    /// The compaction was cancelled.
    Cancelled,
    /// Compaction is unavailable on this host.
    Unavailable,
}

/// A rewritten segment.
#[derive(Debug)]
pub struct Replacement {
    /// The segments that it replaces.
    pub sources: Vec<SegmentExtent>,
    /// The new segment.
    pub segment: SegmentExtent,
    /// The index of the new segment.
    pub index: IndexBuilder,
    /// Once the segment is installed, everything below this offset is compacted. Only set for the last group.
    pub compacted_upto: Option<Offset>,
    /// Once the segment is installed, tombstones below this offset may have been removed. 0 if none were.
    pub forgotten_upto: Offset,
    /// The tombstones that this pass has kept so far.
    pub tombstones: Option<KeptTombstones>,
}

#[cfg(test)]
mod tests;
