//! Parses Basic credentials and caches the verified ones, because checking a password takes milliseconds.

use core::fmt;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::throttle::REJECTION_DELAY;
use ringmain_client::{Client, ErrorCode};
use ringmain_wire::native::impersonation::{CheckPasswordRequest, CheckPasswordResponse, Hidden};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::callers::octets;
use super::clock::monotonic;
use super::problem::Problem;
use super::server::Sender;
use super::traffic::now;

/// How long a verified password is trusted without another check, unless any password changes.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Maximum number of cached passwords.
const CACHED_MAX: usize = 1_000;
/// Longer names and passwords are rejected.
const BYTES_MAX: usize = 8 * 1024;

/// A client's Basic credentials (RFC 7617).
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BasicCredentials {
    pub(super) user: String,
    pub(super) password: String,
}

impl BasicCredentials {
    /// Returns the credentials in a request's headers, if any.
    ///
    /// # Errors
    /// Returns an error if the header is malformed or repeated.
    pub(super) fn of(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        let Some(value) = values.next() else { return Ok(None) };
        let parsed = value.to_str().ok().filter(|_| values.next().is_none()).and_then(Self::parse);
        parsed.map(Some).ok_or_else(|| {
            refusal("the Authorization header has to be `Basic`, and a name and a password in base64")
        })
    }

    fn parse(value: &str) -> Option<Self> {
        let (scheme, said) = value.trim().split_once(' ')?;
        let said =
            scheme.eq_ignore_ascii_case("basic").then(|| STANDARD.decode(said.trim_start()).ok())??;
        // RFC 7617 leaves the encoding open. Browsers and curl send UTF-8; Python's `requests` sends Latin-1.
        let text = String::from_utf8(said)
            .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
        let (user, password) = text.split_once(':')?;
        Some(Self { user: user.to_owned(), password: password.to_owned() })
    }
}

impl fmt::Debug for BasicCredentials {
    /// Omits the password.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Basic").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Returns the response to a failed authentication.
pub(super) fn refusal(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "login_required", detail)
}

/// The cache of verified passwords, keyed by a digest of user and password.
#[derive(Debug)]
pub(super) struct Passwords {
    impersonation: ImpersonationAuth,
    right: Mutex<BTreeMap<Vec<u8>, CacheSlot>>,
}

/// A cache entry. Concurrent requests with the same password wait for one check.
pub(super) type CacheSlot = Arc<tokio::sync::Mutex<Option<VerifiedPassword>>>;

/// A verified password.
#[derive(Clone, Debug)]
pub(super) struct VerifiedPassword {
    /// The password is not checked again before this time.
    until: Instant,
    /// [`ImpersonationAuth::password_changes`] before the check.
    changes: u64,
    /// Lets the broker confirm cheaply that the password is still valid.
    pub(super) stamp: Hidden,
}

impl Passwords {
    pub(super) fn new(impersonation: ImpersonationAuth) -> Self {
        Self { impersonation, right: Mutex::default() }
    }

    /// Checks a user's password with the broker through `node`; the broker counts failures. The result can be [confirmed](Self::confirm)
    /// later.
    ///
    /// Cached passwords pass the throttle too, or the cache would answer any number of guesses. Only a connection that repeats its last
    /// successful login is exempt.
    ///
    /// # Errors
    /// Returns an error if the password is wrong or cannot be checked now.
    pub(super) async fn check(
        &self,
        node: &Client,
        sender: &Sender,
        login: &BasicCredentials,
    ) -> Result<VerifiedPassword, Problem> {
        let BasicCredentials { user, password } = login;
        if user.len() + password.len() > BYTES_MAX {
            return Err(refusal("the name or the password is too long"));
        }
        let digest = self.impersonation.digest(&[user.as_bytes(), password.as_bytes()]).as_ref().to_vec();
        let last_login = || sender.connection.last_login.lock().unwrap_or_else(PoisonError::into_inner);
        let is_repeat = last_login().take().is_some_and(|last| last == digest);
        let slot = self.find(&digest);
        let mut cached = slot.lock().await;
        let confirming = self.confirm(node, sender.address, (user, password), &mut cached);
        let (checked, delay) = if is_repeat {
            (confirming.await, Duration::ZERO)
        } else {
            self.throttle(sender.address, user, confirming).await
        };
        if cached.is_none() {
            self.lock().remove(&digest);
        }
        drop(cached);
        if checked.is_ok() {
            *last_login() = Some(digest);
        } else if !delay.is_zero() {
            sleep(delay).await;
        }
        checked
    }

    /// Runs a password check if the throttle admits it. Returns the result for the client and the delay before sending it.
    async fn throttle(
        &self,
        address: IpAddr,
        user: &str,
        check: impl Future<Output = Result<VerifiedPassword, Problem>>,
    ) -> (Result<VerifiedPassword, Problem>, Duration) {
        let Some(attempt) = self.impersonation.throttle.admit(monotonic(), user, Some(address)) else {
            let detail = "too many logins have failed, so the password was not checked; try again";
            let problem = Problem::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited", detail);
            return (Err(problem.retry_after(REJECTION_DELAY)), REJECTION_DELAY);
        };
        let checked = check.await;
        let delay = match &checked {
            Ok(_) => {
                attempt.succeed();
                Duration::ZERO
            }
            // The attempt stays charged: a node with stale metadata may return this for a wrong password.
            Err(problem) if problem.is_transient() => Duration::ZERO,
            Err(_) => attempt.fail(),
        };
        (checked, delay)
    }

    /// Verifies a password, or confirms that the one in `cached` is still valid, which needs no password.
    ///
    /// # Errors
    /// Returns an error if the password is wrong or cannot be checked now.
    pub(super) async fn confirm(
        &self,
        node: &Client,
        address: IpAddr,
        (user, password): (&str, &str),
        cached: &mut Option<VerifiedPassword>,
    ) -> Result<VerifiedPassword, Problem> {
        let changes = self.impersonation.password_changes();
        if let Some(right) = cached.as_ref().filter(|right| now() < right.until && right.changes == changes) {
            return Ok(right.clone());
        }
        let wrong = || refusal("the user or the password is wrong");
        let stamp = cached.as_ref().map(|right| right.stamp.clone());
        if password.is_empty() && stamp.is_none() {
            // No user has an empty password.
            return Err(wrong());
        }
        let (user, password) = (user.to_owned(), Hidden(password.as_bytes().to_vec()));
        match node
            .check_password(CheckPasswordRequest { address: octets(address), user, password, stamp })
            .await
        {
            Ok(CheckPasswordResponse { stamp }) => {
                Ok(cached.insert(VerifiedPassword { until: now() + CACHE_TTL, changes, stamp }).clone())
            }
            Err(error) if error.code() == ErrorCode::InvalidRequest => {
                *cached = None;
                Err(wrong())
            }
            Err(error) if error.code() == ErrorCode::Unsupported => {
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "out_of_service", error.to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn find(&self, digest: &[u8]) -> CacheSlot {
        let mut right = self.lock();
        if right.len() >= CACHED_MAX && !right.contains_key(digest) {
            // Keep only the entries that a request is using.
            right.retain(|_, slot| Arc::strong_count(slot) > 1);
        }
        Arc::clone(right.entry(digest.to_vec()).or_default())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, CacheSlot>> {
        self.right.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(values: &[&str]) -> Result<Option<BasicCredentials>, Problem> {
        let headers = values.iter().map(|value| (AUTHORIZATION, value.parse().unwrap()));
        BasicCredentials::of(&headers.collect())
    }

    #[test]
    fn a_name_ends_at_the_first_colon_and_a_password_may_have_more() {
        let ann = BasicCredentials { user: "ann".to_owned(), password: "pen:cil ä".to_owned() };
        let coded = STANDARD.encode("ann:pen:cil ä");
        for scheme in ["Basic ", "basic ", "BASIC  "] {
            assert_eq!(said(&[&format!("{scheme}{coded}")]), Ok(Some(ann.clone())));
        }
        assert_eq!(said(&[]), Ok(None));
        assert!(!format!("{ann:?}").contains("cil"));
    }

    #[test]
    fn credentials_that_are_not_utf_8_are_latin_1() {
        let expected = BasicCredentials { user: "jörg".to_owned(), password: "süß£".to_owned() };
        let encoded = STANDARD.encode(b"j\xf6rg:s\xfc\xdf\xa3");
        assert_eq!(said(&[&format!("Basic {encoded}")]), Ok(Some(expected)));
    }

    #[test]
    fn what_is_no_login_is_refused() {
        let (ann, bob) = (STANDARD.encode("ann:pencil"), STANDARD.encode("bob:pencil"));
        let (ann, bob) = (format!("Basic {ann}"), format!("Basic {bob}"));
        assert!(said(&[&ann, &bob]).is_err(), "a proxy may have looked at the other one");
        for wrong in ["", "Basic", "Basic !", "Bearer YTpi", &format!("Basic {}", STANDARD.encode("ann"))] {
            assert!(said(&[wrong]).is_err(), "{wrong:?}");
        }
    }
}
