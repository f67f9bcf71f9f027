//! Tracks which partitions are ready to fetch, grouped by owning shard. This is checked on every wake-up, so unchanged partitions cost
//! nothing, however many are read.

use core::time::Duration;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::PartitionId;

use crate::core::routes::NodeShard;

/// The partitions that are waiting for their next fetch.
#[derive(Debug, Default)]
pub(super) struct FetchSchedule {
    /// Partitions that may be ready to fetch and whose owner must be looked up.
    changed: Vec<PartitionId>,
    /// Partitions that move to `changed` at a given time.
    delayed: SortedSet<(Duration, PartitionId)>,
    /// Partitions that are ready to fetch, by owner; `None` if the owner is unknown.
    by_owner: SortedMap<Option<NodeShard>, SortedSet<PartitionId>>,
    /// The metadata edition from which `by_owner` was built.
    metadata_version: u64,
}

impl FetchSchedule {
    /// Marks a partition as ready to fetch.
    pub(super) fn add(&mut self, partition: PartitionId) {
        self.changed.push(partition);
    }

    /// Marks a partition as ready to fetch from time `at`.
    pub(super) fn add_at(&mut self, at: Duration, partition: PartitionId) {
        self.delayed.insert((at, partition));
    }

    /// Removes a partition from those ready to fetch.
    pub(super) fn remove(&mut self, partition: PartitionId) {
        self.by_owner.retain(|_, partitions| {
            partitions.remove(&partition);
            !partitions.is_empty()
        });
    }

    /// Returns the partitions whose owner must be looked up. The caller [records](Self::note_owner) it for those still ready to fetch.
    pub(super) fn poll_changed(&mut self, now: Duration, metadata_version: u64) -> Vec<PartitionId> {
        while self.delayed.first().is_some_and(|&(at, _)| at <= now)
            && let Some((_, partition)) = self.delayed.pop_first()
        {
            self.changed.push(partition);
        }
        if self.metadata_version != metadata_version {
            self.metadata_version = metadata_version;
            self.changed.extend(core::mem::take(&mut self.by_owner).into_values().flatten());
        }
        core::mem::take(&mut self.changed)
    }

    /// Records the owner of a partition that is ready to fetch.
    pub(super) fn note_owner(&mut self, partition: PartitionId, owner: Option<NodeShard>) {
        self.by_owner.entry(owner).or_default().insert(partition);
    }

    /// Returns the shards that have partitions ready to fetch.
    pub(super) fn shards(&self) -> Vec<NodeShard> {
        self.by_owner.keys().copied().flatten().collect()
    }

    /// Takes all partitions of a shard that are ready to fetch.
    pub(super) fn take(&mut self, shard: NodeShard) -> Vec<PartitionId> {
        self.by_owner.remove(&Some(shard)).into_iter().flatten().collect()
    }

    /// Returns the next time after `now` at which a partition becomes due.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let behind = (now.saturating_add(Duration::from_nanos(1)), PartitionId::default());
        self.delayed.range(behind..).next().map(|&(at, _)| at)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, ShardId, TopicId};

    use super::*;

    const NOW: Duration = Duration::from_secs(5);
    const LATER: Duration = Duration::from_secs(6);
    const SHARD: NodeShard = NodeShard::home(ShardId(3));

    fn partition(index: u32) -> PartitionId {
        PartitionId::new(TopicId([1; 16]), PartitionIndex(index))
    }

    #[test]
    fn owners_are_looked_up_once_for_each_edition_of_the_metadata() {
        let mut due = FetchSchedule::default();
        (0..10_000).for_each(|index| due.add(partition(index)));
        due.add_at(LATER, partition(10_000));
        let changed = due.poll_changed(NOW, 1);
        assert_eq!(changed.len(), 10_000);
        changed.into_iter().for_each(|partition| due.note_owner(partition, Some(SHARD)));
        assert!(due.poll_changed(NOW, 1).is_empty());
        assert_eq!((due.shards(), due.deadline(NOW)), (vec![SHARD], Some(LATER)));
        assert_eq!(due.poll_changed(LATER, 1), [partition(10_000)]);
        assert_eq!(due.deadline(LATER), None);
        assert_eq!(due.poll_changed(LATER, 2).len(), 10_000);
        assert!(due.shards().is_empty());
    }

    #[test]
    fn what_is_taken_or_not_to_be_fetched_is_gone() {
        let mut due = FetchSchedule::default();
        (0..3).for_each(|index| due.note_owner(partition(index), Some(SHARD)));
        due.note_owner(partition(3), None);
        due.remove(partition(1));
        due.remove(partition(3));
        assert_eq!(due.take(SHARD), [partition(0), partition(2)]);
        assert!(due.take(SHARD).is_empty() && due.shards().is_empty());
        assert!(due.poll_changed(NOW, 1).is_empty());
    }
}
