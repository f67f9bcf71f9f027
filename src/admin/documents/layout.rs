//! JSON documents for a cluster's members, the moves between them, and the cost of recovering without lost nodes.

use ringmain_wire::ids::NodeId;
use ringmain_wire::native::layout::{
    LayoutResponse, MoveProgress, NodeLayout, Orphan, RecoverResponse, Recovery,
};

use super::responses;

responses! {
    /// Members and moves.
    struct LayoutDocument {
        members: Vec<MemberDocument>,
        /// Nodes that have left.
        former_nodes: Vec<u32>,
        moves: Vec<MoveDocument>,
        /// Further partitions that the cluster will move automatically after the current moves.
        moves_planned: u64,
        /// The lowest throttle rate for moves on any node; null if there is none.
        throttle_bytes_per_second: Option<u64>,
        /// How fast the data left to move has shrunk recently; negative if it grows, null until known.
        gain_bytes_per_second: Option<i64>,
        /// Descriptions of the operations in progress and what they wait for.
        under_way: Vec<String>,
        /// The times when the cluster recovered without lost disks.
        recoveries: Vec<RecoveryDocument>,
    }

    /// A cluster member.
    struct MemberDocument {
        node: u32,
        rack: Option<String>,
        /// Whether the node is a voter for the metadata log.
        votes: bool,
        /// Whether the node is being decommissioned.
        leaving: bool,
        /// When the node joined, in milliseconds since 1970; null for the cluster's founders.
        joined_ms: Option<i64>,
    }

    /// A partition that is being moved.
    struct MoveDocument {
        topic: String,
        partition: u32,
        from: Vec<u32>,
        to: Vec<u32>,
        /// The approximate bytes that the new replicas lack; null until a leader has reported it.
        bytes_left: Option<u64>,
        /// Nodes that are down or whose disks are full.
        waits_for: Vec<u32>,
    }

    /// A recovery of the cluster without lost disks.
    struct RecoveryDocument {
        /// The node whose data the cluster recovered from.
        node: u32,
        /// In milliseconds since 1970.
        at_ms: i64,
    }

    /// The partitions and metadata that had no leader.
    struct LossDocument {
        cluster_id: String,
        /// The responding node.
        node: u32,
        has_controller: bool,
        /// Members that are not in contact.
        away: Vec<u32>,
        /// Members whose disk is not the one that the cluster knows.
        emptied: Vec<u32>,
        partitions: Vec<OrphanDocument>,
        /// Whether the loss was accepted and everything has a leader again.
        recovered: bool,
    }

    /// A partition without a leader.
    struct OrphanDocument {
        topic: String,
        partition: u32,
        nodes: Vec<u32>,
        /// Records from this offset on may be lost; null if the responding node has no replica.
        lost_from: Option<i64>,
    }
}

pub(super) fn numbers(nodes: &[NodeId]) -> Vec<u32> {
    nodes.iter().map(|node| node.get()).collect()
}

impl LayoutDocument {
    /// Builds the cluster layout from the controller's response.
    pub fn new(layout: &LayoutResponse) -> Self {
        let member = |NodeLayout { node, rack, votes, is_leaving, joined }: &NodeLayout| MemberDocument {
            node: node.get(),
            rack: rack.clone(),
            votes: *votes,
            leaving: *is_leaving,
            joined_ms: joined.map(|at| at.get()),
        };
        let moving =
            |MoveProgress { topic, index, from, to, bytes_left, waits_for }: &MoveProgress| MoveDocument {
                topic: topic.clone(),
                partition: index.get(),
                from: numbers(from),
                to: numbers(to),
                bytes_left: *bytes_left,
                waits_for: numbers(waits_for),
            };
        let recovery =
            |Recovery { node, at }: &Recovery| RecoveryDocument { node: node.get(), at_ms: at.get() };
        Self {
            members: layout.nodes.iter().map(member).collect(),
            former_nodes: numbers(&layout.former_nodes),
            moves: layout.moves.iter().map(moving).collect(),
            moves_planned: layout.moves_planned,
            throttle_bytes_per_second: layout.throttle,
            gain_bytes_per_second: layout.gain,
            under_way: layout.under_way.clone(),
            recoveries: layout.recoveries.iter().map(recovery).collect(),
        }
    }
}

impl LossDocument {
    /// Describes the data loss of a recovery; `recovered` is whether it was carried out.
    pub fn new(loss: &RecoverResponse, recovered: bool) -> Self {
        let orphan = |Orphan { topic, index, nodes, end }: &Orphan| OrphanDocument {
            topic: topic.clone(),
            partition: index.get(),
            nodes: numbers(nodes),
            lost_from: end.map(|end| end.get()),
        };
        Self {
            cluster_id: uuid::Uuid::from_bytes(loss.cluster_id).to_string(),
            node: loss.node.get(),
            has_controller: loss.has_controller,
            away: numbers(&loss.away),
            emptied: numbers(&loss.emptied),
            partitions: loss.partitions.iter().map(orphan).collect(),
            recovered,
        }
    }
}
