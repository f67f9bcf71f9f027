//! What the cluster has established about records that were stored before a rule applied to them.

use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{TimestampMs, TopicId};
use rkyv::{Archive, Deserialize, Serialize};

use crate::catalog::{Catalog, Record, Topic};
use crate::snapshot_format::Field;

/// Begins the facts in a snapshot, which lacks them while there are none.
const SNAPSHOT_TAG: &[u8] = b"keys";
const NEVER: TimestampMs = TimestampMs(i64::MAX);

/// A new fact, or a request to record it. The type must not change once it is released.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum KeyChange {
    /// All records of these topics are in the partitions of their keys.
    SetPlaced(Vec<TopicId>),
    /// The upgrade was final at this time.
    SetUpgraded(TimestampMs),
}

/// The part of the [`Catalog`] that [`KeyChange`]s build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyFacts {
    /// The topics whose index has been known, ever since, to have each key in its partition.
    placed: SortedSet<TopicId>,
    /// Set if release 0.4.0 may have stored records here: until when, or [`NEVER`] while that is not recorded.
    upgraded: Option<TimestampMs>,
}

impl Field for KeyFacts {
    fn put(&self, out: &mut Vec<u8>) {
        if *self != Self::default() {
            out.extend_from_slice(SNAPSHOT_TAG);
            self.placed.put(out);
            self.upgraded.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let bytes = *input;
        let Some(rest) = bytes.strip_prefix(SNAPSHOT_TAG) else { return Some(Self::default()) };
        *input = rest;
        Some(Self { placed: Field::take(input)?, upgraded: Field::take(input)? })
    }
}

impl Catalog {
    /// Returns whether a topic has an index, and may have records outside the partitions of their keys.
    pub fn may_misplace_keys(&self, topic: &Topic) -> bool {
        topic.partitions > 1
            && topic.settings_in_force().keys.has_index
            && !self.keys.placed.contains(&topic.id)
    }

    /// Returns whether a topic rejects every record outside its key's partition. A mirror copies records wherever they are.
    pub fn keeps_keys_placed(&self, id: TopicId) -> bool {
        self.by_id(id).is_some_and(|topic| topic.partitions > 1 && topic.settings_in_force().keys.has_index)
            && self.mirrors().unpromoted(id).is_none()
    }

    /// Returns whether a record with this timestamp may have been stored by release 0.4.0, which left conditions and delivery times as
    /// they were sent. A forwarded copy keeps the timestamp, and nothing else tells it from a new record.
    pub fn may_predate_upgrade(&self, timestamp: TimestampMs) -> bool {
        !self.is_upgrade_final() || self.keys.upgraded.is_some_and(|upgraded| timestamp <= upgraded)
    }

    /// Returns whether [`KeyChange::SetUpgraded`] is due.
    pub fn lacks_upgrade_time(&self) -> bool {
        self.keys.upgraded == Some(NEVER)
    }

    /// Returns the record for a requested change, unless that adds nothing.
    pub(crate) fn decide_keys(&self, mut change: KeyChange) -> Option<Record> {
        let is_needed = match &mut change {
            KeyChange::SetPlaced(topics) => {
                topics.retain(|id| self.keeps_keys_placed(*id) && !self.keys.placed.contains(id));
                !topics.is_empty()
            }
            KeyChange::SetUpgraded(_) => self.lacks_upgrade_time(),
        };
        is_needed.then_some(Record::Keys(change))
    }

    /// Updates the facts after a record of the log has had its other effects.
    pub(crate) fn apply_keys(&mut self, change: &Record) {
        match change {
            Record::Keys(KeyChange::SetPlaced(topics)) => self.keys.placed.extend(topics.iter().copied()),
            Record::Keys(KeyChange::SetUpgraded(at)) => self.keys.upgraded = Some(*at),
            Record::Finalize if !self.topics.is_empty() => {
                self.keys.upgraded = self.keys.upgraded.or(Some(NEVER));
            }
            Record::CreateTopic { id, .. } if self.is_upgrade_final() && self.keeps_keys_placed(*id) => {
                self.keys.placed.insert(*id);
            }
            Record::AlterTopic { .. }
            | Record::DeleteTopic { .. }
            | Record::Storage(_)
            | Record::Mirror(_) => {
                let mut placed = core::mem::take(&mut self.keys.placed);
                placed.retain(|id| self.keeps_keys_placed(*id));
                self.keys.placed = placed;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::messages::ConfigEntry;

    use super::*;

    const ID: TopicId = TopicId([1; 16]);

    fn index(is_on: bool) -> Vec<ConfigEntry> {
        vec![ConfigEntry { key: "key.index".to_owned(), value: is_on.to_string() }]
    }

    fn create() -> Record {
        let (name, configs) = ("accounts".to_owned(), index(true));
        Record::CreateTopic { id: ID, name, partitions: 2, replication_factor: 1, configs, assignment: None }
    }

    /// Applies the records as they are read from a log, and returns the catalog as it is read from a snapshot.
    fn replay(log: &[Record]) -> Catalog {
        let mut catalog = Catalog::default();
        for record in log {
            catalog.apply(&Record::decode(&record.encode()).unwrap());
        }
        let mut loaded = Catalog::decode(&catalog.encode()).unwrap();
        loaded.finalized = catalog.finalized;
        loaded
    }

    #[test]
    fn keys_are_known_to_be_placed_only_while_the_index_stays_on() {
        let may_misplace = |log: &[Record]| {
            let catalog = replay(log);
            catalog.may_misplace_keys(catalog.by_id(ID).unwrap())
        };
        let alter = |is_on| Record::AlterTopic { id: ID, configs: index(is_on) };
        let placed = Record::Keys(KeyChange::SetPlaced(vec![ID]));
        assert!(!may_misplace(&[Record::Finalize, create(), alter(true)]));
        assert!(may_misplace(&[Record::Finalize, create(), alter(false), alter(true)]));
        assert!(may_misplace(&[create(), Record::Finalize]));
        assert!(!may_misplace(&[create(), Record::Finalize, placed]));
    }

    #[test]
    fn only_a_cluster_that_had_topics_has_records_from_before_its_upgrade() {
        let predate = |log: &[Record]| [4, 6].map(|time| replay(log).may_predate_upgrade(TimestampMs(time)));
        let upgraded = Record::Keys(KeyChange::SetUpgraded(TimestampMs(5)));
        assert_eq!(predate(&[Record::Finalize, create()]), [false, false]);
        assert_eq!(predate(&[create()]), [true, true]);
        assert_eq!(predate(&[create(), Record::Finalize, upgraded]), [true, false]);
    }
}
