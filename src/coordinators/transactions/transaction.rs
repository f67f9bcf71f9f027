//! The state of a transactional id: its holder and the status of its last transaction.

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::transactions::{Incarnation, TransactionDescription, TransactionTopic};

/// The state of a transaction, with Kafka's numbering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The producer has not begun a transaction yet.
    Empty = 0,
    /// The transaction has partitions but no outcome yet.
    Ongoing = 1,
    /// The transaction is committed, and markers are being written.
    PrepareCommit = 2,
    /// The transaction is aborted, and markers are being written.
    PrepareAbort = 3,
    /// All partitions have their commit markers.
    CompleteCommit = 4,
    /// All partitions have their abort markers.
    CompleteAbort = 5,
}

impl State {
    /// All states, indexed by number.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Returns Kafka's name for the state.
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

    /// Returns whether consumers may be waiting for the transaction to complete.
    pub(super) const fn is_open(self) -> bool {
        self.is_ending() || matches!(self, Self::Ongoing)
    }
}

/// One record of the coordinator's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transaction {
    pub(super) holder: Incarnation,
    /// The producer's id and epoch before the last change, in case it missed the response.
    pub(super) before: Option<Incarnation>,
    pub(super) timeout_ms: u32,
    pub(super) state: State,
    /// The transaction's topics, each with its name and partitions.
    pub(super) topics: SortedMap<TopicId, (String, SortedSet<PartitionIndex>)>,
    /// When the transaction got its first partition; -1 if it has had none.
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

    /// Returns whether the transaction is ongoing and includes all of these partitions.
    pub(super) fn has(&self, topics: &[TransactionTopic]) -> bool {
        let has = |topic: &TransactionTopic| {
            let held = self.topics.get(&topic.id);
            topic.partitions.iter().all(|index| held.is_some_and(|(_, held)| held.contains(index)))
        };
        self.state == State::Ongoing && topics.iter().all(has)
    }

    pub(super) fn add(&mut self, topics: &[TransactionTopic]) {
        for TransactionTopic { name, id, partitions } in topics {
            let (_, held) = self.topics.entry(*id).or_insert_with(|| (name.clone(), SortedSet::new()));
            held.extend(partitions);
        }
    }

    /// Marks the transaction as complete, once all its partitions have their markers.
    pub(super) fn complete(&mut self) {
        self.state =
            if self.state == State::PrepareCommit { State::CompleteCommit } else { State::CompleteAbort };
        self.topics.clear();
    }

    /// Describes the transaction for users. While it is ending, only the partitions that are still `unmarked` are listed.
    pub(super) fn describe(
        &self,
        id: &str,
        now: TimestampMs,
        unmarked: &SortedSet<PartitionId>,
    ) -> TransactionDescription {
        let topic = |(&id, (name, indexes)): (&TopicId, &(String, SortedSet<PartitionIndex>))| {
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
