//! Lists the groups that a node coordinates.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};

table! {
    ListGroups => ListGroupsRequest<'a>, ListGroupsResponse<'a>;

    /// The request.
    pub struct ListGroupsRequest<'a> {
        /// Empty for all.
        states_filter: Vec<&'a str> [4..],
        /// Empty for all.
        types_filter: Vec<&'a str> [5..],
    }

    /// The response.
    pub struct ListGroupsResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        groups: Elements<ListedGroup<'a>>,
    }

    /// An element of [`ListGroupsResponse::groups`].
    pub struct ListedGroup<'a> {
        group_id: Cow<'a, str>,
        /// `consumer` for consumer groups; other kinds of clients use other types.
        protocol_type: Cow<'a, str>,
        /// `PreparingRebalance`, `CompletingRebalance`, `Stable`, `Empty` or `Dead`.
        group_state: Cow<'a, str> [4..],
        group_type: Cow<'a, str> [5..],
    }
}
