//! Collects the keys and conditions of a produced batch while its records are validated.

use core::fmt;

use ringmain_metadata::config::keyed::{Conditions, KeySettings};
use ringmain_wire::batch::Record;
use ringmain_wire::conditions::{
    ABSENT, DELIVER_AT, DELIVER_KEY, DELIVER_PREFIX, EXPECT_KEY_OFFSET, EXPECT_OFFSET, EXPECT_PREVIOUS,
    PASSED, is_condition, is_new_schedule,
};
use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::partitioner::partition_for_key;

use crate::index::Mismatch;
use crate::records::due_time;
use crate::table::{Digest, Entry};

/// The most records for which memory is kept from one batch to the next.
const KEPT_RECORDS_MAX: usize = 16_384;

/// What applies to the records of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The topic's settings.
    pub settings: KeySettings,
    /// The partition.
    pub partition: PartitionIndex,
    /// The topic's number of partitions.
    pub partitions: u32,
    /// The secret of the shard's digests.
    pub secret: u64,
}

impl Rules {
    /// Returns the partition of a key, if that is another.
    pub fn other_partition(&self, key: &[u8]) -> Option<PartitionIndex> {
        (self.partitions > 1)
            .then(|| partition_for_key(key, self.partitions))
            .filter(|&it| it != self.partition)
    }

    pub(crate) fn write(&self, key: &[u8], offset: Offset, record: &Record<'_>) -> Write {
        let due = self.settings.has_schedules.then(|| due_time(record)).flatten().unwrap_or(Entry::NEVER);
        Write {
            digest: Digest::new(self.secret, key),
            entry: Entry { due, offset },
            is_tombstone: record.value.is_none(),
        }
    }
}

/// A record with a key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    pub(crate) digest: Digest,
    pub(crate) entry: Entry,
    pub(crate) is_tombstone: bool,
}

impl Write {
    /// Converts a position in a batch into an offset.
    pub(crate) const fn at(mut self, base: Offset) -> Self {
        self.entry.offset = Offset(base.get() + self.entry.offset.get());
        self
    }

    /// Returns the key's entry afterwards.
    pub(crate) fn result(self) -> Option<Entry> {
        (!self.is_tombstone).then_some(self.entry)
    }
}

/// Why a record is rejected, whatever its partition holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// It has a condition, which the topic would ignore.
    ConditionsOff,
    /// It has a delivery time, which the topic would ignore.
    SchedulesOff,
    /// A condition is misspelt.
    UnknownCondition,
    /// A condition's value is no offset.
    Offset,
    /// The topic requires a condition.
    NoCondition,
    /// No record with a condition precedes it in its batch.
    NoPrevious,
    /// It has a key condition, but no key, or the topic has no index.
    NoIndex,
    /// Its key belongs in this partition.
    Partition(PartitionIndex),
    /// A header of a schedule is misspelt or empty.
    ScheduleHeader,
    /// It is a schedule without a valid time.
    Time,
    /// It is a tombstone with a time, whose writer expects a delivery.
    ScheduledTombstone,
}

impl fmt::Display for Invalid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ConditionsOff => out.write_str(
                "has a condition, which the topic would not check; give the topic append.conditions=optional, or remove the headers \
                 ringmain.expect.*",
            ),
            Self::SchedulesOff => write!(
                out,
                "has a header {DELIVER_PREFIX}*, but the topic would deliver it at once; send it to a topic with schedule.target, or \
                 remove the header"
            ),
            Self::UnknownCondition => {
                write!(out, "has an unknown condition; use {EXPECT_OFFSET} or {EXPECT_KEY_OFFSET}")
            }
            Self::Offset => out
                .write_str("has a condition that is not an offset in decimal text, or -1 for an absent key"),
            Self::NoCondition => write!(
                out,
                "has no condition, and the topic has append.conditions=required; add {EXPECT_OFFSET} or {EXPECT_KEY_OFFSET}"
            ),
            Self::NoPrevious => {
                write!(out, "has {EXPECT_PREVIOUS}, but follows no record with a condition in its batch")
            }
            Self::NoIndex => {
                write!(out, "has {EXPECT_KEY_OFFSET}, which needs a key and a topic with key.index=true")
            }
            Self::Partition(index) => write!(
                out,
                "has a key that the topic's index expects in partition {index}; use the murmur2 partitioner (librdkafka: partitioner=murmur2_random)"
            ),
            Self::ScheduleHeader => write!(
                out,
                "has a header {DELIVER_PREFIX}* that is not {DELIVER_AT} or {DELIVER_KEY}, or has no value"
            ),
            Self::ScheduledTombstone => write!(
                out,
                "has {DELIVER_AT} but no value; a tombstone cannot be scheduled, and cancels without that header"
            ),
            Self::Time => {
                write!(out, "needs the header {DELIVER_AT}, in RFC 3339 or in milliseconds since 1970")
            }
        }
    }
}

/// The keys and conditions of one batch. Records are identified by their position in it.
#[derive(Debug, Default)]
pub struct Scan {
    rules: Rules,
    pub(crate) writes: Vec<Write>,
    /// The expected offsets of records.
    offsets: Vec<(u32, Offset)>,
    /// The expected offsets of keys, by index in `writes`.
    pub(crate) key_offsets: Vec<(usize, Offset)>,
    previous_has_condition: bool,
    /// A record has a condition or a new schedule.
    has_requests: bool,
}

impl Scan {
    /// Starts on the next batch.
    pub fn begin(&mut self, rules: Rules) -> &mut Self {
        if self.writes.len() + self.offsets.len() + self.key_offsets.len() > KEPT_RECORDS_MAX {
            *self = Self::default();
        }
        self.writes.clear();
        self.offsets.clear();
        self.key_offsets.clear();
        (self.rules, self.previous_has_condition, self.has_requests) = (rules, false, false);
        self
    }

    /// Adds the next record.
    ///
    /// # Errors
    /// Returns why it is rejected.
    #[inline(never)]
    pub fn add(&mut self, position: u32, record: &Record<'_>) -> Result<(), Invalid> {
        let KeySettings { conditions, has_index, has_schedules } = self.rules.settings;
        let key = record.key.filter(|_| has_index);
        if conditions != Conditions::Off {
            let mut has_condition = false;
            for (name, value) in record.headers.clone().filter(|(name, _)| is_condition(name)) {
                self.add_condition(position, name, value.unwrap_or_default(), key.is_some())?;
                has_condition = true;
            }
            self.has_requests |= has_condition;
            if conditions == Conditions::Required && !has_condition {
                // A copy of a whole partition can meet the conditions of its originals again.
                for (name, value) in record.headers.clone() {
                    if let Some((name, _)) = PASSED.iter().find(|it| it.1.as_bytes() == name) {
                        self.add_condition(
                            position,
                            name.as_bytes(),
                            value.unwrap_or_default(),
                            key.is_some(),
                        )?;
                        has_condition = true;
                    }
                }
            }
            self.previous_has_condition = has_condition;
            if conditions == Conditions::Required && !has_condition {
                return Err(Invalid::NoCondition);
            }
        }
        let Some(key) = key else { return Ok(()) };
        if let Some(partition) = self.rules.other_partition(key) {
            return Err(Invalid::Partition(partition));
        }
        let write = self.rules.write(key, Offset(position.into()), record);
        if has_schedules && !write.is_tombstone {
            let is_known = |name: &[u8]| name == DELIVER_AT.as_bytes() || name == DELIVER_KEY.as_bytes();
            let mut headers =
                record.headers.clone().filter(|(name, _)| name.starts_with(DELIVER_PREFIX.as_bytes()));
            if !headers.all(|(name, value)| is_known(name) && value.is_some()) {
                return Err(Invalid::ScheduleHeader);
            }
            if write.entry.due == Entry::NEVER {
                return Err(Invalid::Time);
            }
            self.has_requests |= is_new_schedule(record.headers.clone());
        } else if has_schedules && record.headers.clone().any(|(name, _)| name == DELIVER_AT.as_bytes()) {
            return Err(Invalid::ScheduledTombstone);
        }
        self.writes.push(write);
        Ok(())
    }

    fn add_condition(
        &mut self,
        position: u32,
        name: &[u8],
        value: &[u8],
        is_indexed: bool,
    ) -> Result<(), Invalid> {
        let offset = |least| {
            let offset = str::from_utf8(value).ok().and_then(|text| text.parse().ok()).map(Offset);
            offset.filter(|&offset| offset >= least).ok_or(Invalid::Offset)
        };
        match str::from_utf8(name) {
            Ok(EXPECT_OFFSET) => self.offsets.push((position, offset(Offset::ZERO)?)),
            Ok(EXPECT_KEY_OFFSET) if is_indexed => {
                self.key_offsets.push((self.writes.len(), offset(ABSENT)?));
            }
            Ok(EXPECT_KEY_OFFSET) => return Err(Invalid::NoIndex),
            Ok(EXPECT_PREVIOUS) if self.previous_has_condition => {}
            Ok(EXPECT_PREVIOUS) => return Err(Invalid::NoPrevious),
            _ => return Err(Invalid::UnknownCondition),
        }
        Ok(())
    }

    /// Returns whether the batch is not stored as it is, but as [`to_stored`](crate::to_stored) returns it.
    pub const fn needs_rewrite(&self) -> bool {
        self.has_requests
    }

    /// Returns whether any record has a condition.
    pub fn has_conditions(&self) -> bool {
        !self.offsets.is_empty() || self.has_key_conditions()
    }

    /// Returns whether any condition needs the index.
    pub fn has_key_conditions(&self) -> bool {
        !self.key_offsets.is_empty()
    }

    /// Returns whether any record expects that its key is absent.
    pub fn expects_absent_key(&self) -> bool {
        self.key_offsets.iter().any(|&(_, offset)| offset == ABSENT)
    }

    /// Returns the first record that would not get its expected offset in a partition with this `end`.
    pub fn find_offset_mismatch(&self, end: Offset) -> Option<Mismatch> {
        let &(position, expected) =
            self.offsets.iter().find(|&&(position, expected)| end.plus(position) != expected)?;
        Some(Mismatch {
            position,
            cause: format!("record {position} expects offset {expected}"),
            current: end,
        })
    }
}
