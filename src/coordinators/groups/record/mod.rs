//! The record format of the topic `__consumer_offsets`, byte for byte as Kafka 4 writes it, so that tools that read the topic work.
//!
//! Values are written in version 3, which every tool reads, and are read in all versions up to 4, which Kafka writes since 4.2. A key
//! begins with the record type: 0 and 1 for an offset, 2 for a classic protocol group, 3 to 8 for a consumer protocol group. Share groups
//! have types of their own (`share`), and all others are skipped. A record without a value is a tombstone.
//!
//! An offset's topic id is stored in a header, because values have a field for it only since version 4. So is its count of lost records.

mod consumer;
mod fields;
mod share;
mod share_changes;

use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use ringmain_metadata::catalog::Catalog;
pub(super) use ringmain_metadata::offsets_topic::TEXT_BYTES_MAX;
use ringmain_wire::batch::{RecordReader, edit_values};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::peer::queues::ShareSnapshot;

pub(super) use self::consumer::ConsumerRecord;
use self::fields::{Reader, Writer};
pub(super) use self::share::{ShareRecord, StoredGroup, StoredPartition};
pub(super) use self::share_changes::PartitionChanges;
use super::uncertain_offsets::GroupOffsetKey;
use super::{Committed, Loss, Name};

/// A decoded record, which sets part of a group's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The committed offset of a partition; `None` deletes it.
    Offset {
        /// The group ID.
        group: Name,
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: PartitionIndex,
        /// The committed offset, or `None` for a tombstone.
        committed: Option<Committed>,
    },
    /// A generation with its assignments; `None` deletes the group.
    Group {
        /// The group ID.
        group: Name,
        /// The generation, or `None` for a tombstone.
        generation: Option<Generation>,
    },
    /// A part of a consumer protocol group.
    Consumer {
        /// The group ID.
        group: Name,
        /// The part of the group's state that changed.
        record: ConsumerRecord,
    },
    /// A record of a share group.
    Share {
        /// The group.
        group: Name,
        /// The record.
        record: ShareRecord,
    },
}

/// A generation of a group, as stored in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Generation {
    /// The protocol type; `None` if the group was only ever used to commit offsets.
    pub protocol_type: Option<String>,
    /// The generation ID.
    pub number: i32,
    /// The selected protocol (for consumers, the assignor), if any.
    pub protocol: Option<String>,
    /// The member ID of the group leader, if any.
    pub leader: Option<Name>,
    /// When the group entered its state; `None` in old record versions.
    pub since: Option<TimestampMs>,
    /// The members with their assignments.
    pub members: Vec<MemberRecord>,
}

/// A member of a generation, as stored in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberRecord {
    pub(super) id: Name,
    pub(super) instance: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout: Duration,
    pub(super) session_timeout: Duration,
    /// The member's metadata for the chosen protocol.
    pub(super) metadata: Bytes,
    pub(super) assignment: Bytes,
}

/// A record that this version cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnreadableRecord {
    /// The value has a newer version than this release knows.
    Version(i16),
    /// The record is truncated or contains an invalid string.
    Malformed,
}

impl fmt::Display for UnreadableRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version(version) => write!(out, "a record of version {version}, which is not known here"),
            Self::Malformed => out.write_str("a malformed record"),
        }
    }
}

impl core::error::Error for UnreadableRecord {}

/// The name of the header that holds an offset's topic id.
pub(super) const TOPIC_ID_HEADER: &[u8] = b"topic-id";
/// The name of the header that holds an offset's [`Loss`].
pub(super) const LOSS_HEADER: &[u8] = b"lost";

const OFFSET_KEYS: core::ops::RangeInclusive<i16> = 0..=1;
const GROUP_KEY: i16 = 2;
/// An offset with its own expiry time is written in the old value version in which clients set that time.
const OFFSET_VALUE_EXPIRING: i16 = 1;
const OFFSET_VALUE: i16 = 3;
const GROUP_VALUE: i16 = 3;
/// The newest value version that is read, and the first flexible one.
const VALUE_FLEXIBLE: i16 = 4;
/// Keys are never flexible.
const KEY_FLEXIBLE: i16 = i16::MAX;

impl Record {
    /// Returns the tombstone for a partition's offset.
    pub(super) fn forget(group: &Name, topic: &str, partition: PartitionIndex) -> Self {
        Self::Offset { group: group.clone(), topic: topic.to_owned(), partition, committed: None }
    }

    /// Returns the group that the record belongs to.
    pub(super) fn group(&self) -> &Name {
        match self {
            Self::Offset { group, .. }
            | Self::Group { group, .. }
            | Self::Consumer { group, .. }
            | Self::Share { group, .. } => group,
        }
    }

    /// Returns the key of an offset record or offset tombstone.
    pub(super) fn group_offset_key(&self) -> Option<GroupOffsetKey> {
        match self {
            Self::Offset { group, topic, partition, .. } => Some((group.clone(), topic.clone(), *partition)),
            _ => None,
        }
    }

    /// Returns the topic id of an offset record, if it is known.
    pub(super) fn topic_id(&self) -> Option<TopicId> {
        match self {
            Self::Offset { committed: Some(committed), .. } => committed.topic_id,
            _ => None,
        }
    }

    /// Returns the value of the loss header, if an offset record needs one.
    pub(super) fn loss_header(&self) -> Option<[u8; 16]> {
        match self {
            Self::Offset { committed: Some(committed), .. } => committed.loss.encode(),
            _ => None,
        }
    }

    /// Adds the information from a record's headers.
    pub(super) fn with_headers<'a>(
        mut self,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Self {
        if let Self::Offset { committed: Some(committed), .. } = &mut self {
            for header in headers {
                match header {
                    (TOPIC_ID_HEADER, Some(id)) => {
                        committed.topic_id = <[u8; 16]>::try_from(id).ok().map(TopicId);
                    }
                    (LOSS_HEADER, Some(loss)) => committed.loss = Loss::decode(loss).unwrap_or_default(),
                    _ => {}
                }
            }
        }
        self
    }

    /// Encodes the record's key, and its value if it has one.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        match self {
            Self::Offset { group, topic, partition, committed } => {
                let mut key = Writer::new(*OFFSET_KEYS.end());
                key.text(group);
                key.text(topic);
                key.i32(partition.get().cast_signed());
                (key.finish(), committed.as_ref().map(encode_offset))
            }
            Self::Group { group, generation } => {
                let mut key = Writer::new(GROUP_KEY);
                key.text(group);
                (key.finish(), generation.as_ref().map(encode_generation))
            }
            Self::Consumer { group, record } => record.encode(group),
            Self::Share { group, record } => record.encode(group),
        }
    }

    /// The inverse of [`encode`](Self::encode), for all versions that Kafka has written. Returns `None` for unknown record types.
    pub(super) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, UnreadableRecord> {
        let (kind, mut key) = Reader::new(key, KEY_FLEXIBLE)?;
        if OFFSET_KEYS.contains(&kind) {
            let group = key.text()?.into();
            let topic = key.text()?.to_owned();
            let partition = PartitionIndex(key.i32()?.cast_unsigned());
            let committed = value.map(decode_offset).transpose()?;
            return Ok(Some(Self::Offset { group, topic, partition, committed }));
        }
        if kind == GROUP_KEY {
            let group = key.text()?.into();
            let generation = value.map(decode_generation).transpose()?;
            return Ok(Some(Self::Group { group, generation }));
        }
        if let Some((group, record)) = ShareRecord::decode(kind, &mut key, value)? {
            return Ok(Some(Self::Share { group, record }));
        }
        let record = ConsumerRecord::decode(kind, &mut key, value)?;
        Ok(record.map(|(group, record)| Self::Consumer { group, record }))
    }
}

/// Returns a batch of this topic in which committed offsets name no leader epoch, or `None` if it is malformed. For another cluster: a
/// consumer that has seen an epoch ignores leaders with a lower one.
///
/// The states of share groups get that of a seek. No group is left beyond records that the backup lacks, whose offsets belong to new
/// records: it may have an older version of a partition that was unavailable, up to `end_of` that, and its `catalog` may know of a lost disk.
pub fn for_restored_cluster(
    batch: &[u8],
    catalog: &Catalog,
    end_of: impl Fn(PartitionId) -> Offset,
) -> Option<Vec<u8>> {
    /// The positions of the offset and the epoch in a value, after its version.
    const OFFSET: core::ops::Range<usize> = 2..10;
    const EPOCH: core::ops::Range<usize> = 10..14;
    /// Restored partitions begin in the first recovery generation. In a later one, the offsets may be those of other records.
    const RESTORED: LeaderEpoch = ShareSnapshot::seek_epoch(0);
    let limit = |id, time, epoch| {
        catalog.restores().reused_since(id, time, epoch).into_iter().fold(end_of(id), Offset::min)
    };
    let edit = |time, key: &[u8], value: &mut [u8]| match Record::decode(key, Some(value)) {
        Ok(Some(Record::Offset { topic, partition, committed: Some(committed), .. })) => {
            if let Some(topic) = catalog.by_name(&topic) {
                let id = PartitionId::new(topic.id, partition);
                let offset = committed.offset.min(limit(id, committed.at, committed.leader_epoch));
                value[OFFSET].copy_from_slice(&offset.get().to_be_bytes());
            }
            if i16::from_be_bytes([value[0], value[1]]) >= OFFSET_VALUE {
                value[EPOCH].copy_from_slice(&(-1_i32).to_be_bytes());
            }
        }
        Ok(Some(Record::Share { record: ShareRecord::Partition(partition, Some(mut stored)), .. })) => {
            stored.state.next = stored.state.next.min(limit(partition, time, LeaderEpoch(-1)));
            stored.state.leader_epoch = RESTORED;
            value.iter_mut().zip(stored.encode()).for_each(|(byte, new)| *byte = new);
        }
        Ok(Some(Record::Share { record: ShareRecord::Changes(partition, Some(mut changes)), .. })) => {
            let state = &mut changes.added.state;
            (state.next, state.leader_epoch) =
                (state.next.min(limit(partition, time, LeaderEpoch(-1))), RESTORED);
            value.iter_mut().zip(changes.encode()).for_each(|(byte, new)| *byte = new);
        }
        _ => {}
    };
    edit_values(&RecordReader::new(batch, super::BATCH_BYTES_MAX).ok()?, edit).ok()
}

fn encode_offset(committed: &Committed) -> Vec<u8> {
    let Committed { offset, leader_epoch, metadata, at, expires, topic_id: _, loss: _ } = committed;
    let mut value = Writer::new(if expires.is_some() { OFFSET_VALUE_EXPIRING } else { OFFSET_VALUE });
    value.i64(offset.get());
    if expires.is_none() {
        value.i32(leader_epoch.get());
    }
    value.text(metadata);
    value.i64(at.get());
    if let Some(expires) = expires {
        value.i64(expires.get());
    }
    value.finish()
}

fn decode_offset(value: &[u8]) -> Result<Committed, UnreadableRecord> {
    let (version, mut value) = Reader::new(value, VALUE_FLEXIBLE)?;
    if !(0..=VALUE_FLEXIBLE).contains(&version) {
        return Err(UnreadableRecord::Version(version));
    }
    let offset = Offset(value.i64()?);
    let leader_epoch = LeaderEpoch(if version >= 3 { value.i32()? } else { -1 });
    let metadata = value.text()?.to_owned();
    let at = TimestampMs(value.i64()?);
    let expires = if version == OFFSET_VALUE_EXPIRING { Some(value.i64()?) } else { None };
    let expires = expires.filter(|&expires| expires >= 0).map(TimestampMs);
    Ok(Committed { offset, leader_epoch, metadata, at, expires, topic_id: None, loss: Loss::default() })
}

fn encode_generation(generation: &Generation) -> Vec<u8> {
    let Generation { protocol_type, number, protocol, leader, since, members } = generation;
    let mut value = Writer::new(GROUP_VALUE);
    value.text(protocol_type.as_deref().unwrap_or_default());
    value.i32(*number);
    value.optional_text(protocol.as_deref());
    value.optional_text(leader.as_deref());
    value.i64(since.map_or(-1, TimestampMs::get));
    value.count(members.len());
    for member in members {
        value.text(&member.id);
        value.optional_text(member.instance.as_deref());
        value.text(&member.client_id);
        value.text(&member.client_host);
        value.milliseconds(member.rebalance_timeout);
        value.milliseconds(member.session_timeout);
        value.bytes(&member.metadata);
        value.bytes(&member.assignment);
    }
    value.finish()
}

fn decode_generation(value: &[u8]) -> Result<Generation, UnreadableRecord> {
    let (version, mut value) = Reader::new(value, VALUE_FLEXIBLE)?;
    if !(0..=VALUE_FLEXIBLE).contains(&version) {
        return Err(UnreadableRecord::Version(version));
    }
    let protocol_type = Some(value.text()?.to_owned()).filter(|text| !text.is_empty());
    let number = value.i32()?;
    let protocol = value.optional_text()?.map(str::to_owned);
    let leader = value.optional_text()?.map(Name::from);
    let since = if version >= 2 { Some(value.i64()?) } else { None };
    let since = since.filter(|&since| since >= 0).map(TimestampMs);
    let count = value.count()?;
    // The count is untrusted, so do not preallocate: each member is decoded before memory is allocated for it.
    let members = (0..count).map(|_| decode_member(version, &mut value)).collect::<Result<_, _>>()?;
    Ok(Generation { protocol_type, number, protocol, leader, since, members })
}

fn decode_member(version: i16, value: &mut Reader<'_>) -> Result<MemberRecord, UnreadableRecord> {
    let id = value.text()?.into();
    let instance = if version >= 3 { value.optional_text()?.map(str::to_owned) } else { None };
    let client_id = value.text()?.to_owned();
    let client_host = value.text()?.to_owned();
    let rebalance_timeout = if version >= 1 { Some(value.milliseconds()?) } else { None };
    let session_timeout = value.milliseconds()?;
    let metadata = Bytes::copy_from_slice(value.bytes()?);
    let assignment = Bytes::copy_from_slice(value.bytes()?);
    value.end_structure()?;
    let rebalance_timeout = rebalance_timeout.unwrap_or(session_timeout);
    Ok(MemberRecord {
        id,
        instance,
        client_id,
        client_host,
        rebalance_timeout,
        session_timeout,
        metadata,
        assignment,
    })
}

#[cfg(test)]
mod tests;
