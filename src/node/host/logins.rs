//! Authenticates the client connections of a shard.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use ringmain_access::failure_log::{FailureLog, Source};
use ringmain_access::login::{Demand, Login, Logins, PasswordCheck, Step, Way};
use ringmain_access::scram::Refusal;
use ringmain_access::session::Session;
use ringmain_access::throttle::REJECTION_DELAY;
use ringmain_scheduling::timers::{Task, Timers};
use ringmain_shard::computation::{Computation, ComputationError, ComputationToken, Outcome};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::native::impersonation::Hidden;
use ringmain_wire::native::messages::Counter;

use super::ShardHost;
use super::connection::{Connection, Phase, Protocol, ResponseKey};
use super::connection_limiter::ConnectionLimiter;
use super::mail::Mail;
use super::reply::{Reply, ResponseContext};
use super::requester::Requester;
use crate::host::components::{AccessControl, Clients};
use crate::host::reply::Response;
use crate::host::views::{Authorizer, RequestContext};

/// The time within which a client must log in, if it has to.
const CLIENT_LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a rejected client's connection stays open so that it can read the rejection.
const REJECTION_LINGER: Duration = Duration::from_millis(100);
/// How often a login checks whether the key of its token has been fetched.
const KEY_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of connections waiting to log in. Beyond it, the oldest is closed.
const UNAUTHENTICATED_MAX: usize = 4_096;

/// The authentication state of one shard.
#[derive(Debug, Default)]
pub struct LoginManager {
    timers: Timers,
    /// How clients authenticate.
    pub logins: Logins,
    /// Enforces the connection limits.
    pub seating: ConnectionLimiter,
    /// Connections that have to log in, with their deadlines.
    awaiting_login: VecDeque<(Mono, ConnectionId)>,
    /// Connections whose clients were rejected, with the times at which they are closed.
    rejected: VecDeque<(Mono, ConnectionId)>,
    /// Connections whose logins wait for a token's key, with the times at which they are resumed.
    awaiting_keys: VecDeque<(Mono, ConnectionId)>,
    /// Connections whose failed login is not reported yet, keyed by when it will be. Each has an empty response reserved ahead of the
    /// rejection, which holds it back.
    delayed: SortedMap<(Mono, ConnectionId), ResponseKey>,
    /// Password checks in progress, by check number.
    checks: SortedMap<u64, Check>,
    checks_begun: u64,
    failed: u64,
    failure_log: FailureLog,
}

/// A password that is being checked.
#[derive(Debug)]
struct Check {
    /// The client that presented the password.
    from: Requester,
    reply: Reply,
    origin: Origin,
}

/// The origin of a password to be checked.
#[derive(Debug)]
enum Origin {
    /// From a client that logs in on its own connection. The key is that of the empty response that can delay a refusal.
    Client(ResponseKey),
    /// From the gateway, which has already throttled its caller's login.
    Gateway(Login),
}

impl LoginManager {
    pub(crate) fn new(timers: Timers) -> Self {
        Self { timers, ..Self::default() }
    }

    /// Returns whether a new client lacks a certificate and cannot log in instead. The handshake admits it if the cluster may have logins.
    pub(crate) fn turns_away(&self, client: &Requester) -> bool {
        let Logins { demand, certificates, is_bypassed, .. } = &self.logins;
        let lacks_certificate =
            certificates.is_some() && client.is_encrypted() && client.certificate().is_none();
        lacks_certificate && *demand == Demand::Off && !is_bypassed
    }

    /// Identifies a new client by its certificate and returns whether it has to log in. If certificates are requested, a client without one
    /// may log in instead.
    pub(crate) fn identify_client(&mut self, now: Mono, client: &mut Requester) -> bool {
        let Logins { demand, certificates, .. } = &self.logins;
        if *demand == Demand::Off {
            return false;
        }
        client.user =
            certificates.as_ref().zip(client.certificate()).and_then(|(rules, shown)| rules.user_of(shown));
        let is_needed = *demand == Demand::Required || client.is_encrypted() && certificates.is_some();
        let is_unauthenticated = is_needed && client.user.is_none();
        if is_unauthenticated {
            self.awaiting_login.push_back((now + CLIENT_LOGIN_TIMEOUT, client.connection));
            self.timers.wake(Task::Logins);
        }
        is_unauthenticated
    }

    /// Returns the next deadline, such as a login timeout or the close of a rejected connection.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let fronts = [self.awaiting_login.front(), self.rejected.front()];
        let fronts = fronts.into_iter().chain([self.delayed.keys().next()]).flatten().map(|(due, _)| *due);
        fronts.chain(self.seating.deadline()).chain(self.failure_log.deadline()).min()
    }

    /// Schedules another attempt at a login whose token has an unknown key.
    pub(super) fn retry_later(&mut self, now: Mono, id: ConnectionId) {
        self.awaiting_keys.push_back((now + KEY_CHECK_INTERVAL, id));
        self.timers.schedule(Task::TokenKeys, now + KEY_CHECK_INTERVAL);
    }

    /// Returns when the next of those attempts is due.
    pub(crate) fn next_retry(&self) -> Option<Mono> {
        self.awaiting_keys.front().map(|&(due, _)| due)
    }

    /// Takes the connections whose next attempt is due.
    pub(crate) fn due_retries(&mut self, now: Mono) -> impl Iterator<Item = ConnectionId> {
        core::iter::from_fn(move || self.awaiting_keys.pop_front_if(|(due, _)| *due <= now).map(|(_, id)| id))
    }

    /// Passes the result of a password check through the throttle. Returns the result to send to the client, and after what delay.
    fn throttle<T>(
        &mut self,
        now: Mono,
        from: &Requester,
        (way, user): (Way, &str),
        result: Result<T, Refusal>,
    ) -> (Result<T, Refusal>, Duration) {
        let Some(attempt) = self.logins.throttle.admit(now, user, from.address()) else {
            return self.reject(now, from, (way, user));
        };
        match result {
            Ok(_) => attempt.succeed(),
            Err(Refusal::WrongProof) => return (result, attempt.fail()),
            Err(_) => attempt.refund(),
        }
        (result, Duration::ZERO)
    }

    /// Rejects a login that the throttle does not admit: the client is to retry later, and learns nothing about its password.
    fn reject<T>(
        &mut self,
        now: Mono,
        from: &Requester,
        (way, user): (Way, &str),
    ) -> (Result<T, Refusal>, Duration) {
        let why = "too many earlier logins have failed, so the password was not checked";
        self.log_failure(now, from, (Some(way), Some(user)), why);
        (Err(Refusal::NotNow), REJECTION_DELAY)
    }

    pub(super) fn log_failure(
        &mut self,
        now: Mono,
        from: &Requester,
        (way, user): (Option<Way>, Option<&str>),
        why: &str,
    ) {
        self.failed += 1;
        self.timers.wake(Task::Logins);
        let reason = if way == Some(Way::Token) { why } else { "" };
        if let Some(source) = self.failure_log.handle_token_failure(now, from.address(), user, reason) {
            let (user, client) = user_and_address(&source);
            let way = way.map_or("-", Way::name);
            tracing::warn!(target: "ringmain::audit", user, %client, way, "a login has failed: {why}");
        }
    }

    /// Logs a refusal, unless the client is only asked to retry.
    fn log_refusal(
        &mut self,
        now: Mono,
        from: &Requester,
        login: (Option<Way>, Option<&str>),
        refusal: Refusal,
    ) {
        if refusal != Refusal::NotNow {
            self.log_failure(now, from, login, message(refusal));
        }
    }

    fn log_repeats(&mut self, now: Mono) {
        for (source, repeats) in self.failure_log.poll_repeats(now) {
            let (user, client) = user_and_address(&source);
            tracing::warn!(target: "ringmain::audit", user, %client, repeats, "more logins have failed");
        }
    }

    fn begin_check(&mut self, pending: Check, check: PasswordCheck, effects: &mut Effects<Mail>) {
        self.checks_begun += 1;
        self.checks.insert(self.checks_begun, pending);
        effects.push(Effect::Compute {
            token: ComputationToken::Other(self.checks_begun),
            computation: Computation::new(move || check.carry_out()),
        });
    }

    /// Returns the number of failed logins since startup.
    pub fn failed(&self) -> u64 {
        self.failed
    }
}

impl ShardHost {
    /// Sets how clients authenticate.
    #[must_use]
    pub fn with_logins(mut self, logins: Logins) -> Self {
        self.access.login_manager.logins = logins;
        self.begin_auth();
        self
    }

    /// Returns counters for the clients that have yet to log in, and their limit. Empty if authentication is off.
    pub(crate) fn login_counters(&self) -> impl Iterator<Item = Counter> {
        let has_logins = self.access.login_manager.logins.demand != Demand::Off;
        let is_unauthenticated = |connection: &&Connection| connection.phase() == Phase::LoggingIn;
        let unauthenticated = self.clients.connections.values().filter(is_unauthenticated).count() as u64;
        let counters = [
            ("connections_logging_in", unauthenticated),
            ("connections_logging_in_max", UNAUTHENTICATED_MAX as u64),
        ];
        let tokens =
            self.access.login_manager.logins.tokens.iter().filter(|_| self.state.identity.shard.get() == 0);
        let counters = counters
            .into_iter()
            .filter(move |_| has_logins)
            .chain(tokens.flat_map(|tokens| tokens.counters()));
        counters.map(|(name, value)| Counter { name: name.to_owned(), value })
    }

    /// Closes the connections of clients that did not log in in time or were rejected.
    pub(crate) fn disconnect_unauthenticated(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.disconnect_over_limit(now, effects);
        self.access.login_manager.log_repeats(now);
        // A node that is stopping does not wait for delays.
        while let Some(delayed) = self.access.login_manager.delayed.first_entry()
            && (delayed.key().0 <= now || !self.life.is_serving())
        {
            let gate = delayed.remove();
            self.respond(gate, Vec::new());
            self.context().dismiss(now, gate.connection);
        }
        while let Some((_, id)) = self.access.login_manager.rejected.pop_front_if(|(due, _)| *due <= now) {
            self.clients.touched.push(id);
        }
        let is_due =
            |manager: &LoginManager| manager.awaiting_login.front().is_some_and(|(due, _)| *due <= now);
        while is_due(&self.access.login_manager)
            || self.access.login_manager.awaiting_login.len() > UNAUTHENTICATED_MAX
        {
            let Some((_, id)) = self.access.login_manager.awaiting_login.pop_front() else { return };
            if let Some(connection) = self.clients.connections.get_mut(&id)
                && connection.admission.is_needed
            {
                tracing::debug!(?id, "cut off: its client has not logged in");
                connection.abort(effects);
            }
        }
    }

    /// Closes the oldest unauthenticated connection that holds a permit, and frees the permit immediately. Returns whether there was one.
    pub(super) fn evict_oldest_unauthenticated(&mut self, effects: &mut Effects<Mail>) -> bool {
        let LoginManager { awaiting_login, seating, .. } = &mut self.access.login_manager;
        for (index, &(_, id)) in awaiting_login.iter().enumerate() {
            if let Some(connection) = self.clients.connections.get_mut(&id)
                && connection.admission.is_needed
                && seating.release_permit(id)
            {
                tracing::debug!(?id, "cut off: its client has not logged in, and the node is full");
                connection.abort(effects);
                awaiting_login.remove(index);
                return true;
            }
        }
        false
    }

    /// Handles the result of a password check.
    pub(crate) fn handle_password_checked(
        &mut self,
        now: Mono,
        token: ComputationToken,
        result: Result<Outcome, ComputationError>,
    ) {
        let ComputationToken::Other(number) = token else { unreachable!("handshakes end before") };
        let Some(Check { from, reply, mut origin }) = self.access.login_manager.checks.remove(&number) else {
            return;
        };
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return };
        let login = match &mut origin {
            Origin::Client(_) => &mut connection.admission.login,
            Origin::Gateway(login) => login,
        };
        let claimed = login.user().unwrap_or_default();
        let mut known = match result {
            Ok(outcome) => login.handle_checked(
                outcome.downcast().is_ok_and(|is_right| *is_right),
                self.state.catalog.users(),
            ),
            // Too many checks are in progress.
            Err(_) => Err(Refusal::NotNow),
        };
        if let Origin::Client(gate) = origin {
            let (throttled, delay) =
                self.access.login_manager.throttle(now, &from, (Way::Plain, &claimed), known);
            known = throttled.and_then(|user| {
                self.context().admit(now, &from, Arc::clone(&user), Way::Plain).map(|()| user)
            });
            if delay.is_zero() {
                self.respond(gate, Vec::new());
            } else {
                self.access.login_manager.delayed.insert((now + delay, from.connection), gate);
                self.state.timers.wake(Task::Logins);
            }
        }
        let known =
            known.map_err(|refusal| if self.state.may_lack_topics() { Refusal::NotNow } else { refusal });
        if let &Err(refusal) = &known {
            self.access.login_manager.log_refusal(now, &from, (Some(Way::Plain), Some(&claimed)), refusal);
        }
        reply.respond(self, Response::Password(now, known));
    }
}

impl RequestContext<'_> {
    /// Checks a user's password for the gateway; `caller` identifies the gateway's client and its address. The gateway's later requests are
    /// not blocked.
    ///
    /// # Errors
    /// Returns an error if the login is rejected before the password can be checked.
    pub fn check_callers_password(
        &mut self,
        now: Mono,
        caller: Requester,
        context: ResponseContext,
        (user, password): (&str, &str),
        effects: &mut Effects<Mail>,
    ) -> Result<(), Refusal> {
        let mut login = Login::Begun(Way::Plain);
        let message = format!("\0{user}\0{password}");
        let step = login.handle(
            message.as_bytes(),
            self.state.catalog.users(),
            &mut self.access.login_manager.logins,
        );
        match step {
            Ok(Step::Check(check)) => {
                let Some(connection) = self.clients.connections.get_mut(&caller.connection) else {
                    return Ok(());
                };
                let reply = Reply { key: connection.reserve_response(), context };
                let pending = Check { from: caller, reply, origin: Origin::Gateway(login) };
                self.access.login_manager.begin_check(pending, check, effects);
                Ok(())
            }
            Ok(_) => unreachable!("a password that is shown has to be checked"),
            Err(refusal) => {
                self.access.login_manager.log_refusal(now, &caller, (Some(Way::Plain), Some(user)), refusal);
                Err(refusal)
            }
        }
    }

    /// Checks a password off the event loop. The client's later requests wait for the response.
    pub fn check_password(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        check: PasswordCheck,
        effects: &mut Effects<Mail>,
    ) {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return };
        let (gate, key) = (connection.reserve_response(), connection.reserve_response());
        connection.wait_for(key);
        let pending =
            Check { from: from.clone(), reply: Reply { key, context }, origin: Origin::Client(gate) };
        self.access.login_manager.begin_check(pending, check, effects);
    }

    /// Handles the next message of a login.
    pub fn continue_login(&mut self, now: Mono, from: &Requester, message: &[u8]) -> Result<Step, Refusal> {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else {
            return Err(Refusal::Malformed);
        };
        let login = &mut connection.admission.login;
        let (way, named_before) = (login.way(), login.user());
        let mut step =
            login.handle(message, self.state.catalog.users(), &mut self.access.login_manager.logins);
        let claimed = named_before.or_else(|| login.user());
        if let (Some(way), Some(user)) = (way, &claimed) {
            let delay;
            (step, delay) = match step {
                Ok(Step::Challenge(_)) => (step, Duration::ZERO),
                // The result is throttled once it is known. This check avoids computing one that would be rejected.
                Ok(Step::Check(_))
                    if self.access.login_manager.logins.throttle.would_admit(now, user, from.address()) =>
                {
                    (step, Duration::ZERO)
                }
                Ok(Step::Check(_)) => self.access.login_manager.reject(now, from, (way, user)),
                Ok(Step::Known(..)) | Err(_) => {
                    self.access.login_manager.throttle(now, from, (way, user), step)
                }
            };
            if !delay.is_zero() {
                self.access
                    .login_manager
                    .delayed
                    .insert((now + delay, from.connection), connection.reserve_response());
                self.state.timers.wake(Task::Logins);
            }
        }
        if matches!(step, Err(Refusal::WrongProof)) && self.state.may_lack_topics() {
            // A node with stale metadata may not know the user either, and clients never retry after a wrong password.
            step = Err(Refusal::NotNow);
        }
        if let (Ok(Step::Known(user, _)), Some(way)) = (&step, way) {
            step = self.admit(now, from, Arc::clone(user), way).and(step);
        }
        if let Err(refusal) = step {
            self.access.login_manager.log_refusal(now, from, (way, claimed.as_deref()), refusal);
        }
        step
    }

    /// Starts the session of a client that has authenticated as `user`.
    fn admit(&mut self, now: Mono, from: &Requester, user: Arc<str>, way: Way) -> Result<(), Refusal> {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Ok(()) };
        // Native clients are never required to reauthenticate.
        let lifetime =
            self.access.login_manager.logins.lifetime.filter(|_| connection.protocol() == Protocol::Kafka);
        connection.begin_session(Session::new(user, way, now, lifetime), None)
    }

    /// Closes a client's connection shortly after its rejection was sent. Some clients discard data that arrives together with the close,
    /// and would retry forever.
    pub fn dismiss(&mut self, now: Mono, id: ConnectionId) {
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        let close_at = now + REJECTION_LINGER;
        connection.close();
        connection.admission.close_at = Some(close_at);
        self.access.login_manager.rejected.push_back((close_at, id));
        self.state.timers.wake(Task::Logins);
    }
}

impl Clients {
    /// Starts a login with the given mechanism. Returns whether that is allowed: not during another login, and again only if
    /// reauthentication is required.
    pub fn begin_login(&mut self, now: Mono, from: &Requester, way: Way) -> bool {
        let connection = self.connections.get_mut(&from.connection);
        let admission = connection.map(|connection| &mut connection.admission);
        let beginning = admission.filter(|admission| admission.may_begin(now, way));
        beginning.map(|admission| admission.login = Login::Begun(way)).is_some()
    }
}

impl AccessControl {
    /// Logs that a client was rejected for not logging in, since many clients only report a timeout to their users.
    pub fn log_missing_login(&mut self, now: Mono, from: &Requester) {
        // A client with a certificate needs a more specific reason.
        let has_certificate = from.certificate().is_some();
        let refusal = if has_certificate { Refusal::Nameless } else { Refusal::NotTried };
        self.login_manager.log_refusal(now, from, (None, None), refusal);
    }
}

/// Returns the user name and the client's address, for the log.
fn user_and_address(source: &Source) -> (&str, String) {
    let client = source.address.map_or_else(|| "-".to_owned(), |address| address.to_string());
    (source.user.as_deref().unwrap_or("-"), client)
}

/// Returns the reason for a refusal, for the log only: clients get the same message for each.
const fn message(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::WrongProof => "the user or the password is wrong",
        Refusal::Nameless => {
            "--tls-user-rules maps the client's certificate to no user, and it has not logged in otherwise"
        }
        Refusal::Malformed => "the client's message is malformed",
        Refusal::NotOffered => "the client requested something that is not offered",
        Refusal::Changed => "the client's response belongs to another login",
        Refusal::OtherUser => "the client logs in again, as another user",
        Refusal::NotTried => "the client sent a request without logging in",
        Refusal::NotNow => "the login cannot be verified now",
    }
}

/// Returns a digest of all of a user's current credentials, or `None` if there is no such user.
pub fn credentials_digest(authorizer: Authorizer<'_>, name: &str) -> Option<Hidden> {
    let user = authorizer.state.catalog.users().get(name).filter(|user| !user.logins.is_empty())?;
    let keys = user.logins.values().map(|kept| kept.keys().0);
    let texts: Vec<&[u8]> = core::iter::once(name.as_bytes()).chain(keys).collect();
    Some(Hidden(
        authorizer.access.login_manager.logins.impersonation.as_ref()?.digest(&texts).as_ref().to_vec(),
    ))
}
