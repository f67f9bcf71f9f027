//! Describes the producers known to a partition.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DescribeProducers => DescribeProducersRequest<'a>, DescribeProducersResponse<'a>;

    /// The request.
    pub struct DescribeProducersRequest<'a> {
        topics: Vec<TopicRequest<'a>>,
    }

    /// An element of [`DescribeProducersRequest::topics`].
    pub struct TopicRequest<'a> {
        name: &'a str,
        partition_indexes: Vec<i32>,
    }

    /// The response.
    pub struct DescribeProducersResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        topics: Vec<TopicResponse<'a>>,
    }

    /// An element of [`DescribeProducersResponse::topics`].
    pub struct TopicResponse<'a> {
        name: Cow<'a, str>,
        partitions: Vec<PartitionResponse<'a>>,
    }

    /// An element of [`TopicResponse::partitions`].
    pub struct PartitionResponse<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        active_producers: Vec<ProducerState>,
    }

    /// An element of [`PartitionResponse::active_producers`].
    pub struct ProducerState {
        producer_id: i64,
        producer_epoch: i32,
        last_sequence: i32 [.., else -1],
        last_timestamp: i64 [.., else -1],
        coordinator_epoch: i32,
        current_txn_start_offset: i64 [.., else -1],
    }
}
