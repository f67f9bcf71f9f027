//! Joins a consumer group, or begins its next generation.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    JoinGroup => JoinGroupRequest<'a>, JoinGroupResponse<'a>;

    /// The request.
    pub struct JoinGroupRequest<'a> {
        group_id: &'a str,
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32 [1.., else -1],
        /// Empty at the first attempt.
        member_id: &'a str,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<&'a str> [5..],
        /// `consumer` for consumer groups; other kinds of clients use other types.
        protocol_type: &'a str,
        /// The protocols that the member supports, in order of preference.
        protocols: Vec<JoinGroupRequestProtocol<'a>>,
        reason: Option<&'a str> [8..],
    }

    /// An element of [`JoinGroupRequest::protocols`].
    pub struct JoinGroupRequestProtocol<'a> {
        name: &'a str,
        metadata: &'a [u8],
    }

    /// The response.
    pub struct JoinGroupResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [2..],
        error_code: ErrorCode,
        generation_id: i32 [.., else -1],
        /// `consumer` for consumer groups; other kinds of clients use other types.
        protocol_type: Option<Cow<'a, str>> [7..],
        protocol_name: Option<Cow<'a, str>> [.., null 7..],
        leader: Cow<'a, str>,
        /// Whether the leader must skip computing a new assignment.
        skip_assignment: bool [9..],
        member_id: Cow<'a, str>,
        /// The group's members; sent only to the leader.
        members: Vec<JoinGroupResponseMember<'a>>,
    }

    /// An element of [`JoinGroupResponse::members`].
    pub struct JoinGroupResponseMember<'a> {
        member_id: Cow<'a, str>,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<Cow<'a, str>> [5..],
        metadata: &'a [u8],
    }
}
