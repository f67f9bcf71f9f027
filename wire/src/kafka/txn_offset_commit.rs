//! Commits offsets of a consumer group within a transaction.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use crate::ids::TopicId;

table! {
    TxnOffsetCommit => TxnOffsetCommitRequest<'a>, TxnOffsetCommitResponse<'a>;

    /// The request.
    pub struct TxnOffsetCommitRequest<'a> {
        /// The producer's transactional ID.
        transactional_id: &'a str,
        group_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        generation_id: i32 [3.., else -1],
        member_id: &'a str [3..],
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<&'a str> [3..],
        topics: Vec<TxnOffsetCommitRequestTopic<'a>>,
    }

    /// An element of [`TxnOffsetCommitRequest::topics`].
    pub struct TxnOffsetCommitRequestTopic<'a> {
        name: &'a str [..=5],
        topic_id: TopicId [6..],
        partitions: Vec<TxnOffsetCommitRequestPartition<'a>>,
    }

    /// An element of [`TxnOffsetCommitRequestTopic::partitions`].
    pub struct TxnOffsetCommitRequestPartition<'a> {
        partition_index: i32,
        /// -1 if there is none.
        committed_offset: i64,
        /// The leader epoch of the last record that was read; -1 if unknown.
        committed_leader_epoch: i32 [2.., else -1],
        /// An arbitrary string supplied by the client.
        committed_metadata: Option<&'a str>,
    }

    /// The response.
    pub struct TxnOffsetCommitResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        topics: Vec<TxnOffsetCommitResponseTopic<'a>>,
    }

    /// An element of [`TxnOffsetCommitResponse::topics`].
    pub struct TxnOffsetCommitResponseTopic<'a> {
        name: Cow<'a, str> [..=5],
        topic_id: TopicId [6..],
        partitions: Vec<TxnOffsetCommitResponsePartition>,
    }

    /// An element of [`TxnOffsetCommitResponseTopic::partitions`].
    pub struct TxnOffsetCommitResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
    }
}
