//! A member's positions in its partitions: which records were delivered, which are finished, and which are committed.

use core::fmt;
use core::time::Duration;
use std::ops::Range;
use std::sync::Arc;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs};
use ringmain_wire::native::groups::GroupOffset;

use super::loans::{Lease, Leases};
use super::transacted::{Transacted, TransactionOutcome};
use crate::core::Record;

/// A partition identified by topic name and index.
pub(crate) type Partition = (Arc<str>, PartitionIndex);

/// The offset at which reading a partition begins, and the group's committed offset for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StartOffset {
    pub(crate) partition: Partition,
    pub(crate) offset: Offset,
    pub(crate) committed: Option<Offset>,
}

/// Records that a member finished or started but did not commit. The next member receives them again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Uncommitted {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// From the last commit that the broker confirmed to the offset after the last such record.
    pub offsets: Range<Offset>,
}

impl fmt::Display for Uncommitted {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, offsets } = self;
        write!(out, "{topic}/{partition} offsets {} to {}", offsets.start, offsets.end.get() - 1)
    }
}

/// The position in one partition. Each offset is that of the next record.
#[derive(Debug)]
struct PartitionPosition {
    /// Where this member started, or seeked back to. Earlier records were processed by other members.
    begun: Offset,
    delivered: Offset,
    /// All records before this offset are finished, except those in `loans`.
    done: Offset,
    /// The leader epoch of the delivered records; -1 if it is unknown.
    epoch: LeaderEpoch,
    loans: Leases,
    /// Whether the last record was delivered as a loan.
    is_leased: bool,
    committed: Option<Offset>,
    /// Records delivered before this offset are covered by an offset in a transaction.
    enrolled: Offset,
    transacted: Transacted,
    /// Whether the partition is in [`PartitionPositions::delivered`].
    is_listed: bool,
    /// Whether its topic was deleted.
    is_deleted: bool,
}

impl PartitionPosition {
    /// Returns whether `next` still has to be committed.
    fn needs_commit(&self, next: Offset) -> bool {
        !self.is_deleted && self.committed != Some(next)
    }

    /// Returns the offset that is safe to commit: no record before it is unfinished.
    fn committable(&self) -> Offset {
        self.loans.first_unfinished().map_or(self.done, |first| first.min(self.done))
    }

    fn has_uncommitted(&self) -> bool {
        self.needs_commit(self.committable())
    }
}

/// The partitions of one member.
#[derive(Debug, Default)]
pub(super) struct PartitionPositions {
    positions: SortedMap<Partition, PartitionPosition>,
    /// Partitions that may have delivered but unfinished records. There are few if each record is finished before the next is delivered.
    delivered: Vec<Partition>,
    /// Whether a released partition had delivered records whose offsets were in no transaction.
    has_dropped: bool,
    /// The uncommitted offsets of released partitions.
    forfeited: SortedMap<Partition, Range<Offset>>,
}

impl PartitionPositions {
    pub(super) fn partitions(&self) -> Vec<Partition> {
        self.positions.keys().cloned().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    pub(super) fn has(&self, partition: &Partition) -> bool {
        self.positions.contains_key(partition)
    }

    /// Starts reading a partition, or seeks within it.
    pub(super) fn begin(&mut self, begun: StartOffset) {
        let StartOffset { partition, offset, committed } = begun;
        let before = self.positions.remove(&partition);
        let begun = before.as_ref().map_or(offset, |position| position.begun.min(offset));
        let is_listed = before.as_ref().is_some_and(|position| position.is_listed);
        let mut loans = before.map(|position| position.loans).unwrap_or_default();
        loans.forget_from(offset);
        self.positions.insert(
            partition,
            PartitionPosition {
                begun,
                delivered: offset,
                done: offset,
                epoch: LeaderEpoch(-1),
                loans,
                is_leased: false,
                committed,
                enrolled: offset,
                transacted: Transacted::default(),
                is_listed,
                is_deleted: false,
            },
        );
    }

    pub(super) fn set_epoch(&mut self, partition: &Partition, epoch: LeaderEpoch) {
        if let Some(position) = self.positions.get_mut(partition) {
            position.epoch = epoch;
        }
    }

    /// Forgets the records from `offset` on. Unlike a seek, this finishes no earlier ones.
    pub(super) fn rewind(&mut self, partition: &Partition, offset: Offset) {
        let Some(position) = self.positions.get_mut(partition) else { return };
        let PartitionPosition { begun, delivered, done, enrolled, loans, .. } = position;
        [begun, delivered, done, enrolled].into_iter().for_each(|it| *it = offset.min(*it));
        loans.forget_from(offset);
    }

    /// Records that everything before `next` was delivered.
    pub(super) fn give(&mut self, partition: &Partition, next: Offset) {
        if let Some(position) = self.positions.get_mut(partition) {
            (position.delivered, position.is_leased) = (next, false);
            self.note_delivered(partition);
        }
    }

    /// Records the delivery of a record that the application will finish explicitly. `next` is the offset after it.
    pub(super) fn lend(&mut self, now: Duration, loan: &Lease, next: Offset) {
        let Some(position) = self.positions.get_mut(&loan.partition) else { return };
        // This does not finish records that were delivered without a loan.
        position.is_leased |= position.done == position.delivered;
        position.delivered = next;
        if position.is_leased {
            position.done = next;
        }
        position.loans.lend(now, loan);
    }

    pub(super) fn loans(&self, partition: &Partition) -> Option<&Leases> {
        self.positions.get(partition).map(|position| &position.loans)
    }

    pub(super) fn leases_mut(&mut self, partition: &Partition) -> Option<&mut Leases> {
        self.positions.get_mut(partition).map(|position| &mut position.loans)
    }

    /// Returns when processing of the oldest lent record began.
    pub(super) fn oldest_lease_start(&self) -> Option<Duration> {
        self.positions.values().filter_map(|position| position.loans.since()).min()
    }

    /// Takes a record that was returned unfinished, from a partition that `is_open`.
    pub(super) fn poll_returned(&mut self, is_open: impl Fn(&Partition) -> bool) -> Option<Record> {
        let mut open =
            self.positions.iter_mut().filter(|(it, position)| position.loans.has_returned() && is_open(it));
        open.next()?.1.loans.poll_returned()
    }

    /// Skips offsets that have no records. If `is_done` and all earlier offsets are finished, these are finished too.
    pub(super) fn skip(&mut self, partition: &Partition, offsets: Range<Offset>, is_done: bool) {
        let Some(position) =
            self.positions.get_mut(partition).filter(|position| position.delivered == offsets.start)
        else {
            return;
        };
        position.delivered = offsets.end;
        if position.enrolled == offsets.start {
            position.enrolled = offsets.end;
        }
        if is_done && position.done == offsets.start {
            position.done = offsets.end;
        }
        self.note_delivered(partition);
    }

    /// Returns a partition in which the offsets for this transaction of `id` would cover the input of another that has not committed.
    pub(super) fn find_aborted(&self, id: &str, transaction: &TransactionOutcome) -> Option<&Partition> {
        let mut positions = self.positions.iter();
        positions
            .find(|(_, it)| !it.is_deleted && it.transacted.would_skip(id, transaction))
            .map(|(partition, _)| partition)
    }

    /// Handles the end of a transaction of `id` that is not known to have committed.
    pub(super) fn handle_aborted(&mut self, id: &Arc<str>) {
        for position in self.positions.values_mut().filter(|it| it.delivered != it.enrolled) {
            position.transacted.handle_aborted(id);
        }
    }

    /// Returns the offsets after all delivered records, for a transaction. Returns `None` once if other members will reread some of them.
    pub(super) fn enrol(&mut self, transaction: &TransactionOutcome) -> Option<Vec<GroupOffset>> {
        if core::mem::take(&mut self.has_dropped) {
            return None;
        }
        let mut offsets = Vec::new();
        for (partition, position) in self.positions.iter_mut().filter(|(_, position)| !position.is_deleted) {
            // Otherwise `done` would be committed when the partition is released, undoing the commits of transactions.
            position.committed = Some(position.done);
            if position.enrolled != position.delivered {
                position.transacted.handle_enrolled(transaction);
            }
            position.enrolled = position.delivered;
            offsets.push(offset_of(partition, position.delivered, position.epoch));
        }
        Some(offsets)
    }

    /// Marks all delivered records as finished.
    pub(super) fn finish(&mut self) {
        for partition in self.delivered.drain(..) {
            if let Some(position) = self.positions.get_mut(&partition) {
                (position.done, position.is_listed) = (position.delivered, false);
            }
        }
    }

    /// Sets the application's position. Returns whether the member owns the partition and owned it when these records were delivered.
    pub(super) fn finish_upto(&mut self, partition: &Partition, next: Offset) -> bool {
        let Some(position) = self.positions.get_mut(partition).filter(|position| next >= position.begun)
        else {
            return false;
        };
        position.done = next;
        position.loans.finish_before(next);
        self.note_delivered(partition);
        true
    }

    /// Returns a partition's finished offset and its committed offset.
    pub(super) fn done(&self, partition: &Partition) -> Option<(Offset, Option<Offset>)> {
        self.positions.get(partition).map(|position| (position.done, position.committed))
    }

    /// Returns whether any partition has uncommitted progress.
    pub(super) fn has_uncommitted(&self) -> bool {
        self.positions.values().any(PartitionPosition::has_uncommitted)
    }

    /// Returns whether the given partition has uncommitted progress.
    pub(super) fn has_uncommitted_in(&self, partition: &Partition) -> bool {
        self.positions.get(partition).is_some_and(PartitionPosition::has_uncommitted)
    }

    /// Returns whether any delivered records are not covered by a commit.
    pub(super) fn has_unfinished(&self) -> bool {
        self.positions.values().any(|position| position.needs_commit(position.delivered))
    }

    /// Returns the offsets that have yet to be committed.
    pub(super) fn uncommitted(&self) -> Vec<GroupOffset> {
        let behind = self.positions.iter().filter(|(_, position)| position.has_uncommitted());
        behind
            .map(|(partition, position)| offset_of(partition, position.committable(), position.epoch))
            .collect()
    }

    /// Records that an offset was committed, or never will be because the partition is gone.
    pub(super) fn note_committed(&mut self, offset: &GroupOffset) {
        let partition = (Arc::from(offset.topic.as_str()), offset.partition);
        if let Some(position) = self.positions.get_mut(&partition) {
            position.committed = Some(offset.offset);
        }
    }

    /// Stops committing for a deleted partition, since a commit would apply to a new topic with the same name.
    pub(super) fn lose(&mut self, partition: &Partition) {
        if let Some(position) = self.positions.get_mut(partition) {
            position.is_deleted = true;
        }
    }

    /// Records that a partition may have delivered but unfinished records.
    fn note_delivered(&mut self, partition: &Partition) {
        if let Some(position) = self.positions.get_mut(partition)
            && !core::mem::replace(&mut position.is_listed, true)
        {
            self.delivered.push(partition.clone());
        }
    }

    pub(super) fn clear(&mut self) {
        self.partitions().iter().for_each(|partition| self.remove(partition));
        self.delivered.clear();
    }

    /// Removes a released partition.
    pub(super) fn remove(&mut self, partition: &Partition) {
        let Some(position) = self.positions.remove(partition) else { return };
        self.has_dropped |= position.delivered != position.enrolled;
        let from = position.committed.unwrap_or(position.begun);
        let to = position
            .loans
            .progress_end()
            .map_or(position.committable(), |progress_end| progress_end.max(position.committable()));
        if from < to && !position.is_deleted {
            self.forfeited.insert(partition.clone(), from..to);
        }
    }

    /// Takes the uncommitted offsets of the partitions released since the last call.
    pub(super) fn take_forfeited(&mut self) -> Vec<Uncommitted> {
        let forfeited = core::mem::take(&mut self.forfeited).into_iter();
        forfeited.map(|((topic, partition), offsets)| Uncommitted { topic, partition, offsets }).collect()
    }
}

fn offset_of((topic, partition): &Partition, offset: Offset, leader_epoch: LeaderEpoch) -> GroupOffset {
    GroupOffset {
        topic: topic.to_string(),
        partition: *partition,
        offset,
        leader_epoch,
        metadata: String::new(),
        committed_at: TimestampMs(-1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_offsets_are_refused_after_records_were_returned_uncommitted() {
        let (mut positions, orders) =
            (PartitionPositions::default(), (Arc::from("orders"), PartitionIndex(0)));
        let begun = StartOffset { partition: orders.clone(), offset: Offset(0), committed: None };
        let transaction = TransactionOutcome::default();
        positions.begin(begun.clone());
        positions.give(&orders, Offset(2));
        assert_eq!(positions.enrol(&transaction), Some(vec![offset_of(&orders, Offset(2), LeaderEpoch(-1))]));
        assert!(!positions.has_uncommitted(), "where it began is not committed over that");
        positions.skip(&orders, Offset(2)..Offset(3), false);
        positions.clear();
        assert_eq!(positions.enrol(&transaction), Some(Vec::new()), "a marker is no record");
        positions.begin(begun);
        positions.give(&orders, Offset(1));
        positions.clear();
        assert_eq!(positions.enrol(&transaction), None);
    }

    #[test]
    fn all_delivered_records_complete_at_once_without_scanning_other_partitions() {
        let mut positions = PartitionPositions::default();
        let partition = |index| (Arc::from("orders"), PartitionIndex(index));
        let begin = |positions: &mut PartitionPositions, index| {
            positions.begin(StartOffset { partition: partition(index), offset: Offset(5), committed: None });
        };
        (0..100).for_each(|index| begin(&mut positions, index));
        for next in 6..9 {
            positions.give(&partition(1), Offset(next));
            positions.give(&partition(2), Offset(next));
        }
        // The application reports its own position in one partition, and restarts the other.
        positions.finish_upto(&partition(1), Offset(6));
        begin(&mut positions, 2);
        positions.give(&partition(2), Offset(7));
        assert_eq!(positions.delivered, [partition(1), partition(2)]);
        positions.finish();
        let done = |index| positions.done(&partition(index)).map(|(done, _)| done);
        assert_eq!([0, 1, 2].map(done), [Some(Offset(5)), Some(Offset(8)), Some(Offset(7))]);
        assert!(positions.delivered.is_empty());
    }
}
