//! Salvages a partition whose continuity the log could not prove, when no other replica has more data. What is left is treated as complete.

use crate::reason::Reason;
use ringmain_wire::ids::PartitionId;

use crate::partition::tail::TailBatch;
use crate::store::pending::PendingKind;
use crate::store::{Store, error_code, resident};

impl Store {
    /// Accepts a damaged partition as complete in its current state.
    ///
    /// One entry supersedes everything that the log holds of it. Its unflushed batches are then relogged. After a crash in between,
    /// recovery finds them at their old positions.
    ///
    /// # Errors
    /// Returns an error if the partition is unknown or the log accepts no more entries.
    pub fn salvage(&mut self, id: PartitionId) -> Result<(), Reason> {
        let slot = *self.slots.get(&id).ok_or(Reason::UnknownTopicOrPartition)?;
        let partition = &mut resident(&mut self.partition_entries, slot).partition;
        let state = partition.salvage();
        let (flushed_end, truncations) = (partition.flushed_end(), partition.truncations());
        let left: Vec<TailBatch> = partition.tail().from(flushed_end).cloned().collect();
        let sequence = self.commit.append_restart(id, flushed_end, &state.encode()).map_err(error_code)?;
        let index = self.log_position(sequence);
        resident(&mut self.partition_entries, slot).partition.state_logging(index);
        self.pending.push(sequence, slot, PendingKind::State { flushed_end, truncations });
        self.note_logged(sequence);
        // Let the log exceed its limit, so that any number of batches fits.
        self.flushing.has_relogged_uncommitted = true;
        self.carry(id, &left).map_err(error_code)
    }
}
