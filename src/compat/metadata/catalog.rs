//! The topics of the cluster: a state machine over the changes in the metadata log.

use delegate::delegate;
use ref_cast::{RefCastCustom, ref_cast_custom};
use ringmain_access::permissions::Permissions;
use ringmain_access::quotas::Quotas;
use ringmain_access::users::Users;
pub use ringmain_metadata::catalog::{PartitionChanges, Topic, UnreadableChange};
use ringmain_metadata::layout::Layout;
use ringmain_metadata::level::Level;
use ringmain_metadata::share_settings::ShareSettings;
use ringmain_shard::replica::moves::VoterChangePolicy;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{NodeId, PartitionId, ProducerId, TopicId};

pub use super::change::Change;

/// All topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, RefCastCustom)]
#[repr(transparent)]
pub struct Catalog(pub(crate) ringmain_metadata::catalog::Catalog);

impl Catalog {
    #[ref_cast_custom]
    pub(crate) const fn of(catalog: &ringmain_metadata::catalog::Catalog) -> &Self;

    /// Applies a decided change. Changes to a deleted topic are ignored.
    pub fn apply(&mut self, change: &Change) -> PartitionChanges {
        self.0.apply(&change.to_record())
    }

    delegate! {
        to self.0 {
            /// Looks up a topic by name.
            pub fn by_name(&self, name: &str) -> Option<&Topic>;
            /// Looks up a topic by id.
            pub fn by_id(&self, id: TopicId) -> Option<&Topic>;
            /// Returns a partition's display name, which uses the topic name if it is known.
            pub fn name_of(&self, partition: PartitionId) -> String;
            /// Returns the topic of a partition, if the partition exists.
            pub fn topic_of(&self, partition: PartitionId) -> Option<&Topic>;
            /// Returns all topics that have a name, in name order.
            pub fn topics(&self) -> impl Iterator<Item = &Topic>;
            /// Returns the topic names after `name`, in order.
            pub fn names_after(&self, name: Option<&str>) -> impl Iterator<Item = &String>;
            /// Returns the cluster id, or `None` on a node that has never had a peer.
            pub fn cluster(&self) -> Option<[u8; 16]>;
            /// Returns the nodes of the cluster, with their current replica ids.
            pub fn members(&self) -> &[ReplicaId];
            /// Returns the placement of nodes and the ongoing reassignments.
            pub const fn layout(&self) -> &Layout;
            /// Returns the users that can authenticate.
            pub fn users(&self) -> &Users;
            /// Returns the ACLs.
            pub fn permissions(&self) -> &Permissions;
            /// Returns the client quotas.
            pub fn quotas(&self) -> &Quotas;
            /// Returns the lowest level that a node must support to read all decided changes.
            pub fn level(&self) -> Level;
            /// Returns the first producer id that has not been allocated.
            pub fn producer_next(&self) -> ProducerId;
            /// Returns whether the metadata records the placement of nodes and partitions. Until it does, both are derived from how the cluster was
            /// founded.
            pub fn has_layout(&self) -> bool;
            /// Returns whether a node is a member of the cluster.
            pub fn is_member(&self, node: NodeId) -> bool;
            /// Returns whether the node with this disk can find its cluster unaided: it knows the address of another member, or is the only one.
            pub fn shows_the_way(&self, disk: ReplicaId) -> bool;
            /// Returns the members that can take new replicas.
            pub fn staying(&self) -> impl Iterator<Item = NodeId>;
            /// Returns the members that should vote on the metadata log.
            pub fn voters(&self) -> impl Iterator<Item = ReplicaId>;
            /// Returns the nodes that have a replica of a partition: the preferred leader first, and the nodes it is moving away from last. Empty
            /// outside a cluster.
            #[call(replicas)]
            pub fn copies(&self, id: PartitionId) -> Vec<NodeId>;
            /// Returns the nodes that should have a replica of a partition, which excludes those it is moving away from.
            pub fn target(&self, id: PartitionId) -> Vec<NodeId>;
            /// Returns the nodes that had a partition before its ongoing move, or its current nodes if it is not moving.
            pub fn settled(&self, id: PartitionId) -> Vec<NodeId>;
            /// Returns whether a node has a replica of an existing partition. A node that has never had a peer has all partitions.
            #[call(has_replica)]
            pub fn has_copy(&self, node: NodeId, id: PartitionId) -> bool;
            /// Returns whether a partition's replicas elect its leader, which is the case if it has or ever had several.
            pub fn is_replicated(&self, id: PartitionId) -> bool;
            /// Returns a partition's initial voters, which apply until its log names others.
            pub fn first_voters(&self, id: PartitionId) -> Voters;
            /// Returns the id of a partition's replica on the node whose disk id is `disk`.
            #[call(replica_on)]
            pub fn copy_on(&self, disk: ReplicaId, id: PartitionId) -> ReplicaId;
            /// Returns the replicas that should now be the voters of a partition.
            #[call(wanted_replicas)]
            pub fn wanted_copies(&self, id: PartitionId) -> Vec<ReplicaId>;
            /// Returns all current replicas of a partition, including those it is moving away from.
            #[call(present_replicas)]
            pub fn present_copies(&self, id: PartitionId) -> Vec<ReplicaId>;
            /// Returns which changes to the voters a partition's leader may make.
            pub fn mandate(&self, id: PartitionId) -> VoterChangePolicy;
            /// Returns a member's current disk id.
            pub fn disk_of(&self, node: NodeId) -> Option<ReplicaId>;
            /// Returns all partitions, topic by topic.
            pub fn partitions(&self) -> impl Iterator<Item = PartitionId>;
            /// Returns the settings of a share group, which need not exist.
            pub fn share_settings(&self, group: &str) -> ShareSettings;
        }
    }
}
