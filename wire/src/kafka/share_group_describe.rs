//! Describes share groups and their members.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};
use super::consumer_group_describe::Assignment;

table! {
    ShareGroupDescribe => ShareGroupDescribeRequest<'a>, ShareGroupDescribeResponse<'a>;

    /// The request.
    pub struct ShareGroupDescribeRequest<'a> {
        group_ids: Vec<&'a str>,
        include_authorized_operations: bool,
    }

    /// The response.
    pub struct ShareGroupDescribeResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        groups: Elements<DescribedGroup<'a>>,
    }

    /// A share group.
    pub struct DescribedGroup<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        group_id: Cow<'a, str>,
        /// `Stable` or `Empty`.
        group_state: Cow<'a, str>,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: Cow<'a, str>,
        members: Vec<Member<'a>>,
        /// One bit per authorized operation, or `i32::MIN` unless requested.
        authorized_operations: i32 [.., else i32::MIN],
    }

    /// A member of a share group.
    pub struct Member<'a> {
        member_id: Cow<'a, str>,
        rack_id: Option<Cow<'a, str>>,
        member_epoch: i32,
        client_id: Cow<'a, str>,
        client_host: Cow<'a, str>,
        subscribed_topic_names: Vec<Cow<'a, str>>,
        assignment: Assignment<'a>,
    }
}
