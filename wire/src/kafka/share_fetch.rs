//! Acknowledges records of a share group and acquires others.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Records, table};
use super::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use crate::ids::TopicId;

table! {
    ShareFetch => ShareFetchRequest<'a>, ShareFetchResponse<'a>;

    /// The request.
    pub struct ShareFetchRequest<'a> {
        group_id: Option<&'a str>,
        member_id: Option<&'a str>,
        /// 0 opens the session, -1 closes it.
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 [.., else i32::MAX],
        max_records: i32,
        batch_size: i32,
        /// 0: `max_records` is rounded up to the end of a batch. 1: it is strict.
        share_acquire_mode: i8 [2..],
        is_renew_ack: bool [2..],
        /// The partitions that are new to the session or have acknowledgements.
        topics: Vec<FetchTopic>,
        forgotten_topics_data: Vec<ForgottenTopic>,
    }

    /// A topic of the request.
    pub struct FetchTopic {
        topic_id: TopicId,
        partitions: Vec<FetchPartition>,
    }

    /// A partition of the request.
    pub struct FetchPartition {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }

    /// The acknowledgement of a range of offsets.
    pub struct AcknowledgementBatch {
        first_offset: i64,
        last_offset: i64,
        /// One type for all offsets, or one for each. 0: gap, 1: accept, 2: release, 3: reject, 4: renew.
        acknowledge_types: Vec<i8>,
    }

    /// Partitions to remove from the session.
    pub struct ForgottenTopic {
        topic_id: TopicId,
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct ShareFetchResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<TopicResponse<'a>>,
        /// Endpoints of the leaders that are reported with leadership errors.
        node_endpoints: Vec<NodeEndpoint<'a>>,
    }

    /// A topic of the response.
    pub struct TopicResponse<'a> {
        topic_id: TopicId,
        partitions: Vec<PartitionData<'a>>,
    }

    /// A partition of the response.
    pub struct PartitionData<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        acknowledge_error_code: ErrorCode,
        acknowledge_error_message: Option<Cow<'a, str>>,
        current_leader: LeaderIdAndEpoch,
        records: Records<'a>,
        acquired_records: Vec<AcquiredRecords>,
    }

    /// A range of records that is locked for the member.
    pub struct AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }
}
