//! Chooses the replica for a reader in a different rack than the leader (KIP-392); it must be in sync.

use ringmain_wire::ids::{NodeId, PartitionId};

use crate::host::components::ShardState;

impl ShardState {
    /// Returns the nodes in `rack` with an in-sync replica of a partition that this node leads; none while the partition is moving.
    pub fn replicas_in_rack<'a>(&'a self, id: PartitionId, rack: &'a str) -> impl Iterator<Item = NodeId> {
        let (here, is_moving) = (self.identity.node, self.catalog.layout().moving().contains(&id));
        self.catalog.replicas(id).into_iter().filter(move |&node| {
            !is_moving
                && self.rack_of(node) == Some(rack)
                && (node == here || self.is_in_sync(id, Some(here), node))
        })
    }
}
