//! Logins on the connections of a shard.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ringmain_access::failure_log::{FailureLog, Source};
use ringmain_access::login::{Demand, Login, Logins, PasswordCheck, Step, Way};
use ringmain_access::scram::Refusal;
use ringmain_access::session::Session;
use ringmain_access::throttle::REJECTION_DELAY;
use ringmain_shard::computation::{Computation, ComputationToken, Outcome, Uncomputed};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::native::messages::Counter;

use super::ShardHost;
use super::connection::{AnswerKey, Connection, Phase, Protocol};
use super::mail::Mail;
use super::reply::{Form, Reply};
use super::requester::Requester;
use super::seating::Seating;
use crate::host::components::{AccessControl, Clients};
use crate::kafka::sasl::answer_kafka_login;
use crate::native::vouching::login_stamp;

/// Whoever has to log in is to have done so within this time.
const LOGGED_IN_WITHIN: Duration = Duration::from_secs(10);
/// Whoever is refused has so long to hear of it.
const HEARD_WITHIN: Duration = Duration::from_millis(100);
/// Connections of clients that are to log in. Where there are more, the one goes that has had most time for it.
const STRANGERS_MAX: usize = 4_096;

/// What one shard has to do with logins.
#[derive(Debug, Default)]
pub(crate) struct LoginDesk {
    pub(crate) logins: Logins,
    /// For whom there is room at all.
    pub(crate) seating: Seating,
    /// Connections whose clients have to log in, and by when.
    expected: VecDeque<(Mono, ConnectionId)>,
    /// Connections whose clients were refused, and when they end.
    dismissed: VecDeque<(Mono, ConnectionId)>,
    /// Connections whose failed login is not reported yet, by when it will be. Each has an empty response reserved in front of the
    /// refusal, which holds that back.
    delayed: BTreeMap<(Mono, ConnectionId), AnswerKey>,
    /// Passwords that are being checked, by the number of that.
    checks: BTreeMap<u64, Check>,
    checks_begun: u64,
    failed: u64,
    failure_log: FailureLog,
}

/// A password that is being checked.
#[derive(Debug)]
struct Check {
    /// Who says that it is his.
    from: Requester,
    reply: Reply,
    origin: Origin,
}

/// Where a password to be checked has come from.
#[derive(Debug)]
enum Origin {
    /// From a client that logs in on its own connection. The key is that of the empty response that can delay a refusal.
    Client(AnswerKey),
    /// From the gateway, which has throttled this login of its caller already.
    Gateway(Login),
}

impl LoginDesk {
    /// Somebody has connected: who he is by his certificate, and whether he has to log in. Where certificates are asked for, one without any
    /// may log in instead.
    pub(crate) fn meet(&mut self, now: Mono, client: &mut Requester) -> bool {
        let Logins { demand, certificates, .. } = &self.logins;
        if *demand == Demand::Off {
            return false;
        }
        client.user =
            certificates.as_ref().zip(client.certificate()).and_then(|(rules, shown)| rules.user_of(shown));
        let is_needed = *demand == Demand::Required || client.is_encrypted() && certificates.is_some();
        let is_stranger = is_needed && client.user.is_none();
        if is_stranger {
            self.expected.push_back((now + LOGGED_IN_WITHIN, client.connection));
        }
        is_stranger
    }

    /// When somebody has had time enough to log in, or to hear that he may not.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let fronts = [self.expected.front(), self.dismissed.front()];
        let fronts = fronts.into_iter().chain([self.delayed.keys().next()]).flatten().map(|(due, _)| *due);
        fronts.chain(self.seating.deadline()).chain(self.failure_log.deadline()).min()
    }

    /// Passes the result of a password check through the throttle. Returns what the client is to hear, and after what delay.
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

    /// The throttle does not admit a login: the client is to try again later, and learns nothing about its password.
    fn reject<T>(
        &mut self,
        now: Mono,
        from: &Requester,
        (way, user): (Way, &str),
    ) -> (Result<T, Refusal>, Duration) {
        let why = "too many have failed before, so the password was not checked";
        self.log_failure(now, from, (Some(way), Some(user)), why);
        (Err(Refusal::NotNow), REJECTION_DELAY)
    }

    fn log_failure(
        &mut self,
        now: Mono,
        from: &Requester,
        (way, user): (Option<Way>, Option<&str>),
        why: &str,
    ) {
        self.failed += 1;
        if let Some(source) = self.failure_log.handle_failure(now, from.address(), user) {
            let (user, client) = names_of(&source);
            let way = way.map_or("-", Way::name);
            tracing::warn!(target: "ringmain::audit", user, %client, way, "a login has failed: {why}");
        }
    }

    /// Logs a refusal, unless the client is only asked to come back.
    fn log_refusal(
        &mut self,
        now: Mono,
        from: &Requester,
        login: (Option<Way>, Option<&str>),
        refusal: Refusal,
    ) {
        if refusal != Refusal::NotNow {
            self.log_failure(now, from, login, words(refusal));
        }
    }

    fn log_repeats(&mut self, now: Mono) {
        for (source, repeats) in self.failure_log.poll_repeats(now) {
            let (user, client) = names_of(&source);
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

    /// Logins that have failed since the start.
    pub(crate) fn failed(&self) -> u64 {
        self.failed
    }
}

impl ShardHost {
    /// The same shard, whose clients log in like that.
    #[must_use]
    pub fn with_logins(mut self, logins: Logins) -> Self {
        self.access.login_desk.logins = logins;
        self.begin_auth();
        self
    }

    /// Clients that have yet to log in, and how many there may be. Only where clients can do that.
    pub(crate) fn login_counters(&self) -> impl Iterator<Item = Counter> {
        let has_logins = self.access.login_desk.logins.demand != Demand::Off;
        let is_stranger = |connection: &&Connection| connection.phase() == Phase::LoggingIn;
        let strangers = self.clients.connections.values().filter(is_stranger).count() as u64;
        let counters =
            [("connections_logging_in", strangers), ("connections_logging_in_max", STRANGERS_MAX as u64)];
        let counters = counters.into_iter().filter(move |_| has_logins);
        counters.map(|(name, value)| Counter { name: name.to_owned(), value })
    }

    /// A client is not let in, and has been answered so. Its connection ends a moment later: some clients drop what arrives together with
    /// the end, and would try again for ever.
    pub(crate) fn dismiss(&mut self, now: Mono, id: ConnectionId) {
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        let leaves_at = now + HEARD_WITHIN;
        connection.close();
        connection.admission.leaves_at = Some(leaves_at);
        self.access.login_desk.dismissed.push_back((leaves_at, id));
    }

    /// Connections end whose clients have to log in and do not, or could not.
    pub(crate) fn cut_off_strangers(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.cut_off_unseated(now, effects);
        self.access.login_desk.log_repeats(now);
        // A node that stops does not wait for delays.
        while let Some(delayed) = self.access.login_desk.delayed.first_entry()
            && (delayed.key().0 <= now || !self.life.is_serving())
        {
            let gate = delayed.remove();
            self.answer(gate, Vec::new());
            self.dismiss(now, gate.connection);
        }
        while let Some((_, id)) = self.access.login_desk.dismissed.pop_front_if(|(due, _)| *due <= now) {
            self.clients.touched.push(id);
        }
        let is_due = |desk: &LoginDesk| desk.expected.front().is_some_and(|(due, _)| *due <= now);
        while is_due(&self.access.login_desk) || self.access.login_desk.expected.len() > STRANGERS_MAX {
            let Some((_, id)) = self.access.login_desk.expected.pop_front() else { return };
            if let Some(connection) = self.clients.connections.get_mut(&id)
                && connection.admission.is_needed
            {
                tracing::debug!(?id, "cut off: its client has not logged in");
                connection.abort(effects);
            }
        }
    }

    /// Ends the connection with a seat that has had most time to log in, and frees that seat at once. Whether there is one.
    pub(super) fn unseat_oldest_stranger(&mut self, effects: &mut Effects<Mail>) -> bool {
        let LoginDesk { expected, seating, .. } = &mut self.access.login_desk;
        for (place, &(_, id)) in expected.iter().enumerate() {
            if let Some(connection) = self.clients.connections.get_mut(&id)
                && connection.admission.is_needed
                && seating.vacate(id)
            {
                tracing::debug!(?id, "cut off: its client has not logged in, and the node is full");
                connection.abort(effects);
                expected.remove(place);
                return true;
            }
        }
        false
    }

    /// A user's password was changed or removed: the connections that have logged in with a password end.
    pub(crate) fn cut_off_user(&mut self, name: &str, effects: &mut Effects<Mail>) {
        if let Some(voucher) = &self.access.login_desk.logins.voucher {
            voucher.note_password_change();
        }
        // A certificate needs no record here to say who its holder is.
        let is_its = |connection: &Connection| {
            connection.admission.session.is_some() && connection.client().user.as_deref() == Some(name)
        };
        let connections = self.clients.connections.iter().filter(|(_, connection)| is_its(connection));
        for id in connections.map(|(&id, _)| id).collect::<Vec<_>>() {
            // What it has asked before is still answered: it may be this very change.
            self.handle_end(id, effects);
            self.clients.touched.push(id);
        }
    }

    /// The next message of a login.
    pub(crate) fn go_on_with_login(
        &mut self,
        now: Mono,
        from: &Requester,
        message: &[u8],
    ) -> Result<Step, Refusal> {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else {
            return Err(Refusal::Malformed);
        };
        let login = &mut connection.admission.login;
        let (way, named_before) = (login.way(), login.user());
        let mut step = login.handle(message, self.state.catalog.users(), &mut self.access.login_desk.logins);
        let claimed = named_before.or_else(|| login.user());
        if let (Some(way), Some(user)) = (way, &claimed) {
            let delay;
            (step, delay) = match step {
                Ok(Step::Challenge(_)) => (step, Duration::ZERO),
                // The result is throttled when it is known. This saves computing one that would be rejected.
                Ok(Step::Check(_))
                    if self.access.login_desk.logins.throttle.would_admit(now, user, from.address()) =>
                {
                    (step, Duration::ZERO)
                }
                Ok(Step::Check(_)) => self.access.login_desk.reject(now, from, (way, user)),
                Ok(Step::Known(..)) | Err(_) => self.access.login_desk.throttle(now, from, (way, user), step),
            };
            if !delay.is_zero() {
                self.access
                    .login_desk
                    .delayed
                    .insert((now + delay, from.connection), connection.reserve_answer());
            }
        }
        if matches!(step, Err(Refusal::WrongProof)) && self.state.may_lack_topics() {
            // Nor may it know of a user, and clients never come back whose password is wrong.
            step = Err(Refusal::NotNow);
        }
        if let (Ok(Step::Known(user, _)), Some(way)) = (&step, way) {
            step = self.admit(now, from, Arc::clone(user), way).and(step);
        }
        if let Err(refusal) = step {
            self.access.login_desk.log_refusal(now, from, (way, claimed.as_deref()), refusal);
        }
        step
    }

    /// A client has proved that it is this user.
    fn admit(&mut self, now: Mono, from: &Requester, user: Arc<str>, way: Way) -> Result<(), Refusal> {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Ok(()) };
        // Native clients are never told to log in again.
        let lifetime =
            self.access.login_desk.logins.lifetime.filter(|_| connection.protocol() == Protocol::Kafka);
        connection.begin_session(Session::new(user, way, now, lifetime))
    }

    /// Checks a password beside the loop. What the client sends meanwhile waits for the answer.
    pub(crate) fn check_password(
        &mut self,
        from: &Requester,
        form: Form,
        check: PasswordCheck,
        effects: &mut Effects<Mail>,
    ) {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return };
        let (gate, key) = (connection.reserve_answer(), connection.reserve_answer());
        connection.wait_for(key);
        let pending = Check { from: from.clone(), reply: Reply { key, form }, origin: Origin::Client(gate) };
        self.access.login_desk.begin_check(pending, check, effects);
    }

    /// The gateway asks whether somebody knows a user's password: `caller` says who and where. What it asks next is not held up.
    ///
    /// # Errors
    /// When that cannot be.
    pub(crate) fn check_callers_password(
        &mut self,
        now: Mono,
        caller: Requester,
        form: Form,
        (user, password): (&str, &str),
        effects: &mut Effects<Mail>,
    ) -> Result<(), Refusal> {
        let mut login = Login::Begun(Way::Plain);
        let message = format!("\0{user}\0{password}");
        let step =
            login.handle(message.as_bytes(), self.state.catalog.users(), &mut self.access.login_desk.logins);
        match step {
            Ok(Step::Check(check)) => {
                let Some(connection) = self.clients.connections.get_mut(&caller.connection) else {
                    return Ok(());
                };
                let reply = Reply { key: connection.reserve_answer(), form };
                let pending = Check { from: caller, reply, origin: Origin::Gateway(login) };
                self.access.login_desk.begin_check(pending, check, effects);
                Ok(())
            }
            Ok(_) => unreachable!("a password that is shown has to be checked"),
            Err(refusal) => {
                self.access.login_desk.log_refusal(now, &caller, (Some(Way::Plain), Some(user)), refusal);
                Err(refusal)
            }
        }
    }

    /// A password is checked.
    pub(crate) fn handle_password_checked(
        &mut self,
        now: Mono,
        token: ComputationToken,
        result: Result<Outcome, Uncomputed>,
    ) {
        let ComputationToken::Other(number) = token else { unreachable!("handshakes end before") };
        let Some(Check { from, reply, mut origin }) = self.access.login_desk.checks.remove(&number) else {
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
            // Too many are checked at a time.
            Err(_) => Err(Refusal::NotNow),
        };
        if let Origin::Client(gate) = origin {
            let (throttled, delay) =
                self.access.login_desk.throttle(now, &from, (Way::Plain, &claimed), known);
            known = throttled
                .and_then(|user| self.admit(now, &from, Arc::clone(&user), Way::Plain).map(|()| user));
            if delay.is_zero() {
                self.answer(gate, Vec::new());
            } else {
                self.access.login_desk.delayed.insert((now + delay, from.connection), gate);
            }
        }
        let known =
            known.map_err(|refusal| if self.state.may_lack_topics() { Refusal::NotNow } else { refusal });
        if let &Err(refusal) = &known {
            self.access.login_desk.log_refusal(now, &from, (Some(Way::Plain), Some(&claimed)), refusal);
        }
        match reply.form {
            Form::Native(form) => {
                let stamp = known.map(|user| login_stamp(self, &user).unwrap_or_default());
                self.clients.answer_own(reply.key, form.password_checked(stamp));
            }
            Form::Kafka(form) => answer_kafka_login(self, now, reply.key, form, known.map(drop)),
        }
    }
}

impl Clients {
    /// Whether a client is served nothing before it has logged in.
    pub(crate) fn is_stranger(&self, from: &Requester) -> bool {
        self.connections.get(&from.connection).is_some_and(|found| found.phase() == Phase::LoggingIn)
    }

    /// A client says how it wants to log in. Whether it may: not while it is at it, and again only where it has to.
    pub(crate) fn begin_login(&mut self, now: Mono, from: &Requester, way: Way) -> bool {
        let connection = self.connections.get_mut(&from.connection);
        let admission = connection.map(|connection| &mut connection.admission);
        let beginning = admission.filter(|admission| admission.may_begin(now, way));
        beginning.map(|admission| admission.login = Login::Begun(way)).is_some()
    }
}

impl AccessControl {
    /// A client is refused because it has not logged in: many only tell their people that time is over.
    pub(crate) fn tell_nameless(&mut self, now: Mono, from: &Requester) {
        // One with a certificate may wonder why.
        let has_certificate = from.certificate().is_some();
        let refusal = if has_certificate { Refusal::Nameless } else { Refusal::NotTried };
        self.login_desk.log_refusal(now, from, (None, None), refusal);
    }
}

/// The user and the client's address, for the log.
fn names_of(source: &Source) -> (&str, String) {
    let client = source.address.map_or_else(|| "-".to_owned(), |address| address.to_string());
    (source.user.as_deref().unwrap_or("-"), client)
}

/// Why, for the log: clients are told the same of each.
const fn words(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::WrongProof => "the user or the password is wrong",
        Refusal::Nameless => {
            "the client's certificate is no user's, by --tls-user-rules, and it has not logged in otherwise"
        }
        Refusal::Malformed => "the client's message is malformed",
        Refusal::NotOffered => "the client wants what is not offered",
        Refusal::Changed => "the client answers another login",
        Refusal::OtherUser => "the client logs in again, as another user",
        Refusal::NotTried => "the client asks for something without one",
        Refusal::NotNow => "nobody can tell now",
    }
}
