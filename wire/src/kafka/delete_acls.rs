//! Deletes ACLs.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DeleteAcls => DeleteAclsRequest<'a>, DeleteAclsResponse<'a>;

    /// The request.
    pub struct DeleteAclsRequest<'a> {
        filters: Vec<DeleteAclsFilter<'a>>,
    }

    /// An element of [`DeleteAclsRequest::filters`].
    pub struct DeleteAclsFilter<'a> {
        resource_type_filter: i8,
        resource_name_filter: Option<&'a str>,
        pattern_type_filter: i8 [.., else 3],
        principal_filter: Option<&'a str>,
        host_filter: Option<&'a str>,
        operation: i8,
        permission_type: i8,
    }

    /// The response.
    pub struct DeleteAclsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        filter_results: Vec<DeleteAclsFilterResult<'a>>,
    }

    /// An element of [`DeleteAclsResponse::filter_results`].
    pub struct DeleteAclsFilterResult<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        matching_acls: Vec<DeleteAclsMatchingAcl<'a>>,
    }

    /// An element of [`DeleteAclsFilterResult::matching_acls`].
    pub struct DeleteAclsMatchingAcl<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        /// 2: topic. 3: group. 4: cluster. 5: transactional id. 6: delegation token. 7: user.
        resource_type: i8,
        resource_name: Cow<'a, str>,
        pattern_type: i8 [.., else 3],
        principal: Cow<'a, str>,
        host: Cow<'a, str>,
        operation: i8,
        permission_type: i8,
    }
}
