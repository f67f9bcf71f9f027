//! Lists ACLs.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};

table! {
    DescribeAcls => DescribeAclsRequest<'a>, DescribeAclsResponse<'a>;

    /// The request.
    pub struct DescribeAclsRequest<'a> {
        resource_type_filter: i8,
        resource_name_filter: Option<&'a str>,
        pattern_type_filter: i8 [.., else 3],
        principal_filter: Option<&'a str>,
        host_filter: Option<&'a str>,
        operation: i8,
        permission_type: i8,
    }

    /// The response.
    pub struct DescribeAclsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        resources: Elements<DescribeAclsResource<'a>>,
    }

    /// An element of [`DescribeAclsResponse::resources`].
    pub struct DescribeAclsResource<'a> {
        /// 2: topic. 3: group. 4: cluster. 5: transactional id. 6: delegation token. 7: user.
        resource_type: i8,
        resource_name: Cow<'a, str>,
        pattern_type: i8 [.., else 3],
        acls: Vec<AclDescription<'a>>,
    }

    /// An element of [`DescribeAclsResource::acls`].
    pub struct AclDescription<'a> {
        principal: Cow<'a, str>,
        host: Cow<'a, str>,
        operation: i8,
        permission_type: i8,
    }
}
