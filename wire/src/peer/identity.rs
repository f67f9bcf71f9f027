//! Identifies the process that runs a node. Node ID, disk ID and generation cannot: copies of a data directory share them.

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize};

use super::Introduction;
use crate::ids::NodeId;
use crate::native::frame;

/// One process of a node. It is the payload of [`Hello`](super::Hello) and [`Welcome`](super::Welcome), which older releases ignore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Instance {
    /// Drawn at random for each start; 0 for a release that sends none.
    pub id: u64,
    /// The host on which it listens for other nodes, in brackets if IPv6; empty if it listens on all addresses.
    pub host: String,
    /// The DNS name that it wants to be known by; empty if it has none.
    pub name: String,
}

impl Instance {
    /// Encodes it as a nested frame, which gives the payload a checksum.
    pub fn to_payload(&self) -> Bytes {
        frame::encode(0, false, 0, 0, self, 0)
    }

    /// Decodes the payload of a greeting. An empty one comes from an older release.
    ///
    /// # Errors
    /// When the payload is malformed.
    pub fn from_payload(payload: &[u8]) -> Result<Self, frame::FrameError> {
        if payload.is_empty() {
            return Ok(Self::default());
        }
        let (frame, _) = frame::split(payload, u32::MAX)?.ok_or(frame::FrameError::Malformed)?;
        frame::decode(frame.body)
    }
}

/// Body of [`Kind::Identify`](super::Kind::Identify): queries which node listens at an address. It is the only request on its connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Identify {
    /// The sender.
    pub node: NodeId,
    /// The sender's cluster.
    pub cluster: Option<[u8; 16]>,
    /// A name at which the sender has reached the receiver before; usually empty.
    pub confirmed_name: String,
}

/// Body of [`Kind::Identity`](super::Kind::Identity), the response to [`Identify`]. The connection ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Identity {
    /// The responding shard.
    pub from: Introduction,
    /// [`Instance::id`] of its process.
    pub instance: u64,
    /// Host and port of the responder and of the nodes that it is connected to. Empty for a sender outside its cluster.
    pub addresses: Vec<(NodeId, String, u16)>,
}
