//! Transactional offsets, which take effect only if their transaction commits.
//!
//! Of two offsets for one partition, the one whose record is later in the log wins, regardless of the marker's position, because compaction
//! also keeps that one. So the coordinator never writes on its own initiative for a partition that has such an offset.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_base::time::Now;
use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionIndex, ProducerId};

use super::coordinator::Coordinator;
use super::record::Record;
use super::uncertain_offsets::GroupOffsetKey;
use super::{Committed, Enrolment, Name, TopicOffsets};

/// Logged offsets of transactions that have no marker in the log yet.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// The pending values of each offset, in log order.
    by_key: SortedMap<GroupOffsetKey, Vec<(ProducerId, Committed)>>,
    producers: SortedMap<ProducerId, ProducerOffsets>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct ProducerOffsets {
    by_key: SortedSet<GroupOffsetKey>,
    bytes: usize,
    /// The position at which the transaction coordinator added these offsets to the transaction. Unknown for offsets from before this
    /// coordinator started.
    enrolled: Option<CoordinatorPosition>,
}

/// The memory cost of a pending offset, excluding its strings.
const OFFSET_BYTES: usize = 320;

impl Pending {
    /// Records the next record of the log. `producer` is set if the record is transactional.
    pub(super) fn note(&mut self, producer: Option<ProducerId>, record: &Record) {
        if producer.is_none() && self.by_key.is_empty() {
            return;
        }
        let (Some(key), Record::Offset { committed, .. }) = (record.group_offset_key(), record) else {
            return;
        };
        let Some((producer, committed)) = producer.zip(committed.clone()) else {
            self.by_key.remove(&key);
            return;
        };
        let of_producer = self.producers.entry(producer).or_default();
        if of_producer.by_key.insert(key.clone()) {
            let bytes = OFFSET_BYTES + key.0.len() + 2 * key.1.len() + committed.metadata.len();
            of_producer.bytes += bytes;
            self.bytes += bytes;
        }
        let waiting = self.by_key.entry(key).or_default();
        waiting.retain(|(other, _)| *other != producer);
        waiting.push((producer, committed));
    }

    /// Ends a producer's transaction and returns the offsets that now take effect.
    pub(super) fn end(&mut self, producer: ProducerId, commits: bool) -> Vec<Record> {
        let ProducerOffsets { by_key: offset_keys, bytes, .. } =
            self.producers.remove(&producer).unwrap_or_default();
        self.bytes -= bytes;
        let ended = |key: GroupOffsetKey| {
            let waiting = self.by_key.get_mut(&key)?;
            let at = waiting.iter().position(|(other, _)| *other == producer)?;
            let (_, committed) = waiting.remove(at);
            waiting.drain(..if commits { at } else { 0 });
            if waiting.is_empty() {
                self.by_key.remove(&key);
            }
            let (group, topic, partition) = key;
            commits.then_some(Record::Offset { group, topic, partition, committed: Some(committed) })
        };
        offset_keys.into_iter().filter_map(ended).collect()
    }

    /// Records the enrolment under which a producer's latest offsets were committed.
    pub(super) fn note_enrolled(&mut self, Enrolment { holder, enrolled }: Enrolment) {
        self.producers.entry(holder.producer).and_modify(|it| it.enrolled = Some(enrolled));
    }

    /// Returns the memory used by the pending offsets.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has(&self, key: &GroupOffsetKey) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns the keys of a group's pending offsets.
    pub(super) fn of(&self, group: &Name) -> impl Iterator<Item = &GroupOffsetKey> {
        let first = (group.clone(), String::new(), PartitionIndex(0));
        self.by_key.range(first..).map(|(key, _)| key).take_while(move |(of, ..)| of == group)
    }

    /// Returns the latest pending offset for each partition of a group, with its topic.
    pub(super) fn last_of(&self, group: &Name) -> impl Iterator<Item = (&str, &Committed)> {
        self.of(group).filter_map(|key| Some((key.1.as_str(), &self.by_key.get(key)?.last()?.1)))
    }

    /// Returns the latest pending offset for each group and partition.
    pub(super) fn last(&self) -> impl Iterator<Item = (&GroupOffsetKey, &Committed)> {
        self.by_key.iter().filter_map(|(key, waiting)| Some((key, &waiting.last()?.1)))
    }
}

impl Coordinator {
    /// Applies a producer's marker, which is committed. All records before it have taken effect.
    pub(super) fn end_transaction(&mut self, now: Now, marker: &Marker) {
        let enrolled = self.pending.producers.get(&marker.producer).and_then(|it| it.enrolled);
        if marker.position().is_some_and(|decided| Some(decided) < enrolled) {
            // This is a duplicate marker, and the pending offsets belong to the next transaction.
            return;
        }
        let records = self.pending.end(marker.producer, marker.commits);
        self.apply_all(now, records);
    }

    /// Returns the keys of a group's offsets that are in flight or pending in a transaction.
    pub(super) fn transactional_keys(&self, group: &Name) -> impl Iterator<Item = GroupOffsetKey> {
        let in_flight = self.out.journal.unapplied_transactional().filter(move |it| it.group() == group);
        in_flight.filter_map(Record::group_offset_key).chain(self.pending.of(group).cloned())
    }

    /// Marks those of a group's offsets that a transaction may still overwrite. A consumer that resumed from them would read records twice.
    pub(super) fn mark_unstable(&self, group: &str, topics: &mut [TopicOffsets]) {
        let mut unstable: BTreeMap<String, BTreeSet<PartitionIndex>> = BTreeMap::new();
        for (_, topic, partition) in self.transactional_keys(&group.into()) {
            unstable.entry(topic).or_default().insert(partition);
        }
        for TopicOffsets { topic, partitions, unstable: reported } in topics {
            let Some(unstable) = unstable.get(topic) else { continue };
            reported
                .extend(partitions.iter().map(|(index, _)| *index).filter(|index| unstable.contains(index)));
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{LeaderEpoch, Offset, TimestampMs};

    use super::*;

    fn record(offset: i64) -> Record {
        let committed = Committed {
            offset: Offset(offset),
            leader_epoch: LeaderEpoch(0),
            metadata: String::new(),
            at: TimestampMs(0),
            expires: None,
            topic_id: None,
            loss: crate::groups::Loss::default(),
        };
        Record::Offset {
            group: "billing".into(),
            topic: "orders".to_owned(),
            partition: PartitionIndex(0),
            committed: Some(committed),
        }
    }

    #[test]
    fn the_offset_counts_whose_record_stands_last_wherever_markers_do() {
        let [one, other] = [1, 2].map(ProducerId);
        let mut pending = Pending::default();
        pending.note(Some(one), &record(5));
        pending.note(Some(other), &record(6));
        assert_eq!(pending.end(other, true), [record(6)]);
        assert_eq!(pending.end(one, true), []);

        pending.note(Some(one), &record(7));
        pending.note(Some(other), &record(8));
        assert_eq!(pending.end(other, false), []);
        assert_eq!(pending.end(one, true), [record(7)]);

        pending.note(Some(one), &record(9));
        pending.note(None, &record(10));
        assert_eq!(pending.end(one, true), []);
        assert!(pending.by_key.is_empty() && pending.producers.is_empty() && pending.bytes() == 0);
    }
}
