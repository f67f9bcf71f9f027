//! Looks up offsets by timestamp, and the earliest and latest offsets.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    ListOffsets => ListOffsetsRequest<'a>, ListOffsetsResponse<'a>;

    /// The request.
    pub struct ListOffsetsRequest<'a> {
        replica_id: i32,
        /// 0: read uncommitted, everything the leader has committed. 1: read committed, which excludes open and aborted transactions.
        isolation_level: i8 [2..],
        topics: Vec<ListOffsetsTopic<'a>>,
        timeout_ms: i32 [10..],
    }

    /// An element of [`ListOffsetsRequest::topics`].
    pub struct ListOffsetsTopic<'a> {
        name: &'a str,
        partitions: Vec<ListOffsetsPartition>,
    }

    /// An element of [`ListOffsetsTopic::partitions`].
    pub struct ListOffsetsPartition {
        partition_index: i32,
        /// The leader epoch that the client knows; -1 if none.
        current_leader_epoch: i32 [4.., else -1],
        /// Milliseconds since 1970, or -1: latest; -2: earliest; -3: largest timestamp; -4: earliest on this node; -5:
        /// latest in remote storage; -6: earliest that is not in remote storage yet.
        timestamp: i64,
    }

    /// The response.
    pub struct ListOffsetsResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [2..],
        topics: Vec<ListOffsetsTopicResponse<'a>>,
    }

    /// An element of [`ListOffsetsResponse::topics`].
    pub struct ListOffsetsTopicResponse<'a> {
        name: Cow<'a, str>,
        partitions: Vec<ListOffsetsPartitionResponse>,
    }

    /// An element of [`ListOffsetsTopicResponse::partitions`].
    pub struct ListOffsetsPartitionResponse {
        partition_index: i32,
        error_code: ErrorCode,
        /// -1 if there is none.
        timestamp: i64 [.., else -1],
        /// -1 if there is none.
        offset: i64 [.., else -1],
        leader_epoch: i32 [4.., else -1],
    }
}
