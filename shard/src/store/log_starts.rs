//! Completes record deletions in replicated partitions once they will survive any change of leader.

use crate::reason::Reason;
use ringmain_wal::state::Voters;
use ringmain_wire::ids::{Offset, PartitionId};

use crate::replica::position::Position;

use super::{Appended, Completion, Slot, Store, Ticket, resident};

impl Store {
    /// Makes `ticket` wait until the local deletion of the records below `offset` will survive any change of leader. Returns false if it
    /// already does.
    ///
    /// # Errors
    /// Returns an error if the partition is unknown.
    pub fn wait_for_deletion(
        &mut self,
        id: PartitionId,
        offset: Offset,
        ticket: Ticket,
    ) -> Result<bool, Reason> {
        let slot = *self.slots.get(&id).ok_or(Reason::UnknownTopicOrPartition)?;
        let is_lasting = resident(&mut self.partition_entries, slot).uncommitted.has_deleted(offset);
        Ok(!is_lasting && self.handle_deleted_locally(slot, offset, ticket).is_none())
    }

    /// Handles that the records below `offset` are deleted on this node's disk. The request keeps waiting if another replica could become
    /// the leader. Returns its ticket if it can complete now.
    pub(super) fn handle_deleted_locally(
        &mut self,
        slot: Slot,
        offset: Offset,
        ticket: Ticket,
    ) -> Option<Ticket> {
        let here = resident(&mut self.partition_entries, slot);
        let partition = &here.partition;
        if !partition.is_replicated() {
            return Some(ticket);
        }
        if !partition.is_led_here() {
            self.fail(vec![ticket], Reason::NotLeader);
            return None;
        }
        let end = Position { epoch: partition.leader_epoch(), offset: partition.end() };
        let is_only_voter = partition.voters().is_some_and(|Voters(voters)| voters.len() == 1);
        // Until the start of this epoch is durable, a crash may restore the previous voters.
        if is_only_voter && partition.durable().epoch == end.epoch {
            return Some(ticket);
        }
        here.uncommitted.wait_for_deletion(offset, end, Some(ticket));
        self.deleting.insert(slot);
        None
    }

    /// Completes waiting deletions now that a majority has everything below `committed` and the start of this leader's epoch.
    #[inline(always)]
    pub(super) fn complete_deletions(&mut self, slot: Slot, committed: Offset) {
        let here = resident(&mut self.partition_entries, slot);
        if !here.uncommitted.has_deletions() {
            return;
        }
        let committed = Position { epoch: here.partition.leader_epoch(), offset: committed };
        let log_start = here.partition.log_start();
        let deleted = here.uncommitted.take_deleted(committed);
        self.completions.extend(deleted.into_iter().map(|(ticket, base_offset)| Completion {
            ticket,
            result: Ok(Appended { base_offset, log_start, duplicate: false }),
        }));
    }

    /// Returns the next partition in which a request has begun to wait for a deletion since the last call.
    pub fn poll_deleting(&mut self) -> Option<PartitionId> {
        loop {
            let Slot(slot) = self.deleting.pop()?;
            if let Some(here) = &self.partition_entries[slot] {
                return Some(here.partition.id());
            }
        }
    }

    /// Returns the log end at the time of the first waiting deletion. An entry beyond that position must be committed to complete it.
    pub fn deletion_waits_behind(&self, id: PartitionId) -> Option<Position> {
        let Slot(slot) = *self.slots.get(&id)?;
        self.partition_entries[slot].as_ref()?.uncommitted.deletion_waits_behind()
    }

    /// Fails the partition's waiting deletions with a timeout. The records stay deleted on this node.
    pub fn time_out_deletions(&mut self, id: PartitionId) {
        if let Some(&slot) = self.slots.get(&id) {
            let tickets = resident(&mut self.partition_entries, slot).uncommitted.take_deletions();
            self.fail(tickets, Reason::TimedOut);
        }
    }
}
