//! The order in which the partitions of a fetch are served, so that none starves when responses are capped.
//!
//! A capped response goes to the partitions that come first (KIP-74). A client cannot always make that fair: it may keep its order, or
//! rotate in step with the responses that a quota leaves empty. So each connection keeps a queue, as Kafka does in a fetch session: a
//! partition that was served moves to the back.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;

use super::FetchPart;

/// The queue of one connection, which has one fetch at a time.
#[derive(Debug, Default)]
pub(crate) struct FetchOrder {
    /// The sequence number at which each partition was last served. A partition that is missing goes before all others.
    last_served: SortedMap<PartitionId, u64>,
    sequence: u64,
    /// The largest number of partitions in one fetch so far. At most twice as many are remembered.
    partitions_max: usize,
    /// The fetch under way, in serving order: each partition with its index in the request.
    serving: Vec<(u32, PartitionId)>,
    /// The number of shards that had records in the last non-empty fetch.
    pub(super) shards_with_records: Option<usize>,
}

impl FetchOrder {
    /// Orders the parts of a new fetch: least recently served first, and otherwise in request order.
    pub(super) fn begin(&mut self, parts: &[FetchPart]) {
        self.partitions_max = self.partitions_max.max(parts.len());
        self.serving.clear();
        self.serving.extend((0..).zip(parts.iter().map(|part| part.partition)));
        if !self.last_served.is_empty() {
            self.serving.sort_by_cached_key(|(_, partition)| self.last_served.get(partition).copied());
        }
    }

    /// The indexes of the request's parts, in serving order.
    pub(super) fn indexes(&self) -> impl Iterator<Item = u32> {
        self.serving.iter().map(|&(index, _)| index)
    }

    /// The partitions of the fetch under way, each with its index in the request.
    pub(super) fn partitions(&self) -> &[(u32, PartitionId)] {
        &self.serving
    }

    /// Records which partitions were served, given the response's bytes for each index.
    ///
    /// The first partition with records counts as served and moves to the very back, so a partition that gets nothing eventually comes
    /// first, which an oversized batch requires. A partition that got less than half of the largest amount may have had only the leftover,
    /// and keeps its position.
    pub(super) fn finish(&mut self, bytes_at: impl Fn(u32) -> usize) {
        if self.partitions_max <= 1 {
            return;
        }
        let largest = self.indexes().map(&bytes_at).max().unwrap_or(0);
        if largest > 0 && self.indexes().all(|index| 2 * bytes_at(index) >= largest) {
            // All partitions were served, so the client's own order applies next time.
            self.serving.iter().for_each(|(_, partition)| _ = self.last_served.remove(partition));
            return;
        }
        let mut served = self.serving.iter().filter(|&&(index, _)| bytes_at(index) > 0);
        let Some(first) = served.next() else { return };
        for &(_, partition) in served.filter(|&&(index, _)| 2 * bytes_at(index) >= largest).chain([first]) {
            self.sequence += 1;
            self.last_served.insert(partition, self.sequence);
        }
        self.forget_oldest();
    }

    /// Moves the partitions with an error to the back. A fetch starts only a few segment reads, and those that fail would take them all.
    pub(super) fn handle_errors(&mut self, has_failed: impl Fn(u32) -> bool) {
        if self.partitions_max <= 1 {
            return;
        }
        for &(_, partition) in self.serving.iter().filter(|&&(index, _)| has_failed(index)) {
            self.sequence += 1;
            self.last_served.insert(partition, self.sequence);
        }
        self.forget_oldest();
    }

    fn forget_oldest(&mut self) {
        if self.last_served.len() > 2 * self.partitions_max {
            let mut sequence: Vec<u64> = self.last_served.values().copied().collect();
            let forgotten = sequence.len() - self.partitions_max;
            let oldest_kept = *sequence.select_nth_unstable(forgotten).1;
            self.last_served.retain(|_, turn| *turn >= oldest_kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_shard::partition::Isolation;
    use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};

    use super::*;

    fn parts(indexes: core::ops::Range<u32>) -> Vec<FetchPart> {
        let part = |index| FetchPart {
            partition: PartitionId::new(TopicId([1; 16]), PartitionIndex(index)),
            offset: Offset::ZERO,
            bytes_max: u32::MAX,
            leader_epoch: LeaderEpoch(-1),
            from_leader: true,
            isolation: Isolation::Uncommitted,
        };
        indexes.map(part).collect()
    }

    /// Returns the bytes each partition gets over 120 responses, if the first partitions in serving order get `amounts`.
    fn totals(partitions: u32, amounts: &[usize]) -> Vec<usize> {
        let (mut order, mut totals) = (FetchOrder::default(), vec![0; partitions as usize]);
        for _ in 0..120 {
            order.begin(&parts(0..partitions));
            let given: SortedMap<u32, usize> = order.indexes().zip(amounts.iter().copied()).collect();
            order.finish(|index| given.get(&index).copied().unwrap_or(0));
            given.iter().for_each(|(&index, bytes)| totals[index as usize] += bytes);
        }
        totals
    }

    #[test]
    fn no_partition_gets_only_leftovers() {
        for amounts in [&[100][..], &[100, 1], &[100, 60], &[100, 100, 1], &[100, 1, 100, 1]] {
            for partitions in 2..=9 {
                let totals = totals(partitions, amounts);
                let (least, most) = (totals.iter().min().unwrap(), totals.iter().max().unwrap());
                assert!(3 * least >= *most, "{amounts:?}: {totals:?}");
            }
        }
    }

    #[test]
    fn partitions_that_are_no_longer_fetched_are_forgotten() {
        let mut order = FetchOrder::default();
        for first in 0..100 {
            order.begin(&parts(3 * first..3 * first + 3));
            order.finish(|index| usize::from(index > 0));
            assert!((2..=6).contains(&order.last_served.len()), "{order:?}");
        }
    }

    #[test]
    fn partitions_that_keep_failing_do_not_stay_ahead_of_one_that_was_served() {
        let mut order = FetchOrder::default();
        order.begin(&parts(0..3));
        order.finish(|index| usize::from(index == 2));
        order.handle_errors(|index| index < 2);
        order.begin(&parts(0..3));
        assert_eq!(Vec::from_iter(order.indexes()), [2, 0, 1]);
    }
}
