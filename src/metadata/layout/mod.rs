//! The layout of a cluster: which nodes it has and where they are, who votes on the metadata, and where the copies of partitions are or are
//! going. A part of the [catalog](super::catalog); logic without IO.
//!
//! A move is decided here and carried out by the partition's leader, which is [permitted](ringmain_shard::replica::moves) to change the
//! voters and tells when it has. Copies that leave keep their records until the metadata says that the move is over, so any controller can
//! go on with it or take it back.
//!
//! Reading order: `change` (the records), `places` (of one topic), this file, `applying`, `deciding`, `spread` (which nodes are chosen),
//! `availability` (which nodes are avoided), `planning` (moves that the cluster makes by itself).

mod applying;
pub mod availability;
mod change;
pub mod deciding;
mod places;
pub mod planning;
pub mod spread;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ringmain_shard::replica::moves::Mandate;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{NodeId, PartitionId, TimestampMs};
use ringmain_wire::native::layout::Recovery;
pub use ringmain_wire::peer::Site;

pub use change::{LayoutChange, Move, Rate, Step};
pub(crate) use places::{Placed, Places};

use self::availability::Availability;
use super::catalog::Catalog;
use super::level::Level;

/// What the catalog knows of nodes and moves, beside the places that each topic has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// Rises with every change.
    edition: u64,
    sites: BTreeMap<NodeId, Site>,
    joined: BTreeMap<NodeId, TimestampMs>,
    leaving: BTreeSet<NodeId>,
    /// Nodes that have left, with the disks that they had.
    former: BTreeMap<NodeId, u64>,
    /// Who is to vote on the metadata; all members as long as this names none.
    voters: Vec<NodeId>,
    moving: BTreeSet<PartitionId>,
    /// In bytes a second, until nothing moves any more.
    throttle: Option<u64>,
    /// The same as Kafka's tools set it, of one node or of all, until they take it back.
    rates: BTreeMap<(Option<NodeId>, Rate), u64>,
    /// Partitions that were placed: the next topic begins where the last one ended.
    placed: u64,
    recoveries: Vec<Recovery>,
    availability: Availability,
}

impl Layout {
    /// Rises with every change.
    pub const fn edition(&self) -> u64 {
        self.edition
    }

    /// Where a member is, if the metadata says so.
    pub fn site(&self, node: NodeId) -> Option<&Site> {
        self.sites.get(&node)
    }

    /// The same of all whose hosts are known.
    pub fn sites(&self) -> impl Iterator<Item = (NodeId, &Site)> {
        self.sites.iter().filter(|(_, site)| !site.host.is_empty()).map(|(&node, site)| (node, site))
    }

    /// The rack of a member.
    pub fn rack(&self, node: NodeId) -> Option<&str> {
        self.site(node)?.rack.as_deref()
    }

    /// When a member joined.
    pub fn joined(&self, node: NodeId) -> Option<TimestampMs> {
        self.joined.get(&node).copied()
    }

    /// Members that are being decommissioned.
    pub const fn leaving(&self) -> &BTreeSet<NodeId> {
        &self.leaving
    }

    /// Nodes that have left, with the disks that they had.
    pub const fn former(&self) -> &BTreeMap<NodeId, u64> {
        &self.former
    }

    /// Partitions that are on their way.
    pub const fn moving(&self) -> &BTreeSet<PartitionId> {
        &self.moving
    }

    /// When the cluster has gone on without lost disks.
    pub fn recoveries(&self) -> &[Recovery] {
        &self.recoveries
    }

    /// What is set for one node, or for all that have nothing of their own.
    pub fn rate(&self, node: Option<NodeId>, rate: Rate) -> Option<u64> {
        self.rates.get(&(node, rate)).copied()
    }

    /// Bytes a second that a node may send or receive for moves.
    pub fn ceiling(&self, node: NodeId, rate: Rate) -> Option<u64> {
        let set = self.rate(Some(node), rate).or_else(|| self.rate(None, rate));
        set.into_iter().chain(self.throttle).min()
    }

    /// Whether any node has such a ceiling.
    pub fn is_throttled(&self) -> bool {
        self.throttle.is_some() || !self.rates.is_empty()
    }
}

impl Catalog {
    /// Whether the metadata says where nodes and partitions are. Before that, both follow from how the cluster was founded.
    pub fn has_layout(&self) -> bool {
        self.level() >= Level::LAYOUT
    }

    /// Whether a node is in the cluster.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.members().iter().any(|member| member.node == node)
    }

    /// Whether the node with this disk finds its cluster without asking: it knows where another member is, or is the only one.
    pub fn shows_the_way(&self, disk: ReplicaId) -> bool {
        self.layout.sites().any(|(other, _)| other != disk.node) || self.members() == [disk]
    }

    /// Members that new copies may go to.
    pub fn staying(&self) -> impl Iterator<Item = NodeId> {
        self.members().iter().map(|member| member.node).filter(|node| !self.layout.leaving.contains(node))
    }

    /// Members that are to vote on the metadata.
    pub fn voters(&self) -> impl Iterator<Item = ReplicaId> {
        self.members().iter().copied().filter(|member| self.votes(member.node))
    }

    fn votes(&self, node: NodeId) -> bool {
        self.layout.voters.is_empty() || self.layout.voters.contains(&node)
    }

    /// The nodes that have a copy of a partition, the one to lead first, and last those that it moves away from. None where this is no
    /// cluster.
    pub fn copies(&self, id: PartitionId) -> Vec<NodeId> {
        self.topic_of(id).map(|topic| topic.copies(id.index)).unwrap_or_default()
    }

    /// The same without those that it moves away from.
    pub fn target(&self, id: PartitionId) -> Vec<NodeId> {
        self.topic_of(id).map(|topic| topic.places.target(id.index)).unwrap_or_default()
    }

    /// The nodes that had it before the move that is under way, or have it where there is none.
    pub fn settled(&self, id: PartitionId) -> Vec<NodeId> {
        self.topic_of(id).map(|topic| topic.places.settled(id.index)).unwrap_or_default()
    }

    /// Whether a node has a copy of a partition that exists. One that never had a peer has all there is.
    pub fn has_copy(&self, node: NodeId, id: PartitionId) -> bool {
        let copies = self.copies(id);
        copies.is_empty() || copies.contains(&node)
    }

    /// What became of a partition since it came into being, if it has ever moved.
    pub fn placed(&self, id: PartitionId) -> Option<&Placed> {
        self.by_id(id.topic)?.places.placed(id.index)
    }

    /// Whether the copies of a partition elect its leader: there are several, or once were.
    pub fn is_replicated(&self, id: PartitionId) -> bool {
        self.topic_of(id).is_some_and(|topic| topic.places.is_replicated(id.index))
    }

    /// Who votes on a partition until its log names others.
    pub fn first_voters(&self, id: PartitionId) -> Voters {
        Voters(self.topic_of(id).map(|topic| topic.places.first_voters(id.index)).unwrap_or_default())
    }

    /// What the copy of a partition is called on a node whose disk is called `disk`.
    pub fn copy_on(&self, disk: ReplicaId, id: PartitionId) -> ReplicaId {
        self.placed(id).map_or(disk, |placed| placed.copy_on(disk))
    }

    /// The copies that are to vote on a partition now.
    pub fn wanted_copies(&self, id: PartitionId) -> Vec<ReplicaId> {
        if id == PartitionId::METADATA {
            return self.voters().collect();
        }
        self.copies_on(self.target(id), id)
    }

    /// All that there are now, also those that a partition moves away from.
    pub fn present_copies(&self, id: PartitionId) -> Vec<ReplicaId> {
        self.copies_on(self.copies(id), id)
    }

    fn copies_on(&self, nodes: Vec<NodeId>, id: PartitionId) -> Vec<ReplicaId> {
        nodes.into_iter().filter_map(|node| self.disk_of(node)).map(|disk| self.copy_on(disk, id)).collect()
    }

    /// What its leader may do for that.
    pub fn mandate(&self, id: PartitionId) -> Mandate {
        if id == PartitionId::METADATA && self.has_layout() {
            let learners = self.members().iter().copied().filter(|member| !self.votes(member.node));
            return Mandate::Learners(learners.collect());
        }
        let settled = || self.copies_on(self.settled(id), id);
        self.placed(id).map_or(Mandate::SameNodes, |placed| placed.mandate(settled))
    }

    /// The disk that a member has now.
    pub fn disk_of(&self, node: NodeId) -> Option<ReplicaId> {
        self.members().iter().copied().find(|member| member.node == node)
    }

    /// All partitions, topic by topic.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.topics().flat_map(|topic| topic.partition_ids())
    }
}
