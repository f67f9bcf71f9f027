//! What is kept of a transactional id: who holds it, and how its last transaction stands.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_wire::ids::{PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::transactions::{Incarnation, TransactionDescription, TransactionTopic};

/// How far a transaction is, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its producer has begun none yet.
    Empty = 0,
    /// It has partitions, and no outcome.
    Ongoing = 1,
    /// It is committed, and markers are on their way.
    PrepareCommit = 2,
    /// It is aborted, and markers are on their way.
    PrepareAbort = 3,
    /// All its partitions know that it is committed.
    CompleteCommit = 4,
    /// All its partitions know that it is aborted.
    CompleteAbort = 5,
}

impl State {
    /// By their numbers.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// As Kafka calls it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    pub(super) const fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether readers may be waiting for it.
    pub(super) const fn is_open(self) -> bool {
        self.is_ending() || matches!(self, Self::Ongoing)
    }
}

/// One record of the coordinator's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transaction {
    pub(super) holder: Incarnation,
    /// Who the same producer was before the last change: it may not have heard of that.
    pub(super) before: Option<Incarnation>,
    pub(super) timeout_ms: u32,
    pub(super) state: State,
    /// With their names.
    pub(super) topics: BTreeMap<TopicId, (String, BTreeSet<PartitionIndex>)>,
    /// When it got its first partition; -1 while it has had none.
    pub(super) started: TimestampMs,
    pub(super) updated: TimestampMs,
}

impl Transaction {
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        let topics = self.topics.iter();
        topics.flat_map(|(&id, (_, indexes))| indexes.iter().map(move |&index| PartitionId::new(id, index)))
    }

    pub(super) fn partition_count(&self) -> usize {
        self.topics.values().map(|(_, indexes)| indexes.len()).sum()
    }

    /// Whether it is under way, and has all of these.
    pub(super) fn has(&self, topics: &[TransactionTopic]) -> bool {
        let has = |topic: &TransactionTopic| {
            let held = self.topics.get(&topic.id);
            topic.partitions.iter().all(|index| held.is_some_and(|(_, held)| held.contains(index)))
        };
        self.state == State::Ongoing && topics.iter().all(has)
    }

    pub(super) fn add(&mut self, topics: &[TransactionTopic]) {
        for TransactionTopic { name, id, partitions } in topics {
            let (_, held) = self.topics.entry(*id).or_insert_with(|| (name.clone(), BTreeSet::new()));
            held.extend(partitions);
        }
    }

    /// All its partitions have their markers.
    pub(super) fn complete(&mut self) {
        self.state =
            if self.state == State::PrepareCommit { State::CompleteCommit } else { State::CompleteAbort };
        self.topics.clear();
    }

    /// For people; of one that is ending, only the partitions are told that are still `unmarked`.
    pub(super) fn describe(
        &self,
        id: &str,
        now: TimestampMs,
        unmarked: &BTreeSet<PartitionId>,
    ) -> TransactionDescription {
        let topic = |(&id, (name, indexes)): (&TopicId, &(String, BTreeSet<PartitionIndex>))| {
            let is_left = |index: &PartitionIndex| {
                !self.state.is_ending() || unmarked.contains(&PartitionId::new(id, *index))
            };
            let partitions: Vec<PartitionIndex> = indexes.iter().copied().filter(is_left).collect();
            (!partitions.is_empty()).then(|| TransactionTopic { name: name.clone(), id, partitions })
        };
        let open_ms = u64::try_from(now.get().saturating_sub(self.started.get())).unwrap_or(0);
        TransactionDescription {
            id: id.to_owned(),
            state: self.state.name().to_owned(),
            holder: self.holder,
            timeout_ms: self.timeout_ms,
            started: self.started,
            open_ms: self.state.is_open().then_some(open_ms),
            topics: self.topics.iter().filter_map(topic).collect(),
        }
    }
}
