//! Messages that report partition leaders and the client addresses of those nodes.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::{TopicMetadata, bodies};
use crate::ids::{LeaderEpoch, NodeId, ShardId};

bodies! {
    /// Response to [`Api::Leaders`](super::frame::Api::Leaders), whose request is a [`MetadataRequest`](super::messages::MetadataRequest).
    pub struct LeadersResponse {
        /// The cluster's permanent ID.
        pub cluster_id: [u8; 16],
        /// The other nodes whose client addresses are known.
        pub nodes: Vec<NodeEndpoints>,
        /// The topics as [`Api::Metadata`](super::frame::Api::Metadata) returns them. The shards named here belong to the responding node,
        /// which forwards requests for partitions that other nodes lead.
        pub topics: Vec<TopicMetadata>,
        /// The partition leaders, in the order of `topics`.
        pub leaders: Vec<TopicLeaders>,
    }
    /// Where a node listens for clients.
    pub struct NodeEndpoints {
        /// The node's ID.
        pub node: NodeId,
        /// Name or address.
        pub host: String,
        /// The dedicated port of each shard, indexed by shard number.
        pub ports: Vec<u16>,
    }
    /// Leaders of one topic.
    pub struct TopicLeaders {
        /// The leader of each partition, by index; empty if the topic does not exist.
        pub partitions: Vec<PartitionLeader>,
    }
    /// The leader of a partition.
    pub struct PartitionLeader {
        /// The node; [`NO_NODE`](super::cluster::NO_NODE) if none is known for certain.
        pub node: NodeId,
        /// The shard of that node which owns the partition.
        pub shard: ShardId,
        /// The leader's epoch; -1 if it is not known.
        pub epoch: LeaderEpoch,
    }
}
