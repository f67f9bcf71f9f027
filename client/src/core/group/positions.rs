//! A member's positions in its partitions: which records were delivered, which are finished, and which are committed.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs};
use ringmain_wire::native::groups::GroupOffset;

use super::loans::{Loan, Loans};
use crate::core::Record;

/// A partition identified by topic name and index.
pub(crate) type Partition = (Arc<str>, PartitionIndex);

/// The offset at which reading a partition begins, and the group's committed offset for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Begun {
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
struct Place {
    /// Where this member started, or seeked back to. Earlier records were processed by other members.
    begun: Offset,
    given: Offset,
    /// All records before this offset are finished, except those in `loans`.
    done: Offset,
    loans: Loans,
    /// Whether the last record was delivered as a loan.
    is_lending: bool,
    committed: Option<Offset>,
    /// Records delivered before this offset are covered by an offset in a transaction.
    enrolled: Offset,
    /// Whether the partition is in [`Places::given`].
    is_given: bool,
    /// Whether its topic was deleted.
    is_gone: bool,
}

impl Place {
    /// Returns whether `next` still has to be committed.
    fn lacks(&self, next: Offset) -> bool {
        !self.is_gone && self.committed != Some(next)
    }

    /// Returns the offset that is safe to commit: no record before it is unfinished.
    fn safe(&self) -> Offset {
        self.loans.first_unfinished().map_or(self.done, |first| first.min(self.done))
    }

    fn is_behind(&self) -> bool {
        self.lacks(self.safe())
    }
}

/// The partitions of one member.
#[derive(Debug, Default)]
pub(super) struct Places {
    places: BTreeMap<Partition, Place>,
    /// Partitions that may have delivered but unfinished records. There are few if each record is finished before the next is delivered.
    given: Vec<Partition>,
    /// Whether a released partition had delivered records whose offsets were in no transaction.
    has_dropped: bool,
    /// The uncommitted offsets of released partitions.
    forfeited: BTreeMap<Partition, Range<Offset>>,
}

impl Places {
    pub(super) fn partitions(&self) -> Vec<Partition> {
        self.places.keys().cloned().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(super) fn has(&self, partition: &Partition) -> bool {
        self.places.contains_key(partition)
    }

    /// Starts reading a partition, or seeks within it.
    pub(super) fn begin(&mut self, begun: Begun) {
        let Begun { partition, offset, committed } = begun;
        let before = self.places.remove(&partition);
        let begun = before.as_ref().map_or(offset, |position| position.begun.min(offset));
        let is_given = before.as_ref().is_some_and(|position| position.is_given);
        let mut loans = before.map(|position| position.loans).unwrap_or_default();
        loans.forget_from(offset);
        self.places.insert(
            partition,
            Place {
                begun,
                given: offset,
                done: offset,
                loans,
                is_lending: false,
                committed,
                enrolled: offset,
                is_given,
                is_gone: false,
            },
        );
    }

    /// Records that everything before `next` was delivered.
    pub(super) fn give(&mut self, partition: &Partition, next: Offset) {
        if let Some(position) = self.places.get_mut(partition) {
            (position.given, position.is_lending) = (next, false);
            self.note_given(partition);
        }
    }

    /// Records the delivery of a record that the application will finish explicitly. `next` is the offset after it.
    pub(super) fn lend(&mut self, now: Duration, loan: &Loan, next: Offset) {
        let Some(position) = self.places.get_mut(&loan.partition) else { return };
        // This does not finish records that were delivered without a loan.
        position.is_lending |= position.done == position.given;
        position.given = next;
        if position.is_lending {
            position.done = next;
        }
        position.loans.lend(now, loan);
    }

    pub(super) fn loans(&self, partition: &Partition) -> Option<&Loans> {
        self.places.get(partition).map(|position| &position.loans)
    }

    pub(super) fn loans_mut(&mut self, partition: &Partition) -> Option<&mut Loans> {
        self.places.get_mut(partition).map(|position| &mut position.loans)
    }

    /// Returns when processing of the oldest lent record began.
    pub(super) fn lent_since(&self) -> Option<Duration> {
        self.places.values().filter_map(|position| position.loans.since()).min()
    }

    /// Takes a record that was returned unfinished, from a partition that `is_open`.
    pub(super) fn poll_returned(&mut self, is_open: impl Fn(&Partition) -> bool) -> Option<Record> {
        let mut open =
            self.places.iter_mut().filter(|(it, position)| position.loans.has_returned() && is_open(it));
        open.next()?.1.loans.poll_returned()
    }

    /// Skips offsets that have no records. If `is_done` and all earlier offsets are finished, these are finished too.
    pub(super) fn skip(&mut self, partition: &Partition, offsets: Range<Offset>, is_done: bool) {
        let Some(position) =
            self.places.get_mut(partition).filter(|position| position.given == offsets.start)
        else {
            return;
        };
        position.given = offsets.end;
        if position.enrolled == offsets.start {
            position.enrolled = offsets.end;
        }
        if is_done && position.done == offsets.start {
            position.done = offsets.end;
        }
        self.note_given(partition);
    }

    /// Returns the offsets after all delivered records, for a transaction. Returns `None` once if other members will reread some of them.
    pub(super) fn enrol(&mut self) -> Option<Vec<GroupOffset>> {
        if core::mem::take(&mut self.has_dropped) {
            return None;
        }
        let mut offsets = Vec::new();
        for (partition, position) in self.places.iter_mut().filter(|(_, position)| !position.is_gone) {
            // Otherwise `done` would be committed when the partition is released, undoing the commits of transactions.
            position.committed = Some(position.done);
            position.enrolled = position.given;
            offsets.push(offset_of(partition, position.given));
        }
        Some(offsets)
    }

    /// Marks all delivered records as finished.
    pub(super) fn finish(&mut self) {
        for partition in self.given.drain(..) {
            if let Some(position) = self.places.get_mut(&partition) {
                (position.done, position.is_given) = (position.given, false);
            }
        }
    }

    /// Sets the application's position. Returns whether the member owns the partition and owned it when these records were delivered.
    pub(super) fn finish_upto(&mut self, partition: &Partition, next: Offset) -> bool {
        let Some(position) = self.places.get_mut(partition).filter(|position| next >= position.begun) else {
            return false;
        };
        position.done = next;
        position.loans.finish_before(next);
        self.note_given(partition);
        true
    }

    /// Returns a partition's finished offset and its committed offset.
    pub(super) fn done(&self, partition: &Partition) -> Option<(Offset, Option<Offset>)> {
        self.places.get(partition).map(|position| (position.done, position.committed))
    }

    /// Returns whether any partition has uncommitted progress.
    pub(super) fn is_behind(&self) -> bool {
        self.places.values().any(Place::is_behind)
    }

    /// Returns whether the given partition has uncommitted progress.
    pub(super) fn is_behind_in(&self, partition: &Partition) -> bool {
        self.places.get(partition).is_some_and(Place::is_behind)
    }

    /// Returns whether any delivered records are not covered by a commit.
    pub(super) fn has_unfinished(&self) -> bool {
        self.places.values().any(|position| position.lacks(position.given))
    }

    /// Returns the offsets that have yet to be committed.
    pub(super) fn uncommitted(&self) -> Vec<GroupOffset> {
        let behind = self.places.iter().filter(|(_, position)| position.is_behind());
        behind.map(|(partition, position)| offset_of(partition, position.safe())).collect()
    }

    /// Records that an offset was committed, or never will be because the partition is gone.
    pub(super) fn note_committed(&mut self, offset: &GroupOffset) {
        let partition = (Arc::from(offset.topic.as_str()), offset.partition);
        if let Some(position) = self.places.get_mut(&partition) {
            position.committed = Some(offset.offset);
        }
    }

    /// Stops committing for a deleted partition, since a commit would apply to a new topic with the same name.
    pub(super) fn lose(&mut self, partition: &Partition) {
        if let Some(position) = self.places.get_mut(partition) {
            position.is_gone = true;
        }
    }

    /// Records that a partition may have delivered but unfinished records.
    fn note_given(&mut self, partition: &Partition) {
        if let Some(position) = self.places.get_mut(partition)
            && !core::mem::replace(&mut position.is_given, true)
        {
            self.given.push(partition.clone());
        }
    }

    pub(super) fn clear(&mut self) {
        self.partitions().iter().for_each(|partition| self.remove(partition));
        self.given.clear();
    }

    /// Removes a released partition.
    pub(super) fn remove(&mut self, partition: &Partition) {
        let Some(position) = self.places.remove(partition) else { return };
        self.has_dropped |= position.given != position.enrolled;
        let from = position.committed.unwrap_or(position.begun);
        let to = position.loans.reach().map_or(position.safe(), |reach| reach.max(position.safe()));
        if from < to && !position.is_gone {
            self.forfeited.insert(partition.clone(), from..to);
        }
    }

    /// Takes the uncommitted offsets of the partitions released since the last call.
    pub(super) fn take_forfeited(&mut self) -> Vec<Uncommitted> {
        let forfeited = core::mem::take(&mut self.forfeited).into_iter();
        forfeited.map(|((topic, partition), offsets)| Uncommitted { topic, partition, offsets }).collect()
    }
}

fn offset_of((topic, partition): &Partition, offset: Offset) -> GroupOffset {
    GroupOffset {
        topic: topic.to_string(),
        partition: *partition,
        offset,
        leader_epoch: LeaderEpoch(-1),
        metadata: String::new(),
        committed_at: TimestampMs(-1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_offsets_are_refused_after_records_were_returned_uncommitted() {
        let (mut places, orders) = (Places::default(), (Arc::from("orders"), PartitionIndex(0)));
        let begun = Begun { partition: orders.clone(), offset: Offset(0), committed: None };
        places.begin(begun.clone());
        places.give(&orders, Offset(2));
        assert_eq!(places.enrol(), Some(vec![offset_of(&orders, Offset(2))]));
        assert!(!places.is_behind(), "where it began is not committed over that");
        places.skip(&orders, Offset(2)..Offset(3), false);
        places.clear();
        assert_eq!(places.enrol(), Some(Vec::new()), "a marker is no record");
        places.begin(begun);
        places.give(&orders, Offset(1));
        places.clear();
        assert_eq!(places.enrol(), None);
    }

    #[test]
    fn all_delivered_records_complete_at_once_without_scanning_other_partitions() {
        let mut places = Places::default();
        let partition = |index| (Arc::from("orders"), PartitionIndex(index));
        let begin = |places: &mut Places, index| {
            places.begin(Begun { partition: partition(index), offset: Offset(5), committed: None });
        };
        (0..100).for_each(|index| begin(&mut places, index));
        for next in 6..9 {
            places.give(&partition(1), Offset(next));
            places.give(&partition(2), Offset(next));
        }
        // The application reports its own position in one partition, and restarts the other.
        places.finish_upto(&partition(1), Offset(6));
        begin(&mut places, 2);
        places.give(&partition(2), Offset(7));
        assert_eq!(places.given, [partition(1), partition(2)]);
        places.finish();
        let done = |index| places.done(&partition(index)).map(|(done, _)| done);
        assert_eq!([0, 1, 2].map(done), [Some(Offset(5)), Some(Offset(8)), Some(Offset(7))]);
        assert!(places.given.is_empty());
    }
}
