//! The message with which nodes form a cluster and learn which cluster they belong to.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::NodeId;

/// Body of [`Kind::Membership`](super::Kind::Membership): a node's cluster membership state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MembershipStatus {
    /// The ID of its cluster; `None` if it has never had a peer.
    pub cluster: Option<[u8; 16]>,
    /// All nodes that it was given, including itself, in order.
    pub nodes: Vec<NodeId>,
    /// Distinguishes its data directory from earlier ones of the same node.
    pub copy: u64,
    /// Whether it has topics.
    pub has_data: bool,
}
