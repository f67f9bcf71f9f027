//! Joins, stays in or leaves a group of the consumer protocol (KIP-848).

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use crate::ids::TopicId;

table! {
    ConsumerGroupHeartbeat => ConsumerGroupHeartbeatRequest<'a>, ConsumerGroupHeartbeatResponse<'a>;

    /// The request.
    pub struct ConsumerGroupHeartbeatRequest<'a> {
        group_id: &'a str,
        member_id: &'a str,
        /// 0 to join, -1 to leave, -2 for a static member that will come back.
        member_epoch: i32,
        instance_id: Option<&'a str>,
        rack_id: Option<&'a str>,
        /// -1 if unchanged.
        rebalance_timeout_ms: i32 [.., else -1],
        /// None if unchanged.
        subscribed_topic_names: Option<Vec<&'a str>>,
        subscribed_topic_regex: Option<&'a str> [1..],
        server_assignor: Option<&'a str>,
        /// The partitions that the member owns; None if unchanged.
        topic_partitions: Option<Vec<TopicPartitions>>,
    }

    /// An element of [`ConsumerGroupHeartbeatRequest::topic_partitions`].
    pub struct TopicPartitions {
        topic_id: TopicId,
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct ConsumerGroupHeartbeatResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        member_id: Option<Cow<'a, str>>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        /// None if unchanged.
        assignment: Option<Assignment>,
    }

    /// The value of [`ConsumerGroupHeartbeatResponse::assignment`].
    pub struct Assignment {
        topic_partitions: Vec<TopicPartitions>,
    }
}
