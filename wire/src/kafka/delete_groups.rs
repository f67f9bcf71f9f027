//! Deletes consumer groups.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};

table! {
    DeleteGroups => DeleteGroupsRequest<'a>, DeleteGroupsResponse<'a>;

    /// The request.
    pub struct DeleteGroupsRequest<'a> {
        groups_names: Vec<&'a str>,
    }

    /// The response.
    pub struct DeleteGroupsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        results: Elements<DeletableGroupResult<'a>>,
    }

    /// An element of [`DeleteGroupsResponse::results`].
    pub struct DeletableGroupResult<'a> {
        group_id: Cow<'a, str>,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>> [3..],
    }
}
