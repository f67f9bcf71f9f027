//! Describes consumer groups and their members.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};

table! {
    DescribeGroups => DescribeGroupsRequest<'a>, DescribeGroupsResponse<'a>;

    /// The request.
    pub struct DescribeGroupsRequest<'a> {
        groups: Vec<&'a str>,
        include_authorized_operations: bool [3..],
    }

    /// The response.
    pub struct DescribeGroupsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32 [1..],
        groups: Elements<DescribedGroup<'a>>,
    }

    /// An element of [`DescribeGroupsResponse::groups`].
    pub struct DescribedGroup<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>> [6..],
        group_id: Cow<'a, str>,
        /// `PreparingRebalance`, `CompletingRebalance`, `Stable`, `Empty` or `Dead`.
        group_state: Cow<'a, str>,
        /// `consumer` for consumer groups; other kinds of clients use groups too.
        protocol_type: Cow<'a, str>,
        protocol_data: Cow<'a, str>,
        members: Vec<DescribedGroupMember<'a>>,
        /// One bit per authorized operation; `i32::MIN` unless requested.
        authorized_operations: i32 [3.., else i32::MIN],
    }

    /// An element of [`DescribedGroup::members`].
    pub struct DescribedGroupMember<'a> {
        member_id: Cow<'a, str>,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<Cow<'a, str>> [4..],
        client_id: Cow<'a, str>,
        client_host: Cow<'a, str>,
        member_metadata: &'a [u8],
        member_assignment: &'a [u8],
    }
}
