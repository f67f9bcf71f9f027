//! Verifies the tokens of an OpenID Connect provider: signed JSON Web Tokens (RFC 7519).

mod keys;
pub mod sasl;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use core::fmt;
use core::time::Duration;
use std::sync::{Arc, PoisonError, RwLock};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringmain_wire::ids::TimestampMs;
use serde_json::Value;

use self::keys::Algorithm;
pub use self::keys::KeySet;
use crate::users::{ANONYMOUS, ANY, is_name};

/// How far the provider's clock may differ from this host's, in seconds.
const CLOCK_SKEW: f64 = 30.0;
/// The maximum size of a token. It has to fit into a request before authentication.
const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// The longest session, whatever its token says, so that times stay in range.
const LIFETIME_MAX: Duration = Duration::from_hours(24 * 365);

/// Which tokens are accepted, and what their claims mean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// The required `iss`.
    pub issuer: String,
    /// The required member of `aud`.
    pub audience: String,
    /// The claim with the user's name. Dots separate the names of nested claims.
    pub user_claim: String,
    /// The claim with the user's roles, as a list or a single name.
    pub roles_claim: String,
}

/// The holder of a valid token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    /// The user's name.
    pub user: Arc<str>,
    /// The roles that the token lists.
    pub roles: Arc<[String]>,
    /// The time from which the token is refused.
    pub expires: TimestampMs,
}

impl Identity {
    /// Returns how much longer the token is accepted.
    pub fn lifetime(&self, now: TimestampMs) -> Duration {
        Duration::from_millis(self.expires.get().saturating_sub(now.get()).try_into().unwrap_or(0))
            .min(LIFETIME_MAX)
    }
}

/// Encodes a token's roles, each after a line break. The text is never empty, so it also shows that there is a token.
pub fn encode_roles(roles: &[String]) -> String {
    format!("\n{}", roles.join("\n"))
}

/// Returns the roles that [`encode_roles`] has appended to a line, or `None` if there is only the line.
pub fn decode_roles(text: &str) -> Option<Arc<[String]>> {
    Some(text.split_once('\n')?.1.lines().map(str::to_owned).collect())
}

/// Why a token is refused. The messages reveal no settings, so clients may see them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the messages below describe them")]
pub enum TokenError {
    Malformed,
    Algorithm,
    NoKeyId,
    UnknownKey,
    Signature,
    Issuer,
    Audience,
    NoExpiry,
    Expired,
    NotYetValid,
    NoUser,
    OtherUser,
    Nonce,
}

impl TokenError {
    /// Returns whether the same token may be accepted once the keys have been refreshed.
    pub fn is_transient(self) -> bool {
        self == Self::UnknownKey
    }

    /// Describes the error.
    pub const fn message(self) -> &'static str {
        match self {
            Self::Malformed => "the token is not a signed JSON Web Token of at most 16 KiB",
            Self::Algorithm => "the token is not signed with RS256, PS256 or ES256",
            Self::NoKeyId => "the token does not name its key (kid)",
            Self::UnknownKey => "the token's key (kid) is not among the provider's keys that this node has",
            Self::Signature => "the token's signature is wrong",
            Self::Issuer => "the token's issuer (iss) is not the broker's --oidc-issuer",
            Self::Audience => "the token's audience (aud) lacks the broker's --oidc-audience",
            Self::NoExpiry => "the token has no expiry time (exp)",
            Self::Expired => "the token has expired",
            Self::NotYetValid => "the token is not valid yet (nbf); check the clocks",
            Self::NoUser => "the token has no valid user name in the broker's --oidc-user-claim",
            Self::OtherUser => "the token is for another user than the client claims to be, or was before",
            Self::Nonce => "the token belongs to another login",
        }
    }
}

/// The rules and the provider's current keys, shared by the shards and the gateway of a node.
pub struct TokenVerifier {
    rules: TokenRules,
    keys: RwLock<Arc<KeySet>>,
    request_refresh: Box<dyn Fn() + Send + Sync>,
}

impl TokenVerifier {
    /// Creates a verifier without keys. It calls `request_refresh`, which must not block, for each token that no key verifies.
    pub fn new(rules: TokenRules, request_refresh: impl Fn() + Send + Sync + 'static) -> Self {
        Self { rules, keys: RwLock::default(), request_refresh: Box::new(request_refresh) }
    }

    /// Replaces the keys, and returns whether they have changed.
    pub fn set_keys(&self, keys: KeySet) -> bool {
        let keys = Arc::new(keys);
        let mut current = self.keys.write().unwrap_or_else(PoisonError::into_inner);
        core::mem::replace(&mut *current, Arc::clone(&keys)) != keys
    }

    /// Verifies an access token.
    ///
    /// # Errors
    /// Returns why it is refused.
    pub fn verify(&self, token: &str, now: TimestampMs) -> Result<Identity, TokenError> {
        self.identity_of(&self.signed_claims(token)?, &self.rules.audience, now)
    }

    /// Verifies the ID token of a login that `client_id` began with `nonce`.
    ///
    /// # Errors
    /// Returns why it is refused.
    pub fn verify_id_token(
        &self,
        token: &str,
        client_id: &str,
        nonce: &str,
        now: TimestampMs,
    ) -> Result<Identity, TokenError> {
        let claims = self.signed_claims(token)?;
        if claims["nonce"] != nonce {
            return Err(TokenError::Nonce);
        }
        self.identity_of(&claims, client_id, now)
    }

    /// Returns the claims of a token that the issuer has signed.
    fn signed_claims(&self, token: &str) -> Result<Value, TokenError> {
        let (signed, header, claims, signature) = split(token).ok_or(TokenError::Malformed)?;
        // No extension is understood.
        if header.get("crit").is_some() {
            return Err(TokenError::Malformed);
        }
        let algorithm = header["alg"].as_str().and_then(Algorithm::of).ok_or(TokenError::Algorithm)?;
        // This comes first, because another provider's key would look like one that is yet to be fetched.
        if claims["iss"] != self.rules.issuer {
            return Err(TokenError::Issuer);
        }
        let keys = Arc::clone(&self.keys.read().unwrap_or_else(PoisonError::into_inner));
        let verified = keys.verify(header["kid"].as_str(), algorithm, signed.as_bytes(), &signature);
        // A provider may also replace a key without changing its id.
        if verified.is_err() {
            (self.request_refresh)();
        }
        verified.map(|()| claims)
    }

    fn identity_of(&self, claims: &Value, audience: &str, now: TimestampMs) -> Result<Identity, TokenError> {
        if !strings(&claims["aud"]).any(|name| name == audience) {
            return Err(TokenError::Audience);
        }
        let time = |seconds: f64| TimestampMs((seconds * 1000.0) as i64);
        let expires = time(claims["exp"].as_f64().ok_or(TokenError::NoExpiry)? + CLOCK_SKEW);
        if expires <= now {
            return Err(TokenError::Expired);
        }
        if claims
            .get("nbf")
            .is_some_and(|start| start.as_f64().is_none_or(|start| time(start - CLOCK_SKEW) > now))
        {
            return Err(TokenError::NotYetValid);
        }
        let user = claim(claims, &self.rules.user_claim).as_str();
        let user = user
            .filter(|user| is_name(user) && ![ANY, ANONYMOUS].contains(user))
            .ok_or(TokenError::NoUser)?;
        let roles = strings(claim(claims, &self.rules.roles_claim)).filter(|role| is_name(role));
        Ok(Identity { user: user.into(), roles: roles.map(str::to_owned).collect(), expires })
    }
}

impl fmt::Debug for TokenVerifier {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("TokenVerifier").field("rules", &self.rules).finish_non_exhaustive()
    }
}

/// Returns the signed part of a token, its header, its claims and its signature.
fn split(token: &str) -> Option<(&str, Value, Value, Vec<u8>)> {
    let (signed, signature) = token.rsplit_once('.').filter(|_| token.len() <= TOKEN_BYTES_MAX)?;
    let (header, claims) = signed.split_once('.')?;
    let object = |part| serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object);
    Some((signed, object(header)?, object(claims)?, decode(signature)?))
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// Looks up a claim by its whole name, which may be a URL, or else by a path such as `realm_access.roles`.
fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |parent, name| &parent[name]))
}

/// Iterates over a list of strings, or over a single one.
fn strings(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().map_or(core::slice::from_ref(value), Vec::as_slice).iter().filter_map(Value::as_str)
}
