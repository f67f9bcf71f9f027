//! Leaves a consumer group.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    LeaveGroup => LeaveGroupRequest<'a>, LeaveGroupResponse<'a>;

    /// The request.
    pub struct LeaveGroupRequest<'a> {
        group_id: &'a str,
        member_id: &'a str [..=2],
        members: Vec<MemberIdentity<'a>> [3..],
    }

    /// An element of [`LeaveGroupRequest::members`].
    pub struct MemberIdentity<'a> {
        member_id: &'a str,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<&'a str>,
        reason: Option<&'a str> [5..],
    }

    /// The response.
    pub struct LeaveGroupResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        members: Vec<MemberResponse<'a>> [3..],
    }

    /// An element of [`LeaveGroupResponse::members`].
    pub struct MemberResponse<'a> {
        member_id: Cow<'a, str>,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<Cow<'a, str>>,
        error_code: ErrorCode,
    }
}
