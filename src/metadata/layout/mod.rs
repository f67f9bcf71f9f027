//! The layout of a cluster: its nodes and their locations, the voters of the metadata log, and the current and target placement of
//! replicas. Part of the [catalog](super::catalog); logic without IO.
//!
//! A move is decided here and carried out by the partition's leader, which is [permitted](VoterChangePolicy) to change the
//! voters and reports when it has done so. Departing replicas keep their records until the metadata marks the move as complete, so any
//! controller can continue or cancel it.
//!
//! Reading order: `change` (the records), `placements` (one topic's placement), this file, `applying`, `deciding`, `spread` (which nodes are
//! chosen), `availability` (which nodes are avoided), `hosts` (the failure domain below the rack), `planning` (automatic moves).

mod applying;
pub mod assignment;
pub mod availability;
mod change;
pub mod deciding;
mod hosts;
mod placements;
pub mod planning;
pub mod spread;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ringmain_base::replicas::VoterChangePolicy;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, TimestampMs};
use ringmain_wire::native::layout::Recovery;
pub use ringmain_wire::peer::Site;

pub use change::{LayoutChange, Move, Rate, Step};
pub(crate) use placements::{Placed, Placements};

use self::availability::Availability;
use super::catalog::Catalog;
use super::level::Level;
use crate::snapshot_format::fields;

/// The catalog's state about nodes and moves. The placement of partitions is stored with each topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// Incremented on every change.
    edition: u64,
    sites: SortedMap<NodeId, Site>,
    /// The hosts of the members that have one.
    hosts: SortedMap<NodeId, String>,
    /// The state of `spread::even_out`. `None` until the first record of hosts, before which placement is not evened out.
    followers: Option<Vec<NodeId>>,
    joined: SortedMap<NodeId, TimestampMs>,
    leaving: BTreeSet<NodeId>,
    /// The nodes that have left, with their disk ids.
    former: BTreeMap<NodeId, u64>,
    /// The intended voters of the metadata log. Empty means all members.
    voters: Vec<NodeId>,
    moving: BTreeSet<PartitionId>,
    /// The throttle rate for moves in bytes per second. Cleared once no moves remain.
    throttle: Option<u64>,
    /// The throttle rates set by Kafka's tools, per node or cluster-wide. They stay until they are removed.
    rates: SortedMap<(Option<NodeId>, Rate), u64>,
    /// The number of partitions placed so far, so that each topic continues the rotation where the previous one ended.
    placed: u64,
    recoveries: Vec<Recovery>,
    /// The number of disks that were replaced, or have left with their nodes.
    former_disks: usize,
    pub(crate) availability: Availability,
}

fields!(Layout {
    edition,
    sites,
    joined,
    leaving,
    former,
    voters,
    moving,
    throttle,
    rates,
    placed,
    recoveries,
    former_disks,
    availability,
    hosts,
    followers
});

impl Layout {
    /// Returns the version of the layout, which is incremented on every change.
    pub const fn edition(&self) -> u64 {
        self.edition
    }

    /// Returns a member's address and rack, if the metadata has them.
    pub fn site(&self, node: NodeId) -> Option<&Site> {
        self.sites.get(&node)
    }

    /// Returns the address and rack of all members whose host is known.
    pub fn sites(&self) -> impl Iterator<Item = (NodeId, &Site)> {
        self.sites.iter().filter(|(_, site)| !site.host.is_empty()).map(|(&node, site)| (node, site))
    }

    /// Returns the rack of a member.
    pub fn rack(&self, node: NodeId) -> Option<&str> {
        self.site(node)?.rack.as_deref()
    }

    /// Returns the host of a member: its failure domain, not its address.
    pub fn host(&self, node: NodeId) -> Option<&str> {
        self.hosts.get(&node).map(String::as_str)
    }

    /// Returns when a member joined.
    pub fn joined(&self, node: NodeId) -> Option<TimestampMs> {
        self.joined.get(&node).copied()
    }

    /// Returns the members that are being decommissioned.
    pub const fn leaving(&self) -> &BTreeSet<NodeId> {
        &self.leaving
    }

    /// Returns the nodes that have left, with their disk ids.
    pub const fn former(&self) -> &BTreeMap<NodeId, u64> {
        &self.former
    }

    /// Returns the partitions that are being moved.
    pub const fn moving(&self) -> &BTreeSet<PartitionId> {
        &self.moving
    }

    /// Returns the recoveries in which the cluster continued without lost disks.
    pub fn recoveries(&self) -> &[Recovery] {
        &self.recoveries
    }

    /// Returns the throttle rate set for `node`, or the cluster-wide default if `node` is `None`.
    pub fn rate(&self, node: Option<NodeId>, rate: Rate) -> Option<u64> {
        self.rates.get(&(node, rate)).copied()
    }

    /// Returns how many bytes per second a node may send or receive for moves.
    pub fn ceiling(&self, node: NodeId, rate: Rate) -> Option<u64> {
        let set = self.rate(Some(node), rate).or_else(|| self.rate(None, rate));
        set.into_iter().chain(self.throttle).min()
    }

    /// Returns whether any node has a throttle rate.
    pub fn is_throttled(&self) -> bool {
        self.throttle.is_some() || !self.rates.is_empty()
    }
}

impl Catalog {
    /// Returns the number of partitions with several replicas on one host, although another host has none.
    pub fn partitions_sharing_hosts(&self) -> usize {
        let hosts = |nodes: &[NodeId]| {
            let mut hosts = Vec::from_iter(nodes.iter().map(|&node| self.layout.host(node).ok_or(node)));
            hosts.sort_unstable();
            hosts.dedup();
            hosts.len()
        };
        let all = hosts(&Vec::from_iter(self.members.iter().map(|member| member.node)));
        if all == self.members.len() || all == 1 {
            return 0;
        }
        let replicas = self
            .topics()
            .flat_map(|topic| topic.partition_ids())
            .map(|id| self.placed(id).map_or_else(|| self.replicas(id), Placed::nodes_before_move));
        replicas.filter(|nodes| hosts(nodes) < nodes.len().min(all)).count()
    }

    /// Returns whether the metadata records the placement of nodes and partitions. Until it does, both are derived from how the cluster was
    /// founded.
    pub fn has_layout(&self) -> bool {
        self.level >= Level::LAYOUT
    }

    /// Returns whether a node is a member of the cluster.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.members().iter().any(|member| member.node == node)
    }

    /// Returns whether the node with this disk can find its cluster unaided: it knows the address of another member, or is the only one.
    pub fn shows_the_way(&self, disk: ReplicaId) -> bool {
        self.layout.sites().any(|(other, _)| other != disk.node) || self.members() == [disk]
    }

    /// Returns the members that can take new replicas.
    pub fn staying(&self) -> impl Iterator<Item = NodeId> {
        self.members().iter().map(|member| member.node).filter(|node| !self.layout.leaving.contains(node))
    }

    /// Returns the members that should vote on the metadata log.
    pub fn voters(&self) -> impl Iterator<Item = ReplicaId> {
        self.members().iter().copied().filter(|member| self.votes(member.node))
    }

    fn votes(&self, node: NodeId) -> bool {
        self.layout.voters.is_empty() || self.layout.voters.contains(&node)
    }

    /// Returns the nodes that have a replica of a partition: the preferred leader first, and the nodes it is moving away from last. Empty
    /// outside a cluster.
    pub fn replicas(&self, id: PartitionId) -> Vec<NodeId> {
        self.topic_of(id).map(|topic| topic.replicas(id.index)).unwrap_or_default()
    }

    /// Returns the nodes that should have a replica of a partition, which excludes those it is moving away from.
    pub fn target(&self, id: PartitionId) -> Vec<NodeId> {
        self.topic_of(id).map(|topic| topic.placements.target(id.index)).unwrap_or_default()
    }

    /// Returns the nodes that had a partition before its ongoing move, or its current nodes if it is not moving.
    pub fn settled(&self, id: PartitionId) -> Vec<NodeId> {
        self.topic_of(id).map(|topic| topic.placements.settled(id.index)).unwrap_or_default()
    }

    /// Returns whether a node has a replica of an existing partition. A node that has never had a peer has all partitions.
    pub fn has_replica(&self, node: NodeId, id: PartitionId) -> bool {
        let replicas = self.replicas(id);
        replicas.is_empty() || replicas.contains(&node)
    }

    /// Returns whether a node has one of several replicas of a partition that has never moved. Unlike the lists above, it does not allocate.
    #[inline]
    pub fn is_first_voter(&self, node: NodeId, id: PartitionId) -> bool {
        self.topic_of(id).is_some_and(|topic| topic.placements.is_first_voter(node, id.index))
    }

    /// Returns the move state of a partition, if it has ever moved.
    pub fn placed(&self, id: PartitionId) -> Option<&Placed> {
        self.by_id(id.topic)?.placements.placed(id.index)
    }

    /// Returns whether a partition's replicas elect its leader, which is the case if it has or ever had several.
    pub fn is_replicated(&self, id: PartitionId) -> bool {
        self.topic_of(id).is_some_and(|topic| topic.placements.is_replicated(id.index))
    }

    /// Returns the first epoch for a partition that has lost all its replicas, and with them the knowledge of its epochs. Each earlier
    /// recovery has taken a lost disk and a generation, or two after a split vote.
    pub fn epoch_after_total_loss(&self, id: PartitionId) -> LeaderEpoch {
        // Half of all generations remain for later.
        let used = (2 * self.layout.former_disks).min(1_000) as i32;
        let generation = self.restores().epoch_base(id).recovery_generation() + used;
        LeaderEpoch(generation.saturating_mul(LeaderEpoch::PER_RECOVERY))
    }

    /// Returns a partition's initial voters, which apply until its log names others.
    pub fn first_voters(&self, id: PartitionId) -> Voters {
        Voters(self.topic_of(id).map(|topic| topic.placements.first_voters(id.index)).unwrap_or_default())
    }

    /// If a partition was created with one replica, and that node has another disk now, returns that disk.
    pub(crate) fn replaced_first_disk(&self, id: PartitionId) -> Option<ReplicaId> {
        let &[first] = self.topic_of(id)?.placements.row(id.index) else { return None };
        self.disk_of(first.node).filter(|&disk| disk != first)
    }

    /// Returns the id of a partition's replica on the node whose disk id is `disk`.
    pub fn replica_on(&self, disk: ReplicaId, id: PartitionId) -> ReplicaId {
        self.placed(id).map_or(disk, |placed| placed.replica_on(disk))
    }

    /// Returns the replicas that should now be the voters of a partition.
    pub fn wanted_replicas(&self, id: PartitionId) -> Vec<ReplicaId> {
        if id == PartitionId::METADATA {
            return self.voters().collect();
        }
        self.replicas_on(self.target(id), id)
    }

    /// Returns all current replicas of a partition, including those it is moving away from.
    pub fn present_replicas(&self, id: PartitionId) -> Vec<ReplicaId> {
        self.replicas_on(self.replicas(id), id)
    }

    fn replicas_on(&self, nodes: Vec<NodeId>, id: PartitionId) -> Vec<ReplicaId> {
        nodes
            .into_iter()
            .filter_map(|node| self.disk_of(node))
            .map(|disk| self.replica_on(disk, id))
            .collect()
    }

    /// Returns which changes to the voters a partition's leader may make.
    pub fn mandate(&self, id: PartitionId) -> VoterChangePolicy {
        if id == PartitionId::METADATA && self.has_layout() {
            let learners = self.members().iter().copied().filter(|member| !self.votes(member.node));
            return VoterChangePolicy::Learners(learners.collect());
        }
        let settled = || self.replicas_on(self.settled(id), id);
        self.placed(id).map_or(VoterChangePolicy::SameNodes, |placed| placed.mandate(settled))
    }

    /// Returns a member's current disk id.
    pub fn disk_of(&self, node: NodeId) -> Option<ReplicaId> {
        self.members().iter().copied().find(|member| member.node == node)
    }

    /// Returns all partitions, topic by topic.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.stored_topics().flat_map(|topic| topic.partition_ids())
    }
}
