//! Reads the start offsets and the lag of share groups.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};
use crate::ids::TopicId;

table! {
    DescribeShareGroupOffsets => DescribeShareGroupOffsetsRequest<'a>, DescribeShareGroupOffsetsResponse<'a>;

    /// The request.
    pub struct DescribeShareGroupOffsetsRequest<'a> {
        groups: Vec<RequestGroup<'a>>,
    }

    /// A group of the request.
    pub struct RequestGroup<'a> {
        group_id: &'a str,
        /// None for all topics.
        topics: Option<Vec<RequestTopic<'a>>>,
    }

    /// A topic of the request.
    pub struct RequestTopic<'a> {
        topic_name: &'a str,
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct DescribeShareGroupOffsetsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        groups: Elements<ResponseGroup<'a>>,
    }

    /// A group of the response.
    pub struct ResponseGroup<'a> {
        group_id: Cow<'a, str>,
        topics: Vec<ResponseTopic<'a>>,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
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
        /// -1 if the group has none.
        start_offset: i64,
        leader_epoch: i32,
        /// -1 if unknown.
        lag: i64 [1.., else -1],
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        /// The jobs that the group has lost. Only Ringmain has this field, for mirrors; other clients skip it.
        lost: i64 [1.., tag 10000],
    }
}
