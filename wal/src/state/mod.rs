//! The state of a partition at its flushed end. A `State` entry of the log holds it and supersedes the partition's earlier entries.
//!
//! Integers are little endian, and lists are counted by a `u32`:
//!
//! | field | bytes | field | bytes |
//! |---|---|---|---|
//! | format version | 4 | leader epochs: epoch, first offset | 4 + 12 each |
//! | flags: 1 is read-only | 4 | producers: id, epoch, batches | 4 + 14 each and its batches |
//! | log start | 8 | — a producer's batches: first and last sequence, base and next offset | 24 each |
//! | flushed end, end | 8 + 8 | | |
//! | segments: base, end, bytes, created, max timestamp | 4 + 40 each | | |
//!
//! Format 2 is for replicated partitions, and appends:
//!
//! | field | bytes | field | bytes |
//! |---|---|---|---|
//! | vote: epoch, node or -1 | 4 + 8 | high watermark | 8 |
//! | epoch of the log start | 4 | voters by epoch: epoch, [voters](Voters) | 4 + 8 each and its voters |
//!
//! Format 3 is for compacted partitions. It has the fields of format 1, with 4 more bytes per segment for its revision, then 8 bytes for
//! the offset up to which the partition is compacted, then the fields of format 2 if flag 2 is set. With flag 4, the last 8 bytes are the
//! offset up to which a replica may lack tombstones. That also applies to a replica that was never compacted but was filled from one that
//! was.
//!
//! Format 4 is for partitions that have had transactions. Its version is followed by these lists, then by a whole state of format 1 to 3:
//!
//! | list | bytes |
//! |---|---|
//! | open transactions: producer, epoch, first offset | 4 + 18 each |
//! | last markers: producer, epoch, offset, epoch and offset of the coordinator | 4 + 30 each |
//! | aborted transactions: producer, first offset, offset of the marker | 4 + 24 each |
//!
//! Format 5 is for partitions with linked segments. Its version is followed by a list of those, then by a whole state of format 1 to 4.
//! Each item is the segment's index, the ID of its file and the position of the table in it: 4 + 8 + 4 bytes.
//!
//! There is no CRC, because the log entry has one.

mod codec;
mod replication;
mod transactions;

use core::fmt;

use ringmain_wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};

use crate::block::is_whole_blocks;
use crate::names::SegmentName;

pub(crate) use codec::entry_kind_of;
pub use replication::{ReplicaId, ReplicationState, Vote, Voters};
pub use transactions::{AbortedTransaction, LastMarker, OpenTransaction, TransactionsState};

/// The state format of unreplicated partitions.
pub const FORMAT_VERSION: u32 = 1;
/// The state format of replicated partitions.
pub const FORMAT_VERSION_REPLICATED: u32 = 2;
/// The state format of compacted partitions.
pub const FORMAT_VERSION_COMPACTED: u32 = 3;
/// The state format of partitions that have had transactions.
pub const FORMAT_VERSION_TRANSACTIONAL: u32 = 4;
/// The state format of partitions with linked segments, and the newest that this version reads.
pub const FORMAT_VERSION_LINKED: u32 = 5;

/// Batches remembered per producer: as many as a producer may have in flight (KIP-98).
pub const RECENT_BATCHES_MAX: usize = 5;

/// Everything that recovery needs to know of a partition, apart from the entries after its flushed end. View: core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The log start offset. It is above the flushed end if records were deleted before they were flushed.
    pub log_start: Offset,
    /// The flushed end: everything from the log start to this offset is synced in the segments.
    pub flushed_end: Offset,
    /// The partition's end when this state was logged. The batches from the flushed end to here are elsewhere in the log.
    pub end: Offset,
    /// The segments, ordered and non-overlapping, none above the flushed end.
    pub segments: Vec<SegmentExtent>,
    /// The start offset of each leader epoch. Epochs increase, and offsets never decrease and are at most the flushed end, or the end for a
    /// replicated partition.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The state of idempotent producers, ordered by ID.
    pub producers: Vec<ProducerSnapshot>,
    /// The partition opens read-only, because damage was found past which it cannot be proven continuous.
    pub is_read_only: bool,
    /// Below this offset, the segments hold no record superseded by a later one that is also below it. 0 if never compacted.
    pub compacted_upto: Offset,
    /// The replication state, if the partition is replicated.
    pub replication: Option<ReplicationState>,
    /// The transaction state, if the partition has had transactions.
    pub transactions: Option<TransactionsState>,
}

/// The flushed part of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentExtent {
    /// Offset of its first record.
    pub base: Offset,
    /// Offset after its last record.
    pub end: Offset,
    /// The segment's size. Anything after this in the file is void.
    pub bytes: u64,
    /// When it was created.
    pub created: TimestampMs,
    /// The largest timestamp of its batches.
    pub max_timestamp: TimestampMs,
    /// How often compaction has rewritten the segment. Part of its [name](Self::name).
    pub revision: u32,
    /// The linked log file that the segment [shares](crate::segment::shared) with other partitions, or `None` if it has its own file.
    pub shared: Option<LinkedFile>,
}

/// A log file that is kept as linked segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkedFile {
    /// Identifies the file across all its segments. Used only to determine how much of it is still needed.
    pub id: u64,
    /// The file's size as a log file. The table starts at this position.
    pub bytes: u32,
}

impl SegmentExtent {
    /// Returns the name that identifies the segment's files.
    #[must_use]
    pub const fn name(&self) -> SegmentName {
        SegmentName { base: self.base, revision: self.revision, is_linked: self.shared.is_some() }
    }
}

/// The state of one idempotent producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerSnapshot {
    /// The producer.
    pub producer: ProducerId,
    /// The producer's latest epoch.
    pub epoch: ProducerEpoch,
    /// Its last batches, oldest first, from 1 to [`RECENT_BATCHES_MAX`].
    pub batches: Vec<RecentBatch>,
}

/// A batch that a producer may send again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecentBatch {
    /// Sequence of its first record.
    pub first: ProducerSequence,
    /// Sequence of its last record.
    pub last: ProducerSequence,
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The offset after its last record.
    pub next_offset: Offset,
}

impl PartitionState {
    /// Encodes the payload of a `State` entry.
    ///
    /// # Panics
    /// Panics if the lists are out of order, or contradict each other or the flushed end.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        assert!(self.is_in_order(), "a partition's state contradicts itself: {self:?}");
        codec::encode(self)
    }

    /// Decodes the payload of a `State` entry.
    ///
    /// # Errors
    /// Returns an error if the format is unknown or the state is inconsistent. The entry's CRC has been checked, so an inconsistency is a
    /// bug in the writer.
    pub fn decode(bytes: &[u8]) -> Result<Self, StateDamage> {
        let state = codec::decode(bytes)?;
        if state.is_in_order() { Ok(state) } else { Err(StateDamage::Order) }
    }

    /// Returns whether the state needs the format that only versions with compaction can read.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        let has_compacted = self.segments.iter().any(|segment| segment.revision > 0);
        self.compacted_upto > Offset::ZERO || has_compacted || self.may_lack_tombstones()
    }

    /// Returns whether the partition may lack tombstones.
    fn may_lack_tombstones(&self) -> bool {
        let replication = self.replication.as_ref();
        replication.is_some_and(|replication| replication.forgotten_upto > Offset::ZERO)
    }

    /// Returns whether all lists are ordered and all offsets are within their bounds.
    fn is_in_order(&self) -> bool {
        let Self {
            log_start,
            flushed_end,
            end,
            segments,
            epochs,
            producers,
            is_read_only: _,
            compacted_upto,
            replication,
            transactions,
        } = self;
        let epochs_upto = if replication.is_some() { end } else { flushed_end };
        Offset::ZERO <= *log_start
            && Offset::ZERO <= *flushed_end
            && flushed_end <= end
            && (Offset::ZERO..=*flushed_end).contains(compacted_upto)
            && segments.iter().all(|segment| Offset::ZERO <= segment.base && segment.base < segment.end)
            && segments.iter().all(|segment| segment.end <= *flushed_end)
            && segments.iter().all(|segment| {
                segment.shared.is_none_or(|file| segment.revision == 0 && is_whole_blocks(file.bytes.into()))
            })
            && segments.is_sorted_by(|a, b| a.end <= b.base)
            && epochs.iter().all(|(_, start)| Offset::ZERO <= *start && start <= epochs_upto)
            && epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1)
            && producers.is_sorted_by(|a, b| a.producer < b.producer)
            && producers.iter().all(ProducerSnapshot::is_in_order)
            && replication.as_ref().is_none_or(|replication| replication.is_in_order(*end))
            && transactions.as_ref().is_none_or(|transactions| transactions.is_in_order(*flushed_end))
    }
}

impl ProducerSnapshot {
    fn is_in_order(&self) -> bool {
        (1..=RECENT_BATCHES_MAX).contains(&self.batches.len())
            && self.batches.iter().all(|batch| Offset::ZERO <= batch.base_offset)
            && self.batches.iter().all(|batch| batch.base_offset < batch.next_offset)
            && self.batches.is_sorted_by(|a, b| a.next_offset <= b.base_offset)
    }
}

/// The reason why bytes are not a valid partition state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateDamage {
    /// A format that this version does not know.
    FormatVersion {
        /// The version found.
        found: u32,
    },
    /// The bytes end too early or too late, a count is more than they hold, or a flag is unknown.
    Bounds,
    /// The lists are out of order, or contradict each other or the flushed end.
    Order,
}

impl fmt::Display for StateDamage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FormatVersion { found } => {
                write!(
                    out,
                    "the partition's state has format version {found}, this version reads up to \
                     {FORMAT_VERSION_LINKED}"
                )
            }
            Self::Bounds => out.write_str("the partition's state is not as long as its lists say"),
            Self::Order => out.write_str("the partition's state contradicts itself"),
        }
    }
}

impl core::error::Error for StateDamage {}

#[cfg(test)]
mod tests;
