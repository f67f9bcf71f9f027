//! Routes requests for a partition: directly to the shard that leads it if that is reachable, otherwise to the node that the client is
//! connected to, which forwards them.

use core::time::Duration;

use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId};
use ringmain_wire::native::errors::ErrorCode;

use super::ClientCore;
use super::cluster::Cluster;
use super::links::{Lane, Links};

/// How a node is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NodeTarget {
    /// The node that the client is connected to, which accepts all requests.
    Home,
    /// Another node, used only for the partitions that it leads.
    Direct(NodeId),
}

/// A shard of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeShard {
    pub(crate) way: NodeTarget,
    pub(crate) shard: ShardId,
}

impl NodeShard {
    /// Returns a shard of the node that the client is connected to.
    pub(crate) const fn home(shard: ShardId) -> Self {
        Self { way: NodeTarget::Home, shard }
    }
}

/// The leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) shard: NodeShard,
    pub(crate) epoch: LeaderEpoch,
}

/// The destination of a partition's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) shard: NodeShard,
    /// Whether the shard is believed to lead the partition, and must reject the request if it does not.
    pub(super) is_leader: bool,
}

/// Returns the route to a partition, or `None` if no shard is known to accept it. `lane` maps a shard to the lane to use. If another node
/// leads the partition, it is dialled, and the home node is used until that connection is ready.
pub(super) fn route(
    now: Duration,
    cluster: &mut Cluster,
    links: &mut Links,
    partition: PartitionId,
    lane: impl Fn(NodeShard) -> Lane,
) -> Option<Route> {
    if cluster.addresses.has_others() {
        if let Some(Leader { shard, .. }) = cluster.leader(now, partition) {
            if shard.way != NodeTarget::Home {
                links.want(now, lane(shard));
            }
            if shard.way == NodeTarget::Home || links.is_ready(lane(shard)) {
                return Some(Route { shard, is_leader: true });
            }
        }
        cluster.note_indirect(partition.topic);
    }
    route_home(cluster, partition)
}

/// Returns the route through the node that the client is connected to.
pub(super) fn route_home(cluster: &Cluster, partition: PartitionId) -> Option<Route> {
    let shard = NodeShard::home(cluster.owner(partition)?);
    Some(Route { shard, is_leader: false })
}

/// Maps an unknown-partition error from a node with lagging metadata to `NotLeader`, so that the node is avoided for a while. This applies
/// to nodes other than the home node, and to a home node that the client has just switched to.
pub(super) fn unknown_as_not_leader(cluster: &Cluster, way: NodeTarget, error: u16) -> u16 {
    let is_behind = error == ErrorCode::UnknownTopicOrPartition.number()
        && (way != NodeTarget::Home || cluster.has_topics_from_other_nodes());
    if is_behind { ErrorCode::NotLeader.number() } else { error }
}

impl ClientCore {
    /// Sends all requests to the node that the client is connected to, which forwards those for other leaders, and reads from that node's
    /// replicas.
    pub fn keep_to_one_node(&mut self) {
        self.cluster.keep_to_one_node();
    }
}
