//! What the metadata tells the leaders of partitions about their replicas, and what they report back.

use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, NodeId};

/// What a leader may do to reach the desired voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum VoterChangePolicy {
    /// The partition has never moved. The leader only adds the replicas of replaced disks.
    #[default]
    SameNodes,
    /// Any change is allowed, and these additional replicas receive all records without voting. Used for the metadata, whose leader always
    /// has the latest.
    Learners(Vec<ReplicaId>),
    /// Changes require a permit.
    Permit {
        /// Distinguishes this request from earlier ones.
        serial: u64,
        /// While the partition moves: the replicas that it moves from, on the disks that their nodes have now.
        moving_from: Option<Vec<ReplicaId>>,
        /// The leader of this epoch may change the voters, until another replica leads.
        epoch: Option<LeaderEpoch>,
    },
}

impl VoterChangePolicy {
    /// Returns the replicas that receive all records without voting.
    pub fn learners(&self) -> &[ReplicaId] {
        if let Self::Learners(learners) = self { learners } else { &[] }
    }

    /// Returns whether the partition is moving.
    pub const fn is_moving(&self) -> bool {
        matches!(self, Self::Permit { moving_from: Some(_), .. })
    }

    /// Returns whether a move in progress adds this replica to the partition.
    pub fn adds(&self, replica: ReplicaId) -> bool {
        matches!(self, Self::Permit { moving_from: Some(from), .. } if !from.contains(&replica))
    }
}

/// A node whose replicas of partitions led elsewhere are missing or incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeBehind {
    /// The node.
    pub node: NodeId,
    /// The number of affected partitions.
    pub partitions: u64,
    /// The reason why it is behind.
    pub why: LagReason,
}

/// The reason why a node's replicas are behind, as far as it has reported one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LagReason {
    /// The node is unreachable.
    Gone,
    /// Its disk is full.
    DiskFull,
    /// Its cluster has continued without its data directory.
    GivenUp,
    /// Nothing is wrong. Replication is in progress.
    Copying,
}
