//! The handshake of a connection between nodes. These bodies never change in any version.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{NodeId, ShardId};

/// The identity of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Introduction {
    /// The cluster's permanent ID; `None` while the node belongs to no cluster.
    pub cluster: Option<[u8; 16]>,
    /// Its node.
    pub node: NodeId,
    /// The permanent ID of the node's data directory. A wiped or replaced disk has a different one.
    pub disk: [u8; 16],
    /// The node's generation, which increases with every restart.
    pub generation: u32,
    /// The shard.
    pub shard: ShardId,
    /// The peer port of each of the node's shards, indexed by shard number; to be used with the host that was dialled.
    pub ports: Vec<u16>,
    /// Human-readable software version of the node.
    pub software: String,
}

/// First frame of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Hello {
    /// Oldest protocol version that the sender speaks.
    pub version_min: u16,
    /// Newest protocol version that the sender speaks.
    pub version_max: u16,
    /// The node that the sender intends to reach.
    pub node: NodeId,
    /// The shard on that node.
    pub shard: ShardId,
    /// The sender's identity.
    pub from: Introduction,
}

/// Response that accepts a [`Hello`]: more frames may follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Welcome {
    /// The negotiated version: the newest that both sides support.
    pub version: u16,
    /// The responder's identity.
    pub from: Introduction,
}

/// Response that rejects a [`Hello`]: the connection is closed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Refusal {
    /// Number of a [`Reason`].
    pub reason: u16,
    /// A human-readable reason, including the values that differ.
    pub message: String,
}

/// The reason a node rejects a connection from another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Reason {
    /// They have no protocol version in common.
    Version = 1,
    /// They belong to different clusters.
    Cluster = 2,
    /// The listener at this address is not the one that the sender intended to reach.
    SomebodyElse = 3,
    /// Another node has the same id.
    SameNode = 4,
    /// The node is not known here.
    UnknownNode = 5,
    /// A later generation of the same node is connected.
    Outdated = 6,
    /// The connection does not prove that the sender is the node it claims to be.
    Unproven = 7,
    /// The node has been decommissioned.
    Dismissed = 8,
    /// The node cannot be admitted now and may retry.
    NotYet = 9,
    /// The process runs on a copy of the data directory of a node that is running.
    Duplicate = 10,
}

impl Reason {
    /// Every reason.
    pub const ALL: &'static [Self] = &[
        Self::Version,
        Self::Cluster,
        Self::SomebodyElse,
        Self::SameNode,
        Self::UnknownNode,
        Self::Outdated,
        Self::Unproven,
        Self::Dismissed,
        Self::NotYet,
        Self::Duplicate,
    ];

    /// Returns the wire encoding.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the reason for a wire number, or `None` for a reason of a newer version.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.number() == number)
    }
}
