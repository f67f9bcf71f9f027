//! Describes groups of the consumer protocol (KIP-848).

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};
use crate::ids::TopicId;

table! {
    ConsumerGroupDescribe => ConsumerGroupDescribeRequest<'a>, ConsumerGroupDescribeResponse<'a>;

    /// The request.
    pub struct ConsumerGroupDescribeRequest<'a> {
        group_ids: Vec<&'a str>,
        include_authorized_operations: bool,
    }

    /// The response.
    pub struct ConsumerGroupDescribeResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        groups: Elements<DescribedGroup<'a>>,
    }

    /// An element of [`ConsumerGroupDescribeResponse::groups`].
    pub struct DescribedGroup<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        group_id: Cow<'a, str>,
        /// `PreparingRebalance`, `CompletingRebalance`, `Stable`, `Empty` or `Dead`.
        group_state: Cow<'a, str>,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: Cow<'a, str>,
        members: Vec<Member<'a>>,
        /// One bit per authorized operation; `i32::MIN` unless requested.
        authorized_operations: i32 [.., else i32::MIN],
    }

    /// An element of [`DescribedGroup::members`].
    pub struct Member<'a> {
        member_id: Cow<'a, str>,
        instance_id: Option<Cow<'a, str>>,
        rack_id: Option<Cow<'a, str>>,
        member_epoch: i32,
        client_id: Cow<'a, str>,
        client_host: Cow<'a, str>,
        /// The topics that the member subscribes to.
        subscribed_topic_names: Vec<Cow<'a, str>>,
        subscribed_topic_regex: Option<Cow<'a, str>>,
        assignment: Assignment<'a>,
        target_assignment: Assignment<'a>,
        /// -1: unknown. 0: classic member. 1: consumer member.
        member_type: i8 [1.., else -1],
    }

    /// The value of [`Member::assignment`].
    pub struct Assignment<'a> {
        topic_partitions: Vec<TopicPartitions<'a>>,
    }

    /// An element of [`Assignment::topic_partitions`].
    pub struct TopicPartitions<'a> {
        topic_id: TopicId,
        topic_name: Cow<'a, str>,
        partitions: Vec<i32>,
    }
}
