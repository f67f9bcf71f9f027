//! The members of a cluster, what moves between them, and what it costs to go on without some.

use ringmain_wire::ids::NodeId;
use ringmain_wire::native::layout::{
    LayoutResponse, MoveProgress, NodeLayout, Orphan, RecoverResponse, Recovery,
};

use super::answers;

answers! {
    /// Members and moves.
    struct LayoutDocument {
        members: Vec<MemberDocument>,
        /// Nodes that have left.
        former_nodes: Vec<u32>,
        moves: Vec<MoveDocument>,
        /// Partitions that the cluster is going to move by itself, behind those.
        moves_planned: u64,
        /// The lowest ceiling that a node has for moves; null without any.
        throttle_bytes_per_second: Option<u64>,
        /// How fast what is left to be moved has shrunk lately; below 0 where it grows, null before that is known.
        gain_bytes_per_second: Option<i64>,
        /// What is under way and what it waits for, in words.
        under_way: Vec<String>,
        /// When the cluster has gone on without lost disks.
        recoveries: Vec<RecoveryDocument>,
    }

    /// A member.
    struct MemberDocument {
        node: u32,
        rack: Option<String>,
        /// Whether it votes on the metadata.
        votes: bool,
        /// Whether it is being decommissioned.
        leaving: bool,
        /// When it joined, in milliseconds since 1970; null of those that founded the cluster.
        joined_ms: Option<i64>,
    }

    /// A partition on its way.
    struct MoveDocument {
        topic: String,
        partition: u32,
        from: Vec<u32>,
        to: Vec<u32>,
        /// What the new copies lack, roughly; null while no leader has told.
        bytes_left: Option<u64>,
        /// Nodes that are gone, or whose disks are full.
        waits_for: Vec<u32>,
    }

    /// A cluster has gone on without lost disks.
    struct RecoveryDocument {
        /// With what this node had.
        node: u32,
        /// In milliseconds since 1970.
        at_ms: i64,
    }

    /// What had no leader.
    struct LossDocument {
        cluster_id: String,
        /// The one that answers.
        node: u32,
        has_controller: bool,
        /// Members of which nothing is heard.
        away: Vec<u32>,
        /// Members with another disk than the cluster knows.
        emptied: Vec<u32>,
        partitions: Vec<OrphanDocument>,
        /// Whether the loss was accepted, and all of it has a leader again.
        recovered: bool,
    }

    /// A partition without a leader.
    struct OrphanDocument {
        topic: String,
        partition: u32,
        nodes: Vec<u32>,
        /// Records from this offset on may be lost; null where the node that answers has no copy.
        lost_from: Option<i64>,
    }
}

fn numbers(nodes: &[NodeId]) -> Vec<u32> {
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
