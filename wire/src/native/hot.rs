//! Messages that report the partitions causing most of their shard's load, and their most frequent keys.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use crate::ids::{NodeId, PartitionIndex, ShardId};

/// The [limit](Heat::limit) of a partition that gets many records with one key, although its shard keeps up.
pub const HOT_KEY_LIMIT: &str = "key";

bodies! {
    /// Request of [`Api::HotPartitions`](super::frame::Api::HotPartitions).
    pub struct HotRequest {
        /// Whether to report only this node, without querying the others.
        pub this_node_only: bool,
    }
    /// The response to a `HotRequest`.
    pub struct HotResponse {
        /// The shards that responded, ordered by node and shard number.
        pub shards: Vec<ShardHeat>,
        /// Nodes with a shard that did not respond in time, or whose release does not support the request.
        pub unheard: Vec<NodeId>,
    }
    /// The write load of one shard over the last few seconds.
    pub struct ShardHeat {
        /// Its node.
        pub node: NodeId,
        /// Its shard number on that node.
        pub shard: ShardId,
        /// The partitions it leads that account for at least a tenth of its writes, and hot partitions that it forwards to their leaders.
        /// Includes only topics that the client may see.
        pub partitions: Vec<BusyPartition>,
    }
    /// A partition with a large fraction of its shard's write load.
    pub struct BusyPartition {
        /// Name of its topic.
        pub topic: String,
        /// Its index in the topic.
        pub index: PartitionIndex,
        /// How many partitions the topic has.
        pub partitions: u32,
        /// Records per second.
        pub records_per_second: u64,
        /// Batches per second.
        pub batches_per_second: u64,
        /// Bytes of batches per second, after compression.
        pub bytes_per_second: u64,
        /// Its fraction of the shard's writes, in thousandths.
        pub share: u16,
        /// `None` unless the partition is hot.
        pub heat: Option<Heat>,
        /// The keys that cause most of its load, heaviest first. `None` if the client may not read the topic.
        pub keys: Option<Vec<FrequentKey>>,
    }
    /// Describes a partition that receives more than its shard can handle, or very many records with one key.
    pub struct Heat {
        /// The bottleneck: `processor`, `disk` or `copies` (replication); `forwarding` on a node that does not lead the partition;
        /// [`HOT_KEY_LIMIT`].
        pub limit: String,
        /// How long the overload has lasted, in milliseconds.
        pub for_ms: u64,
        /// Whether its producers are throttled to protect other partitions.
        pub is_pushed_back: bool,
    }
    /// A frequent record key, found by sampling.
    pub struct FrequentKey {
        /// The first bytes of the key; `None` for records without a key.
        pub head: Option<Vec<u8>>,
        /// The full length of the key in bytes.
        pub length: u32,
        /// Its fraction of the partition's load, weighted by bytes and batches, in thousandths.
        pub share: u16,
    }
}
