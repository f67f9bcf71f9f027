//! Nodes that join a cluster, and partitions that move between them.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, NodeId, PartitionId};

/// Where a node is. Body of [`Kind::Site`](super::Kind::Site), in which a node says so of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Site {
    /// Address or name at which other nodes find it, one with colons in brackets; empty where it does not know.
    pub host: String,
    /// At which its first shard listens for them.
    pub port: u16,
    /// What fails together with it.
    pub rack: Option<String>,
}

/// Body of [`Kind::Apply`](super::Kind::Apply): first and only frame of a connection whose maker wants to be a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Application {
    /// Newest protocol version that the sender speaks.
    pub version_max: u16,
    /// The number that it wants; none leaves that to the cluster.
    pub node: Option<NodeId>,
    /// Names its data directory.
    pub disk: [u8; 16],
    /// Where it is.
    pub site: Site,
}

/// Body of [`Kind::Admitted`](super::Kind::Admitted), which answers that. The connection ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Admission {
    /// The number of the new member.
    pub node: NodeId,
    /// Names the cluster for ever.
    pub cluster: [u8; 16],
    /// The others, with host and port.
    pub members: Vec<(NodeId, String, u16)>,
}

/// Body of [`Kind::DecideLayout`](super::Kind::DecideLayout). The payload is the record of the metadata log that is asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideLayout {
    /// Numbers it among those of the sender, with those of [`Decide`](super::Decide).
    pub request: u64,
}

/// Body of [`Kind::Moves`](super::Kind::Moves): how partitions stand that the sender leads and whose voters are to change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Moves {
    /// Some of them.
    pub reports: Vec<MoveReport>,
}

/// One of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MoveReport {
    /// The partition.
    pub partition: PartitionId,
    /// Which of its moves.
    pub serial: u64,
    /// In which the sender leads.
    pub epoch: LeaderEpoch,
    /// It could change the voters, if it were permitted to.
    pub needs_permit: bool,
    /// It is committed that those vote who are to.
    pub is_done: bool,
    /// Bytes that the new copies lack; none where that was not looked at.
    pub bytes_left: Option<u64>,
    /// Nodes that are gone, or whose disks are full.
    pub waits_for: Vec<NodeId>,
}

/// Body of [`Kind::GiveWay`](super::Kind::GiveWay).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct GiveWay {
    /// Partitions that the receiver leads in place of their first copies.
    pub partitions: Vec<PartitionId>,
}
