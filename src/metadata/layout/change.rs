//! Changes of the layout, as the metadata log holds them and as the controller is asked for them. These types never change: what has to
//! say more is a new version of the record.

use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, TimestampMs};
use ringmain_wire::peer::Site;
use rkyv::{Archive, Deserialize, Serialize};

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum LayoutChange {
    /// A node becomes a member.
    Admit {
        /// Its number; the controller chooses one where it is asked without.
        node: Option<NodeId>,
        /// Names its data directory.
        disk: u64,
        /// Where it is.
        site: Site,
        /// When.
        at: TimestampMs,
    },
    /// Members are there from now on.
    Describe(Vec<(NodeId, Site)>),
    /// A member is to leave, or to stay after all.
    Leave {
        /// The member.
        node: NodeId,
        /// Whether it is to leave.
        is_leaving: bool,
        /// As in [`Move`](Self::Move).
        throttle: Option<u64>,
    },
    /// It has nothing any more, and is no member.
    Forget(NodeId),
    /// Partitions are to be elsewhere.
    Move {
        /// Which, and where.
        moves: Vec<Move>,
        /// Bytes a second for each node and direction until nothing moves any more; 0 for any number, none leaves that as it is.
        throttle: Option<u64>,
        /// The cluster has planned that by itself. What people have placed stays where it is.
        is_planned: bool,
    },
    /// Moves get on.
    Advance {
        /// These leaders may change the voters.
        permitted: Vec<Step>,
        /// These have: copies that were to leave go.
        done: Vec<Step>,
    },
    /// Ceilings for moves are set or taken back.
    Rates {
        /// Of this node, or of all that have none of their own.
        node: Option<NodeId>,
        /// In bytes a second.
        rates: Vec<(Rate, Option<u64>)>,
    },
    /// The cluster has gone on with what a node had, without disks that were lost.
    Recovered {
        /// The node.
        node: NodeId,
        /// When people accepted that.
        at: TimestampMs,
    },
}

/// Where a partition is to be.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The one to lead first; none for where it was before the move that is under way.
    pub nodes: Option<Vec<NodeId>>,
}

/// What the leader of a partition has told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Step {
    /// The partition.
    pub partition: PartitionId,
    /// Of which of its moves.
    pub serial: u64,
    /// In which it leads.
    pub epoch: LeaderEpoch,
}

/// What a node has a ceiling for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub enum Rate {
    /// What it sends to new copies.
    Sent,
    /// What its new copies get.
    Received,
    /// What moves between its directories. It has one, and Kafka's tools set this all the same.
    BetweenDirectories,
}

impl LayoutChange {
    /// What it changes, for the audit log.
    pub fn words(&self) -> String {
        match self {
            Self::Admit { site, .. } => format!("the node at {}:{} joins", site.host, site.port),
            Self::Describe(_) => "addresses of nodes".to_owned(),
            Self::Leave { node, is_leaving: true, .. } => format!("node {node} is being decommissioned"),
            Self::Leave { node, .. } => format!("node {node} stays"),
            Self::Forget(node) => format!("node {node} has left"),
            Self::Move { moves, .. } => {
                format!("places of {}", ringmain_wire::plural::counted(moves.len(), "partition"))
            }
            Self::Advance { .. } => "moves get on".to_owned(),
            Self::Rates { node: Some(node), .. } => format!("throttles of node {node}"),
            Self::Rates { node: None, .. } => "throttles of all nodes".to_owned(),
            Self::Recovered { node, .. } => format!("the cluster goes on with what node {node} has"),
        }
    }
}
