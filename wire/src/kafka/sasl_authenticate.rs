//! Carries the tokens of a SASL mechanism.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    SaslAuthenticate => SaslAuthenticateRequest<'a>, SaslAuthenticateResponse<'a>;

    /// The request.
    pub struct SaslAuthenticateRequest<'a> {
        auth_bytes: &'a [u8],
    }

    /// The response.
    pub struct SaslAuthenticateResponse<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        auth_bytes: &'a [u8],
        /// After this time the client has to authenticate again; 0 for never.
        session_lifetime_ms: i64 [1..],
    }
}
