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
        decode_nested(payload)
    }
}

/// The state of the sender's cluster. It follows the [`Instance`] in the payload of [`Hello`](super::Hello), where older releases ignore it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// The cluster has a controller, so it can serve.
    pub has_controller: bool,
}

impl QuorumStatus {
    /// Encodes it as a nested frame.
    pub fn to_payload(self) -> Bytes {
        frame::encode(0, false, 0, 0, &self, 0)
    }

    /// Decodes it from the whole payload of a hello. Returns the default for an older release, which sends none.
    ///
    /// # Errors
    /// When the payload is malformed.
    pub fn from_payload(payload: &[u8]) -> Result<Self, frame::FrameError> {
        let instance_bytes = frame::split(payload, u32::MAX)?.map_or(0, |(_, length)| length);
        decode_nested(&payload[instance_bytes..])
    }
}

fn decode_nested<T: frame::Body + Default>(bytes: &[u8]) -> Result<T, frame::FrameError> {
    if bytes.is_empty() {
        return Ok(T::default());
    }
    let (frame, _) = frame::split(bytes, u32::MAX)?.ok_or(frame::FrameError::Malformed)?;
    frame::decode(frame.body)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_payloads_of_all_releases_are_decoded() {
        let (instance, status) =
            (Instance { id: 7, ..Instance::default() }, QuorumStatus { has_controller: true });
        let decode = |payload: &[u8]| {
            (Instance::from_payload(payload).unwrap(), QuorumStatus::from_payload(payload).unwrap())
        };
        assert_eq!(decode(&[]), Default::default());
        assert_eq!(decode(&instance.to_payload()), (instance.clone(), QuorumStatus::default()));
        let payload = [instance.to_payload(), status.to_payload()].concat();
        assert_eq!(decode(&payload), (instance, status));
        assert!(QuorumStatus::from_payload(&payload[..payload.len() - 1]).is_err());
    }
}
