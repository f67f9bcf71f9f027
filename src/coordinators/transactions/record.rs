//! The record format of the topic `__transaction_state`. Keys and values are Kafka's version 0, so that its tools can read them. A record
//! without a value deletes its id.
//!
//! Headers hold what that version has no fields for: the topic ids, and the producer's previous id and epoch.

use bytes::{Buf, BufMut};
use ringmain_wire::batch::{BatchBuilder, Record};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId};
use ringmain_wire::native::transactions::Incarnation;

use super::Name;
use super::transaction::{State, Transaction};

/// The longest transactional id, in bytes.
pub(super) const ID_BYTES_MAX: usize = i16::MAX as usize;

const VERSION: i16 = 0;
const TOPIC_IDS_HEADER: &[u8] = b"topic-ids";
const PREVIOUS_PRODUCER_HEADER: &[u8] = b"before";

/// Appends the record for an id's state, or a tombstone if `transaction` is `None`.
pub(super) fn append(
    builder: &mut BatchBuilder,
    now: TimestampMs,
    id: &str,
    transaction: Option<&Transaction>,
) {
    let mut key = VERSION.to_be_bytes().to_vec();
    put_text(&mut key, id);
    let Some(transaction) = transaction else { return builder.append(now, Some(&key), None, &[]) };
    let (mut value, mut topic_ids, mut before) = (VERSION.to_be_bytes().to_vec(), Vec::new(), Vec::new());
    put_incarnation(&mut value, transaction.holder);
    value.put_u32(transaction.timeout_ms);
    value.put_u8(transaction.state as u8);
    value.put_u32(transaction.topics.len() as u32);
    for (id, (name, indexes)) in &transaction.topics {
        topic_ids.put_slice(&id.0);
        put_text(&mut value, name);
        value.put_u32(indexes.len() as u32);
        indexes.iter().for_each(|index| value.put_u32(index.get()));
    }
    value.put_i64(transaction.updated.get());
    value.put_i64(transaction.started.get());
    transaction.before.into_iter().for_each(|holder| put_incarnation(&mut before, holder));
    let headers = [(TOPIC_IDS_HEADER, Some(&topic_ids[..])), (PREVIOUS_PRODUCER_HEADER, Some(&before[..]))];
    builder.append(now, Some(&key), Some(&value), &headers);
}

/// Decodes a record into its id and state. Returns `None` if it cannot be decoded.
pub(super) fn read(record: Record<'_>) -> Option<(Name, Option<Transaction>)> {
    let mut key = record.key?;
    key.try_get_i16().ok().filter(|version| *version == VERSION)?;
    let id = Name::from(take_text(&mut key)?);
    let Some(mut value) = record.value else { return Some((id, None)) };
    let (mut topic_ids, mut before): (&[u8], _) = (&[], None);
    for (name, bytes) in record.headers {
        match name {
            TOPIC_IDS_HEADER => topic_ids = bytes?,
            PREVIOUS_PRODUCER_HEADER => before = take_incarnation(&mut bytes?),
            _ => {}
        }
    }
    value.try_get_i16().ok().filter(|version| *version == VERSION)?;
    let (holder, timeout_ms) = (take_incarnation(&mut value)?, value.try_get_u32().ok()?);
    let state = *State::ALL.get(usize::from(value.try_get_u8().ok()?))?;
    let mut ids = topic_ids.as_chunks().0.iter().copied().map(TopicId);
    let topics = (0..value.try_get_u32().ok()?).map(|_| {
        let name = take_text(&mut value)?.to_owned();
        let indexes = (0..value.try_get_u32().ok()?).map(|_| value.try_get_u32().ok().map(PartitionIndex));
        Some((ids.next()?, (name, indexes.collect::<Option<_>>()?)))
    });
    let topics = topics.collect::<Option<_>>()?;
    let (updated, started) = (TimestampMs(value.try_get_i64().ok()?), TimestampMs(value.try_get_i64().ok()?));
    Some((id, Some(Transaction { holder, before, timeout_ms, state, topics, started, updated })))
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_i16(i16::try_from(text.len()).expect("longer ids and names are refused"));
    out.put_slice(text.as_bytes());
}

fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = bytes.try_get_u16().ok()?;
    str::from_utf8(bytes.split_off(..usize::from(length))?).ok()
}

fn put_incarnation(out: &mut Vec<u8>, Incarnation { producer, epoch }: Incarnation) {
    out.put_i64(producer.get());
    out.put_i16(epoch.get());
}

fn take_incarnation(bytes: &mut &[u8]) -> Option<Incarnation> {
    let producer = ProducerId(bytes.try_get_i64().ok()?);
    Some(Incarnation { producer, epoch: ProducerEpoch(bytes.try_get_i16().ok()?) })
}

/// Finds the transactions that are committed but may lack markers, by replaying the log.
#[derive(Debug, Default)]
pub struct PendingCommits(SortedMap<Name, ProducerId>);

impl PendingCommits {
    /// Applies the next record.
    pub fn apply(&mut self, record: Record<'_>) {
        match read(record) {
            Some((id, Some(transaction))) if transaction.state == State::PrepareCommit => {
                self.0.insert(id, transaction.holder.producer);
            }
            Some((id, _)) => drop(self.0.remove(&id)),
            None => {}
        }
    }

    /// Returns the producers of those transactions.
    pub fn producers(&self) -> impl Iterator<Item = ProducerId> {
        self.0.values().copied()
    }
}
