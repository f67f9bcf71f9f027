//! Describes the SCRAM credentials of users.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DescribeUserScramCredentials => DescribeUserScramCredentialsRequest<'a>, DescribeUserScramCredentialsResponse<'a>;

    /// The request.
    pub struct DescribeUserScramCredentialsRequest<'a> {
        users: Option<Vec<UserName<'a>>>,
    }

    /// An element of [`DescribeUserScramCredentialsRequest::users`].
    pub struct UserName<'a> {
        name: &'a str,
    }

    /// The response.
    pub struct DescribeUserScramCredentialsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        results: Vec<DescribeUserScramCredentialsResult<'a>>,
    }

    /// An element of [`DescribeUserScramCredentialsResponse::results`].
    pub struct DescribeUserScramCredentialsResult<'a> {
        user: Cow<'a, str>,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        credential_infos: Vec<CredentialInfo>,
    }

    /// An element of [`DescribeUserScramCredentialsResult::credential_infos`].
    pub struct CredentialInfo {
        mechanism: i8,
        iterations: i32,
    }
}
