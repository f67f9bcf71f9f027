//! Commits offsets of a consumer group.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use crate::ids::TopicId;

table! {
    OffsetCommit => OffsetCommitRequest<'a>, OffsetCommitResponse<'a>;

    /// The request.
    pub struct OffsetCommitRequest<'a> {
        group_id: &'a str,
        /// -1 if the group has no members, or for a tool.
        generation_id_or_member_epoch: i32 [.., else -1],
        member_id: &'a str,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<&'a str> [7..],
        /// -1 for the broker's default.
        retention_time_ms: i64 [..=4, else -1],
        topics: Vec<OffsetCommitRequestTopic<'a>>,
    }

    /// An element of [`OffsetCommitRequest::topics`].
    pub struct OffsetCommitRequestTopic<'a> {
        name: &'a str [..=9],
        topic_id: TopicId [10..],
        partitions: Vec<OffsetCommitRequestPartition<'a>>,
    }

    /// An element of [`OffsetCommitRequestTopic::partitions`].
    pub struct OffsetCommitRequestPartition<'a> {
        partition_index: i32,
        /// -1 if there is none.
        committed_offset: i64,
        /// The leader epoch of the last record that was read; -1 if unknown.
        committed_leader_epoch: i32 [6.., else -1],
        /// An arbitrary string supplied by the client.
        committed_metadata: Option<&'a str>,
    }

    /// The response.
    pub struct OffsetCommitResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [3..],
        topics: Vec<OffsetCommitResponseTopic<'a>>,
    }

    /// An element of [`OffsetCommitResponse::topics`].
    pub struct OffsetCommitResponseTopic<'a> {
        name: Cow<'a, str> [..=9],
        topic_id: TopicId [10..],
        partitions: Vec<OffsetCommitResponsePartition>,
    }

    /// An element of [`OffsetCommitResponseTopic::partitions`].
    pub struct OffsetCommitResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
    }
}
