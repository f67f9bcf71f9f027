//! Segment inspection: reads a segment in full, verifies every batch, and brings the index file of a closed one up to date.
//!
//! A shard's store requests an inspection, which runs step by step off the event loop. This is logic without IO: [`Inspection`] returns the
//! next file operation and receives its outcome. The same work serves three purposes. The first inspection *seals* a segment by writing its
//! index. A later one *rebuilds* a missing or damaged index. The *scrub* inspects all segments repeatedly, to find corruption before a
//! reader does.

mod steps;
pub(crate) mod walk;

use core::fmt;

use ringmain_wal::names::{index_file_name, segment_file_name};
use ringmain_wal::segment::{IndexDamage, SegmentDamage};
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};

use crate::event::FileError;
use crate::partition::epochs::EpochTable;

pub use steps::Inspection;

/// The reason for an inspection. A shard runs at most one inspection of each kind at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InspectionKind {
    /// The index file is missing, and a reader may be waiting for faster reads.
    Seal,
    /// The last inspection was long ago.
    Scrub,
}

/// A request to inspect a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InspectionRequest {
    /// The reason for the inspection.
    pub kind: InspectionKind,
    /// The partition that owns the segment.
    pub partition: PartitionId,
    /// The valid range of the segment.
    pub extent: SegmentExtent,
    /// Whether the segment may still grow. It has no index file until it is closed.
    pub is_open: bool,
    /// The expected leader epochs. A batch's checksum does not cover its leader epoch.
    pub epochs: EpochTable,
    /// The read rate limit, in bytes per second.
    pub bytes_per_second: u64,
}

impl InspectionRequest {
    /// Returns the path of the segment's file, relative to the data directory.
    pub fn path(&self) -> String {
        segment_file_name(self.partition, self.extent.name())
    }

    /// Returns the path of its index file, relative to the data directory.
    pub fn index_path(&self) -> String {
        index_file_name(self.partition, self.extent.name())
    }
}

/// A completed inspection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspected {
    /// The original request.
    pub request: InspectionRequest,
    /// The result of the inspection.
    pub result: Result<Intact, Unsound>,
}

/// The result for an intact segment: every batch is as it was appended, and the index file matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intact {
    /// Whether the index file was rewritten, because it was missing or damaged, predated a truncation, or had timestamps taken from batch
    /// headers.
    pub index_was_written: bool,
    /// The damage in the previous index file, if any.
    pub index_damage: Option<IndexDamage>,
    /// The newest timestamp of the segment's records.
    pub newest: TimestampMs,
}

/// The reason why a segment could not be confirmed as intact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unsound {
    /// The segment is damaged.
    Damaged {
        /// The position of the damage, in bytes from the start of the segment.
        position: u64,
        /// The kind of damage.
        reason: InspectionDamage,
    },
    /// Every batch is intact, but the segment's checksum differs from the one in its index file. Bytes that no batch checksum covers have
    /// changed, at an unknown position.
    Changed {
        /// The current checksum.
        found: u32,
        /// The checksum when the segment was sealed.
        sealed: u32,
    },
    /// A file could not be read or written.
    Failed {
        /// The file's path, relative to the data directory.
        path: String,
        /// The IO error.
        error: FileError,
    },
    /// The inspection was cancelled.
    Cancelled,
    /// Inspection is unavailable on this host.
    Unavailable,
}

/// The kind of damage in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InspectionDamage {
    /// A batch is invalid.
    Segment(SegmentDamage),
    /// A batch's leader epoch differs from the epoch in which its offset was appended.
    Epoch {
        /// The batch's base offset.
        offset: Offset,
        /// The epoch in the batch.
        found: LeaderEpoch,
        /// The expected epoch.
        led: LeaderEpoch,
    },
}

impl fmt::Display for InspectionDamage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Segment(damage) => damage.fmt(out),
            Self::Epoch { offset, found, led } => {
                write!(
                    out,
                    "the batch at offset {offset} names leader epoch {found}, but epoch {led} led there"
                )
            }
        }
    }
}

/// Formats the segment's path and offset range, for messages.
impl fmt::Display for InspectionRequest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SegmentExtent { base, end: Offset(end), .. } = self.extent;
        write!(out, "{} (offsets {base} to {})", self.path(), end - 1)
    }
}

#[cfg(test)]
mod tests;
