//! The records of consumer protocol groups (KIP-848). Their values have a single version, 0, which is flexible.

use bytes::Bytes;
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};

use super::UnreadableRecord;
use super::fields::{Reader, Writer};
use crate::groups::consumer::{Current, HeldSince, MemberMetadata, Partitions, Step};
use crate::groups::{ClassicMember, Name, Protocol};

/// A part of a group. `None` as the value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerRecord {
    /// The group's epoch.
    Epoch(Option<i32>),
    /// The epoch for which the targets were computed.
    TargetEpoch(Option<i32>),
    /// A member's metadata.
    Member { member: Name, about: Option<MemberMetadata> },
    /// A member's target assignment.
    Target { member: Name, partitions: Option<Partitions> },
    /// A member's current assignment.
    Current { member: Name, current: Option<Current> },
}

const EPOCH_KEY: i16 = 3;
const MEMBER_KEY: i16 = 5;
const TARGET_EPOCH_KEY: i16 = 6;
const TARGET_KEY: i16 = 7;
const CURRENT_KEY: i16 = 8;

const VALUE: i16 = 0;
/// Every version of these values is flexible.
const VALUE_FLEXIBLE: i16 = 0;
/// The tag of the fields that only classic protocol members have.
const CLASSIC_TAG: usize = 0;
/// The tag of a member's authenticated user. Kafka has no such field and skips it.
const USER_TAG: usize = 10_000;
/// The tag, within a topic's partitions, of the epochs since which the member has held them. Kafka writes it since 4.3.
const HELD_SINCE_TAG: usize = 0;
/// The first byte of a nullable structure that is present.
const PRESENT: i8 = 1;

impl ConsumerRecord {
    pub(super) fn encode(&self, group: &str) -> (Vec<u8>, Option<Vec<u8>>) {
        let key = |kind, member: Option<&str>| {
            let mut key = Writer::new(kind);
            key.text(group);
            member.into_iter().for_each(|member| key.text(member));
            key.finish()
        };
        match self {
            Self::Epoch(epoch) => (key(EPOCH_KEY, None), epoch.map(encode_epoch)),
            Self::TargetEpoch(epoch) => (key(TARGET_EPOCH_KEY, None), epoch.map(encode_epoch)),
            Self::Member { member, about } => {
                (key(MEMBER_KEY, Some(member)), about.as_ref().map(encode_member))
            }
            Self::Target { member, partitions } => {
                let value = partitions.as_ref().map(|partitions| {
                    let mut value = Writer::flexible(VALUE);
                    write_partitions(&mut value, partitions, |value, _| value.end_structure());
                    value.end_structure();
                    value.finish()
                });
                (key(TARGET_KEY, Some(member)), value)
            }
            Self::Current { member, current } => {
                (key(CURRENT_KEY, Some(member)), current.as_ref().map(encode_current))
            }
        }
    }

    /// The inverse of `encode`, with `key` positioned after the record type. Returns `None` for unknown types.
    pub(super) fn decode(
        kind: i16,
        key: &mut Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Option<(Name, Self)>, UnreadableRecord> {
        if !matches!(kind, EPOCH_KEY | TARGET_EPOCH_KEY | MEMBER_KEY | TARGET_KEY | CURRENT_KEY) {
            return Ok(None);
        }
        let group: Name = key.text()?.into();
        let record = match kind {
            EPOCH_KEY => Self::Epoch(value.map(|value| open(value)?.i32()).transpose()?),
            TARGET_EPOCH_KEY => Self::TargetEpoch(value.map(|value| open(value)?.i32()).transpose()?),
            MEMBER_KEY => {
                let member = key.text()?.into();
                Self::Member { member, about: value.map(decode_member).transpose()? }
            }
            TARGET_KEY => {
                let member = key.text()?.into();
                let read = |value| read_partitions(&mut open(value)?, &mut HeldSince::new());
                let partitions = value.map(read).transpose()?;
                Self::Target { member, partitions }
            }
            _ => {
                let member = key.text()?.into();
                Self::Current { member, current: value.map(decode_current).transpose()? }
            }
        };
        Ok(Some((group, record)))
    }
}

fn open(value: &[u8]) -> Result<Reader<'_>, UnreadableRecord> {
    let (version, value) = Reader::new(value, VALUE_FLEXIBLE)?;
    if version == VALUE { Ok(value) } else { Err(UnreadableRecord::Version(version)) }
}

fn encode_epoch(epoch: i32) -> Vec<u8> {
    let mut value = Writer::flexible(VALUE);
    value.i32(epoch);
    value.end_structure();
    value.finish()
}

fn encode_member(about: &MemberMetadata) -> Vec<u8> {
    let mut value = Writer::flexible(VALUE);
    value.optional_text(about.instance.as_deref());
    value.optional_text(about.rack.as_deref());
    value.text(&about.client_id);
    value.text(&about.client_host);
    value.count(about.topics.len());
    about.topics.iter().for_each(|topic| value.text(topic));
    value.optional_text(about.pattern.as_deref());
    value.milliseconds(about.rebalance_timeout);
    value.optional_text(about.assignor.as_deref());
    let classic = about.classic.as_ref().map(|classic| (CLASSIC_TAG, classic_field(classic)));
    let user = about.user.as_ref().map(|user| {
        let mut field = Writer::tagged();
        field.text(user);
        (USER_TAG, field)
    });
    value.end_structure_with(classic.into_iter().chain(user));
    value.finish()
}

fn classic_field(classic: &ClassicMember) -> Writer {
    let mut field = Writer::tagged();
    field.i8(PRESENT);
    field.milliseconds(classic.session_timeout);
    field.count(classic.protocols.len());
    for Protocol { name, metadata } in &classic.protocols {
        field.text(name);
        field.bytes(metadata);
        field.end_structure();
    }
    field.end_structure();
    field
}

fn decode_member(value: &[u8]) -> Result<MemberMetadata, UnreadableRecord> {
    let mut value = open(value)?;
    let owned = |text: Option<&str>| text.map(str::to_owned);
    let mut about = MemberMetadata {
        instance: owned(value.optional_text()?),
        rack: owned(value.optional_text()?),
        client_id: value.text()?.to_owned(),
        client_host: value.text()?.to_owned(),
        topics: (0..value.count()?).map(|_| value.text().map(str::to_owned)).collect::<Result<_, _>>()?,
        pattern: owned(value.optional_text()?),
        rebalance_timeout: value.milliseconds()?,
        assignor: owned(value.optional_text()?),
        ..MemberMetadata::default()
    };
    let [classic, user] = value.end_structure_with([CLASSIC_TAG, USER_TAG])?;
    about.classic = classic.map(decode_classic).transpose()?.flatten();
    about.user = user.map(|mut user| user.text().map(Name::from)).transpose()?;
    Ok(about)
}

fn decode_classic(mut field: Reader<'_>) -> Result<Option<ClassicMember>, UnreadableRecord> {
    if field.i8()? != PRESENT {
        return Ok(None);
    }
    let session_timeout = field.milliseconds()?;
    let protocols = (0..field.count()?).map(|_| decode_protocol(&mut field)).collect::<Result<_, _>>()?;
    Ok(Some(ClassicMember { session_timeout, protocols }))
}

fn decode_protocol(field: &mut Reader<'_>) -> Result<Protocol, UnreadableRecord> {
    let name = field.text()?.to_owned();
    let metadata = Bytes::copy_from_slice(field.bytes()?);
    field.end_structure()?;
    Ok(Protocol { name, metadata })
}

fn encode_current(current: &Current) -> Vec<u8> {
    let mut value = Writer::flexible(VALUE);
    value.i32(current.epoch);
    value.i32(current.epoch_before);
    value.i8(match current.step {
        Step::Stable => 0,
        Step::Revoking => 1,
        Step::Waiting => 2,
    });
    let end_topic = |value: &mut Writer, partitions: &[PartitionId]| {
        value.end_structure_with([(HELD_SINCE_TAG, held_since_field(current, partitions))]);
    };
    write_partitions(&mut value, &current.assigned, end_topic);
    write_partitions(&mut value, &current.revoking, end_topic);
    value.end_structure();
    value.finish()
}

fn held_since_field(current: &Current, partitions: &[PartitionId]) -> Writer {
    let mut field = Writer::tagged();
    field.count(partitions.len());
    for partition in partitions {
        let since = current.held_since.get(partition).copied();
        field.i32(since.unwrap_or_else(|| default_held_since(current.epoch)));
    }
    field
}

/// Returns the default epoch since which a member has held its partitions if none is recorded. A member's epoch is negative while it is
/// away.
fn default_held_since(epoch: i32) -> i32 {
    epoch.max(0)
}

fn decode_current(value: &[u8]) -> Result<Current, UnreadableRecord> {
    let mut value = open(value)?;
    let epoch = value.i32()?;
    let epoch_before = value.i32()?;
    let step = match value.i8()? {
        0 => Step::Stable,
        1 => Step::Revoking,
        2 => Step::Waiting,
        _ => return Err(UnreadableRecord::Malformed),
    };
    let mut held_since = HeldSince::new();
    let assigned = read_partitions(&mut value, &mut held_since)?;
    let revoking = read_partitions(&mut value, &mut held_since)?;
    for &partition in assigned.iter().chain(&revoking) {
        held_since.entry(partition).or_insert(default_held_since(epoch));
    }
    Ok(Current { epoch, epoch_before, step, assigned, revoking, held_since })
}

/// Writes partitions grouped by topic. `end_topic` ends each topic's structure.
fn write_partitions(
    value: &mut Writer,
    partitions: &Partitions,
    end_topic: impl Fn(&mut Writer, &[PartitionId]),
) {
    let partitions: Vec<PartitionId> = partitions.iter().copied().collect();
    let topics = || partitions.chunk_by(|one, other| one.topic == other.topic);
    value.count(topics().count());
    for topic in topics() {
        value.uuid(topic[0].topic.0);
        value.count(topic.len());
        topic.iter().for_each(|partition| value.i32(partition.index.get().cast_signed()));
        end_topic(value, topic);
    }
}

/// The inverse of `write_partitions`. Also fills `held_since` with the recorded epochs.
fn read_partitions(
    value: &mut Reader<'_>,
    held_since: &mut HeldSince,
) -> Result<Partitions, UnreadableRecord> {
    let mut partitions = Partitions::new();
    for _ in 0..value.count()? {
        let topic = TopicId(value.uuid()?);
        let mut of_topic = Vec::new();
        for _ in 0..value.count()? {
            of_topic.push(PartitionId::new(topic, PartitionIndex(value.i32()?.cast_unsigned())));
        }
        if let [Some(mut field)] = value.end_structure_with([HELD_SINCE_TAG])? {
            let epochs = field.count()?;
            for &partition in of_topic.iter().take(epochs) {
                held_since.insert(partition, field.i32()?);
            }
        }
        partitions.extend(of_topic);
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use proptest::prelude::*;

    use super::super::Record;
    use super::*;

    fn partition(topic: u8, index: u32) -> PartitionId {
        PartitionId::new(TopicId([topic; 16]), PartitionIndex(index))
    }

    fn partitions(of: &[(u8, u32)]) -> Partitions {
        of.iter().map(|&(topic, index)| partition(topic, index)).collect()
    }

    fn records() -> Vec<ConsumerRecord> {
        let member = || Name::from("m-1");
        let about = MemberMetadata {
            instance: Some("i".into()),
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            topics: ["a".to_owned(), "b".to_owned()].into(),
            rebalance_timeout: Duration::from_millis(300_000),
            assignor: Some("range".into()),
            ..MemberMetadata::default()
        };
        let protocols = vec![Protocol { name: "range".into(), metadata: Bytes::from_static(b"\0\x01") }];
        let session_timeout = Duration::from_millis(6_000);
        let classic =
            MemberMetadata { classic: Some(ClassicMember { session_timeout, protocols }), ..about.clone() };
        let of_user = MemberMetadata { user: Some("ann".into()), ..classic.clone() };
        let (assigned, revoking) = (partitions(&[(1, 0), (1, 7), (2, 3)]), partitions(&[(1, 2)]));
        let held_since = assigned.iter().chain(&revoking).copied().zip([3, 5, 4, 2]).collect();
        let current =
            Current { epoch: 5, epoch_before: 4, step: Step::Revoking, assigned, revoking, held_since };
        vec![
            ConsumerRecord::Epoch(Some(7)),
            ConsumerRecord::TargetEpoch(Some(6)),
            ConsumerRecord::Member { member: member(), about: Some(about) },
            ConsumerRecord::Target { member: member(), partitions: Some(partitions(&[(1, 0), (2, 3)])) },
            ConsumerRecord::Current { member: member(), current: Some(current) },
            ConsumerRecord::Epoch(None),
            ConsumerRecord::Member { member: member(), about: None },
            ConsumerRecord::Target { member: member(), partitions: None },
            ConsumerRecord::Current { member: member(), current: None },
            ConsumerRecord::Member { member: member(), about: Some(classic) },
            ConsumerRecord::Member { member: member(), about: Some(of_user) },
        ]
    }

    #[test]
    fn consumer_records_round_trip() {
        for record in records() {
            let record = Record::Consumer { group: "g".into(), record };
            let (key, value) = record.encode();
            assert_eq!(Record::decode(&key, value.as_deref()), Ok(Some(record)));
        }
    }

    /// Follows Kafka's schemas: lengths are encoded plus one, and each structure ends with its number of tagged fields.
    #[test]
    fn records_are_written_in_kafkas_form() {
        let written = |index: usize| records()[index].encode("g");
        assert_eq!(written(0), (b"\0\x03\0\x01g".to_vec(), Some(b"\0\0\0\0\0\x07\0".to_vec())));
        let (key, value) = written(2);
        assert_eq!(key, b"\0\x05\0\x01g\0\x03m-1");
        let expected = b"\0\0\x02i\0\x02c\x0b/127.0.0.1\x03\x02a\x02b\0\0\x04\x93\xe0\x06range\0";
        assert_eq!(value.as_deref(), Some(&expected[..]));
        // Versions that do not know the tag skip it.
        let tagged = b"\x01\0\x11\x01\0\0\x17\x70\x02\x06range\x03\0\x01\0\0";
        let classic = [&expected[..expected.len() - 1], tagged].concat();
        assert_eq!(written(9).1, Some(classic));
        let of_user =
            [&expected[..expected.len() - 1], b"\x02", &tagged[1..], b"\x90\x4e\x04\x04ann"].concat();
        assert_eq!(written(10).1, Some(of_user));
        let target = [&[0, 0, 3][..], &[1; 16], &[2, 0, 0, 0, 0, 0], &[2; 16], &[2, 0, 0, 0, 3, 0], &[0]];
        assert_eq!(written(3).1, Some(target.concat()));
        let current = [
            &b"\0\0\0\0\0\x05\0\0\0\x04\x01\x03"[..],
            &[1; 16],
            &[3, 0, 0, 0, 0, 0, 0, 0, 7, 1, 0, 9, 3, 0, 0, 0, 3, 0, 0, 0, 5],
            &[2; 16],
            &[2, 0, 0, 0, 3, 1, 0, 5, 2, 0, 0, 0, 4, 2],
            &[1; 16],
            &[2, 0, 0, 0, 2, 1, 0, 5, 2, 0, 0, 0, 2, 0],
        ];
        assert_eq!(written(4).1, Some(current.concat()));
    }

    #[test]
    fn partitions_stored_without_an_epoch_count_as_held_since_the_member_epoch() {
        let (key, _) = records()[4].encode("g");
        for (epoch, since) in [(5_i32, 5), (-2, 0)] {
            let before = [&[0_u8, 0][..], &epoch.to_be_bytes(), &[0, 0, 0, 4, 0, 2]].concat();
            let value = [&before[..], &[1; 16], &[2, 0, 0, 0, 7, 0, 1, 0]].concat();
            let read = Record::decode(&key, Some(&value));
            let Ok(Some(Record::Consumer { record: ConsumerRecord::Current { current, .. }, .. })) = read
            else {
                panic!("{read:?}")
            };
            let held_since = current.unwrap().held_since;
            assert_eq!(held_since.into_iter().collect::<Vec<_>>(), [(partition(1, 7), since)]);
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_give_a_record_or_an_error(kind in 3..9_u8, value: Vec<u8>) {
            let key = [&[0, kind][..], b"\0\x01g\0\x01m"].concat();
            let _ = Record::decode(&key, Some(&value));
            let _ = Record::decode(&key, Some(&[&[0, 0][..], &value].concat()));
        }
    }
}
