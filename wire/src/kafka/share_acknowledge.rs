//! Acknowledges records of a share group.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use super::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use super::share_fetch::FetchTopic;
use crate::ids::TopicId;

table! {
    ShareAcknowledge => ShareAcknowledgeRequest<'a>, ShareAcknowledgeResponse<'a>;

    /// The request.
    pub struct ShareAcknowledgeRequest<'a> {
        group_id: Option<&'a str>,
        member_id: Option<&'a str>,
        /// -1 closes the session.
        share_session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: Vec<FetchTopic>,
    }

    /// The response.
    pub struct ShareAcknowledgeResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        acquisition_lock_timeout_ms: i32 [2..],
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
        current_leader: LeaderIdAndEpoch,
    }
}
