//! Changes SCRAM credentials of users.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    AlterUserScramCredentials => AlterUserScramCredentialsRequest<'a>, AlterUserScramCredentialsResponse<'a>;

    /// The request.
    pub struct AlterUserScramCredentialsRequest<'a> {
        deletions: Vec<ScramCredentialDeletion<'a>>,
        upsertions: Vec<ScramCredentialUpsertion<'a>>,
    }

    /// An element of [`AlterUserScramCredentialsRequest::deletions`].
    pub struct ScramCredentialDeletion<'a> {
        name: &'a str,
        mechanism: i8,
    }

    /// An element of [`AlterUserScramCredentialsRequest::upsertions`].
    pub struct ScramCredentialUpsertion<'a> {
        name: &'a str,
        mechanism: i8,
        iterations: i32,
        salt: &'a [u8],
        salted_password: &'a [u8],
    }

    /// The response.
    pub struct AlterUserScramCredentialsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        results: Vec<AlterUserScramCredentialsResult<'a>>,
    }

    /// An element of [`AlterUserScramCredentialsResponse::results`].
    pub struct AlterUserScramCredentialsResult<'a> {
        user: Cow<'a, str>,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
