//! Finds the coordinator of a group or a transactional ID.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    FindCoordinator => FindCoordinatorRequest<'a>, FindCoordinatorResponse<'a>;

    /// The request.
    pub struct FindCoordinatorRequest<'a> {
        key: &'a str [..=3],
        /// 0: group. 1: transactional id. 2: share group.
        key_type: i8 [1..],
        coordinator_keys: Vec<&'a str> [4..],
    }

    /// The response.
    pub struct FindCoordinatorResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [..=3],
        error_message: Option<Cow<'a, str>> [1..=3],
        node_id: i32 [..=3],
        host: Cow<'a, str> [..=3],
        port: i32 [..=3],
        coordinators: Vec<Coordinator<'a>> [4..],
    }

    /// An element of [`FindCoordinatorResponse::coordinators`].
    pub struct Coordinator<'a> {
        key: Cow<'a, str>,
        node_id: i32,
        host: Cow<'a, str>,
        port: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
