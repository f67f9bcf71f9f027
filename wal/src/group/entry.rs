//! The head of a log entry: its kind, its partition and the location of its payload.

use core::ops::Range;

use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};

use super::GroupDamage;
use crate::layout::{array, put, u32_at, u64_at};

/// Bytes of an entry's head in the directory.
pub const ENTRY_HEAD_BYTES: usize = 56;

/// What an entry does to its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// A record batch at the partition's end.
    Append = 1,
    /// The partition ends at the offset, under the leader epoch.
    Truncate = 2,
    /// The partition starts at the offset, and earlier records may be deleted.
    LogStart = 3,
    /// The partition is gone from this node.
    PartitionDrop = 4,
    /// The partition's flushed state: everything below the offset is synced in the segments that the payload names. The payload is an
    /// encoded [`PartitionState`](crate::state::PartitionState).
    State = 5,
    /// A relogged record batch: the same bytes under the same leader epoch as earlier in the log.
    Carried = 6,
    /// A truncation point: this log's files before the one whose number is the offset are obsolete. The partition field is all zero.
    TruncationPoint = 7,
    /// The leader epoch begins at the offset. The payload is its [`Voters`](crate::state::Voters). Consumes no offset.
    EpochStart = 8,
    /// This replica has voted in the leader epoch for the node whose number is the offset, or for no node if that is -1.
    Vote = 9,
    /// The partition ends at the offset, within the leader epoch: later records and later epochs are void.
    Cut = 10,
    /// All earlier entries of the partition are void. It restarts from the encoded [`PartitionState`](crate::state::PartitionState) in the
    /// payload, including its votes.
    Restart = 11,
    /// Like [`State`](Self::State), for a compacted partition, which a version without compaction must not open.
    CompactedState = 12,
    /// Like `State`, for a partition that has had transactions, compacted or not.
    TransactionalState = 13,
    /// Like `State`, for a partition with segments that [share their files](crate::segment::shared).
    LinkedState = 14,
}

impl EntryKind {
    /// Returns whether entries of this kind have a payload.
    #[inline]
    #[must_use]
    pub const fn has_payload(self) -> bool {
        self.is_batch() || self.is_state() || matches!(self, Self::EpochStart | Self::Restart)
    }

    /// Whether it is a [`State`](Self::State), of whichever format.
    #[inline]
    #[must_use]
    pub const fn is_state(self) -> bool {
        matches!(self, Self::State | Self::CompactedState | Self::TransactionalState | Self::LinkedState)
    }

    /// Whether the bytes are a record batch.
    #[inline]
    #[must_use]
    pub const fn is_batch(self) -> bool {
        matches!(self, Self::Append | Self::Carried)
    }

    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Append),
            2 => Some(Self::Truncate),
            3 => Some(Self::LogStart),
            4 => Some(Self::PartitionDrop),
            5 => Some(Self::State),
            6 => Some(Self::Carried),
            7 => Some(Self::TruncationPoint),
            8 => Some(Self::EpochStart),
            9 => Some(Self::Vote),
            10 => Some(Self::Cut),
            11 => Some(Self::Restart),
            12 => Some(Self::CompactedState),
            13 => Some(Self::TransactionalState),
            14 => Some(Self::LinkedState),
            _ => None,
        }
    }
}

/// One entry of a group's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryHead {
    /// What the entry does.
    pub kind: EntryKind,
    /// No flags are defined. Anything but 0 is rejected when read.
    pub flags: u8,
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch of the entry, or 0 if it is irrelevant.
    pub leader_epoch: LeaderEpoch,
    /// For a batch, its base offset. Truncate and cut: the new end. Log start: the new start. State and restart: the flushed end. Epoch
    /// start: its first offset. Vote: a node. Floor: the number of a log file.
    pub offset: Offset,
    /// The number of offsets that a batch spans, which is its record count unless it was compacted. 0 for other entries.
    pub records: u32,
    /// Where the entry's bytes start, in bytes from the start of the group.
    pub position: u32,
    /// Bytes of the entry; 0 unless its kind [has bytes](EntryKind::has_payload).
    pub length: u32,
    /// CRC-32C of the entry's bytes as stored.
    pub crc: u32,
}

impl EntryHead {
    pub(crate) fn encode(&self) -> [u8; ENTRY_HEAD_BYTES] {
        let mut bytes = [0; ENTRY_HEAD_BYTES];
        bytes[0] = self.kind as u8;
        bytes[1] = self.flags;
        // 2..4 is reserved and zero.
        put(&mut bytes, 4, &self.leader_epoch.0.to_le_bytes());
        put(&mut bytes, 8, &self.offset.0.to_le_bytes());
        put(&mut bytes, 16, &self.partition.topic.0);
        put(&mut bytes, 32, &self.partition.index.0.to_le_bytes());
        put(&mut bytes, 36, &self.records.to_le_bytes());
        put(&mut bytes, 40, &self.position.to_le_bytes());
        put(&mut bytes, 44, &self.length.to_le_bytes());
        put(&mut bytes, 48, &self.crc.to_le_bytes());
        // 52..56 is reserved and zero.
        bytes
    }

    /// Decodes the head in `bytes`, which are [`ENTRY_HEAD_BYTES`] long and whose CRC has been checked.
    pub(super) fn decode(bytes: &[u8], which: u32) -> Result<Self, GroupDamage> {
        let (kind, flags) = (bytes[0], bytes[1]);
        let (Some(known), 0, [0, 0], 0) =
            (EntryKind::from_byte(kind), flags, [bytes[2], bytes[3]], u32_at(bytes, 52))
        else {
            return Err(GroupDamage::UnknownEntry { which, kind, flags });
        };
        Ok(Self {
            kind: known,
            flags,
            partition: PartitionId::new(TopicId(array(bytes, 16)), PartitionIndex(u32_at(bytes, 32))),
            leader_epoch: LeaderEpoch(u32_at(bytes, 4).cast_signed()),
            offset: Offset(u64_at(bytes, 8).cast_signed()),
            records: u32_at(bytes, 36),
            position: u32_at(bytes, 40),
            length: u32_at(bytes, 44),
            crc: u32_at(bytes, 48),
        })
    }

    /// Returns the range of the entry's payload within the group.
    #[must_use]
    pub fn range(&self) -> Range<usize> {
        self.position as usize..self.position as usize + self.length as usize
    }

    /// Returns whether the entry's payload in `group` matches its CRC.
    #[must_use]
    pub fn matches(&self, group: &[u8]) -> bool {
        group.get(self.range()).is_some_and(|bytes| crc32c::crc32c(bytes) == self.crc)
    }
}
