//! The offsets that a group has committed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_wire::ids::{PartitionIndex, TimestampMs, TopicId};

use super::{CommitOffset, Committed, FetchOffsets, Name, TopicOffsets};

/// What an offset costs in memory besides its text; more than it takes in the log.
const OFFSET_BYTES: usize = 96;

/// Committed offsets by topic and partition: only what the log holds durably.
#[derive(Debug, Default)]
pub struct Offsets {
    topics: BTreeMap<String, BTreeMap<PartitionIndex, Committed>>,
    bytes: usize,
}

impl Offsets {
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// Memory that they hold. What the log needs to forget them all is no more than that.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn get(&self, topic: &str, partition: PartitionIndex) -> Option<&Committed> {
        self.topics.get(topic)?.get(&partition)
    }

    /// How many there are of one topic.
    pub(super) fn count_of(&self, topic: &str) -> usize {
        self.topics.get(topic).map_or(0, BTreeMap::len)
    }

    /// So many there are at most.
    pub(super) fn count_max(&self) -> usize {
        self.bytes / OFFSET_BYTES
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = (&str, PartitionIndex, &Committed)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(&partition, committed)| (topic.as_str(), partition, committed))
        })
    }

    /// The topics that there are any of.
    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.topics.keys()
    }

    /// The partitions of one topic.
    pub(super) fn of_topic(&self, topic: &str) -> impl Iterator<Item = PartitionIndex> {
        self.topics.get(topic).into_iter().flat_map(|partitions| partitions.keys().copied())
    }

    /// Keeps an offset of `group`, or forgets it. Gives the topic if it is the first one of that, or was the last.
    pub(super) fn set(
        &mut self,
        group: &Name,
        topic: String,
        partition: PartitionIndex,
        committed: Option<Committed>,
    ) -> Option<String> {
        let cost = |topic: &str, committed: &Committed| cost(group, topic, &committed.metadata);
        let Some(committed) = committed else {
            let partitions = self.topics.get_mut(&topic)?;
            if let Some(before) = partitions.remove(&partition) {
                self.bytes -= cost(&topic, &before);
            }
            let is_last = partitions.is_empty();
            return is_last.then(|| self.topics.remove_entry(&topic))?.map(|(topic, _)| topic);
        };
        self.bytes += cost(&topic, &committed);
        match self.topics.entry(topic) {
            Entry::Vacant(entry) => {
                let topic = entry.key().clone();
                entry.insert(BTreeMap::from([(partition, committed)]));
                Some(topic)
            }
            Entry::Occupied(mut entry) => {
                if let Some(before) = entry.get_mut().insert(partition, committed) {
                    self.bytes -= cost(entry.key(), &before);
                }
                None
            }
        }
    }

    /// Memory that an offset would take beyond what is held.
    pub(super) fn growth(&self, group: &str, offset: &CommitOffset) -> usize {
        let before = self.get(&offset.topic, offset.partition);
        let held = before.map_or(0, |before| cost(group, &offset.topic, &before.metadata));
        cost(group, &offset.topic, &offset.metadata).saturating_sub(held)
    }

    /// Answers a request, by topic as asked, or with all there is.
    pub(super) fn fetch(&self, request: &FetchOffsets) -> Vec<TopicOffsets> {
        match &request.topics {
            Some(topics) => {
                topics.iter().map(|(topic, partitions)| self.fetch_topic(topic, partitions)).collect()
            }
            None => {
                let all = |(topic, partitions): (&String, &BTreeMap<PartitionIndex, Committed>)| {
                    let partitions =
                        partitions.iter().map(|(&partition, committed)| (partition, Some(committed.clone())));
                    TopicOffsets {
                        topic: topic.clone(),
                        partitions: partitions.collect(),
                        unstable: BTreeSet::new(),
                    }
                };
                self.topics.iter().map(all).collect()
            }
        }
    }

    fn fetch_topic(&self, topic: &str, partitions: &[PartitionIndex]) -> TopicOffsets {
        let held = self.topics.get(topic);
        let partition = |&index: &PartitionIndex| (index, held.and_then(|held| held.get(&index)).cloned());
        TopicOffsets {
            topic: topic.to_owned(),
            partitions: partitions.iter().map(partition).collect(),
            unstable: BTreeSet::new(),
        }
    }
}

fn cost(group: &str, topic: &str, metadata: &str) -> usize {
    OFFSET_BYTES + group.len() + topic.len() + metadata.len()
}

/// Which offsets a group no longer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retention {
    /// Those committed so long ago.
    SinceCommit,
    /// Those committed so long ago, once nobody has been there since then for so long.
    Since(TimestampMs),
    /// None for now: members may come back to them.
    Keep,
}

impl Committed {
    /// Whether it is of the topic `id`, which is gone. Where it does not say of which one it is, the time of the commit tells: what came
    /// after `upto` is of another topic of that name.
    pub(super) fn is_of(&self, id: Option<TopicId>, upto: TimestampMs) -> bool {
        match self.topic_id {
            Some(of) => id == Some(of),
            None => self.at <= upto,
        }
    }

    /// Whether it may be forgotten after `retention_ms`.
    pub(super) fn is_expired(&self, now: TimestampMs, rule: Retention, retention_ms: i64) -> bool {
        let since = match rule {
            Retention::Keep => return false,
            Retention::SinceCommit => self.at,
            Retention::Since(since) => since.max(self.at),
        };
        match self.expires {
            Some(expires) => expires <= now,
            None => now.get().saturating_sub(since.get()) >= retention_ms,
        }
    }
}
