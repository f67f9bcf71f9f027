//! Has the metadata record where partitions continue after a recovery. New records reuse the offsets of lost ones, and groups that had read
//! those would skip them.
//!
//! Until then a partition takes no records, so a leader that restarts, or its successor, finds the same end.

use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::restores::{RestoreChange, Resumed};
use ringmain_shard::partition::Partition;
use ringmain_shard::store::Store;
use ringmain_tier::shard::{ShardPort, is_closed};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};

use crate::cluster::Cluster;

const PARTITIONS_PER_RECORD: usize = 1_024;

/// The recoveries of this shard's leaders that the metadata lacks.
#[derive(Debug, Default)]
pub(crate) struct ReusedOffsets {
    /// The epochs and ends of the latest, which have no time yet.
    elected: SortedMap<PartitionId, (LeaderEpoch, Offset)>,
    unrecorded: SortedMap<PartitionId, Resumed>,
}

impl ReusedOffsets {
    /// Handles the election of a local replica.
    pub(crate) fn handle_elected(&mut self, partition: &Partition) {
        let (epoch, end) = (partition.leader_epoch(), partition.end());
        // Once it has later records, the time of the loss is unknown, and with it which commits are outdated.
        let last = partition.epochs().at(Offset(end.get() - 1)).unwrap_or_default();
        if last.recovery_generation() < epoch.recovery_generation() {
            self.elected.insert(partition.id(), (epoch, end));
        }
    }

    /// Returns whether a partition has been recovered, and `catalog` does not say where it ended.
    #[inline]
    pub(crate) fn is_unrecorded(&self, id: PartitionId, catalog: &Catalog) -> bool {
        let elected = self.elected.get(&id).map(|&(epoch, _)| epoch);
        let epoch = elected.or_else(|| Some(self.unrecorded.get(&id)?.epoch));
        epoch.is_some_and(|epoch| catalog.lacks_recovery(id, epoch))
    }

    /// Dates the latest elections.
    pub(super) fn handle_time(&mut self, at: TimestampMs) {
        while let Some((id, (epoch, end))) = self.elected.pop_first() {
            self.unrecorded.insert(id, Resumed { at, end, epoch });
        }
    }

    /// Returns the next request to the controller.
    pub(super) fn poll(
        &mut self,
        (catalog, cluster): (&Catalog, &Cluster),
        (store, tier): (&Store, Option<&ShardPort>),
    ) -> Option<RestoreChange> {
        // A partition may get records back from a bucket, and then records a later end. Only its leader knows.
        let may_resume = catalog.storage().claim.is_some();
        self.unrecorded.retain(|&id, it| {
            let has_moved = cluster.leaders.of(id).is_some_and(|leader| leader != cluster.me.node);
            catalog.lacks_recovery(id, it.epoch) && !(may_resume && has_moved)
        });
        let is_final = |id| !may_resume || cluster.replicas.leads(id) && !is_closed(tier, catalog, store, id);
        let recoveries = self.unrecorded.iter().map(|(&id, &it)| (id, it)).filter(|&(id, _)| is_final(id));
        let recoveries = Vec::from_iter(recoveries.take(PARTITIONS_PER_RECORD));
        (!recoveries.is_empty()).then_some(RestoreChange::AddRecoveries(recoveries))
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::partition::epochs::next_generation;
    use ringmain_shard::reason::Reason;
    use ringmain_wire::ids::{PartitionIndex, ShardId, TopicId};

    use super::*;
    use crate::host::{ShardHost, testing};

    #[test]
    fn a_recovered_partition_takes_no_records_until_its_end_is_recorded() {
        let mut state = ShardHost::new(testing::config(ShardId(0), 1)).state;
        let id = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        state.catalog.apply(&Record::CreateTopic {
            id: id.topic,
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        let recovery =
            Resumed { at: TimestampMs(7), end: Offset(40), epoch: next_generation(LeaderEpoch(3)) };
        state.growth.reused_offsets.elected.insert(id, (recovery.epoch, recovery.end));
        assert_eq!(state.remote_leader(id), Err(Reason::NotLeader));
        state.growth.reused_offsets.handle_time(recovery.at);
        assert_eq!(state.remote_leader(id), Err(Reason::NotLeader));
        state.catalog.apply(&Record::Restore(RestoreChange::AddRecoveries(vec![(id, recovery)])));
        assert_eq!(state.remote_leader(id), Ok(None));
    }
}
