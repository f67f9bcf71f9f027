//! Appends record batches to partitions.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Records, ShortList, table};
use crate::ids::TopicId;

table! {
    Produce => ProduceRequest<'a>, ProduceResponse<'a>;

    /// The request.
    pub struct ProduceRequest<'a> {
        /// None if the producer is not transactional.
        transactional_id: Option<&'a str>,
        /// 0: no response is sent. 1: respond once the leader has the batches. -1: respond once all in-sync replicas have them.
        acks: i16,
        timeout_ms: i32,
        topic_data: ShortList<TopicProduceData<'a>>,
    }

    /// An element of [`ProduceRequest::topic_data`].
    pub struct TopicProduceData<'a> {
        name: &'a str [..=12],
        topic_id: TopicId [13..],
        partition_data: ShortList<PartitionProduceData<'a>>,
    }

    /// An element of [`TopicProduceData::partition_data`].
    pub struct PartitionProduceData<'a> {
        index: i32,
        records: Records<'a>,
    }

    /// The response.
    pub struct ProduceResponse<'a> {
        responses: Vec<TopicProduceResponse<'a>>,
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        /// Endpoints of the leaders that are reported with leadership errors.
        node_endpoints: Vec<NodeEndpoint<'a>> [10.., tag 0],
    }

    /// An element of [`ProduceResponse::responses`].
    pub struct TopicProduceResponse<'a> {
        name: Cow<'a, str> [..=12],
        topic_id: TopicId [13..],
        partition_responses: Vec<PartitionProduceResponse<'a>>,
    }

    /// An element of [`TopicProduceResponse::partition_responses`].
    pub struct PartitionProduceResponse<'a> {
        index: i32,
        error_code: ErrorCode,
        base_offset: i64,
        /// -1 if the batch keeps the producer's timestamps.
        log_append_time_ms: i64 [.., else -1],
        log_start_offset: i64 [5.., else -1],
        /// The records that caused the batch to be rejected.
        record_errors: Vec<BatchIndexAndErrorMessage<'a>> [8..],
        error_message: Option<Cow<'a, str>> [8..],
        /// The current leader, reported with leadership errors.
        current_leader: LeaderIdAndEpoch [10.., tag 0],
    }

    /// An element of [`PartitionProduceResponse::record_errors`].
    pub struct BatchIndexAndErrorMessage<'a> {
        /// Index of the record in its batch.
        batch_index: i32,
        batch_index_error_message: Option<Cow<'a, str>>,
    }

    /// The value of [`PartitionProduceResponse::current_leader`].
    pub struct LeaderIdAndEpoch {
        leader_id: i32 [.., else -1],
        leader_epoch: i32 [.., else -1],
    }

    /// An element of [`ProduceResponse::node_endpoints`].
    pub struct NodeEndpoint<'a> {
        node_id: i32,
        host: Cow<'a, str>,
        port: i32,
        rack: Option<Cow<'a, str>>,
    }
}
