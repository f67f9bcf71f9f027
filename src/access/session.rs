//! A connection's authentication state and the lifetime of its session.

use core::time::Duration;
use std::sync::Arc;

use ringmain_base::time::Mono;

use super::login::{Login, Way};
use super::scram::Refusal;

/// The minimum time before a client may re-authenticate, as in Kafka.
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The authentication state of a connection.
#[derive(Debug, Default)]
pub struct Admission {
    /// The login in progress.
    pub login: Login,
    /// The login's SASL messages arrive raw, not wrapped in requests.
    pub uses_raw_sasl: bool,
    /// The client must authenticate before it is served.
    pub is_needed: bool,
    /// The session established by the last login.
    pub session: Option<Session>,
    /// The client was rejected and has until this time to receive the response.
    pub close_at: Option<Mono>,
    /// Until when a login waits for its token's key to be fetched.
    pub key_deadline: Option<Mono>,
    /// Rights have changed since its running fetch was authorized, so the response carries no records.
    pub is_fetch_revoked: bool,
}

impl Admission {
    /// Starts a session after a successful login.
    ///
    /// # Errors
    /// Returns an error if the client was a different user before, because responses to that user's requests would go to the new one.
    pub fn begin(&mut self, session: Session) -> Result<(), Refusal> {
        if self.session.as_ref().is_some_and(|before| before.user != session.user) {
            return Err(Refusal::OtherUser);
        }
        *self = Self { session: Some(session), is_fetch_revoked: self.is_fetch_revoked, ..Self::default() };
        Ok(())
    }

    /// Returns whether the connection may be closed.
    pub fn may_close(&self, now: Mono) -> bool {
        self.close_at.is_none_or(|close_at| close_at <= now)
    }

    /// Returns whether the client may begin a login now: none may be in progress, and re-authentication is allowed only if sessions expire.
    pub fn may_begin(&self, now: Mono, way: Way) -> bool {
        let is_due = self.session.as_ref().is_none_or(|session| session.may_reauthenticate(now, way));
        is_due && self.login.way().is_none()
    }

    /// Returns whether the client has a session that has expired.
    pub fn is_over(&self, now: Mono) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_over(now))
    }
}

/// The session established by a client's last login.
#[derive(Clone, Debug)]
pub struct Session {
    /// The name of the authenticated user.
    pub user: Arc<str>,
    way: Way,
    since: Mono,
    /// How long the session is valid. `None` means forever.
    lifetime: Option<Duration>,
}

impl Session {
    /// Creates a session that starts at `since`.
    pub const fn new(user: Arc<str>, way: Way, since: Mono, lifetime: Option<Duration>) -> Self {
        Self { user, way, since, lifetime }
    }

    /// Returns how long the session is valid, or `None` if there is no limit.
    pub const fn lifetime(&self) -> Option<Duration> {
        self.lifetime
    }

    /// Returns whether the client may re-authenticate now: only with the same mechanism, only if the session expires, and not too often
    /// with a password. A token may be replaced just after it was used.
    fn may_reauthenticate(&self, now: Mono, way: Way) -> bool {
        let is_due = way == Way::Token || now.since(self.since) >= REAUTH_INTERVAL_MIN;
        self.lifetime.is_some() && way == self.way && is_due
    }

    /// Returns whether the session has expired.
    fn is_over(&self, now: Mono) -> bool {
        self.lifetime.is_some_and(|lifetime| now.since(self.since) >= lifetime)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::scram::Mechanism;

    use super::*;

    #[test]
    fn a_session_is_renewed_by_its_user_within_its_time() {
        let minute = Duration::from_secs(60);
        let of = |user: &str, lifetime| Session::new(user.into(), Way::Plain, Mono(7), lifetime);
        let (limited, endless) = (of("ann", Some(minute)), of("ann", None));
        let at = |seconds| Mono(7) + Duration::from_secs(seconds);
        assert!(
            !limited.may_reauthenticate(at(0), Way::Plain) && limited.may_reauthenticate(at(1), Way::Plain)
        );
        assert!(!endless.may_reauthenticate(at(1), Way::Plain));
        assert!(!limited.may_reauthenticate(at(1), Way::Scram(Mechanism::Sha256)));
        assert_eq!([at(59), at(60)].map(|now| limited.is_over(now)), [false, true]);
        assert!(!endless.is_over(at(1_000_000_000)));
        let mut admission = Admission::default();
        assert_eq!(
            ["ann", "ann", "bob"].map(|user| admission.begin(of(user, None))),
            [Ok(()), Ok(()), Err(Refusal::OtherUser)]
        );
    }
}
