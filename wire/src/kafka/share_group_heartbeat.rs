//! Joins, stays in or leaves a share group (KIP-932).

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use super::consumer_group_heartbeat::Assignment;

table! {
    ShareGroupHeartbeat => ShareGroupHeartbeatRequest<'a>, ShareGroupHeartbeatResponse<'a>;

    /// The request.
    pub struct ShareGroupHeartbeatRequest<'a> {
        group_id: &'a str,
        member_id: &'a str,
        /// 0 to join, -1 to leave.
        member_epoch: i32,
        rack_id: Option<&'a str>,
        /// None if unchanged.
        subscribed_topic_names: Option<Vec<&'a str>>,
    }

    /// The response.
    pub struct ShareGroupHeartbeatResponse<'a> {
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
}
