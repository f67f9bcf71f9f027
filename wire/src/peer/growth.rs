//! Messages for nodes that join a cluster and for partitions that move between nodes.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, NodeId, PartitionId};

/// The address and rack of a node. Also the body of [`Kind::Site`](super::Kind::Site), in which a node reports its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Site {
    /// The address or name at which other nodes reach it, in brackets if it contains colons; empty if the node does not know it.
    pub host: String,
    /// The peer port of its first shard.
    pub port: u16,
    /// Its rack (failure domain).
    pub rack: Option<String>,
}

/// Body of [`Kind::Apply`](super::Kind::Apply): the only frame of a connection whose initiator wants to join the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Application {
    /// Newest protocol version that the sender speaks.
    pub version_max: u16,
    /// The node ID that it requests; `None` lets the cluster choose.
    pub node: Option<NodeId>,
    /// The ID of its data directory.
    pub disk: [u8; 16],
    /// Its address and rack.
    pub site: Site,
}

/// Body of [`Kind::Admitted`](super::Kind::Admitted), the response to a join request. The connection is then closed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Admission {
    /// The new member's node ID.
    pub node: NodeId,
    /// The cluster's permanent ID.
    pub cluster: [u8; 16],
    /// The other members, with host and port.
    pub members: Vec<(NodeId, String, u16)>,
}

/// Body of [`Kind::DecideLayout`](super::Kind::DecideLayout). The payload is the requested metadata log record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideLayout {
    /// The sender's request ID, from the same sequence as those of [`Decide`](super::Decide).
    pub request: u64,
}

/// Body of [`Kind::Moves`](super::Kind::Moves): the status of partitions that the sender leads and whose voters are being changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Moves {
    /// Reports for some of these partitions.
    pub reports: Vec<MoveReport>,
}

/// The status of one partition move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MoveReport {
    /// The partition.
    pub partition: PartitionId,
    /// The serial number of the partition's move.
    pub serial: u64,
    /// The sender's leader epoch.
    pub epoch: LeaderEpoch,
    /// Whether the leader is ready to change the voters and only needs permission.
    pub needs_permit: bool,
    /// Whether the target voter set is committed.
    pub is_done: bool,
    /// Bytes that the new replicas still lack; `None` if this was not measured.
    pub bytes_left: Option<u64>,
    /// Nodes that are down or whose disks are full.
    pub waits_for: Vec<NodeId>,
}

/// Body of [`Kind::GiveWay`](super::Kind::GiveWay).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct GiveWay {
    /// Partitions that the receiver leads instead of their preferred replicas.
    pub partitions: Vec<PartitionId>,
}
