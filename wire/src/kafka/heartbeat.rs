//! Reports that a group member is alive.

use super::ErrorCode;
use super::codec::table;

table! {
    Heartbeat => HeartbeatRequest<'a>, HeartbeatResponse;

    /// The request.
    pub struct HeartbeatRequest<'a> {
        group_id: &'a str,
        generation_id: i32,
        member_id: &'a str,
        /// Identifies a static member, which keeps its membership across restarts.
        group_instance_id: Option<&'a str> [3..],
    }

    /// The response.
    pub struct HeartbeatResponse {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
    }
}
