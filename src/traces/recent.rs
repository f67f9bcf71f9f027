//! A bounded map of the newest records of all partitions, by offset. Optimized for inserts and lookups near the end of a partition.

use std::collections::VecDeque;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};

/// This many of a partition's newest entries are scanned before falling back to a binary search.
const LINEAR_SCAN_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct Recent<T> {
    /// No queue is empty.
    partitions: SortedMap<PartitionId, VecDeque<(Offset, T)>>,
    /// The partition of each entry, oldest first.
    order: VecDeque<PartitionId>,
    records_max: usize,
}

impl<T> Recent<T> {
    pub(super) fn new(records_max: usize) -> Self {
        Self { partitions: SortedMap::new(), order: VecDeque::new(), records_max }
    }

    /// Inserts an entry, replacing any at that offset. Evicts the oldest entry if there are too many.
    pub(super) fn insert(&mut self, partition: PartitionId, offset: Offset, value: T) {
        let records = self.partitions.entry(partition).or_default();
        let position = first_from(records, offset);
        match records.get_mut(position).filter(|(existing, _)| *existing == offset) {
            Some((_, existing)) => *existing = value,
            None => {
                records.insert(position, (offset, value));
                self.order.push_back(partition);
            }
        }
        if self.order.len() > self.records_max
            && let Some(oldest) = self.order.pop_front()
            && let Some(records) = self.partitions.get_mut(&oldest)
        {
            records.pop_front();
            if records.is_empty() {
                self.partitions.remove(&oldest);
            } else if records.len() < records.capacity() / 4 {
                records.shrink_to(2 * records.len());
            }
        }
    }

    /// Returns a partition's entries from `offset` on.
    pub(super) fn since(
        &mut self,
        partition: PartitionId,
        offset: Offset,
    ) -> impl Iterator<Item = (Offset, &mut T)> {
        let records = self.partitions.get_mut(&partition);
        let found =
            records.into_iter().flat_map(move |records| records.range_mut(first_from(records, offset)..));
        found.map(|(offset, value)| (*offset, value))
    }
}

fn first_from<T>(records: &VecDeque<(Offset, T)>, offset: Offset) -> usize {
    let near = records.iter().rev().take(LINEAR_SCAN_MAX).position(|(existing, _)| *existing < offset);
    near.map_or_else(
        || records.partition_point(|(existing, _)| *existing < offset),
        |behind| records.len() - behind,
    )
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn the_newest_are_found_from_any_offset_also_after_a_log_was_cut() {
        let [one, other] = [0, 1].map(|index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index)));
        let mut recent = Recent::new(20);
        recent.insert(other, Offset(0), 0);
        (0..20).for_each(|position| recent.insert(one, Offset(2 * position), position));
        assert!(!recent.partitions.contains_key(&other));
        recent.insert(one, Offset(30), -1);
        recent.insert(one, Offset(31), -2);
        let mut all: Vec<_> =
            (1..20).map(|position| (2 * position, if position == 15 { -1 } else { position })).collect();
        all.insert(15, (31, -2));
        for from in 0..41 {
            let found = recent.since(one, Offset(from)).map(|(offset, value)| (offset.get(), *value));
            assert!(found.eq(all.iter().copied().filter(|(offset, _)| *offset >= from)), "from {from}");
        }
    }
}
