//! Tracks acknowledged batches and checks that each is still stored at its offset, byte for byte.

use std::collections::BTreeMap;

use ringmain_wire::batch::{BatchBuilder, Batches, Codec, check};
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::FetchRequest;

use crate::crash::dice::Dice;
use crate::crash::session::{Session, SessionError};
use crate::siege::client::{fetch, fetch_part, produce};
use crate::siege::error::SiegeError;

pub(super) const PARTITIONS: u32 = 4;
const BATCH_RECORDS: i64 = 8;
const RECORD_BYTES: usize = 4096;
const TIME: TimestampMs = TimestampMs(1_700_000_000_000);
const FETCH_BYTES: u32 = 1 << 20;
/// Length of the batch prefix that the broker may rewrite: base offset, length and leader epoch.
const STAMPED_BYTES: usize = 16;

/// The outcome of sending a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    Acknowledged,
    Refused(ErrorCode),
}

/// Numbers of the acknowledged batches, by topic and partition, in the order of their offsets.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    batches: BTreeMap<(TopicId, u32), Vec<u64>>,
    /// Batches that were waiting for space when the producer got its response. They are stored once space is available, if the broker
    /// survives.
    doubts: BTreeMap<(TopicId, u32), u64>,
    next: u64,
    pub(super) acknowledged: u64,
    pub(super) compared_bytes: u64,
}

impl Ledger {
    /// Sends the next batch. Its number determines its partition and contents.
    pub(super) fn send(&mut self, session: &mut Session, topic: TopicId) -> Result<Sent, SiegeError> {
        let number = self.next;
        self.next += 1;
        let partition = (number % u64::from(PARTITIONS)) as u32;
        let position = (topic, partition);
        let entry = self.batches.entry(position).or_default();
        let due = Offset(entry.len() as i64 * BATCH_RECORDS);
        match produce(session, topic, PartitionIndex(partition), &batch(number)) {
            Ok(offset) => {
                let is_behind = offset.get() == due.get() + BATCH_RECORDS;
                let before = self.doubts.remove(&position).filter(|_| is_behind);
                if offset != due && before.is_none() {
                    let what = format!("a batch landed at {offset}, {due} was due");
                    return Err(SiegeError::broken(what));
                }
                entry.extend(before);
                entry.push(number);
                self.acknowledged += 1;
                Ok(Sent::Acknowledged)
            }
            Err(SessionError::Refused { error, message }) => match ErrorCode::from_number(error) {
                Some(code @ (ErrorCode::DiskFull | ErrorCode::OverBudget)) => Ok(Sent::Refused(code)),
                Some(code @ ErrorCode::TimedOut) => {
                    self.doubts.insert(position, number);
                    Ok(Sent::Refused(code))
                }
                _ => Err(SiegeError::broken(format!("a produce is refused with {error}: {message}"))),
            },
            Err(error) => Err(error.into()),
        }
    }

    /// Forgets the batches of a deleted topic.
    pub(super) fn forget(&mut self, topic: TopicId) {
        self.batches.retain(|&(id, _), _| id != topic);
    }

    /// Returns the number of acknowledged bytes in a topic.
    pub(super) fn bytes_of(&self, topic: TopicId) -> u64 {
        let numbers =
            self.batches.iter().filter(|((id, _), _)| *id == topic).map(|(_, numbers)| numbers.len());
        numbers.sum::<usize>() as u64 * (BATCH_RECORDS as usize * RECORD_BYTES) as u64
    }

    /// Reads back everything that was acknowledged. If a batch's outcome is unknown, one extra batch may be present.
    pub(super) fn read_back(&mut self, session: &mut Session) -> Result<(), SiegeError> {
        for (&(topic, partition), numbers) in &self.batches {
            let mut position = 0;
            while position < numbers.len() {
                let from = Offset(position as i64 * BATCH_RECORDS);
                let parts = vec![fetch_part(topic, PartitionIndex(partition), from, FETCH_BYTES)];
                let request = FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max: FETCH_BYTES, parts };
                let found = fetch(session, &request)?.pop().unwrap_or_default();
                self.compared_bytes += found.len() as u64;
                let read = compare(position, &numbers[position..], &found)
                    .map_err(|problem| SiegeError::broken(format!("partition {partition}: {problem}")))?;
                position += read;
            }
        }
        Ok(())
    }

    /// Resolves the unknown outcome of the last batch: if it is stored, it counts as acknowledged.
    pub(super) fn resolve_unknown_outcome(
        &mut self,
        session: &mut Session,
        topic: TopicId,
    ) -> Result<(), SiegeError> {
        let number = self.next - 1;
        let partition = (number % u64::from(PARTITIONS)) as u32;
        let entry = self.batches.entry((topic, partition)).or_default();
        let from = Offset(entry.len() as i64 * BATCH_RECORDS);
        let parts = vec![fetch_part(topic, PartitionIndex(partition), from, FETCH_BYTES)];
        let request = FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max: FETCH_BYTES, parts };
        if !fetch(session, &request)?.pop().unwrap_or_default().is_empty() {
            entry.push(number);
        }
        Ok(())
    }
}

/// Checks that each batch in `found` is the expected one, and returns their count.
fn compare(index: usize, due: &[u64], found: &[u8]) -> Result<usize, String> {
    let mut read = 0;
    for (found, &number) in Batches::new(found).zip(due) {
        let offset = Offset((index + read) as i64 * BATCH_RECORDS);
        let is_right = found.is_ok_and(|(header, bytes)| {
            header.base_offset == offset
                && check(bytes).is_ok()
                && bytes[STAMPED_BYTES..] == batch(number)[STAMPED_BYTES..]
        });
        if !is_right {
            return Err(format!("what stands at {offset} is not what was acknowledged"));
        }
        read += 1;
    }
    if read == 0 {
        return Err(format!("{} batches from {index} on were acknowledged and are gone", due.len()));
    }
    Ok(read)
}

/// Builds batch `number`, with incompressible values.
fn batch(number: u64) -> Vec<u8> {
    let mut dice = Dice::new(1, number);
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..BATCH_RECORDS {
        builder.append(TIME, None, Some(&dice.noise(RECORD_BYTES)), &[]);
    }
    builder.finish().expect("a batch with records can be built").to_vec()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::stamp;
    use ringmain_wire::ids::LeaderEpoch;

    use super::*;

    #[test]
    fn a_lost_a_moved_and_a_changed_batch_are_reported() {
        let stamped = |number, position: i64| {
            let mut bytes = batch(number);
            stamp(&mut bytes, Offset(position * BATCH_RECORDS), LeaderEpoch(2));
            bytes
        };
        let both = [stamped(7, 3), stamped(11, 4)].concat();
        assert_eq!(compare(3, &[7, 11, 15], &both), Ok(2));
        assert!(compare(3, &[7], &[]).unwrap_err().contains("gone"));
        assert!(compare(3, &[7], &stamped(7, 4)).is_err(), "moved");
        assert!(compare(3, &[7], &stamped(11, 3)).is_err(), "another");
        let mut changed = stamped(7, 3);
        let last = changed.len() - 1;
        changed[last] ^= 1;
        assert!(compare(3, &[7], &changed).is_err());
    }
}
