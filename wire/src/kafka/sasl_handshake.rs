//! Chooses a SASL mechanism.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    SaslHandshake => SaslHandshakeRequest<'a>, SaslHandshakeResponse<'a>;

    /// The request.
    pub struct SaslHandshakeRequest<'a> {
        mechanism: &'a str,
    }

    /// The response.
    pub struct SaslHandshakeResponse<'a> {
        error_code: ErrorCode,
        mechanisms: Vec<Cow<'a, str>>,
    }
}
