//! The offsets that a group has committed.

use std::collections::BTreeSet;

use ringmain_wire::collections::{Entry, SortedMap};

use ringmain_wire::ids::{LeaderEpoch, PartitionIndex, TimestampMs, TopicId};

use super::{CommitOffset, Committed, FetchOffsets, Name, TopicOffsets, Topics};

/// The memory cost of an offset, excluding its strings. This exceeds its size in the log.
const OFFSET_BYTES: usize = 96;

/// Committed offsets by topic and partition. Contains only what is durable in the log.
#[derive(Debug, Default)]
pub struct Offsets {
    topics: SortedMap<String, SortedMap<PartitionIndex, Committed>>,
    bytes: usize,
}

impl Offsets {
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// Returns the memory used by the offsets, which is also an upper bound on the size of their tombstones.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn get(&self, topic: &str, partition: PartitionIndex) -> Option<&Committed> {
        self.topics.get(topic)?.get(&partition)
    }

    /// Returns the number of offsets for one topic.
    pub(super) fn count_of(&self, topic: &str) -> usize {
        self.topics.get(topic).map_or(0, SortedMap::len)
    }

    /// Returns an upper bound on the number of offsets.
    pub(super) fn count_max(&self) -> usize {
        self.bytes / OFFSET_BYTES
    }

    /// Iterates over all offsets.
    pub fn iter(&self) -> impl Iterator<Item = (&str, PartitionIndex, &Committed)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(&partition, committed)| (topic.as_str(), partition, committed))
        })
    }

    /// Returns the topics that have offsets.
    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.topics.keys()
    }

    /// Returns the partitions of one topic that have offsets.
    pub(super) fn of_topic(&self, topic: &str) -> impl Iterator<Item = PartitionIndex> {
        self.topics.get(topic).into_iter().flat_map(|partitions| partitions.keys().copied())
    }

    /// Returns the offsets of one topic that are no placeholders.
    pub(super) fn commits_of(&self, topic: &str) -> impl Iterator<Item = &Committed> {
        self.topics.get(topic).into_iter().flat_map(SortedMap::values).filter(|it| !it.is_placeholder())
    }

    /// Sets or removes an offset of `group`. Returns the topic if this added its first offset or removed its last.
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
                entry.insert(SortedMap::from([(partition, committed)]));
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

    /// Returns the additional memory that committing `offset` would need.
    pub(super) fn growth(&self, group: &str, offset: &CommitOffset) -> usize {
        let before = self.get(&offset.topic, offset.partition);
        let held = before.map_or(0, |before| cost(group, &offset.topic, &before.metadata));
        cost(group, &offset.topic, &offset.metadata).saturating_sub(held)
    }

    /// Returns the requested offsets by topic, or all offsets if the request names no topics.
    pub(super) fn fetch(&self, request: &FetchOffsets) -> Vec<TopicOffsets> {
        match &request.topics {
            Some(topics) => {
                topics.iter().map(|(topic, partitions)| self.fetch_topic(topic, partitions)).collect()
            }
            None => {
                let all = |(topic, partitions): (&String, &SortedMap<PartitionIndex, Committed>)| {
                    let partitions = partitions.iter().filter(|(_, committed)| !committed.is_placeholder());
                    let partitions =
                        partitions.map(|(&partition, committed)| (partition, Some(committed.clone())));
                    TopicOffsets {
                        topic: topic.clone(),
                        partitions: partitions.collect(),
                        unstable: BTreeSet::new(),
                    }
                };
                self.topics.iter().map(all).filter(|topic| !topic.partitions.is_empty()).collect()
            }
        }
    }

    fn fetch_topic(&self, topic: &str, partitions: &[PartitionIndex]) -> TopicOffsets {
        let held = self.topics.get(topic);
        let partition = |&index: &PartitionIndex| {
            (index, held.and_then(|held| held.get(&index)).filter(|it| !it.is_placeholder()).cloned())
        };
        TopicOffsets {
            topic: topic.to_owned(),
            partitions: partitions.iter().map(partition).collect(),
            unstable: BTreeSet::new(),
        }
    }
}

/// The ways in which a fetch shows a group's offsets otherwise than they are stored.
#[derive(Clone, Debug, Default)]
pub(super) struct Corrections {
    /// The topics that are hidden.
    hidden: Vec<String>,
    /// The offsets that lie beyond records which their partitions have lost, each as stored and as shown.
    rewound: SortedMap<(String, PartitionIndex), (Committed, Committed)>,
}

impl Corrections {
    pub(super) fn of(offsets: &Offsets, topics: &dyn Topics) -> Self {
        let hidden = offsets.topics().filter(|topic| topics.find_hidden(topic).is_some()).cloned().collect();
        let rewind = |(topic, partition, stored): (&str, _, &Committed)| {
            let shown = stored.rewound(topic, partition, topics)?;
            Some(((topic.to_owned(), partition), (stored.clone(), shown)))
        };
        Self { hidden, rewound: offsets.iter().filter_map(rewind).collect() }
    }

    pub(super) fn apply(&self, fetch: &FetchOffsets, fetched: &mut Vec<TopicOffsets>) {
        fetched.retain(|topic| fetch.topics.is_some() || !self.hidden.contains(&topic.topic));
        for TopicOffsets { topic, partitions, .. } in fetched {
            if self.hidden.contains(topic) {
                partitions.iter_mut().for_each(|(_, committed)| *committed = None);
            }
            for (partition, committed) in partitions.iter_mut().filter(|_| !self.rewound.is_empty()) {
                let rewound = self.rewound.get(&(topic.clone(), *partition));
                if let Some((_, shown)) = rewound.filter(|(stored, _)| Some(stored) == committed.as_ref()) {
                    *committed = Some(shown.clone());
                }
            }
        }
    }
}

/// Returns the memory of one offset.
pub(super) fn cost(group: &str, topic: &str, metadata: &str) -> usize {
    OFFSET_BYTES + group.len() + topic.len() + metadata.len()
}

/// The rule by which a group's offsets expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retention {
    /// An offset expires one retention period after its commit.
    SinceCommit,
    /// An offset expires one retention period after its commit or after the group became empty at this time, whichever is later.
    Since(TimestampMs),
    /// No offset expires for now, because members may return.
    Keep,
}

impl Committed {
    /// Returns where the group has to continue instead, if records before this offset were lost after they were read. It would otherwise
    /// skip the new records at their offsets.
    pub(super) fn rewound(
        &self,
        topic: &str,
        partition: PartitionIndex,
        topics: &dyn Topics,
    ) -> Option<Self> {
        let offset = topics
            .reused_since(topic, partition, self.at, self.leader_epoch)
            .filter(|&end| end < self.offset)?;
        Some(Self { offset, leader_epoch: LeaderEpoch(-1), ..self.clone() })
    }

    /// Returns whether this offset belongs to the deleted topic `id`. If the offset has no topic id, the commit time decides: a commit
    /// after `upto` belongs to a newer topic of the same name.
    pub(super) fn belongs_to(&self, id: Option<TopicId>, upto: TimestampMs) -> bool {
        match self.topic_id {
            Some(of) => id == Some(of),
            None => self.at <= upto,
        }
    }

    /// Returns whether the offset has expired, given a retention period of `retention_ms`.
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
