//! Messages that report what every node of a cluster stores and leads.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use crate::ids::{NodeId, PartitionIndex};

bodies! {
    /// Request of [`Api::ClusterStatus`](super::frame::Api::ClusterStatus).
    pub struct ClusterStatusRequest {
        /// Whether to report the sizes of all partitions, instead of only those that are moving.
        pub all_sizes: bool,
    }

    /// The response to a `ClusterStatusRequest`.
    pub struct ClusterStatusResponse {
        /// The address at which other nodes reach the responding one, if it has one and knows it.
        pub address: Option<String>,
        /// The members, ordered by ID.
        pub nodes: Vec<NodeStatus>,
        /// The number of partitions, including those of internal topics.
        pub partitions: u64,
        /// How many of them have a leader, and a replica that is not in sync.
        pub under_replicated: u64,
        /// How many have no leader that the responding node can reach.
        pub leaderless: u64,
        /// How many have a leader that is reachable but has not reported in time.
        pub unreported: u64,
        /// Leaderless, then under-replicated partitions of the topics that the client may see. The list may be truncated.
        pub unhealthy: Vec<UnhealthyPartition>,
        /// The sizes that leaders have reported.
        pub sizes: Vec<PartitionSizes>,
    }

    /// What a node stores and leads.
    pub struct NodeStatus {
        /// The node's ID.
        pub node: NodeId,
        /// Whether it is drained.
        pub is_drained: bool,
        /// The number of partitions that it leads.
        pub leaders: u64,
        /// The number of replicas that are assigned to it.
        pub replicas: u64,
        /// The size of the batches in its replicas; `None` unless all its shards have reported.
        pub stored_bytes: Option<u64>,
        /// The file system of its data directory, if reported.
        pub disk: Option<DiskUsage>,
    }

    /// The space of a file system in bytes, as `df` shows it: reserved space is neither used nor free.
    pub struct DiskUsage {
        /// The size.
        pub total: u64,
        /// The space in use.
        pub used: u64,
        /// The space available to the node.
        pub free: u64,
    }

    /// A partition that is leaderless or under-replicated.
    pub struct UnhealthyPartition {
        /// Its topic.
        pub topic: String,
        /// Its index.
        pub index: PartitionIndex,
        /// Its leader.
        pub leader: Option<NodeId>,
        /// The nodes with a replica.
        pub replicas: Vec<NodeId>,
        /// Those that are in sync with the leader.
        pub in_sync: Vec<NodeId>,
    }

    /// The sizes of partitions of one topic.
    pub struct PartitionSizes {
        /// The topic.
        pub topic: String,
        /// Each partition with the size of the batches on its leader's disk.
        pub bytes: Vec<(PartitionIndex, u64)>,
    }
}

impl ClusterStatusResponse {
    /// Returns the reported size of a partition. Sizes are ordered by topic and index.
    pub fn size_of(&self, topic: &str, index: PartitionIndex) -> Option<u64> {
        let position = self.sizes.binary_search_by_key(&topic, |sizes| sizes.topic.as_str()).ok()?;
        let bytes = &self.sizes[position].bytes;
        Some(bytes[bytes.binary_search_by_key(&index, |&(index, _)| index).ok()?].1)
    }
}
