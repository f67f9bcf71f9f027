//! Defers relogs that would overrun the prepared log files. If the disk has no space for another file, they would stall the log, and with it
//! the votes and the deletion that free space. A deferred batch stays in its older log file, because the flush cycle does not end.

use core::time::Duration;

use ringmain_wal::commit::Refused;
use ringmain_wire::ids::PartitionId;

use super::FlushState;
use crate::partition::tail::LogPosition;
use crate::store::Store;
use crate::time::Mono;

/// How long a relog is deferred, unless the next log file is ready earlier.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl FlushState {
    pub(super) fn defer_relog(&mut self, id: PartitionId, now: Mono) {
        self.blocked.push(id);
        self.relog_at.get_or_insert(now + RETRY_INTERVAL);
    }

    /// Returns whether a relog is deferred, so that the next log file is needed now.
    pub(in crate::store) fn has_deferred_relogs(&self) -> bool {
        self.relog_at.is_some()
    }
}

impl Store {
    /// Logs the state of a partition that has nothing to flush, and relogs its uncommitted batches up to `upto`.
    pub(super) fn relog_uncommitted(
        &mut self,
        id: PartitionId,
        upto: LogPosition,
        now: Mono,
    ) -> Result<(), Refused> {
        let batches =
            || self.partition(id).into_iter().flat_map(|partition| partition.uncommitted_since(upto));
        if batches().next().is_none() {
            return self.log_state(id).map(drop);
        }
        let bytes: usize = batches().map(|batch| batch.bytes.len()).sum();
        let FlushState { depends_on_previous_logs, refused_since, gathered_since, .. } = self.flushing;
        let is_next_cycle_due = refused_since || gathered_since >= self.config.settle.start_bytes;
        // What a restart has found may take many files, and is usually committed within seconds.
        let may_wait = depends_on_previous_logs && !is_next_cycle_due;
        if !self.commit.fits_before_reserve(bytes)
            && (may_wait || self.preparation.is_active() || self.lacks_next_file())
        {
            self.flushing.defer_relog(id, now);
            return Ok(());
        }
        let batches = Vec::from_iter(batches().cloned());
        self.flushing.has_relogged_uncommitted = true;
        self.carry(id, &batches)
    }
}
