//! Bodies of native requests and responses, version 1.
//!
//! Batch bytes are never part of a body. They follow it as the frame's payload, in the order of the parts, and each part gives its length.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, ShardId, TimestampMs, TopicId,
};

/// Maximum number of batches in one produce request.
pub const PRODUCE_PARTS_MAX: usize = 256;

/// A value of [`ProduceRequest::acks`] that writes nothing. The request fails as a whole if the client may not write to one of its
/// partitions; otherwise the response has no parts.
pub const ACKS_CHECK_ONLY: i8 = i8::MIN;

/// Declares bodies: plain data that is archived with rkyv.
macro_rules! bodies {
    ($($(#[$doc:meta])* pub struct $name:ident { $($(#[$field_doc:meta])* pub $field:ident: $type:ty,)* })*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
            pub struct $name { $($(#[$field_doc])* pub $field: $type,)* }
        )*
    };
}

pub(super) use bodies;

bodies! {
    /// First request of a connection.
    pub struct HelloRequest {
        /// Oldest protocol version that the client speaks.
        pub version_min: u8,
        /// Newest protocol version that the client speaks.
        pub version_max: u8,
        /// Name of the client library or program, for logs.
        pub client_name: String,
        /// Its version.
        pub client_version: String,
    }
    /// Response to [`HelloRequest`].
    pub struct HelloResponse {
        /// The version both sides speak from now on.
        pub version: u8,
        /// The cluster's permanent ID.
        pub cluster_id: [u8; 16],
        /// The responding node.
        pub node: NodeId,
        /// The shard that accepted this connection.
        pub shard: ShardId,
        /// Where each shard of this node listens, by shard number.
        pub shards: Vec<ShardEndpoint>,
        /// Largest frame that this node accepts, header included.
        pub frame_bytes_max: u32,
        /// Software version of the broker.
        pub broker_version: String,
    }
    /// Where a shard listens; to be used with the host that was dialled.
    pub struct ShardEndpoint {
        /// The shard.
        pub shard: ShardId,
        /// The shard's dedicated port.
        pub port: u16,
    }

    /// Requests topics and the owners of their partitions.
    pub struct MetadataRequest {
        /// The topic names to return; `None` requests all.
        pub topics: Option<Vec<String>>,
    }
    /// Response to [`MetadataRequest`].
    pub struct MetadataResponse {
        /// The requested topics, or all topics, ordered by name and without duplicates.
        pub topics: Vec<TopicMetadata>,
    }
    /// One topic, as clients that produce and fetch need it.
    pub struct TopicMetadata {
        /// [`ErrorCode`](super::errors::ErrorCode) number; the rest is empty unless 0.
        pub error: u16,
        /// Its name.
        pub name: String,
        /// Its id.
        pub id: TopicId,
        /// Its partitions by index.
        pub partitions: Vec<PartitionMetadata>,
    }
    /// The owner of a partition.
    pub struct PartitionMetadata {
        /// The partition's index.
        pub index: PartitionIndex,
        /// The node that leads it.
        pub leader: NodeId,
        /// The shard of that node which owns it.
        pub shard: ShardId,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// Whether it was found damaged and refuses appends.
        pub damaged: bool,
    }

    /// A topic setting, under Kafka's own key.
    pub struct ConfigEntry {
        /// Kafka's key, such as `retention.ms`.
        pub key: String,
        /// Its value.
        pub value: String,
    }

    /// Creates a topic. The response, a [`TopicDescription`], is sent once every shard of the node serves the topic.
    pub struct CreateTopicRequest {
        /// Its name: 1 to 249 of `a-z A-Z 0-9 . _ -`.
        pub name: String,
        /// The number of partitions.
        pub partitions: u32,
        /// Replicas per partition, including the leader; 0 selects the cluster's default. 1 also selects the default, because clients that
        /// predate clusters always send it, except with [`Api::CreateTopicWithReplicas`](super::frame::Api::CreateTopicWithReplicas).
        pub replication_factor: u16,
        /// Settings that differ from the defaults.
        pub configs: Vec<ConfigEntry>,
        /// Whether to validate the request without creating the topic.
        pub validate_only: bool,
    }
    /// Lists topics: [`ListTopicsResponse`].
    pub struct ListTopicsRequest {
        /// Whether to include the broker's internal topics.
        pub internal: bool,
    }
    /// Response to [`ListTopicsRequest`].
    pub struct ListTopicsResponse {
        /// The topics, ordered by name.
        pub topics: Vec<TopicSummary>,
    }
    /// An entry in a topic list.
    pub struct TopicSummary {
        /// Its name.
        pub name: String,
        /// Its id.
        pub id: TopicId,
        /// The number of partitions.
        pub partitions: u32,
        /// Replicas per partition.
        pub replication_factor: u16,
    }
    /// Describes one topic: [`TopicDescription`].
    pub struct DescribeTopicRequest {
        /// Its name.
        pub name: String,
    }
    /// A topic with its settings.
    pub struct TopicDescription {
        /// Its name.
        pub name: String,
        /// Its id.
        pub id: TopicId,
        /// Replicas per partition.
        pub replication_factor: u16,
        /// Its partitions by index.
        pub partitions: Vec<PartitionMetadata>,
        /// Settings that differ from the defaults.
        pub configs: Vec<ConfigEntry>,
    }
    /// Changes settings of a topic: [`TopicDescription`].
    pub struct AlterTopicRequest {
        /// Its name.
        pub name: String,
        /// Keys to set.
        pub set: Vec<ConfigEntry>,
        /// Keys to reset to their defaults.
        pub unset: Vec<String>,
    }
    /// Raises the number of partitions: [`TopicDescription`]. Existing records stay where they are.
    pub struct AddPartitionsRequest {
        /// Its name.
        pub name: String,
        /// The new number of partitions, which must exceed the current one.
        pub partitions: u32,
    }
    /// Deletes a topic and its records: [`DeleteTopicResponse`].
    pub struct DeleteTopicRequest {
        /// Its name.
        pub name: String,
    }
    /// Response to [`DeleteTopicRequest`].
    pub struct DeleteTopicResponse {
        /// The ID of the deleted topic.
        pub id: TopicId,
    }

    /// Requests a producer ID: [`InitProducerResponse`].
    pub struct InitProducerRequest {
        /// Reserved for a transactional ID; must be empty in this version.
        pub transactional_id: Option<String>,
    }
    /// Response to [`InitProducerRequest`].
    pub struct InitProducerResponse {
        /// The producer's id.
        pub producer: ProducerId,
        /// Its epoch.
        pub epoch: ProducerEpoch,
    }

    /// Appends the batches in the payload, one per part. The response is a [`ProduceResponse`] unless `acks` is 0.
    pub struct ProduceRequest {
        /// 0: no response. 1: respond once durable on the leader. -1: respond once durable on every in-sync replica. Or
        /// [`ACKS_CHECK_ONLY`].
        pub acks: i8,
        /// How long the response may wait for replicas.
        pub timeout_ms: u32,
        /// One batch each, from 1 to [`PRODUCE_PARTS_MAX`].
        pub parts: Vec<ProducePart>,
    }
    /// One batch for one partition.
    pub struct ProducePart {
        /// The topic.
        pub topic: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The length of its batch in the payload.
        pub length: u32,
    }
    /// Response to [`ProduceRequest`].
    pub struct ProduceResponse {
        /// In the order of the request.
        pub parts: Vec<ProducedPart>,
    }
    /// The result for one batch.
    pub struct ProducedPart {
        /// [`ErrorCode`](super::errors::ErrorCode) number; 0 if the batch is as durable as requested.
        pub error: u16,
        /// Offset of its first record.
        pub base_offset: Offset,
        /// First offset of the partition that is still stored.
        pub log_start: Offset,
        /// The batch had been stored by an earlier attempt; `base_offset` is that attempt's.
        pub duplicate: bool,
        /// Human-readable details of the error.
        pub message: Option<String>,
    }

    /// Reads batches: [`FetchResponse`] and a payload.
    pub struct FetchRequest {
        /// How long to wait for `bytes_min`.
        pub wait_ms_max: u32,
        /// Respond as soon as this many bytes are available, or as many as the broker returns to this connection at once.
        pub bytes_min: u32,
        /// Size limit of the response. At least one whole batch is returned if one is available.
        pub bytes_max: u32,
        /// The partitions to read. If not everything fits, earlier parts take priority, so a client that reads many partitions rotates
        /// their order (KIP-74).
        pub parts: Vec<FetchPart>,
    }
    /// Where to read one partition.
    pub struct FetchPart {
        /// The topic.
        pub topic: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The first offset wanted; the batch that holds it is returned whole.
        pub offset: Offset,
        /// Size limit for this partition.
        pub bytes_max: u32,
        /// The leader epoch known to the client, to read only from that leader; -1 to read whatever this node has.
        pub leader_epoch: LeaderEpoch,
    }
    /// Response to [`FetchRequest`].
    pub struct FetchResponse {
        /// In the order of the request.
        pub parts: Vec<FetchedPart>,
    }
    /// What was read from one partition.
    pub struct FetchedPart {
        /// [`ErrorCode`](super::errors::ErrorCode) number.
        pub error: u16,
        /// Records below this offset are committed; later records are not returned.
        pub high_watermark: Offset,
        /// First offset that is still stored.
        pub log_start: Offset,
        /// The length of its batches in the payload. Batches are always whole.
        pub length: u32,
    }

    /// Finds offsets: [`ListOffsetsResponse`].
    pub struct ListOffsetsRequest {
        /// The lookups; each gets one result.
        pub parts: Vec<ListOffsetsPart>,
    }
    /// What to find in one partition.
    pub struct ListOffsetsPart {
        /// The topic.
        pub topic: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The first record at or after this time; [`TIMESTAMP_END`], [`TIMESTAMP_START`] or [`TIMESTAMP_KNOWN_END`] for the ends.
        pub timestamp: TimestampMs,
    }
    /// Response to [`ListOffsetsRequest`].
    pub struct ListOffsetsResponse {
        /// In the order of the request.
        pub parts: Vec<ListedOffset>,
    }
    /// What was found in one partition.
    pub struct ListedOffset {
        /// [`ErrorCode`](super::errors::ErrorCode) number.
        pub error: u16,
        /// The offset; -1 if no record is at or after the timestamp.
        pub offset: Offset,
        /// That record's timestamp; -1 for the ends or when there is none. But see [`ListedOffset::stored_end`].
        pub timestamp: TimestampMs,
        /// Leader epoch of that offset; -1 when there is none.
        pub leader_epoch: LeaderEpoch,
    }

    /// Requests the memory use and counters of a node's shards. With [`Api::Stages`](super::frame::Api::Stages), requests the latency of
    /// each stage of produce requests instead: [`StagesResponse`].
    pub struct StatsRequest {
        /// The shards to return; `None` requests all.
        pub shards: Option<Vec<ShardId>>,
    }
    /// Response to [`StatsRequest`].
    pub struct StatsResponse {
        /// The cluster's permanent ID.
        pub cluster_id: [u8; 16],
        /// The responding node.
        pub node: NodeId,
        /// Software version of the broker.
        pub broker_version: String,
        /// The requested shards that the node has, ordered by number.
        pub shards: Vec<ShardStats>,
    }
    /// The statistics of one shard.
    pub struct ShardStats {
        /// The shard's number.
        pub shard: ShardId,
        /// Its memory, by owner.
        pub memory: Vec<MemoryUse>,
        /// Its counters; names that end in `_total` count since the start of the node.
        pub counters: Vec<Counter>,
    }
    /// Memory of one owner.
    pub struct MemoryUse {
        /// The component that holds the memory.
        pub owner: String,
        /// The memory in use, in bytes.
        pub bytes: u64,
        /// The limit at which backpressure starts, in bytes; `None` if each of many holders has its own limit.
        pub bytes_max: Option<u64>,
    }
    /// A named counter.
    pub struct Counter {
        /// The name, in lower case and including the unit.
        pub name: String,
        /// The value.
        pub value: u64,
    }

    /// Response to [`Api::TopicSizes`](super::frame::Api::TopicSizes), whose request has no body.
    pub struct TopicSizesResponse {
        /// The topics that have a replica on the responding node.
        pub topics: Vec<TopicSize>,
    }
    /// The disk usage of a topic on a node.
    pub struct TopicSize {
        /// The topic.
        pub id: TopicId,
        /// The size of its batches in all replicas on the node, in bytes.
        pub bytes: u64,
    }

    /// Response to a [`StatsRequest`] sent as [`Api::Stages`](super::frame::Api::Stages).
    pub struct StagesResponse {
        /// The requested shards that the node has, ordered by number.
        pub shards: Vec<ShardStages>,
    }
    /// Latencies of one shard.
    pub struct ShardStages {
        /// The shard's number.
        pub shard: ShardId,
        /// The stages, in the order in which a request passes through them.
        pub stages: Vec<StageLatency>,
    }
    /// The latency histogram of one stage since the node started.
    pub struct StageLatency {
        /// Its name, lower case.
        pub stage: String,
        /// The maximum latency, in nanoseconds.
        pub longest_ns: u64,
        /// The histogram buckets in ascending order; empty buckets are omitted.
        pub buckets: Vec<LatencyBucket>,
    }
    /// A bucket of a latency histogram.
    pub struct LatencyBucket {
        /// The inclusive upper bound, in nanoseconds.
        pub upto_ns: u64,
        /// The number of samples.
        pub count: u64,
    }

    /// Body of a response whose frame carries an error: the whole request failed.
    pub struct ErrorBody {
        /// What was wrong, which input, and what to do about it.
        pub message: String,
    }
}

impl CreateTopicRequest {
    /// Creates a request with the given number of partitions, a replication factor of 1, and the default settings.
    pub fn new(name: impl Into<String>, partitions: u32) -> Self {
        Self { name: name.into(), partitions, replication_factor: 1, ..Self::default() }
    }
}

impl ListedOffset {
    /// Returns the high watermark from a response to [`TIMESTAMP_END`]. If an open transaction makes it differ from the end offset, it is
    /// carried in the otherwise unused `timestamp`, because a body cannot gain a field.
    pub fn stored_end(&self) -> Offset {
        self.offset.max(Offset(self.timestamp.get()))
    }
}

/// In [`ListOffsetsPart::timestamp`]: the end for readers, which is the high watermark unless a transaction is open.
pub const TIMESTAMP_END: TimestampMs = TimestampMs(-1);
/// In [`ListOffsetsPart::timestamp`]: the log start.
pub const TIMESTAMP_START: TimestampMs = TimestampMs(-2);
/// In [`ListOffsetsPart::timestamp`]: the high watermark known to a replica, available even without a leader. More may be committed.
pub const TIMESTAMP_KNOWN_END: TimestampMs = TimestampMs(-3);
