//! Sets start offsets of an empty share group.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use crate::ids::TopicId;

table! {
    AlterShareGroupOffsets => AlterShareGroupOffsetsRequest<'a>, AlterShareGroupOffsetsResponse<'a>;

    /// The request.
    pub struct AlterShareGroupOffsetsRequest<'a> {
        group_id: &'a str,
        topics: Vec<RequestTopic<'a>>,
    }

    /// A topic of the request.
    pub struct RequestTopic<'a> {
        topic_name: &'a str,
        partitions: Vec<RequestPartition>,
    }

    /// A partition of the request.
    pub struct RequestPartition {
        partition_index: i32,
        start_offset: i64,
    }

    /// The response.
    pub struct AlterShareGroupOffsetsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        responses: Vec<ResponseTopic<'a>>,
    }

    /// A topic of the response.
    pub struct ResponseTopic<'a> {
        topic_name: Cow<'a, str>,
        topic_id: TopicId,
        partitions: Vec<ResponsePartition<'a>>,
    }

    /// A partition of the response.
    pub struct ResponsePartition<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
