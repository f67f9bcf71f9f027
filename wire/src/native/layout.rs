//! Where partitions are, and what changes that: moves, and nodes that leave.

use rkyv::{Archive, Deserialize, Serialize};

use super::leaders::NodeEndpoints;
use super::messages::bodies;
use crate::ids::{NodeId, Offset, PartitionIndex, TimestampMs};

bodies! {
    /// Request of [`Api::Reassign`](super::frame::Api::Reassign), whose answer has no body. All of it is done, or nothing.
    pub struct ReassignRequest {
        /// What is to move.
        pub moves: Vec<PartitionMove>,
        /// Bytes a second that each node may send, and receive, for moves until all are over; 0 for any number, none to leave that as it is.
        pub throttle: Option<u64>,
    }
    /// Where a partition is to be.
    pub struct PartitionMove {
        /// Its topic.
        pub topic: String,
        /// Which partition.
        pub index: PartitionIndex,
        /// The one to lead first; none takes back the move that is under way, if there is one.
        pub nodes: Option<Vec<NodeId>>,
    }

    /// Request of [`Api::Decommission`](super::frame::Api::Decommission), whose answer has no body.
    pub struct DecommissionRequest {
        /// The node.
        pub node: NodeId,
        /// It stays after all, with what it still has.
        pub stays: bool,
        /// As in [`ReassignRequest`].
        pub throttle: Option<u64>,
    }

    /// Request of [`Api::Layout`](super::frame::Api::Layout).
    pub struct LayoutRequest {
        /// Whether [`LayoutResponse::topics`] is wanted.
        pub with_topics: bool,
    }
    /// Answer to it.
    pub struct LayoutResponse {
        /// The members of the cluster, by number.
        pub nodes: Vec<NodeLayout>,
        /// Nodes that have left it.
        pub former_nodes: Vec<NodeId>,
        /// Partitions that are on their way.
        pub moves: Vec<MoveProgress>,
        /// Partitions that the cluster is going to move by itself, behind those.
        pub moves_planned: u64,
        /// The lowest ceiling that any node has for moves, in bytes a second.
        pub throttle: Option<u64>,
        /// By how many bytes a second what is left to be moved has shrunk lately; none before that is known.
        pub gain: Option<i64>,
        /// What is under way and what it waits for, a sentence each.
        pub under_way: Vec<String>,
        /// When the cluster has gone on without lost disks, oldest first.
        pub recoveries: Vec<Recovery>,
        /// All topics, if they were asked for.
        pub topics: Vec<TopicLayout>,
    }
    /// A member of the cluster.
    pub struct NodeLayout {
        /// Which.
        pub node: NodeId,
        /// Its rack.
        pub rack: Option<String>,
        /// Whether it votes on the metadata, or is about to.
        pub votes: bool,
        /// Whether it is being decommissioned.
        pub is_leaving: bool,
        /// When it joined; none of those that founded the cluster.
        pub joined: Option<TimestampMs>,
    }
    /// A partition on its way.
    pub struct MoveProgress {
        /// Its topic.
        pub topic: String,
        /// Which partition.
        pub index: PartitionIndex,
        /// Where it was.
        pub from: Vec<NodeId>,
        /// Where it is to be.
        pub to: Vec<NodeId>,
        /// Bytes that the new copies lack, roughly; none while no leader has told.
        pub bytes_left: Option<u64>,
        /// Nodes without which it does not get on: they are gone, or their disks are full.
        pub waits_for: Vec<NodeId>,
    }
    /// Where the partitions of a topic are.
    pub struct TopicLayout {
        /// Its name.
        pub name: String,
        /// By index: the nodes that have it or are to, the one to lead first.
        pub partitions: Vec<Vec<NodeId>>,
    }
    /// A cluster has gone on without lost disks.
    pub struct Recovery {
        /// The node with which it did.
        pub node: NodeId,
        /// When.
        pub at: TimestampMs,
    }

    /// Request of [`Api::Recover`](super::frame::Api::Recover).
    pub struct RecoverRequest {
        /// The cluster that is to go on with what the node has that is asked; none only asks what that would cost.
        pub cluster_id: Option<[u8; 16]>,
    }
    /// Answer to it.
    pub struct RecoverResponse {
        /// Names the cluster for ever.
        pub cluster_id: [u8; 16],
        /// The node that answers.
        pub node: NodeId,
        /// Whether a controller is heard.
        pub has_controller: bool,
        /// Members of which nothing is heard. Nothing is given up while one may come back with its records.
        pub away: Vec<NodeId>,
        /// Members that have another disk than the cluster knows.
        pub emptied: Vec<NodeId>,
        /// Its own disk is new, and it knows nothing of its cluster.
        pub is_empty: bool,
        /// The other members.
        pub others: Vec<NodeId>,
        /// Where clients reach them, as far as that is known. Only a node with a copy of a partition knows that it has no leader.
        pub endpoints: Vec<NodeEndpoints>,
        /// Partitions without a leader, as far as this node knows.
        pub partitions: Vec<Orphan>,
    }
    /// A partition without a leader.
    pub struct Orphan {
        /// Its topic.
        pub topic: String,
        /// Which partition.
        pub index: PartitionIndex,
        /// The nodes with a copy.
        pub nodes: Vec<NodeId>,
        /// Where the copy ends that the node has which answers: what was acknowledged from there on may be lost. None where it has none.
        pub end: Option<Offset>,
    }
}
