//! Identifies the process that runs a node. Node ID, disk ID and generation cannot: copies of a data directory share them.

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize};

use super::Introduction;
use crate::ids::NodeId;
use crate::native::frame;

/// One process of a node. It begins the payload of [`Hello`](super::Hello) and [`Welcome`](super::Welcome).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Instance {
    /// Drawn at random for each start.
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

    /// Decodes it from the whole payload of a greeting.
    ///
    /// # Errors
    /// When the payload is malformed.
    pub fn from_payload(payload: &[u8]) -> Result<Self, frame::FrameError> {
        decode_part(payload, 0)
    }
}

/// The state of the sender's cluster. It follows the [`Instance`] in the payload of a greeting.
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

    /// Decodes it from the whole payload of a hello.
    ///
    /// # Errors
    /// When the payload is malformed.
    pub fn from_payload(payload: &[u8]) -> Result<Self, frame::FrameError> {
        decode_part(payload, 1)
    }
}

/// Whether the sender keeps its cluster's upgrade from becoming final. It follows the [`QuorumStatus`] in the payload of a greeting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct UpgradeHold {
    /// The node runs with `--hold-upgrade`.
    pub is_held: bool,
}

impl UpgradeHold {
    /// Encodes it as a nested frame.
    pub fn to_payload(self) -> Bytes {
        frame::encode(0, false, 0, 0, &self, 0)
    }

    /// Decodes it from the whole payload of a greeting. The previous release sends none.
    ///
    /// # Errors
    /// When the payload is malformed.
    pub fn from_payload(payload: &[u8]) -> Result<Self, frame::FrameError> {
        decode_part(payload, 2)
    }
}

/// Decodes the nested frame at `index`, or returns the default if the payload ends before it.
fn decode_part<T: frame::Body + Default>(mut payload: &[u8], index: usize) -> Result<T, frame::FrameError> {
    let mut position = 0;
    while !payload.is_empty() {
        let (frame, length) = frame::split(payload, u32::MAX)?.ok_or(frame::FrameError::Malformed)?;
        if position == index {
            return frame::decode(frame.body);
        }
        (payload, position) = (&payload[length..], position + 1);
    }
    Ok(T::default())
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
    fn parts_that_a_payload_lacks_have_their_defaults() {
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
        assert_eq!(UpgradeHold::from_payload(&payload), Ok(UpgradeHold::default()));
        let held = UpgradeHold { is_held: true };
        assert_eq!(UpgradeHold::from_payload(&[&payload[..], &held.to_payload()].concat()), Ok(held));
    }
}
