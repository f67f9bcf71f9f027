//! Messages for draining a node: moving its leaderships to other nodes before it is stopped.

use rkyv::{Archive, Deserialize, Serialize};

use super::leaders::NodeEndpoints;
use super::messages::bodies;
use crate::ids::{NodeId, PartitionIndex, TopicId};

bodies! {
    /// Request of [`Api::Drain`](super::frame::Api::Drain). Every node responds for the partitions that it leads.
    pub struct DrainRequest {
        /// The node that is to be stopped.
        pub node: NodeId,
        /// Starts or ends the drain, if the receiver is that node. `None` changes nothing.
        pub is_drained: Option<bool>,
    }
    /// The response to a `DrainRequest`.
    pub struct DrainResponse {
        /// The responding node.
        pub node: NodeId,
        /// Whether the responding node is drained.
        pub is_drained: bool,
        /// The members of the cluster.
        pub members: Vec<NodeId>,
        /// The client addresses of the other nodes that are reachable.
        pub endpoints: Vec<NodeEndpoints>,
        /// The partitions that depend on the requested node, as far as the responder leads them. The requested node itself lists all.
        pub partitions: Vec<DrainPartition>,
    }
    /// A partition with a voting replica on the node that is to be stopped.
    pub struct DrainPartition {
        /// Its topic.
        pub topic: TopicId,
        /// Its index in the topic.
        pub index: PartitionIndex,
        /// Its name, for messages.
        pub name: String,
        /// The voters that lack only what is in flight. Empty unless the responder leads the partition.
        pub caught_up: Vec<NodeId>,
        /// How many replicas the partition needs to accept writes: a majority, or `min.insync.replicas` if that is more.
        pub needed: u32,
    }
}
