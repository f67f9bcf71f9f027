//! Which partitions take most of the work of their shards, and for which keys.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use crate::ids::{NodeId, PartitionIndex, ShardId};

bodies! {
    /// Request of [`Api::HotPartitions`](super::frame::Api::HotPartitions).
    pub struct HotRequest {
        /// Other nodes are not asked.
        pub this_node_only: bool,
    }
    /// Its answer.
    pub struct HotResponse {
        /// Those that have answered, by node and number.
        pub shards: Vec<ShardHeat>,
        /// Nodes of which a shard has not answered in time, or that run a release which cannot tell.
        pub unheard: Vec<NodeId>,
    }
    /// What one shard has been written in the last seconds.
    pub struct ShardHeat {
        /// Its node.
        pub node: NodeId,
        /// Its number there.
        pub shard: ShardId,
        /// The partitions that it leads and that take a tenth of its writing at least, and hot ones that it sends on to their leaders; as far
        /// as the client may see their topics.
        pub partitions: Vec<BusyPartition>,
    }
    /// One of them.
    pub struct BusyPartition {
        /// Name of its topic.
        pub topic: String,
        /// Its number there.
        pub index: PartitionIndex,
        /// How many partitions the topic has.
        pub partitions: u32,
        /// Records a second.
        pub records_per_second: u64,
        /// Batches a second.
        pub batches_per_second: u64,
        /// Bytes of batches a second, as compressed.
        pub bytes_per_second: u64,
        /// Its part of all that its shard writes, in thousandths.
        pub share: u16,
        /// None where its shard keeps up with it.
        pub heat: Option<Heat>,
        /// The keys with most of its load, the first one first. None for a client that may not read the topic.
        pub keys: Option<Vec<FrequentKey>>,
    }
    /// A partition gets more than its shard can take.
    pub struct Heat {
        /// What does not keep up: `processor`, `disk` or `copies`; `forwarding` at a node that does not lead the partition.
        pub limit: String,
        /// Since when, in milliseconds before now.
        pub for_ms: u64,
        /// Whether its producers are made to wait, so that other partitions need not.
        pub is_pushed_back: bool,
    }
    /// A key of many records, found by sampling.
    pub struct FrequentKey {
        /// Its first bytes; none stands for records without a key.
        pub head: Option<Vec<u8>>,
        /// How many bytes it has.
        pub length: u32,
        /// Its part of the partition's load, by bytes and batches, in thousandths.
        pub share: u16,
    }
}
