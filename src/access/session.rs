//! How far a client is with saying who it is, and for how long that counts.

use core::time::Duration;
use std::sync::Arc;

use ringmain_shard::time::Mono;

use super::login::{Login, Way};
use super::scram::Refusal;

/// Who has logged in logs in again after this time at the earliest, as with Kafka.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How far a client has come.
#[derive(Debug, Default)]
pub struct Admission {
    /// The login that it is at.
    pub login: Login,
    /// Messages of that come without requests around them.
    pub speaks_bare_sasl: bool,
    /// It is served nothing before it has logged in.
    pub is_needed: bool,
    /// What the last login has led to.
    pub session: Option<Session>,
    /// It was refused, and has until then to hear of it.
    pub leaves_at: Option<Mono>,
    /// Rights have changed since its running fetch was authorized, so the response carries no records.
    pub is_fetch_void: bool,
}

impl Admission {
    /// A login went well.
    ///
    /// # Errors
    /// When the client was somebody else before: what it has asked then would be answered to that one.
    pub fn begin(&mut self, session: Session) -> Result<(), Refusal> {
        if self.session.as_ref().is_some_and(|before| before.user != session.user) {
            return Err(Refusal::OtherUser);
        }
        *self = Self { session: Some(session), is_fetch_void: self.is_fetch_void, ..Self::default() };
        Ok(())
    }

    /// Whether its connection may end.
    pub fn may_leave(&self, now: Mono) -> bool {
        self.leaves_at.is_none_or(|leaves_at| leaves_at <= now)
    }

    /// Whether the client may begin a login now: not while it is at one, and again only where it has to.
    pub fn may_begin(&self, now: Mono, way: Way) -> bool {
        let is_due = self.session.as_ref().is_none_or(|session| session.may_renew(now, way));
        is_due && self.login.way().is_none()
    }

    /// Whether it has logged in, and that counts no longer.
    pub fn is_over(&self, now: Mono) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_over(now))
    }
}

/// What is known of a client since its last login.
#[derive(Clone, Debug)]
pub struct Session {
    /// The name of the authenticated user.
    pub user: Arc<str>,
    way: Way,
    since: Mono,
    /// How long it counts; always, without that.
    lifetime: Option<Duration>,
}

impl Session {
    /// Begins now.
    pub const fn new(user: Arc<str>, way: Way, since: Mono, lifetime: Option<Duration>) -> Self {
        Self { user, way, since, lifetime }
    }

    /// Whether its client may log in again now: in the same way, only where that is needed, and not all the time.
    fn may_renew(&self, now: Mono, way: Way) -> bool {
        self.lifetime.is_some() && way == self.way && now.since(self.since) >= AGAIN_AFTER
    }

    /// Whether it counts no longer.
    fn is_over(&self, now: Mono) -> bool {
        self.lifetime.is_some_and(|lifetime| now.since(self.since) >= lifetime)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::scram::Mechanism;

    use super::*;

    #[test]
    fn a_session_is_renewed_by_its_user_within_its_time() {
        let minute = Duration::from_secs(60);
        let of = |user: &str, lifetime| Session::new(user.into(), Way::Plain, Mono(7), lifetime);
        let (limited, endless) = (of("ann", Some(minute)), of("ann", None));
        let at = |seconds| Mono(7) + Duration::from_secs(seconds);
        assert!(!limited.may_renew(at(0), Way::Plain) && limited.may_renew(at(1), Way::Plain));
        assert!(!endless.may_renew(at(1), Way::Plain));
        assert!(!limited.may_renew(at(1), Way::Scram(Mechanism::Sha256)));
        assert_eq!([at(59), at(60)].map(|now| limited.is_over(now)), [false, true]);
        assert!(!endless.is_over(at(1_000_000_000)));
        let mut admission = Admission::default();
        assert_eq!(
            ["ann", "ann", "bob"].map(|user| admission.begin(of(user, None))),
            [Ok(()), Ok(()), Err(Refusal::OtherUser)]
        );
    }
}
