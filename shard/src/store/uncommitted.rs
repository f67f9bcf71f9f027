//! Tracks a leader's batches that are on too few replicas, its deletions that are not yet committed, and the requests waiting for them.

use std::collections::VecDeque;

use ringmain_wire::ids::Offset;

use crate::replica::position::Position;

use super::Ticket;

/// The uncommitted batches and deletions of one partition that this node leads, oldest first.
#[derive(Debug, Default)]
pub(super) struct Uncommitted {
    batches: VecDeque<WaitingBatch>,
    bytes: usize,
    /// Batches that are committed, but not yet on as many replicas as their producers require.
    unacknowledged: VecDeque<WaitingBatch>,
    /// The store's batch count when the partition's replicas last responded, as far as is known.
    responded_at: u64,
    deletions: VecDeque<Deletion>,
    /// Any future leader has deleted the records below this offset.
    deleted_upto: Offset,
}

/// A deletion on this node's disk, and the request that waits for it to be committed.
#[derive(Clone, Copy, Debug)]
struct Deletion {
    upto: Offset,
    /// The log end at the time of the deletion.
    end: Position,
    ticket: Option<Ticket>,
}

#[derive(Debug)]
struct WaitingBatch {
    base_offset: Offset,
    next_offset: Offset,
    bytes: usize,
    ticket: Option<Ticket>,
    /// Requests that resent this batch.
    duplicates: Vec<Ticket>,
}

/// A request whose batch is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Committed {
    pub(super) ticket: Ticket,
    pub(super) base_offset: Offset,
    pub(super) duplicate: bool,
}

impl WaitingBatch {
    #[inline(always)]
    fn acknowledge(self, acknowledge: &mut impl FnMut(Committed)) {
        let Self { base_offset, ticket, duplicates, .. } = self;
        if let Some(ticket) = ticket {
            acknowledge(Committed { ticket, base_offset, duplicate: false });
        }
        for ticket in duplicates {
            acknowledge(Committed { ticket, base_offset, duplicate: true });
        }
    }
}

impl Uncommitted {
    /// Returns whether another batch of `bytes` fits within `bytes_max`. The first batch always fits.
    pub(super) fn has_capacity_for(&self, bytes: usize, bytes_max: usize) -> bool {
        self.batches.is_empty() || self.bytes + bytes <= bytes_max
    }

    /// Returns the bytes that wait for a majority.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records that the replicas responded when the store's batch count was `batches`.
    pub(super) fn note_responded(&mut self, batches: u64) {
        self.responded_at = batches;
    }

    /// Returns whether the replicas have responded since the store's batch count was `batches`.
    pub(super) fn has_responded_since(&self, batches: u64) -> bool {
        self.responded_at >= batches
    }

    /// Adds a newly appended batch.
    #[inline(always)]
    pub(super) fn push(
        &mut self,
        base_offset: Offset,
        next_offset: Offset,
        bytes: usize,
        ticket: Option<Ticket>,
    ) {
        self.bytes += bytes;
        self.batches.push_back(WaitingBatch {
            base_offset,
            next_offset,
            bytes,
            ticket,
            duplicates: Vec::new(),
        });
    }

    /// Makes `ticket` wait for a batch that was appended earlier, possibly by a previous leader.
    pub(super) fn wait_for(&mut self, base_offset: Offset, next_offset: Offset, ticket: Ticket) {
        let index = self.batches.partition_point(|batch| batch.base_offset < base_offset);
        match self.batches.get_mut(index) {
            Some(batch) if batch.base_offset == base_offset => batch.duplicates.push(ticket),
            _ => {
                let duplicates = vec![ticket];
                let batch = WaitingBatch { base_offset, next_offset, bytes: 0, ticket: None, duplicates };
                self.batches.insert(index, batch);
            }
        }
    }

    /// Records that everything below `offset` is committed and everything below `acknowledged_upto` is on enough replicas. Reports the
    /// requests that can be acknowledged.
    pub(super) fn take_committed(
        &mut self,
        offset: Offset,
        acknowledged_upto: Offset,
        mut acknowledge: impl FnMut(Committed),
    ) {
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.next_offset <= offset) {
            self.bytes -= batch.bytes;
            if self.unacknowledged.is_empty() && batch.next_offset <= acknowledged_upto {
                batch.acknowledge(&mut acknowledge);
            } else if batch.ticket.is_some() || !batch.duplicates.is_empty() {
                self.unacknowledged.push_back(batch);
            }
        }
        while let Some(batch) =
            self.unacknowledged.pop_front_if(|batch| batch.next_offset <= acknowledged_upto)
        {
            batch.acknowledge(&mut acknowledge);
        }
    }

    /// Returns whether a request is waiting for more replicas to receive committed records.
    pub(super) fn has_unacknowledged(&self) -> bool {
        !self.unacknowledged.is_empty()
    }

    /// Takes the tickets of the requests that wait for more replicas.
    pub(super) fn take_unacknowledged(&mut self) -> Vec<Ticket> {
        let batches = self.unacknowledged.drain(..);
        batches.flat_map(|batch| batch.ticket.into_iter().chain(batch.duplicates)).collect()
    }

    /// Records the local deletion of the records below `upto`, made when the log ended at `end`. It takes effect, and `ticket` if any
    /// completes, once an entry after `end` is committed.
    pub(super) fn wait_for_deletion(&mut self, upto: Offset, end: Position, ticket: Option<Ticket>) {
        self.deletions.push_back(Deletion { upto, end, ticket });
    }

    /// Returns whether a deletion waits to be committed.
    pub(super) fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Records that everything before `committed` is committed. Returns the completed deletions' tickets and offsets.
    pub(super) fn take_deleted(&mut self, committed: Position) -> Vec<(Ticket, Offset)> {
        let mut deleted = Vec::new();
        while let Some(deletion) = self.deletions.pop_front_if(|deletion| deletion.end < committed) {
            self.deleted_upto = self.deleted_upto.max(deletion.upto);
            deleted.extend(deletion.ticket.map(|ticket| (ticket, deletion.upto)));
        }
        deleted
    }

    /// Returns whether the records below `offset` are known to be deleted on every possible leader.
    pub(super) fn has_deleted(&self, offset: Offset) -> bool {
        offset <= self.deleted_upto
    }

    /// Returns the position after which an entry must be committed to complete the first waiting deletion.
    pub(super) fn deletion_waits_behind(&self) -> Option<Position> {
        self.deletions.iter().find(|deletion| deletion.ticket.is_some()).map(|deletion| deletion.end)
    }

    /// Removes the pending deletions and returns their tickets.
    pub(super) fn take_deletions(&mut self) -> Vec<Ticket> {
        self.deletions.drain(..).filter_map(|deletion| deletion.ticket).collect()
    }

    /// Takes the tickets of the requests that wait for a majority. Their batches stay tracked.
    pub(super) fn take_tickets(&mut self) -> Vec<Ticket> {
        let take = |batch: &mut WaitingBatch| {
            batch.ticket.take().into_iter().chain(core::mem::take(&mut batch.duplicates))
        };
        let mut tickets: Vec<Ticket> = self.batches.iter_mut().flat_map(take).collect();
        tickets.extend(self.take_deletions());
        tickets
    }

    /// Removes all batches and deletions, whose outcome this node will not learn, and returns their tickets.
    pub(super) fn take_all(&mut self) -> Vec<Ticket> {
        self.bytes = 0;
        self.unacknowledged.extend(self.batches.drain(..));
        let mut tickets = self.take_unacknowledged();
        tickets.extend(self.take_deletions());
        tickets
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::LeaderEpoch;

    use super::*;

    fn take_committed(
        uncommitted: &mut Uncommitted,
        offset: Offset,
        acknowledged_upto: Offset,
    ) -> Vec<Committed> {
        let mut all = Vec::new();
        uncommitted.take_committed(offset, acknowledged_upto, |committed| all.push(committed));
        all
    }

    const BYTES_MAX: usize = 1_000;

    #[test]
    fn whoever_waits_is_reported_when_the_batch_is_committed_and_not_before() {
        let mut uncommitted = Uncommitted::default();
        uncommitted.push(Offset(0), Offset(2), 100, Some(Ticket(1)));
        uncommitted.push(Offset(4), Offset(5), 100, None);
        uncommitted.wait_for(Offset(4), Offset(5), Ticket(2));
        uncommitted.wait_for(Offset(2), Offset(4), Ticket(3));
        assert_eq!(take_committed(&mut uncommitted, Offset(1), Offset(1)), []);
        let reported = take_committed(&mut uncommitted, Offset(5), Offset(5));
        let committed = |ticket, base, duplicate| Committed {
            ticket: Ticket(ticket),
            base_offset: Offset(base),
            duplicate,
        };
        assert_eq!(reported, [committed(1, 0, false), committed(3, 2, true), committed(2, 4, true)]);
        assert!(uncommitted.take_all().is_empty());
    }

    #[test]
    fn a_deletion_lasts_once_something_is_committed_behind_it() {
        let at = |epoch, offset| Position { epoch: LeaderEpoch(epoch), offset: Offset(offset) };
        let mut uncommitted = Uncommitted::default();
        uncommitted.wait_for_deletion(Offset(5), at(1, 9), Some(Ticket(1)));
        uncommitted.wait_for_deletion(Offset(7), at(1, 10), Some(Ticket(2)));
        assert!(uncommitted.take_deleted(at(1, 9)).is_empty(), "a copy may have that and not the log start");
        assert!(!uncommitted.has_deleted(Offset(5)));
        assert_eq!(uncommitted.take_deleted(at(1, 10)), [(Ticket(1), Offset(5))]);
        assert!(uncommitted.has_deleted(Offset(5)) && !uncommitted.has_deleted(Offset(6)));
        assert_eq!(uncommitted.deletion_waits_behind(), Some(at(1, 10)));
        assert_eq!(uncommitted.take_deleted(at(2, 10)), [(Ticket(2), Offset(7))], "another epoch has begun");
        uncommitted.wait_for_deletion(Offset(8), at(2, 10), Some(Ticket(3)));
        assert_eq!(uncommitted.take_all(), [Ticket(3)], "it leads no longer");
        assert_eq!(uncommitted.deletion_waits_behind(), None);
    }

    #[test]
    fn what_is_committed_takes_no_room_while_further_copies_are_waited_for() {
        let mut uncommitted = Uncommitted::default();
        uncommitted.push(Offset(0), Offset(1), BYTES_MAX, Some(Ticket(1)));
        uncommitted.push(Offset(1), Offset(2), 1, None);
        assert!(!uncommitted.has_capacity_for(1, BYTES_MAX));
        assert_eq!(take_committed(&mut uncommitted, Offset(2), Offset(0)), []);
        assert!(uncommitted.has_capacity_for(1, BYTES_MAX) && uncommitted.has_unacknowledged());
        assert_eq!(uncommitted.take_unacknowledged(), [Ticket(1)]);
        assert!(!uncommitted.has_unacknowledged());
    }

    #[test]
    fn what_waits_is_bounded_but_for_one() {
        let mut uncommitted = Uncommitted::default();
        assert!(uncommitted.has_capacity_for(2 * BYTES_MAX, BYTES_MAX));
        uncommitted.push(Offset(0), Offset(1), BYTES_MAX - 10, Some(Ticket(1)));
        assert!(uncommitted.has_capacity_for(10, BYTES_MAX) && !uncommitted.has_capacity_for(11, BYTES_MAX));
        assert_eq!(uncommitted.take_all(), [Ticket(1)]);
        assert!(uncommitted.has_capacity_for(11, BYTES_MAX));
    }
}
