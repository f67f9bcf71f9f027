//! Creates ACLs.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    CreateAcls => CreateAclsRequest<'a>, CreateAclsResponse<'a>;

    /// The request.
    pub struct CreateAclsRequest<'a> {
        creations: Vec<AclCreation<'a>>,
    }

    /// An element of [`CreateAclsRequest::creations`].
    pub struct AclCreation<'a> {
        /// 2: topic. 3: group. 4: cluster. 5: transactional id. 6: delegation token. 7: user.
        resource_type: i8,
        resource_name: &'a str,
        resource_pattern_type: i8 [.., else 3],
        principal: &'a str,
        host: &'a str,
        operation: i8,
        permission_type: i8,
    }

    /// The response.
    pub struct CreateAclsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        results: Vec<AclCreationResult<'a>>,
    }

    /// An element of [`CreateAclsResponse::results`].
    pub struct AclCreationResult<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
