//! Removes the offsets of a topic that has lost its name. If the topic still exists, they move to its new name.
//!
//! Any append in flight may still fail, so the records of a move never rely on one: they repeat what it has put in the right place.

use std::collections::BTreeMap;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionIndex, TimestampMs, TopicId};

use super::coordinator::Coordinator;
use super::record::Record;
use super::{Committed, Name, Topics};

/// The values of one offset, oldest first. Tombstones in flight are ignored.
#[derive(Clone, Copy, Default)]
pub(super) struct Versions<'a> {
    applied: Option<&'a Committed>,
    in_flight: Option<&'a Committed>,
    /// In flight, or waiting for its transaction's marker.
    transactional: Option<&'a Committed>,
}

/// The offsets of one topic that have not taken effect yet, by group.
pub(super) type InFlightOffsets<'a> = SortedMap<&'a Name, SortedMap<PartitionIndex, Versions<'a>>>;

/// What a topic change does to one group.
pub(super) struct GroupUpdate {
    pub(super) records: Vec<Record>,
    /// Whether the rest depends on an append in flight or an open transaction, so that the change must be applied again.
    pub(super) is_partial: bool,
}

impl<'a> Versions<'a> {
    pub(super) fn latest(self) -> Option<&'a Committed> {
        self.transactional.or(self.in_flight).or(self.applied)
    }

    /// Returns the latest matching value that does not depend on a transaction. If one aborted, its offset would skip records.
    fn find(self, matches: impl Fn(&Committed) -> bool) -> Option<&'a Committed> {
        self.in_flight.into_iter().chain(self.applied).find(|committed| matches(committed))
    }
}

impl Coordinator {
    /// Returns a topic's offsets that are in flight or pending in a transaction.
    pub(super) fn in_flight_offsets(&self, of: &str) -> InFlightOffsets<'_> {
        let pending =
            self.pending.last().map(|((group, topic, partition), it)| (group, topic, partition, it, true));
        let unapplied = self.out.journal.unapplied().filter_map(|(record, is_transactional)| match record {
            Record::Offset { group, topic, partition, committed: Some(it) } => {
                Some((group, topic, partition, it, is_transactional))
            }
            _ => None,
        });
        let mut offsets = InFlightOffsets::new();
        for (group, _, partition, committed, is_transactional) in
            pending.chain(unapplied).filter(|(_, topic, ..)| *topic == of)
        {
            let versions = offsets.entry(group).or_default().entry(*partition).or_default();
            if is_transactional {
                versions.transactional = Some(committed);
            } else {
                *versions = Versions { in_flight: Some(committed), ..Versions::default() };
            }
        }
        offsets
    }

    /// Returns, for each group, the records that remove or move its offsets up to `upto` of a topic that has lost its name. In-flight
    /// offsets are included: the next topic of that name would be read from there.
    pub(super) fn displace_offsets(
        &self,
        groups: &[Name],
        (topic, id): (&str, Option<TopicId>),
        upto: TimestampMs,
        topics: &dyn Topics,
    ) -> Vec<GroupUpdate> {
        if id.and_then(|id| topics.offsets_name(id)).as_deref() == Some(topic) {
            return Vec::new();
        }
        let at_source = self.in_flight_offsets(topic);
        let mut at_targets: BTreeMap<String, InFlightOffsets<'_>> = BTreeMap::new();
        let displace = |name: &Name| {
            let applied = self.groups.get(name).into_iter().flat_map(|group| group.offsets.of_topic(topic));
            let in_flight = at_source.get(name).into_iter().flat_map(|offsets| offsets.keys().copied());
            let (mut records, mut is_partial) = (Vec::new(), false);
            for partition in SortedSet::from_iter(applied.chain(in_flight)) {
                let source = self.versions(&at_source, name, topic, partition);
                let mut moving = source.find(|it| it.belongs_to(id, upto)).map(|it| (id, it));
                let first_record = records.len();
                if source.latest().is_some_and(|it| it.belongs_to(id, upto)) {
                    records.push(Record::forget(name, topic, partition));
                } else {
                    // Another topic's offset replaces this one, unless its append fails or its transaction aborts.
                    is_partial |= moving.is_some();
                }
                let mut written = Vec::new();
                // Topics can take each other's names, so an offset that is replaced moves on to its own topic's.
                while let Some((topic_id, committed)) = moving
                    && let Some(target) = topic_id.and_then(|id| topics.offsets_name(id))
                    && !written.contains(&target)
                {
                    let in_flight =
                        at_targets.entry(target.clone()).or_insert_with(|| self.in_flight_offsets(&target));
                    let versions = self.versions(in_flight, name, &target, partition);
                    // The group may have committed under the new name already, or when the topic had that name before.
                    let newer = versions.find(|it| it.topic_id == topic_id && it.at >= committed.at);
                    // Another record would void a transaction's offset there.
                    if versions.transactional.is_some_and(|it| it.topic_id == topic_id) {
                        if newer.is_none() {
                            records.truncate(first_record);
                            is_partial = true;
                        }
                        break;
                    }
                    let replaced = versions.find(|it| it.topic_id != topic_id).filter(|_| target != topic);
                    moving = replaced.map(|it| (it.topic_id, it));
                    written.push(target.clone());
                    let committed = Some(Committed { topic_id, ..newer.unwrap_or(committed).clone() });
                    records.push(Record::Offset { group: name.clone(), topic: target, partition, committed });
                }
            }
            GroupUpdate { records, is_partial }
        };
        groups.iter().map(displace).collect()
    }

    fn versions<'a>(
        &'a self,
        in_flight: &InFlightOffsets<'a>,
        group: &Name,
        topic: &str,
        partition: PartitionIndex,
    ) -> Versions<'a> {
        let in_flight = in_flight.get(group).and_then(|offsets| offsets.get(&partition).copied());
        let applied = self.groups.get(group).and_then(|group| group.offsets.get(topic, partition));
        Versions { applied, ..in_flight.unwrap_or_default() }
    }
}
