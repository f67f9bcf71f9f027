//! Decides whether a replica can continue from the log of a leader that has removed tombstones.
//!
//! Compaction removes a tombstone once all replicas have had it for long enough. A replica that is being rebuilt may receive a deleted
//! record from one leader and continue with the next, which has removed both the record and its tombstone. The record would then reappear
//! once that replica leads. So each replica tracks the offset below which tombstones may be missing from its log, and leaders include it in
//! everything they send. A replica whose log ends below that offset restarts from this leader, as a damaged replica does. From then on the
//! leader removes no tombstone that the replica lacks, so the replica can continue where it is. That also holds in the leader's next epoch
//! and after a restart, for which the leader tracks each replica's progress.
//!
//! A replica that rejects an append reports nothing about its log, as if the log were lost. A voter never has to: all replicas had the
//! removed tombstones, so only one that has restarted since can end before them.

use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use crate::store::Store;

use super::Replicas;

impl Replicas {
    /// Returns whether this replica receives all relevant tombstones if it continues from the log of the leader of `epoch`, in which those
    /// below `forgotten_upto` may be missing.
    #[inline(always)]
    pub(super) fn receives_all_tombstones(
        &mut self,
        id: PartitionId,
        epoch: LeaderEpoch,
        forgotten_upto: Offset,
        store: &mut Store,
    ) -> bool {
        let (Some(replica), Some(partition)) = (self.local_replicas.get_mut(&id), store.partition(id)) else {
            return false;
        };
        let (end, known_upto) = (partition.end(), partition.forgotten_upto());
        // A replica without records has no deleted ones, but it may be waiting for a marker, which is removed like a tombstone.
        let has_nothing = end == partition.log_start() && partition.transactions().open().next().is_none();
        let may_continue =
            has_nothing || replica.tombstone_source.is_some_and(|(_, heard_in)| heard_in == epoch);
        let receives_all = end >= forgotten_upto
            || may_continue
                && (forgotten_upto <= known_upto || store.note_forgotten(id, forgotten_upto).is_ok());
        if receives_all {
            replica.tombstone_source = replica.leader().map(|leader| (leader.node, epoch));
        }
        receives_all
    }
}
