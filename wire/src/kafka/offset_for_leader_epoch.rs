//! Returns the end offset of a leader epoch, so that a consumer can detect log truncation.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    OffsetForLeaderEpoch => OffsetForLeaderEpochRequest<'a>, OffsetForLeaderEpochResponse<'a>;

    /// The request.
    pub struct OffsetForLeaderEpochRequest<'a> {
        /// The ID of the requesting follower; -1 for a consumer, -2 for a tool.
        replica_id: i32 [3.., else -2],
        topics: Vec<OffsetForLeaderTopic<'a>>,
    }

    /// An element of [`OffsetForLeaderEpochRequest::topics`].
    pub struct OffsetForLeaderTopic<'a> {
        topic: &'a str,
        partitions: Vec<OffsetForLeaderPartition>,
    }

    /// An element of [`OffsetForLeaderTopic::partitions`].
    pub struct OffsetForLeaderPartition {
        partition: i32,
        /// The leader epoch that the client knows; -1 if none.
        current_leader_epoch: i32 [.., else -1],
        /// The epoch whose end offset is requested.
        leader_epoch: i32,
    }

    /// The response.
    pub struct OffsetForLeaderEpochResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        topics: Vec<OffsetForLeaderTopicResult<'a>>,
    }

    /// An element of [`OffsetForLeaderEpochResponse::topics`].
    pub struct OffsetForLeaderTopicResult<'a> {
        topic: Cow<'a, str>,
        partitions: Vec<EpochEndOffset>,
    }

    /// An element of [`OffsetForLeaderTopicResult::partitions`].
    pub struct EpochEndOffset {
        error_code: ErrorCode,
        partition: i32,
        /// The largest epoch that does not exceed the requested one; -1 if there is none.
        leader_epoch: i32 [.., else -1],
        /// The end offset of that epoch; -1 if there is none.
        end_offset: i64 [.., else -1],
    }
}
