//! The way to a partition: straight to the shard that leads it where that can be reached, else to the node that the client is
//! connected to, which sends on what others lead.

use core::time::Duration;

use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId};
use ringmain_wire::native::errors::ErrorCode;

use super::ClientCore;
use super::cluster::Cluster;
use super::links::{Lane, Links};

/// How a node is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    /// The node that the client is connected to: it takes everything.
    Home,
    /// Another one, asked for nothing but what it leads.
    Direct(NodeId),
}

/// A shard of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeShard {
    pub(crate) way: Way,
    pub(crate) shard: ShardId,
}

impl NodeShard {
    /// A shard of the node that the client is connected to.
    pub(crate) const fn home(shard: ShardId) -> Self {
        Self { way: Way::Home, shard }
    }
}

/// Who leads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) shard: NodeShard,
    pub(crate) epoch: LeaderEpoch,
}

/// Where what is about a partition goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) shard: NodeShard,
    /// It leads the partition, as far as the client knows, and is to say so if it does not.
    pub(super) is_leader: bool,
}

/// The way to a partition, on the lane to a shard that `lane` names; `None` while nobody is known to take it. Another node is
/// dialled where it leads the partition, and until that has come to something everything goes on as before.
pub(super) fn route(
    now: Duration,
    cluster: &mut Cluster,
    links: &mut Links,
    partition: PartitionId,
    lane: impl Fn(NodeShard) -> Lane,
) -> Option<Route> {
    if cluster.addresses.has_others() {
        if let Some(Leader { shard, .. }) = cluster.leader(now, partition) {
            if shard.way != Way::Home {
                links.want(now, lane(shard));
            }
            if shard.way == Way::Home || links.is_ready(lane(shard)) {
                return Some(Route { shard, is_leader: true });
            }
        }
        cluster.note_roundabout(partition.topic);
    }
    route_home(cluster, partition)
}

/// The way through the node that the client is connected to.
pub(super) fn route_home(cluster: &Cluster, partition: PartitionId) -> Option<Route> {
    let shard = NodeShard::home(cluster.owner(partition)?);
    Some(Route { shard, is_leader: false })
}

/// What a node says of a partition. If another one than the client is connected to does not know it, that one's metadata is behind: it is
/// left alone for a while, as if it did not lead. So may the one be that the client has just changed to.
pub(super) fn behind_is_not_leading(cluster: &Cluster, way: Way, error: u16) -> u16 {
    let is_behind =
        error == ErrorCode::UnknownTopicOrPartition.number() && (way != Way::Home || cluster.has_hearsay());
    if is_behind { ErrorCode::NotLeader.number() } else { error }
}

impl ClientCore {
    /// Sends everything to the node that the client is connected to, which sends on what others lead, and reads the copies that
    /// this node has.
    pub fn keep_to_one_node(&mut self) {
        self.cluster.keep_to_one_node();
    }
}
