//! Layout changes, as stored in the metadata log and as requested from the controller. These types must never change: an extension requires
//! a new version of the record.

use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, TimestampMs};
use ringmain_wire::peer::Site;
use rkyv::{Archive, Deserialize, Serialize};

/// A change to the layout.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum LayoutChange {
    /// A node becomes a member.
    Admit {
        /// The node id. The controller chooses one if the request has none.
        node: Option<NodeId>,
        /// The id of the node's data directory.
        disk: u64,
        /// The node's address and rack.
        site: Site,
        /// When the node joined.
        at: TimestampMs,
    },
    /// Updates the addresses and racks of members.
    Describe(Vec<(NodeId, Site)>),
    /// Starts or cancels the decommissioning of a member.
    Leave {
        /// The member.
        node: NodeId,
        /// `true` to start the decommissioning, `false` to cancel it.
        is_leaving: bool,
        /// As in [`Move`](Self::Move).
        throttle: Option<u64>,
    },
    /// Removes a member that no longer has any replicas.
    Forget(NodeId),
    /// Moves partitions to other nodes.
    Move {
        /// The partitions and their targets.
        moves: Vec<Move>,
        /// Bytes per second for each node and direction, until no moves remain. 0 means unlimited; `None` keeps the current throttle.
        throttle: Option<u64>,
        /// The cluster planned these moves automatically. Placements chosen by users are left alone.
        is_planned: bool,
    },
    /// Records the progress of moves.
    Advance {
        /// These leaders may change the voters.
        permitted: Vec<Step>,
        /// These leaders have changed the voters, so the departing replicas are removed.
        done: Vec<Step>,
    },
    /// Sets or removes throttle rates for moves.
    Rates {
        /// The node, or `None` for the default of all nodes without a rate of their own.
        node: Option<NodeId>,
        /// The rates in bytes per second.
        rates: Vec<(Rate, Option<u64>)>,
    },
    /// The cluster has continued with one node's data after other disks were lost.
    Recovered {
        /// The node.
        node: NodeId,
        /// When an operator accepted the loss.
        at: TimestampMs,
    },
}

/// The target placement of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The target nodes, preferred leader first. `None` cancels the ongoing move.
    pub nodes: Option<Vec<NodeId>>,
}

/// A progress report from the leader of a moving partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Step {
    /// The partition.
    pub partition: PartitionId,
    /// Identifies the move that the report refers to.
    pub serial: u64,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
}

/// The kind of traffic that a throttle rate limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub enum Rate {
    /// What a node sends to new replicas.
    Sent,
    /// What a node's new replicas receive.
    Received,
    /// What moves between a node's log directories. A node has only one, but Kafka's tools set this anyway.
    BetweenDirectories,
}

impl LayoutChange {
    /// Describes the change for the audit log.
    pub fn message(&self) -> String {
        match self {
            Self::Admit { site, .. } => format!("the node at {}:{} joins", site.host, site.port),
            Self::Describe(_) => "addresses of nodes".to_owned(),
            Self::Leave { node, is_leaving: true, .. } => format!("node {node} is being decommissioned"),
            Self::Leave { node, .. } => format!("node {node} stays"),
            Self::Forget(node) => format!("node {node} has left"),
            Self::Move { moves, .. } => {
                format!("places of {}", ringmain_wire::plural::counted(moves.len(), "partition"))
            }
            Self::Advance { .. } => "moves advance".to_owned(),
            Self::Rates { node: Some(node), .. } => format!("throttles of node {node}"),
            Self::Rates { node: None, .. } => "throttles of all nodes".to_owned(),
            Self::Recovered { node, .. } => format!("the cluster goes on with what node {node} has"),
        }
    }
}
