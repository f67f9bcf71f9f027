//! Chooses the replica for a reader in a different rack than the leader (KIP-392); it must be in sync. Only the shard that leads a
//! partition knows that, and it notifies the others, since any of them may get the request.

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{NodeId, PartitionId, ShardId};

use super::GrowthMail;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// The out-of-sync replicas of the partitions that this node leads, by leading shard.
#[derive(Debug, Default)]
pub(super) struct Lagging(SortedMap<ShardId, SortedSet<(PartitionId, NodeId)>>);

impl Lagging {
    pub(super) fn note(&mut self, shard: ShardId, replicas: SortedSet<(PartitionId, NodeId)>) {
        self.0.insert(shard, replicas);
    }
}

impl ShardHost {
    pub(super) fn update_lagging_replicas(&mut self) {
        let has_racks = self.state.catalog.layout().sites().any(|(_, site)| site.rack.is_some());
        let Some(cluster) = self.state.cluster.as_ref().filter(|_| has_racks) else { return };
        let (here, lagging): (_, SortedSet<_>) =
            (self.state.identity.shard, cluster.replicas.lagging(&self.state.store).collect());
        if self.state.growth.lagging.0.get(&here) != Some(&lagging) {
            self.broadcast_growth_mail(|| GrowthMail::Lagging(lagging.clone()));
            self.state.growth.lagging.note(here, lagging);
        }
    }
}

impl ShardState {
    /// Returns the nodes in `rack` with an in-sync replica of a partition that this node leads; none while the partition is moving.
    pub fn replicas_in_rack<'a>(&'a self, id: PartitionId, rack: &'a str) -> impl Iterator<Item = NodeId> {
        let lagging = self
            .growth
            .lagging
            .0
            .get(&self.owner(id))
            .filter(|_| !self.catalog.layout().moving().contains(&id));
        let is_in_sync = move |node: &NodeId| lagging.is_some_and(|lagging| !lagging.contains(&(id, *node)));
        self.catalog
            .replicas(id)
            .into_iter()
            .filter(move |node| self.rack_of(*node) == Some(rack))
            .filter(is_in_sync)
    }
}
