//! Reads record batches from partitions.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Records, table};
use crate::ids::TopicId;

table! {
    Fetch => FetchRequest<'a>, FetchResponse<'a>;

    /// The request.
    pub struct FetchRequest<'a> {
        cluster_id: Option<&'a str> [12.., tag 0],
        /// The ID of the fetching follower; -1 for a consumer.
        replica_id: i32 [..=14, else -1],
        replica_state: ReplicaState [15.., tag 1],
        /// How long to wait for `min_bytes`.
        max_wait_ms: i32,
        min_bytes: i32,
        /// Size limit of the whole response. The first batch is returned even if it is larger.
        max_bytes: i32 [.., else i32::MAX],
        /// 0: read uncommitted, everything the leader has committed. 1: read committed, which excludes open and aborted transactions.
        isolation_level: i8,
        /// The fetch session ID; 0 to create a session or to fetch without one.
        session_id: i32 [7..],
        /// 0 creates a session; -1 closes it or fetches without one.
        session_epoch: i32 [7.., else -1],
        topics: Vec<FetchTopic<'a>>,
        /// Partitions to remove from the session.
        forgotten_topics_data: Vec<ForgottenTopic<'a>> [7..],
        rack_id: &'a str [11..],
    }

    /// The value of [`FetchRequest::replica_state`].
    pub struct ReplicaState {
        replica_id: i32 [.., else -1],
        replica_epoch: i64 [.., else -1],
    }

    /// An element of [`FetchRequest::topics`].
    pub struct FetchTopic<'a> {
        topic: &'a str [..=12],
        topic_id: TopicId [13..],
        partitions: Vec<FetchPartition>,
    }

    /// An element of [`FetchTopic::partitions`].
    pub struct FetchPartition {
        partition: i32,
        /// The leader epoch that the client knows; -1 if none.
        current_leader_epoch: i32 [9.., else -1],
        fetch_offset: i64,
        /// The leader epoch of the record before `fetch_offset`; -1 if unknown.
        last_fetched_epoch: i32 [12.., else -1],
        /// The follower's log start offset; -1 for consumers.
        log_start_offset: i64 [5.., else -1],
        /// Size limit for this partition. The first batch of the response is returned even if it is larger.
        partition_max_bytes: i32,
        replica_directory_id: [u8; 16] [17.., tag 0],
        /// The follower's high watermark.
        high_watermark: i64 [18.., tag 1, else i64::MAX],
    }

    /// An element of [`FetchRequest::forgotten_topics_data`].
    pub struct ForgottenTopic<'a> {
        topic: &'a str [..=12],
        topic_id: TopicId [13..],
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct FetchResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode [7..],
        session_id: i32 [7..],
        responses: Vec<FetchableTopicResponse<'a>>,
        /// Endpoints of the leaders that are reported with leadership errors.
        node_endpoints: Vec<NodeEndpoint<'a>> [16.., tag 0],
    }

    /// An element of [`FetchResponse::responses`].
    pub struct FetchableTopicResponse<'a> {
        topic: Cow<'a, str> [..=12],
        topic_id: TopicId [13..],
        partitions: Vec<PartitionData<'a>>,
    }

    /// An element of [`FetchableTopicResponse::partitions`].
    pub struct PartitionData<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        high_watermark: i64,
        last_stable_offset: i64 [.., else -1],
        log_start_offset: i64 [5.., else -1],
        /// Where the log diverges from the client's, if `last_fetched_epoch` shows a divergence.
        diverging_epoch: EpochEndOffset [12.., tag 0],
        /// The current leader, reported with leadership errors.
        current_leader: LeaderIdAndEpoch [12.., tag 1],
        /// For followers of the metadata log.
        snapshot_id: SnapshotId [12.., tag 2],
        /// None unless the client reads committed records only.
        aborted_transactions: Option<Vec<AbortedTransaction>>,
        /// The replica to read from instead, in which case no records are returned; -1 for none.
        preferred_read_replica: i32 [11.., else -1],
        records: Records<'a>,
    }

    /// The value of [`PartitionData::diverging_epoch`].
    pub struct EpochEndOffset {
        epoch: i32 [.., else -1],
        /// The end offset of that epoch; -1 if there is none.
        end_offset: i64 [.., else -1],
    }

    /// The value of [`PartitionData::current_leader`].
    pub struct LeaderIdAndEpoch {
        leader_id: i32 [.., else -1],
        leader_epoch: i32 [.., else -1],
    }

    /// The value of [`PartitionData::snapshot_id`].
    pub struct SnapshotId {
        end_offset: i64 [.., else -1],
        epoch: i32 [.., else -1],
    }

    /// An element of [`PartitionData::aborted_transactions`].
    pub struct AbortedTransaction {
        producer_id: i64,
        first_offset: i64,
    }

    /// An element of [`FetchResponse::node_endpoints`].
    pub struct NodeEndpoint<'a> {
        node_id: i32,
        host: Cow<'a, str>,
        port: i32,
        rack: Option<Cow<'a, str>>,
    }
}
