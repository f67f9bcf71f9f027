//! The records of share groups. Kafka stores this state elsewhere, so the types are far from its own, and its tools skip them.

use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::peer::queues::{DeadLetterCause, ShareSnapshot, UnfinishedRange};

use super::fields::{Reader, Writer};
use super::{KEY_FLEXIBLE, UnreadableRecord};
use crate::groups::Name;

const GROUP_KEY: i16 = 1000;
pub(super) const PARTITION_KEY: i16 = 1001;
const VALUE_VERSION: i16 = 0;

/// A record of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareRecord {
    /// Whether the group exists.
    Group(bool),
    /// Its state in a partition, or a tombstone.
    Partition(PartitionId, Option<StoredPartition>),
}

/// The state of a share group in one partition, as its coordinator stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPartition {
    pub(in crate::groups) state: ShareSnapshot,
    /// Only the leader with this token may write. It is random, since epochs and offsets repeat after a restore.
    pub(in crate::groups) token: u64,
    /// The sequence number of that leader's last write.
    pub(in crate::groups) sequence: u64,
    /// The number of partitions that the topic had when the group first used it.
    pub(in crate::groups) topic_partitions: u32,
}

impl ShareRecord {
    pub(super) fn encode(&self, group: &str) -> (Vec<u8>, Option<Vec<u8>>) {
        let (mut key, value) = match self {
            Self::Group(exists) => {
                (Writer::new(GROUP_KEY), exists.then(|| Writer::new(VALUE_VERSION).finish()))
            }
            Self::Partition(partition, stored) => {
                let mut key = Writer::new(PARTITION_KEY);
                key.uuid(partition.topic.0);
                key.i32(partition.index.0.cast_signed());
                (key, stored.as_ref().map(StoredPartition::encode))
            }
        };
        key.text(group);
        (key.finish(), value)
    }

    /// Decodes a record, or returns `None` if `kind` is not that of a share group.
    pub(super) fn decode(
        kind: i16,
        key: &mut Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Option<(Name, Self)>, UnreadableRecord> {
        let record = match kind {
            GROUP_KEY => Self::Group(value.is_some()),
            PARTITION_KEY => {
                let partition =
                    PartitionId::new(TopicId(key.uuid()?), PartitionIndex(key.i32()?.cast_unsigned()));
                Self::Partition(partition, value.map(StoredPartition::decode).transpose()?)
            }
            _ => return Ok(None),
        };
        Ok(Some((key.text()?.into(), record)))
    }
}

impl StoredPartition {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut value = Writer::new(VALUE_VERSION);
        value.i64(self.state.next.0);
        value.i32(self.state.leader_epoch.0);
        value.i64(self.state.expired.cast_signed());
        value.i64(self.token.cast_signed());
        value.i64(self.sequence.cast_signed());
        value.i32(self.topic_partitions.cast_signed());
        value.count(self.state.unfinished.len());
        for range in &self.state.unfinished {
            value.i64(range.first.0);
            value.i32(range.records.into());
            value.i8(range.delivery_count.try_into().unwrap_or(i8::MAX));
            value.i8(match range.dead_letter {
                None => 0,
                Some(DeadLetterCause::Rejected) => 1,
                Some(DeadLetterCause::Exhausted) => 2,
            });
        }
        value.finish()
    }

    fn decode(value: &[u8]) -> Result<Self, UnreadableRecord> {
        let (version, mut value) = Reader::new(value, KEY_FLEXIBLE)?;
        if version != VALUE_VERSION {
            return Err(UnreadableRecord::Version(version));
        }
        let (next, leader_epoch) = (Offset(value.i64()?), LeaderEpoch(value.i32()?));
        let [expired, token, sequence] = [value.i64()?, value.i64()?, value.i64()?].map(i64::cast_unsigned);
        let topic_partitions = value.i32()?.cast_unsigned();
        let unfinished = (0..value.count()?).map(|_| decode_range(&mut value)).collect::<Result<_, _>>()?;
        Ok(Self {
            state: ShareSnapshot { next, leader_epoch, expired, unfinished },
            token,
            sequence,
            topic_partitions,
        })
    }
}

fn decode_range(value: &mut Reader<'_>) -> Result<UnfinishedRange, UnreadableRecord> {
    Ok(UnfinishedRange {
        first: Offset(value.i64()?),
        records: value.i32()?.try_into().or(Err(UnreadableRecord::Malformed))?,
        delivery_count: value.i8()?.try_into().or(Err(UnreadableRecord::Malformed))?,
        dead_letter: match value.i8()? {
            0 => None,
            1 => Some(DeadLetterCause::Rejected),
            2 => Some(DeadLetterCause::Exhausted),
            _ => return Err(UnreadableRecord::Malformed),
        },
    })
}
