//! Log entries other than batches, append options, and the reasons for refusing an entry.

use core::fmt;

use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, TimestampMs};

use crate::group::{EntryHead, EntryKind};

/// A change to a partition that is logged as an entry without a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionChange {
    /// The partition ends at this offset, and later records are void.
    Truncate {
        /// The new end.
        offset: Offset,
        /// The leader epoch in which the truncation was decided.
        leader_epoch: LeaderEpoch,
    },
    /// The partition starts at this offset, and earlier records may be deleted.
    LogStart {
        /// The new start.
        offset: Offset,
    },
    /// The partition is gone from this node.
    PartitionDrop,
    /// This replica votes.
    Vote {
        /// The epoch of the vote.
        epoch: LeaderEpoch,
        /// The node voted for, if any.
        candidate: Option<NodeId>,
    },
    /// The partition ends at this position; later records and later epochs are void.
    Cut {
        /// The new end.
        offset: Offset,
        /// The epoch that the new end belongs to.
        epoch: LeaderEpoch,
    },
}

/// Options for appending a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendOptions {
    /// The timestamp to give all records of the appended batch. Costs another pass over it for the checksum.
    pub append_time: Option<TimestampMs>,
    /// With a bound, the batch counts as stored once it is written, and the sync may come later.
    pub flush: Option<FlushBound>,
    /// The batch's own checksum is known to be valid, which saves a pass over it.
    pub is_verified: bool,
}

/// Limits how much stored data may be unsynced. A power failure loses at most that much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushBound {
    /// Fewer than this many records may be unsynced, over all partitions of the log.
    pub records: u64,
    /// Maximum time from the write to the start of a sync, in nanoseconds.
    pub within_ns: u64,
}

impl FlushBound {
    /// Returns the bound that satisfies both.
    pub(super) fn min(self, other: Self) -> Self {
        Self { records: self.records.min(other.records), within_ns: self.within_ns.min(other.within_ns) }
    }
}

/// The reason why an entry was refused. Nothing of it is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// A write failed. The log accepts nothing more, and the node must stop.
    Poisoned,
    /// The log is being closed.
    Closed,
    /// The entry exceeds the log's size limit for entries.
    TooLarge {
        /// Its size in bytes.
        bytes: usize,
        /// The largest size in bytes.
        bytes_max: usize,
    },
}

impl fmt::Display for Refused {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Poisoned => out.write_str("a write to the log failed, nothing more can be made durable"),
            Self::Closed => out.write_str("the log is being closed"),
            Self::TooLarge { bytes, bytes_max } => {
                write!(out, "an entry of {bytes} bytes is larger than the log takes ({bytes_max} bytes)")
            }
        }
    }
}

impl core::error::Error for Refused {}

/// Returns the head of an entry without records, with position, length and CRC still unset.
pub(super) const fn bare_head(
    kind: EntryKind,
    partition: PartitionId,
    leader_epoch: LeaderEpoch,
    offset: Offset,
) -> EntryHead {
    EntryHead { kind, flags: 0, partition, leader_epoch, offset, records: 0, position: 0, length: 0, crc: 0 }
}
