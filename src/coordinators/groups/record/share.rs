//! The records of share groups. Kafka stores this state elsewhere, so the types are far from its own, and its tools skip them.
//!
//! Values that release 0.3.0 has stored lack the fields at the end: timers, and where a group begins.

use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::peer::queues::{DeadLetterCause, ShareSnapshot, ShareTimer, UnfinishedRange};

use super::fields::{Reader, Writer};
use super::share_changes::PartitionChanges;
use super::{KEY_FLEXIBLE, UnreadableRecord};
use crate::groups::Name;

const GROUP_KEY: i16 = 1000;
pub(super) const PARTITION_KEY: i16 = 1001;
const CHANGES_KEY: i16 = 1002;
const VALUE_VERSION: i16 = 0;

/// A record of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareRecord {
    /// The group itself, or a tombstone.
    Group(Option<StoredGroup>),
    /// Its state in a partition, or a tombstone.
    Partition(PartitionId, Option<StoredPartition>),
    /// The changes since that state, or a tombstone.
    Changes(PartitionId, Option<PartitionChanges>),
}

/// Where a share group begins the partitions in which it has no state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredGroup {
    /// Has release 0.4.0 begin at the start also for a Kafka client, unless the settings say otherwise. Later ones always do.
    pub(in crate::groups) begins_at_start: bool,
    /// The names of the topics that it has used, or subscribed to before they existed. A further topic with one of these names is
    /// read from its start, whatever the settings say: its jobs have arrived while the group was waiting for them.
    pub(in crate::groups) topics: SortedSet<String>,
}

/// The state of a share group in one partition, as its coordinator stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPartition {
    pub(in crate::groups) state: ShareSnapshot,
    pub(in crate::groups) timers: Vec<ShareTimer>,
    /// Only the leader with this token may write. It is random, since epochs and offsets repeat after a restore.
    pub(in crate::groups) token: u64,
    /// The sequence number of that leader's last write.
    pub(in crate::groups) sequence: u64,
    /// The number of partitions that the topic had when the group first used it.
    pub(in crate::groups) topic_partitions: u32,
}

impl ShareRecord {
    pub(super) fn encode(&self, group: &str) -> (Vec<u8>, Option<Vec<u8>>) {
        let key_of = |kind, partition: &PartitionId| {
            let mut key = Writer::new(kind);
            key.uuid(partition.topic.0);
            key.i32(partition.index.0.cast_signed());
            key
        };
        let (mut key, value) = match self {
            Self::Group(stored) => (Writer::new(GROUP_KEY), stored.as_ref().map(StoredGroup::encode)),
            Self::Partition(id, stored) => {
                (key_of(PARTITION_KEY, id), stored.as_ref().map(StoredPartition::encode))
            }
            Self::Changes(id, changes) => {
                (key_of(CHANGES_KEY, id), changes.as_ref().map(PartitionChanges::encode))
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
        let mut partition =
            || Ok(PartitionId::new(TopicId(key.uuid()?), PartitionIndex(key.i32()?.cast_unsigned())));
        let record = match kind {
            GROUP_KEY => Self::Group(value.map(StoredGroup::decode).transpose()?),
            PARTITION_KEY => {
                let stored = value.map(StoredPartition::decode).transpose()?;
                Self::Partition(partition()?, stored.map(|(stored, _)| stored))
            }
            CHANGES_KEY => Self::Changes(partition()?, value.map(PartitionChanges::decode).transpose()?),
            _ => return Ok(None),
        };
        Ok(Some((key.text()?.into(), record)))
    }
}

impl StoredGroup {
    /// Estimates the memory of its names.
    pub(in crate::groups) fn bytes(&self) -> usize {
        self.topics.iter().map(|name| size_of::<String>() + name.len()).sum()
    }

    fn encode(&self) -> Vec<u8> {
        let mut value = Writer::new(VALUE_VERSION);
        value.i8(self.begins_at_start.into());
        self.topics.iter().for_each(|name| value.text(name));
        value.finish()
    }

    fn decode(value: &[u8]) -> Result<Self, UnreadableRecord> {
        let (_, mut value) = Reader::new(value, KEY_FLEXIBLE)?;
        let mut stored = Self { begins_at_start: !value.is_at_end() && value.i8()? == 1, ..Self::default() };
        while !value.is_at_end() {
            stored.topics.insert(value.text()?.to_owned());
        }
        Ok(stored)
    }
}

impl StoredPartition {
    /// Returns the number of its ranges and timers.
    pub(in crate::groups) const fn entries(&self) -> usize {
        self.state.unfinished.len() + self.timers.len()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut value = self.writer();
        if !self.timers.is_empty() {
            self.write_timers(&mut value);
        }
        value.finish()
    }

    pub(super) fn write_timers(&self, value: &mut Writer) {
        value.count(self.timers.len());
        for timer in &self.timers {
            value.i64(timer.first.0);
            value.i32(timer.records.into());
            value.i64(timer.until.0);
            value.i32(timer.span_ms.cast_signed());
            value.optional_text(timer.holder.as_deref());
        }
    }

    /// Writes all but the timers.
    pub(super) fn writer(&self) -> Writer {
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
        value
    }

    /// Also returns the rest of the value.
    pub(super) fn decode(value: &[u8]) -> Result<(Self, Reader<'_>), UnreadableRecord> {
        let (version, mut value) = Reader::new(value, KEY_FLEXIBLE)?;
        if version != VALUE_VERSION {
            return Err(UnreadableRecord::Version(version));
        }
        let (next, leader_epoch) = (Offset(value.i64()?), LeaderEpoch(value.i32()?));
        let [expired, token, sequence] = [value.i64()?, value.i64()?, value.i64()?].map(i64::cast_unsigned);
        let topic_partitions = value.i32()?.cast_unsigned();
        let unfinished = (0..value.count()?).map(|_| decode_range(&mut value)).collect::<Result<_, _>>()?;
        let count = if value.is_at_end() { 0 } else { value.count()? };
        let timers = (0..count).map(|_| decode_timer(&mut value)).collect::<Result<_, _>>()?;
        let state = ShareSnapshot { next, leader_epoch, expired, unfinished };
        Ok((Self { state, timers, token, sequence, topic_partitions }, value))
    }
}

fn decode_timer(value: &mut Reader<'_>) -> Result<ShareTimer, UnreadableRecord> {
    Ok(ShareTimer {
        first: Offset(value.i64()?),
        records: value.i32()?.try_into().or(Err(UnreadableRecord::Malformed))?,
        until: TimestampMs(value.i64()?),
        span_ms: value.i32()?.cast_unsigned(),
        holder: value.optional_text()?.map(str::to_owned),
    })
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
