//! Describes topics and their partitions, one page at a time.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};
use crate::ids::TopicId;

table! {
    DescribeTopicPartitions => DescribeTopicPartitionsRequest<'a>, DescribeTopicPartitionsResponse<'a>;

    /// The request.
    pub struct DescribeTopicPartitionsRequest<'a> {
        topics: Vec<TopicRequest<'a>>,
        /// Maximum number of partitions in the response.
        response_partition_limit: i32 [.., else 2_000],
        /// Where to continue; None starts at the beginning.
        cursor: Option<Cursor<'a>>,
    }

    /// An element of [`DescribeTopicPartitionsRequest::topics`].
    pub struct TopicRequest<'a> {
        name: &'a str,
    }

    /// The value of [`DescribeTopicPartitionsRequest::cursor`].
    pub struct Cursor<'a> {
        topic_name: &'a str,
        partition_index: i32,
    }

    /// The response.
    pub struct DescribeTopicPartitionsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        topics: Elements<DescribeTopicPartitionsResponseTopic<'a>>,
        /// Where to continue; None if this is the last page.
        next_cursor: Option<NextCursor<'a>>,
    }

    /// An element of [`DescribeTopicPartitionsResponse::topics`].
    pub struct DescribeTopicPartitionsResponseTopic<'a> {
        error_code: ErrorCode,
        name: Option<Cow<'a, str>>,
        topic_id: TopicId,
        is_internal: bool,
        partitions: Vec<DescribeTopicPartitionsResponsePartition>,
        /// One bit per authorized operation; `i32::MIN` unless requested.
        topic_authorized_operations: i32 [.., else i32::MIN],
    }

    /// An element of [`DescribeTopicPartitionsResponseTopic::partitions`].
    pub struct DescribeTopicPartitionsResponsePartition {
        error_code: ErrorCode,
        partition_index: i32,
        leader_id: i32,
        leader_epoch: i32 [.., else -1],
        replica_nodes: Vec<i32>,
        /// The in-sync replicas.
        isr_nodes: Vec<i32>,
        /// None if the cluster does not track eligible leader replicas.
        eligible_leader_replicas: Option<Vec<i32>>,
        /// None if the cluster does not track eligible leader replicas.
        last_known_elr: Option<Vec<i32>>,
        offline_replicas: Vec<i32>,
    }

    /// The value of [`DescribeTopicPartitionsResponse::next_cursor`].
    pub struct NextCursor<'a> {
        topic_name: Cow<'a, str>,
        partition_index: i32,
    }
}
