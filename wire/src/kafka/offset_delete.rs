//! Deletes committed offsets of a consumer group.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    OffsetDelete => OffsetDeleteRequest<'a>, OffsetDeleteResponse<'a>;

    /// The request.
    pub struct OffsetDeleteRequest<'a> {
        group_id: &'a str,
        topics: Vec<OffsetDeleteRequestTopic<'a>>,
    }

    /// An element of [`OffsetDeleteRequest::topics`].
    pub struct OffsetDeleteRequestTopic<'a> {
        name: &'a str,
        partitions: Vec<OffsetDeleteRequestPartition>,
    }

    /// An element of [`OffsetDeleteRequestTopic::partitions`].
    pub struct OffsetDeleteRequestPartition {
        partition_index: i32,
    }

    /// The response.
    pub struct OffsetDeleteResponse<'a> {
        error_code: ErrorCode,
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        topics: Vec<OffsetDeleteResponseTopic<'a>>,
    }

    /// An element of [`OffsetDeleteResponse::topics`].
    pub struct OffsetDeleteResponseTopic<'a> {
        name: Cow<'a, str>,
        partitions: Vec<OffsetDeleteResponsePartition>,
    }

    /// An element of [`OffsetDeleteResponseTopic::partitions`].
    pub struct OffsetDeleteResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
    }
}
