//! Console sessions. Browsers send no password with event streams, so a cookie replaces it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_oidc::ConsoleLogin;
use ringmain_wire::scram::Nonces;
use tokio::time::Instant;

use crate::passwords::CacheSlot;

/// The lifetime of a session.
const SESSION_LIFETIME: Duration = Duration::from_hours(12);
/// Maximum number of sessions. Beyond it, the oldest is evicted.
const SESSIONS_MAX: usize = 1_000;
/// Maximum number of sessions per user.
const SESSIONS_PER_USER_MAX: usize = 20;

/// All open console sessions. They are kept only in memory, so a restart ends them.
#[derive(Debug)]
pub(crate) struct Sessions {
    /// The cookie name, which differs for each run: browsers send cookies to all ports of a host, where other nodes may listen.
    cookie: String,
    open: Mutex<SessionTable>,
}

#[derive(Debug)]
struct SessionTable {
    tokens: Nonces,
    /// The number of sessions that have begun.
    count: u64,
    /// Sessions by cookie token.
    sessions: BTreeMap<String, Session>,
}

/// The session of a logged-in user.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) number: u64,
    pub user: Arc<str>,
    pub(crate) proof: Proof,
    until: Instant,
}

/// How the user of a session has authenticated.
#[derive(Clone, Debug)]
pub(crate) enum Proof {
    /// The cached password check, used to detect a password change.
    Password(CacheSlot),
    /// A login at the identity provider, with its lifetime unless it can be renewed.
    Provider(Arc<tokio::sync::Mutex<ConsoleLogin>>, Option<Duration>),
}

impl Sessions {
    pub(crate) fn new(impersonation: &ImpersonationAuth) -> Self {
        let draw = |purpose: &str| {
            let digest = impersonation.digest(&[b"console", purpose.as_bytes()]);
            *digest.as_ref().first_chunk::<32>().expect("a digest of 256 bits")
        };
        let number = u64::from_le_bytes(*draw("cookie").first_chunk().expect("it is longer"));
        let open = SessionTable { tokens: Nonces::new(&draw("tokens")), count: 0, sessions: BTreeMap::new() };
        Self { cookie: format!("ringmain-{number:016x}"), open: Mutex::new(open) }
    }

    /// Starts a session and returns its cookie. With `is_encrypted`, the browser may send it only over TLS.
    pub(crate) fn begin(&self, now: Instant, user: Arc<str>, proof: Proof, is_encrypted: bool) -> String {
        let lifetime = match &proof {
            Proof::Password(_) | Proof::Provider(_, None) => SESSION_LIFETIME,
            Proof::Provider(_, Some(lifetime)) => SESSION_LIFETIME.min(*lifetime),
        };
        let mut open = self.lock();
        open.sessions.retain(|_, session| now < session.until);
        // A user who logs in repeatedly must not evict other users' sessions.
        let own = open.sessions.values().filter(|session| session.user == user);
        let has_many = own.count() >= SESSIONS_PER_USER_MAX;
        if has_many || open.sessions.len() >= SESSIONS_MAX {
            let candidates = open.sessions.iter().filter(|(_, session)| !has_many || session.user == user);
            let oldest = candidates.min_by_key(|(_, session)| session.until);
            if let Some(oldest) = oldest.map(|(token, _)| token.clone()) {
                open.sessions.remove(&oldest);
            }
        }
        open.count += 1;
        let (token, number) = (open.tokens.draw(), open.count);
        open.sessions.insert(token.clone(), Session { number, user, proof, until: now + lifetime });
        self.cookie(&token, lifetime, is_encrypted)
    }

    /// Returns the session for the cookie in these headers, if any.
    pub(crate) fn find(&self, now: Instant, headers: &HeaderMap) -> Option<Session> {
        let open = self.lock();
        let mut sessions = self.tokens(headers).filter_map(|token| open.sessions.get(token));
        sessions.find(|session| now < session.until).cloned()
    }

    /// Ends a session after a logout or a change of credentials. Returns a replacement cookie that expires immediately.
    pub(crate) fn end(&self, headers: &HeaderMap) -> String {
        let mut open = self.lock();
        self.tokens(headers).for_each(|token| drop(open.sessions.remove(token)));
        self.cookie("", Duration::ZERO, false)
    }

    /// Formats the cookie. Without a path, browsers send it to everything under the console's location, even behind a proxy that moves it.
    fn cookie(&self, token: &str, lifetime: Duration, is_encrypted: bool) -> String {
        let (name, seconds) = (&self.cookie, lifetime.as_secs());
        let secure = if is_encrypted { "; Secure" } else { "" };
        format!("{name}={token}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}")
    }

    fn tokens<'a>(&'a self, headers: &'a HeaderMap) -> impl Iterator<Item = &'a str> {
        let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let pairs =
            cookies.flat_map(|cookies| cookies.split(';')).filter_map(|pair| pair.trim().split_once('='));
        pairs.filter(|(name, _)| *name == self.cookie).map(|(_, token)| token)
    }

    fn lock(&self) -> MutexGuard<'_, SessionTable> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::now;

    /// Returns the headers that a browser sends after receiving this cookie.
    fn sent(cookie: &str) -> HeaderMap {
        let pair = cookie.split(';').next().unwrap();
        HeaderMap::from_iter([(COOKIE, format!("other=1; {pair}").parse().unwrap())])
    }

    fn begin(sessions: &Sessions, now: Instant, user: &str) -> HeaderMap {
        sent(&sessions.begin(now, user.into(), Proof::Password(CacheSlot::default()), true))
    }

    #[test]
    fn cookie_is_valid_until_its_session_ends() {
        let (sessions, now) = (Sessions::new(&ImpersonationAuth::new([7; 32])), now());
        let cookie = sessions.begin(now, "ann".into(), Proof::Password(CacheSlot::default()), true);
        assert!(cookie.ends_with("; HttpOnly; SameSite=Strict; Secure"), "{cookie}");
        let (ann, bob) = (sent(&cookie), begin(&sessions, now, "bob"));
        let user = |now, headers| sessions.find(now, headers).map(|session| session.user);
        assert_eq!((user(now, &ann), user(now, &bob)), (Some("ann".into()), Some("bob".into())));
        assert_eq!(user(now + SESSION_LIFETIME, &ann), None);
        assert!(sessions.end(&ann).contains("Max-Age=0"));
        assert_eq!((user(now, &ann), user(now, &bob)), (None, Some("bob".into())));
        assert_eq!(user(now, &HeaderMap::new()), None);
        let other = Sessions::new(&ImpersonationAuth::new([8; 32]));
        assert!(other.find(now, &bob).is_none(), "another node on the same host");
    }

    #[test]
    fn oldest_sessions_are_evicted_at_the_limit() {
        let (sessions, began) = (Sessions::new(&ImpersonationAuth::new([7; 32])), now());
        let first = begin(&sessions, began, "first");
        let second = begin(&sessions, began + Duration::from_secs(1), "second");
        let later = began + Duration::from_secs(2);
        (2..=SESSIONS_MAX).for_each(|number| drop(begin(&sessions, later, &number.to_string())));
        assert!(sessions.find(later, &first).is_none() && sessions.find(later, &second).is_some());
    }

    #[test]
    fn repeated_logins_evict_only_the_same_users_sessions() {
        let (sessions, began) = (Sessions::new(&ImpersonationAuth::new([7; 32])), now());
        let (ann, bob) = (begin(&sessions, began, "ann"), begin(&sessions, began, "bob"));
        let later = began + Duration::from_secs(1);
        (0..SESSIONS_MAX).for_each(|_| drop(begin(&sessions, later, "bob")));
        assert!(sessions.find(later, &ann).is_some() && sessions.find(later, &bob).is_none());
    }
}
