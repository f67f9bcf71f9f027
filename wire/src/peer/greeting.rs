//! How a connection between nodes begins. These bodies never change, in no version.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{NodeId, ShardId};

/// Who a shard is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Introduction {
    /// Names the cluster for ever; `None` while its node belongs to none.
    pub cluster: Option<[u8; 16]>,
    /// Its node.
    pub node: NodeId,
    /// Names the node's data directory for its whole life: a wiped or replaced disk has another.
    pub disk: [u8; 16],
    /// The node's start, which rises with every one of them.
    pub generation: u32,
    /// The shard.
    pub shard: ShardId,
    /// Where each shard of the node listens for other nodes, by shard number; to be used with the host that is dialled. There
    /// are as many as the node has shards.
    pub ports: Vec<u16>,
    /// Software version of the node, for people.
    pub software: String,
}

/// First frame of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Hello {
    /// Oldest protocol version that the sender speaks.
    pub version_min: u16,
    /// Newest protocol version that the sender speaks.
    pub version_max: u16,
    /// The node that it means to reach.
    pub node: NodeId,
    /// The shard of it.
    pub shard: ShardId,
    /// Who it is.
    pub from: Introduction,
}

/// Answer to [`Hello`]: more frames may follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Welcome {
    /// The version that is spoken from now on: the newest that both know.
    pub version: u16,
    /// Who answers.
    pub from: Introduction,
}

/// Answer to [`Hello`]: the connection ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Refusal {
    /// Number of a [`Reason`].
    pub reason: u16,
    /// The same for people, with what differs.
    pub message: String,
}

/// Why a node does not talk to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Reason {
    /// They have no protocol version in common.
    Version = 1,
    /// They belong to two clusters.
    Cluster = 2,
    /// Somebody else listens where the node was looked for.
    SomebodyElse = 3,
    /// Another node has the same id.
    SameNode = 4,
    /// The node is not known here.
    Stranger = 5,
    /// A later start of the same node is connected.
    Outdated = 6,
    /// Its connection does not prove that it is the node which it says.
    Unproven = 7,
    /// The node has been decommissioned.
    Dismissed = 8,
    /// It cannot be let in now, and may ask again.
    NotYet = 9,
    /// The process runs on a copy of the data directory of a node that is running.
    Duplicate = 10,
}

impl Reason {
    /// All of them.
    pub const ALL: &'static [Self] = &[
        Self::Version,
        Self::Cluster,
        Self::SomebodyElse,
        Self::SameNode,
        Self::Stranger,
        Self::Outdated,
        Self::Unproven,
        Self::Dismissed,
        Self::NotYet,
        Self::Duplicate,
    ];

    /// The wire form.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The reason behind a wire number; `None` for one of a newer version.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.number() == number)
    }
}
