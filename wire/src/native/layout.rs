//! Messages about partition placement and the operations that change it: moves and decommissioning.

use rkyv::{Archive, Deserialize, Serialize};

use super::leaders::NodeEndpoints;
use super::messages::bodies;
use crate::ids::{NodeId, Offset, PartitionIndex, TimestampMs};

bodies! {
    /// Request of [`Api::Reassign`](super::frame::Api::Reassign), whose response has no body. It is applied atomically.
    pub struct ReassignRequest {
        /// The partitions to move.
        pub moves: Vec<PartitionMove>,
        /// Bytes per second that each node may send, and receive, for moves until all have finished. 0 means unlimited; `None` leaves it
        /// unchanged.
        pub throttle: Option<u64>,
    }
    /// The target placement of a partition.
    pub struct PartitionMove {
        /// Its topic.
        pub topic: String,
        /// The partition's index.
        pub index: PartitionIndex,
        /// The target nodes, preferred leader first. `None` cancels the move in progress, if any.
        pub nodes: Option<Vec<NodeId>>,
    }

    /// Request of [`Api::Decommission`](super::frame::Api::Decommission), whose response has no body.
    pub struct DecommissionRequest {
        /// The node.
        pub node: NodeId,
        /// Cancels the decommissioning: the node stays and keeps the replicas it still has.
        pub stays: bool,
        /// As in [`ReassignRequest`].
        pub throttle: Option<u64>,
    }

    /// Request of [`Api::Layout`](super::frame::Api::Layout).
    pub struct LayoutRequest {
        /// Whether to fill in [`LayoutResponse::topics`].
        pub with_topics: bool,
    }
    /// The response to a `LayoutRequest`.
    pub struct LayoutResponse {
        /// The members of the cluster, ordered by ID.
        pub nodes: Vec<NodeLayout>,
        /// Nodes that have left the cluster.
        pub former_nodes: Vec<NodeId>,
        /// Partition moves in progress.
        pub moves: Vec<MoveProgress>,
        /// The number of further moves that the cluster will start automatically.
        pub moves_planned: u64,
        /// The lowest move throttle of any node, in bytes per second.
        pub throttle: Option<u64>,
        /// The recent rate at which the data left to move has shrunk, in bytes per second; `None` until it is known.
        pub gain: Option<i64>,
        /// The operations in progress and what they are waiting for, one sentence each.
        pub under_way: Vec<String>,
        /// The times the cluster continued without lost disks, oldest first.
        pub recoveries: Vec<Recovery>,
        /// All topics, if requested.
        pub topics: Vec<TopicLayout>,
    }
    /// A member of the cluster.
    pub struct NodeLayout {
        /// The node's ID.
        pub node: NodeId,
        /// Its rack.
        pub rack: Option<String>,
        /// Whether it is, or is about to become, a voter for the metadata log.
        pub votes: bool,
        /// Whether it is being decommissioned.
        pub is_leaving: bool,
        /// When it joined; `None` for a founding member.
        pub joined: Option<TimestampMs>,
    }
    /// The progress of a partition move.
    pub struct MoveProgress {
        /// Its topic.
        pub topic: String,
        /// The partition's index.
        pub index: PartitionIndex,
        /// The source nodes.
        pub from: Vec<NodeId>,
        /// The target nodes.
        pub to: Vec<NodeId>,
        /// Approximate bytes that the new replicas still lack; `None` until a leader has reported it.
        pub bytes_left: Option<u64>,
        /// Nodes that block the move because they are down or their disks are full.
        pub waits_for: Vec<NodeId>,
    }
    /// The placement of a topic's partitions.
    pub struct TopicLayout {
        /// Its name.
        pub name: String,
        /// For each partition by index, the nodes that host it or will host it, preferred leader first.
        pub partitions: Vec<Vec<NodeId>>,
    }
    /// A recovery in which the cluster continued without lost disks.
    pub struct Recovery {
        /// The node from which the cluster recovered.
        pub node: NodeId,
        /// The time of the recovery.
        pub at: TimestampMs,
    }

    /// Response of [`Api::Hosts`](super::frame::Api::Hosts), whose request has no body.
    pub struct HostsResponse {
        /// The nodes that have a host, each with its name.
        pub hosts: Vec<(NodeId, String)>,
    }

    /// Request of [`Api::Recover`](super::frame::Api::Recover).
    pub struct RecoverRequest {
        /// The cluster to recover from the data of the receiving node. `None` only reports what would be lost.
        pub cluster_id: Option<[u8; 16]>,
    }
    /// The response to a `RecoverRequest`.
    pub struct RecoverResponse {
        /// The cluster's permanent ID.
        pub cluster_id: [u8; 16],
        /// The responding node.
        pub node: NodeId,
        /// Whether the node is in contact with a controller.
        pub has_controller: bool,
        /// Unreachable members. No data is abandoned while one of them may return with its records.
        pub away: Vec<NodeId>,
        /// Members whose disk is not the one that the cluster has recorded.
        pub emptied: Vec<NodeId>,
        /// Whether the node's own disk is new, so that it knows nothing about its cluster.
        pub is_empty: bool,
        /// The other members.
        pub others: Vec<NodeId>,
        /// The known client addresses of the other members. Only a node with a replica of a partition knows that it has no leader.
        pub endpoints: Vec<NodeEndpoints>,
        /// Partitions without a leader, as far as this node knows.
        pub partitions: Vec<Orphan>,
    }
    /// A partition without a leader, or one that [is damaged](RecoverResponse::is_damaged).
    pub struct Orphan {
        /// Its topic.
        pub topic: String,
        /// The partition's index.
        pub index: PartitionIndex,
        /// The nodes with a replica.
        pub nodes: Vec<NodeId>,
        /// The end offset of the responding node's replica; records acknowledged from there on may be lost. `None` if it has no replica.
        pub end: Option<Offset>,
    }
}

impl RecoverResponse {
    /// Returns whether a partition is a coordinator's log whose only replica is damaged. It loses only the unreadable records from its
    /// `end` on.
    pub fn is_damaged(&self, partition: &Orphan) -> bool {
        partition.topic.starts_with("__")
            && partition.end.is_some()
            && matches!(&partition.nodes[..], [only] if !self.emptied.contains(only))
    }
}

impl HostsResponse {
    /// Returns the host of a node, if it has one.
    pub fn of(&self, node: NodeId) -> Option<&str> {
        self.hosts.iter().find(|(other, _)| *other == node).map(|(_, host)| host.as_str())
    }
}
