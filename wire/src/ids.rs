//! Newtypes for all numbers that could be confused with each other.

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

/// Declares a numeric newtype that can be compared only with its own type.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Archive, Serialize, Deserialize,
        )]
        #[rkyv(derive(Clone, Copy, Debug, PartialEq, Eq))]
        pub struct $name(pub $inner);

        impl $name {
            /// The bare number, for arithmetic and formatting.
            #[inline]
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, concat!(stringify!($name), "({})"), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, out)
            }
        }
    };
}

number! {
    /// Position of a record within its partition; the first is 0. View: cluster.
    Offset(i64)
}
number! {
    /// The number of a leader's term for a partition, as in Raft. Never decreases. View: cluster.
    LeaderEpoch(i32)
}

impl LeaderEpoch {
    /// The number of epochs in a recovery generation. A replica that continues without most voters uses the first epoch of the next one. Lost
    /// replicas may have begun epochs among themselves, and if one reappears, its records must not be mistaken for those written since.
    pub const PER_RECOVERY: i32 = 1_000_000;

    /// Returns how often a partition has continued without most of its replicas by this epoch. Each time, offsets may have been used again.
    pub const fn recovery_generation(self) -> i32 {
        self.0 / Self::PER_RECOVERY
    }
}

number! {
    /// Index of a partition within its topic, from 0. View: cluster.
    PartitionIndex(u32)
}
number! {
    /// A shard, which is one core of a node, numbered from 0. View: node.
    ShardId(u16)
}
number! {
    /// A broker of the cluster. View: cluster.
    NodeId(u32)
}
number! {
    /// Identifies an idempotent producer. Allocated by the cluster and never reused.
    ProducerId(i64)
}
number! {
    /// Incarnation of a producer id; a higher one fences the lower ones.
    ProducerEpoch(i16)
}
number! {
    /// The sequence number of a record, per producer epoch and partition. Wraps to 0 after `i32::MAX`.
    ProducerSequence(i32)
}
number! {
    /// Milliseconds since the Unix epoch, as record timestamps carry them. Never used for a decision about safety.
    TimestampMs(i64)
}

impl Offset {
    /// The first offset of every partition.
    pub const ZERO: Self = Self(0);

    /// Returns the offset `records` further on.
    ///
    /// # Panics
    /// Panics if the sum overflows `i64`. Disk capacity keeps offsets far below that.
    #[inline]
    #[must_use]
    pub const fn plus(self, records: u32) -> Self {
        match self.0.checked_add(records as i64) {
            Some(sum) => Self(sum),
            None => panic!("offset overflow"),
        }
    }
}

impl ProducerSequence {
    /// The sequence `records` further on, wrapping from `i32::MAX` to 0 (KIP-98).
    #[inline]
    #[must_use]
    pub const fn plus(self, records: u32) -> Self {
        let sum = self.0 as i64 + records as i64;
        Self((sum & 0x7fff_ffff) as i32)
    }

    /// Returns whether this sequence precedes `other`, going by the shorter distance on the circle of 2^31 sequences.
    #[must_use]
    pub const fn is_before(self, other: Self) -> bool {
        let behind = other.0.wrapping_sub(self.0) & i32::MAX;
        behind != 0 && behind < (1 << 30)
    }
}

/// Identifies a topic for its whole life. A topic that is deleted and recreated under the same name gets a new ID.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, Debug, PartialEq, Eq))]
pub struct TopicId(pub [u8; 16]);

impl TopicId {
    /// The log of topic metadata itself, kept by shard 0.
    pub const METADATA: Self = Self([0xff; 16]);
}

impl fmt::Display for TopicId {
    /// Hyphenated UUID.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, byte) in self.0.iter().enumerate() {
            if matches!(position, 4 | 6 | 8 | 10) {
                out.write_str("-")?;
            }
            write!(out, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "TopicId({self})")
    }
}

/// Identifies a partition by topic ID, independently of renaming or re-creating its topic.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Archive, Serialize, Deserialize,
)]
#[rkyv(derive(Clone, Copy, Debug, PartialEq, Eq))]
pub struct PartitionId {
    /// The topic.
    pub topic: TopicId,
    /// The partition's index within the topic.
    pub index: PartitionIndex,
}

impl PartitionId {
    /// The single partition of the topic-metadata log.
    pub const METADATA: Self = Self { topic: TopicId::METADATA, index: PartitionIndex(0) };

    /// Partition `index` of `topic`.
    pub const fn new(topic: TopicId, index: PartitionIndex) -> Self {
        Self { topic, index }
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.topic, self.index)
    }
}

impl TopicId {
    /// Returns a UUID of version 4 from random bits.
    #[must_use]
    pub fn from_random([high, low]: [u64; 2]) -> Self {
        let mut id = (u128::from(high) << 64 | u128::from(low)).to_be_bytes();
        (id[6], id[8]) = (id[6] & 0x0f | 0x40, id[8] & 0x3f | 0x80);
        Self(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producer_sequence_wraps_to_zero_after_the_largest() {
        assert_eq!(ProducerSequence(i32::MAX).plus(1), ProducerSequence(0));
        assert_eq!(ProducerSequence(i32::MAX - 1).plus(3), ProducerSequence(1));
        assert_eq!(ProducerSequence(7).plus(5), ProducerSequence(12));
    }

    #[test]
    fn topic_id_prints_as_a_hyphenated_uuid() {
        let id = TopicId([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]);
        assert_eq!(id.to_string(), "00010203-0405-0607-0809-0a0b0c0d0e0f");
    }
}
