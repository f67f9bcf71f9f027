//! Distributes the assignments computed by the group leader to the members.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    SyncGroup => SyncGroupRequest<'a>, SyncGroupResponse<'a>;

    /// The request.
    pub struct SyncGroupRequest<'a> {
        group_id: &'a str,
        generation_id: i32,
        member_id: &'a str,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<&'a str> [3..],
        /// `consumer` for consumer groups; other kinds of clients use other types.
        protocol_type: Option<&'a str> [5..],
        protocol_name: Option<&'a str> [5..],
        /// Sent only by the leader.
        assignments: Vec<SyncGroupRequestAssignment<'a>>,
    }

    /// An element of [`SyncGroupRequest::assignments`].
    pub struct SyncGroupRequestAssignment<'a> {
        member_id: &'a str,
        assignment: &'a [u8],
    }

    /// The response.
    pub struct SyncGroupResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        /// `consumer` for consumer groups; other kinds of clients use other types.
        protocol_type: Option<Cow<'a, str>> [5..],
        protocol_name: Option<Cow<'a, str>> [5..],
        assignment: &'a [u8],
    }
}
