//! The client's message of SASL OAUTHBEARER (RFC 7628).

use super::{Identity, TokenError, TokenRefusal, TokenVerifier};
use ringmain_wire::ids::TimestampMs;

/// The challenge that announces a refusal. The client acknowledges it, and is then refused.
pub const REFUSAL: &str = r#"{"status":"invalid_token"}"#;

/// Verifies the token in a message such as `n,a=ann,^Aauth=Bearer TOKEN^A^A`. Extensions are ignored.
///
/// # Errors
/// Returns why the client is refused.
pub fn authenticate(
    verifier: &TokenVerifier,
    message: &[u8],
    now: TimestampMs,
) -> Result<Identity, TokenRefusal> {
    let (authorization_id, token) = parse(message).ok_or(TokenError::Malformed)?;
    let identity = verifier.verify(token, now)?;
    if !authorization_id.is_empty() && *authorization_id != *identity.user {
        return Err(TokenRefusal { error: TokenError::OtherUser, user: Some(identity.user) });
    }
    Ok(identity)
}

fn parse(message: &[u8]) -> Option<(String, &str)> {
    let mut fields = str::from_utf8(message).ok()?.strip_suffix("\x01\x01")?.split('\x01');
    let header = fields.next()?;
    let name = header.strip_prefix("n,").or_else(|| header.strip_prefix("y,"))?.strip_suffix(',')?;
    let name = if name.is_empty() { name } else { name.strip_prefix("a=")? };
    let token = bearer(fields.find_map(|field| field.strip_prefix("auth="))?)?;
    Some((name.replace("=2C", ",").replace("=3D", "="), token))
}

/// Returns the token of credentials such as `Bearer TOKEN` (RFC 6750).
pub fn bearer(credentials: &str) -> Option<&str> {
    let (scheme, token) = credentials.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim_start())
}
