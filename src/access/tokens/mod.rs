//! Verifies the tokens of an OpenID Connect provider: signed JSON Web Tokens (RFC 7519).

mod claims;
mod keys;
pub mod sasl;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::sync::{Arc, PoisonError, RwLock};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringmain_wire::ids::TimestampMs;
use serde_json::Value;

pub use self::claims::{Exceptions, TokenRules};
use self::keys::Algorithm;
pub use self::keys::KeySet;
use crate::users::DENY_ONLY;

/// How far the provider's clock may differ from this host's, in seconds.
const CLOCK_SKEW: f64 = 30.0;
/// The maximum size of a token. It has to fit into a request before authentication.
const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// The longest session, whatever its token says, so that times stay in range.
const LIFETIME_MAX: Duration = Duration::from_hours(24 * 365);

/// The holder of a valid token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    /// The user's name.
    pub user: Arc<str>,
    /// The roles that the token lists. Some may be [for denials only](crate::users::DENY_ONLY).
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
    IdToken,
    EventToken,
    Bound,
    UnverifiedEmail,
    RolesOmitted,
    RolesFormat,
}

/// A refused token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRefusal {
    /// Why it is refused.
    pub error: TokenError,
    /// The user that it names, if the provider has signed it.
    pub user: Option<Arc<str>>,
}

impl From<TokenError> for TokenRefusal {
    fn from(error: TokenError) -> Self {
        Self { error, user: None }
    }
}

impl TokenError {
    /// Returns whether the same token may be accepted once the keys have been refreshed.
    pub fn is_transient(self) -> bool {
        self == Self::UnknownKey
    }

    /// Describes the error.
    pub const fn message(self) -> &'static str {
        match self {
            Self::Malformed => {
                "the token is not a signed JSON Web Token of at most 16 KiB and without critical extensions (crit)"
            }
            Self::Algorithm => "the token is not signed with RS256, PS256 or ES256",
            Self::NoKeyId => "the token does not name its key (kid)",
            Self::UnknownKey => "the token's key (kid) is not among the provider's keys that this node has",
            Self::Signature => "the token's signature is wrong",
            Self::Issuer => "the token's issuer (iss) is not the broker's --oidc-issuer",
            Self::Audience => {
                "the token's audience (aud) lacks the broker's --oidc-audience, or for the console its --oidc-client-id"
            }
            Self::NoExpiry => "the token has no expiry time (exp) that is a number",
            Self::Expired => "the token has expired",
            Self::NotYetValid => {
                "the token is not valid yet (nbf); check the clocks, and that the time is a number"
            }
            Self::NoUser => "the token has no valid user name in the broker's --oidc-user-claim",
            Self::OtherUser => "the token is for another user than the client claims to be, or was before",
            Self::Nonce => "the token belongs to another login",
            Self::IdToken => {
                "the token is an ID token or a refresh token; send an access token, or see the broker's --oidc-accept"
            }
            Self::EventToken => "the token reports a logout or another event; send an access token",
            Self::Bound => {
                "the token is bound to a key (cnf); send a bearer token, or see the broker's --oidc-accept"
            }
            Self::UnverifiedEmail => {
                "the token's user name is an unverified address (email_verified); verify it, or see the broker's --oidc-accept"
            }
            Self::RolesOmitted => {
                "the provider has left the user's roles out of the token; have it send fewer groups, or see the broker's --oidc-accept"
            }
            Self::RolesFormat => {
                "the token has no list of names in the broker's --oidc-roles-claim; that must select the names, as in groups.name"
            }
        }
    }
}

/// The rules and the provider's current keys, shared by the shards and the gateway of a node.
pub struct TokenVerifier {
    rules: TokenRules,
    keys: RwLock<Arc<KeySet>>,
    request_refresh: Box<dyn Fn() + Send + Sync>,
    accepted: AtomicU64,
    refused: AtomicU64,
    /// The tokens that the provider has signed, and that were refused for a reason other than their age.
    mismatched: AtomicU64,
}

impl TokenVerifier {
    /// Creates a verifier without keys. It calls `request_refresh`, which must not block, for each token that no key verifies.
    pub fn new(rules: TokenRules, request_refresh: impl Fn() + Send + Sync + 'static) -> Self {
        let (keys, accepted, refused, mismatched) = Default::default();
        Self { rules, keys, request_refresh: Box::new(request_refresh), accepted, refused, mismatched }
    }

    /// Returns whether any token can be verified.
    pub fn has_keys(&self) -> bool {
        !self.keys.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Returns the node's counters for tokens.
    pub fn counters(&self) -> [(&'static str, u64); 4] {
        [
            ("oidc_keys_missing", u64::from(!self.has_keys())),
            ("tokens_accepted_total", self.accepted.load(Ordering::Relaxed)),
            ("tokens_refused_total", self.refused.load(Ordering::Relaxed)),
            ("tokens_mismatched_total", self.mismatched.load(Ordering::Relaxed)),
        ]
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
    pub fn verify(&self, token: &str, now: TimestampMs) -> Result<Identity, TokenRefusal> {
        self.verify_with(token, now, |header, claims| self.rules.check_access_token(header, claims))
    }

    /// Verifies the ID token of a login that `client_id` began with `nonce`. That of a renewed login need not have one.
    ///
    /// # Errors
    /// Returns why it is refused.
    pub fn verify_id_token(
        &self,
        token: &str,
        client_id: &str,
        nonce: Option<&str>,
        now: TimestampMs,
    ) -> Result<Identity, TokenRefusal> {
        self.verify_with(token, now, |_, claims| {
            if nonce.is_some_and(|nonce| claims["nonce"] != nonce) {
                return Err(TokenError::Nonce);
            }
            let is_party = claims["azp"].as_str().is_none_or(|name| name == client_id);
            (is_party && claims::audiences(claims).any(|name| name == client_id))
                .then_some(())
                .ok_or(TokenError::Audience)
        })
    }

    /// Adds the roles of the access token that came with an ID token, for denials only. Some providers put roles only there.
    ///
    /// # Errors
    /// Returns why the roles in a token of the provider are unknown.
    pub fn add_denials(&self, identity: &mut Identity, access_token: &str) -> Result<(), TokenRefusal> {
        // It comes straight from the provider and only takes rights away, so its signature and issuer do not matter.
        let Some(claims) = access_token.split('.').nth(1).and_then(object) else { return Ok(()) };
        let roles = self.rules.roles(&claims);
        let roles = roles.map_err(|error| TokenRefusal { error, user: Some(Arc::clone(&identity.user)) })?;
        let further = roles.iter().filter(|role| !identity.roles.contains(role));
        let further = further.map(|role| format!("{DENY_ONLY}{}", role.trim_start_matches(DENY_ONLY)));
        let further = further.filter(|role| !identity.roles.contains(role));
        identity.roles = identity.roles.iter().cloned().chain(further).collect();
        // The session's connections present its roles in their handshake, which has a token's size.
        let encoded =
            |role: &String| size_of::<u64>() + if role.len() > size_of::<u64>() { role.len() } else { 0 };
        if identity.roles.iter().map(encoded).sum::<usize>() > TOKEN_BYTES_MAX - 1_024 {
            return Err(TokenRefusal {
                error: TokenError::Malformed,
                user: Some(Arc::clone(&identity.user)),
            });
        }
        Ok(())
    }

    /// Verifies a token whose header and claims `check_purpose` accepts, and counts the result.
    fn verify_with(
        &self,
        token: &str,
        now: TimestampMs,
        check_purpose: impl Fn(&Value, &Value) -> Result<(), TokenError>,
    ) -> Result<Identity, TokenRefusal> {
        let result = self.signed_claims(token).map_err(TokenRefusal::from).and_then(|(header, claims)| {
            let identity = check_purpose(&header, &claims).and_then(|()| self.identity_of(&claims, now));
            identity.map_err(|error| {
                self.mismatched.fetch_add(u64::from(error != TokenError::Expired), Ordering::Relaxed);
                TokenRefusal { error, user: self.rules.find_user(&claims).map(|(_, user)| user.into()) }
            })
        });
        if result.is_ok() { &self.accepted } else { &self.refused }.fetch_add(1, Ordering::Relaxed);
        result
    }

    /// Returns the header and the claims of a token that the issuer has signed.
    fn signed_claims(&self, token: &str) -> Result<(Value, Value), TokenError> {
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
        verified.map(|()| (header, claims))
    }

    fn identity_of(&self, claims: &Value, now: TimestampMs) -> Result<Identity, TokenError> {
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
        Ok(Identity {
            user: self.rules.user(claims)?.into(),
            roles: self.rules.roles(claims)?.into(),
            expires,
        })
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

    Some((signed, object(header)?, object(claims)?, decode(signature)?))
}

fn object(part: &str) -> Option<Value> {
    serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
