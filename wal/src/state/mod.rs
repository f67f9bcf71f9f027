//! The state of a partition at its settled end: what a `State` entry of the log says instead of all that stood before it.
//!
//! Integers are little endian, lists are counted by a `u32`:
//!
//! | field | bytes | field | bytes |
//! |---|---|---|---|
//! | format version | 4 | leader epochs: epoch, first offset | 4 + 12 each |
//! | flags: 1 is read-only | 4 | producers: id, epoch, batches | 4 + 14 each and its batches |
//! | log start | 8 | — a producer's batches: first and last sequence, base and next offset | 24 each |
//! | settled end | 8 | | |
//! | segments: base, end, bytes, created, max timestamp | 4 + 40 each | | |
//!
//! Format 2 is that of replicated partitions, and has behind it:
//!
//! | field | bytes | field | bytes |
//! |---|---|---|---|
//! | vote: epoch, node or -1 | 4 + 8 | high watermark | 8 |
//! | epoch of the log start | 4 | voters by epoch: epoch, [voters](Voters) | 4 + 8 each and its voters |
//!
//! Format 3 is that of partitions that were compacted. It has the fields of format 1, each segment with its revision in 4
//! bytes more, then up to where the partition was compacted in 8 bytes, and behind them those of format 2 if the flag 2 is set.
//! With the flag 4 the last 8 bytes say up to where deletions may be gone from a copy: also from one that was never compacted and
//! was filled from one that was.
//!
//! Format 4 is that of partitions that have had transactions. Behind its version stand these lists, then a whole state of format 1 to 3:
//!
//! | list | bytes |
//! |---|---|
//! | open transactions: producer, epoch, first offset | 4 + 18 each |
//! | last markers: producer, epoch, offset, epoch and offset of the coordinator | 4 + 30 each |
//! | aborted transactions: producer, first offset, offset of the marker | 4 + 24 each |
//!
//! Format 5 is that of partitions with segments that share their files. Behind its version stands a list of these, then a whole state of
//! format 1 to 4. Each has its place among the segments, the identity of its file and where the table stands there: 4 + 8 + 4 bytes.
//!
//! There is no CRC: the log entry has one.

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

/// The format of states of partitions that are on one node only.
pub const FORMAT_VERSION: u32 = 1;
/// The format of states of replicated partitions.
pub const FORMAT_VERSION_REPLICATED: u32 = 2;
/// The format of states of partitions that were compacted.
pub const FORMAT_VERSION_COMPACTED: u32 = 3;
/// The format of states of partitions that have had transactions.
pub const FORMAT_VERSION_TRANSACTIONAL: u32 = 4;
/// The format of states of partitions with segments that share their files, the newest that this version reads.
pub const FORMAT_VERSION_SHARED: u32 = 5;

/// Batches remembered a producer: as many as a producer may have in flight (KIP-98).
pub const REMEMBERED_BATCHES_MAX: usize = 5;

/// All that a start must know of a partition besides the entries behind its settled end. View: core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// Its first offset. Above the settled end where records were deleted before they were settled.
    pub log_start: Offset,
    /// Everything from the log start to this offset lies in the segments, synced.
    pub settled_end: Offset,
    /// Where it ended when this was logged: the batches from the settled end to here stand elsewhere in the log.
    pub end: Offset,
    /// Its segment files, in order and apart from each other, none above the settled end.
    pub segments: Vec<SegmentExtent>,
    /// Where each leader epoch begins: epochs rise, offsets do not fall and are at most the settled end, or the end of a
    /// replicated partition.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// What is remembered of idempotent producers, ordered by id.
    pub producers: Vec<ProducerSnapshot>,
    /// Damage was found past which the partition cannot be proven continuous: it opens read-only.
    pub is_read_only: bool,
    /// Below this offset its segments hold nothing that a later record below it replaces; 0 if it was never compacted.
    pub compacted_upto: Offset,
    /// What only a replicated partition has.
    pub replication: Option<ReplicationState>,
    /// What only one has that has had transactions.
    pub transactions: Option<TransactionsState>,
}

/// A segment file as far as it is settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentExtent {
    /// Offset of its first record.
    pub base: Offset,
    /// Offset after its last record.
    pub end: Offset,
    /// Its bytes; what the file holds behind them is void.
    pub bytes: u64,
    /// When it was created.
    pub created: TimestampMs,
    /// The largest timestamp of its batches.
    pub max_timestamp: TimestampMs,
    /// How often it was written anew by a compaction: part of its [name](Self::name).
    pub revision: u32,
    /// The former log file that it [shares](crate::segment::shared) with other partitions; none if it has a file of its own.
    pub shared: Option<SharedFile>,
}

/// A log file that stays, as segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharedFile {
    /// The same for all segments in it. Only tells how much of it is still needed.
    pub id: u64,
    /// Its bytes as a log file: the table stands behind them.
    pub bytes: u32,
}

impl SegmentExtent {
    /// What its files are called.
    #[must_use]
    pub const fn name(&self) -> SegmentName {
        SegmentName { base: self.base, revision: self.revision, is_shared: self.shared.is_some() }
    }
}

/// What is remembered of one idempotent producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerSnapshot {
    /// The producer.
    pub producer: ProducerId,
    /// Its newest incarnation.
    pub epoch: ProducerEpoch,
    /// Its last batches, oldest first, from 1 to [`REMEMBERED_BATCHES_MAX`].
    pub batches: Vec<RememberedBatch>,
}

/// A batch that a producer may send again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RememberedBatch {
    /// Sequence of its first record.
    pub first: ProducerSequence,
    /// Sequence of its last record.
    pub last: ProducerSequence,
    /// Where its first record landed.
    pub base_offset: Offset,
    /// The offset behind its last record.
    pub next_offset: Offset,
}

impl PartitionState {
    /// The bytes of a `State` entry.
    ///
    /// # Panics
    /// When the lists are not in order, or contradict each other or the settled end.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        assert!(self.is_in_order(), "a partition's state contradicts itself: {self:?}");
        codec::encode(self)
    }

    /// The state that a `State` entry with these bytes says.
    ///
    /// # Errors
    /// When another version wrote it, or it contradicts itself. The entry's CRC has been checked, so that is a bug of
    /// the writer.
    pub fn decode(bytes: &[u8]) -> Result<Self, StateDamage> {
        let state = codec::decode(bytes)?;
        if state.is_in_order() { Ok(state) } else { Err(StateDamage::Order) }
    }

    /// Whether it takes the format that only versions with compaction read.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        let has_compacted = self.segments.iter().any(|segment| segment.revision > 0);
        self.compacted_upto > Offset::ZERO || has_compacted || self.has_forgotten()
    }

    /// Whether deletions may be gone from it.
    fn has_forgotten(&self) -> bool {
        let replication = self.replication.as_ref();
        replication.is_some_and(|replication| replication.forgotten_upto > Offset::ZERO)
    }

    /// Whether every list is in its order and every offset where it can be.
    fn is_in_order(&self) -> bool {
        let Self {
            log_start,
            settled_end,
            end,
            segments,
            epochs,
            producers,
            is_read_only: _,
            compacted_upto,
            replication,
            transactions,
        } = self;
        let epochs_upto = if replication.is_some() { end } else { settled_end };
        Offset::ZERO <= *log_start
            && Offset::ZERO <= *settled_end
            && settled_end <= end
            && (Offset::ZERO..=*settled_end).contains(compacted_upto)
            && segments.iter().all(|segment| Offset::ZERO <= segment.base && segment.base < segment.end)
            && segments.iter().all(|segment| segment.end <= *settled_end)
            && segments.iter().all(|segment| {
                segment.shared.is_none_or(|file| segment.revision == 0 && is_whole_blocks(file.bytes.into()))
            })
            && segments.is_sorted_by(|a, b| a.end <= b.base)
            && epochs.iter().all(|(_, start)| Offset::ZERO <= *start && start <= epochs_upto)
            && epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1)
            && producers.is_sorted_by(|a, b| a.producer < b.producer)
            && producers.iter().all(ProducerSnapshot::is_in_order)
            && replication.as_ref().is_none_or(|replication| replication.is_in_order(*end))
            && transactions.as_ref().is_none_or(|transactions| transactions.is_in_order(*settled_end))
    }
}

impl ProducerSnapshot {
    fn is_in_order(&self) -> bool {
        (1..=REMEMBERED_BATCHES_MAX).contains(&self.batches.len())
            && self.batches.iter().all(|batch| Offset::ZERO <= batch.base_offset)
            && self.batches.iter().all(|batch| batch.base_offset < batch.next_offset)
            && self.batches.is_sorted_by(|a, b| a.next_offset <= b.base_offset)
    }
}

/// Why bytes are no state of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateDamage {
    /// A format that this version does not know.
    FormatVersion {
        /// The version found.
        found: u32,
    },
    /// The bytes end too early or too late, a count is more than they hold, or a flag is unknown.
    Bounds,
    /// The lists are not in order, or contradict each other or the settled end.
    Order,
}

impl fmt::Display for StateDamage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FormatVersion { found } => {
                write!(
                    out,
                    "the partition's state has format version {found}, this version reads up to \
                     {FORMAT_VERSION_SHARED}"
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
