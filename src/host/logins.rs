//! Logins on the connections of a shard.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ringmain_shard::computation::{Computation, ComputationToken, Outcome, Uncomputed};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::native::messages::Counter;

use super::ShardHost;
use super::connection::{Connection, Phase, Protocol};
use super::mail::Mail;
use super::reply::{Form, Reply};
use super::requester::Requester;
use super::seating::Seating;
use crate::access::login::{Demand, Login, Logins, PasswordCheck, Step, Way};
use crate::access::scram::Refusal;
use crate::access::session::Session;

/// Whoever has to log in is to have done so within this time.
const LOGGED_IN_WITHIN: Duration = Duration::from_secs(10);
/// Whoever is refused has so long to hear of it.
const HEARD_WITHIN: Duration = Duration::from_millis(100);
/// Connections of clients that are to log in. Where there are more, the one goes that has had most time for it.
const STRANGERS_MAX: usize = 4_096;
/// Between two lines about logins that failed: whoever guesses passwords guesses many.
const REPEAT_EVERY: Duration = Duration::from_secs(10);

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
    /// Passwords that are being checked, by the number of that.
    checks: BTreeMap<u64, Check>,
    checks_begun: u64,
    failed: u64,
    told_at: Option<Mono>,
    untold: u64,
}

/// A password that is being checked.
#[derive(Debug)]
struct Check {
    /// Who says that it is his.
    from: Requester,
    reply: Reply,
    /// How far he has come whom the gateway asks for; none where a client logs in on its own connection.
    callers: Option<Login>,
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
        fronts.into_iter().flatten().map(|(due, _)| *due).chain(self.seating.deadline()).min()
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
    pub(crate) fn with_logins(mut self, logins: Logins) -> Self {
        self.login_desk.logins = logins;
        self
    }

    /// Clients that have yet to log in, and how many there may be. Only where clients can do that.
    pub(crate) fn login_counters(&self) -> impl Iterator<Item = Counter> {
        let has_logins = self.login_desk.logins.demand != Demand::Off;
        let is_stranger = |connection: &&Connection| connection.phase() == Phase::LoggingIn;
        let strangers = self.connections.values().filter(is_stranger).count() as u64;
        let counters =
            [("connections_logging_in", strangers), ("connections_logging_in_max", STRANGERS_MAX as u64)];
        let counters = counters.into_iter().filter(move |_| has_logins);
        counters.map(|(name, value)| Counter { name: name.to_owned(), value })
    }

    /// Whether a client is served nothing before it has logged in.
    pub(crate) fn is_stranger(&self, from: &Requester) -> bool {
        self.connections.get(&from.connection).is_some_and(|found| found.phase() == Phase::LoggingIn)
    }

    /// A client is not let in, and has been answered so. Its connection ends a moment later: some clients drop what arrives together with
    /// the end, and would try again for ever.
    pub(crate) fn dismiss(&mut self, now: Mono, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let leaves_at = now + HEARD_WITHIN;
        connection.close();
        connection.admission.leaves_at = Some(leaves_at);
        self.login_desk.dismissed.push_back((leaves_at, id));
    }

    /// Connections end whose clients have to log in and do not, or could not.
    pub(crate) fn cut_off_strangers(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.cut_off_unseated(now, effects);
        while let Some((_, id)) = self.login_desk.dismissed.pop_front_if(|(due, _)| *due <= now) {
            self.touched.push(id);
        }
        let is_due = |desk: &LoginDesk| desk.expected.front().is_some_and(|(due, _)| *due <= now);
        while is_due(&self.login_desk) || self.login_desk.expected.len() > STRANGERS_MAX {
            let Some((_, id)) = self.login_desk.expected.pop_front() else { return };
            if let Some(connection) = self.connections.get_mut(&id)
                && matches!(connection.phase(), Phase::Greeting | Phase::LoggingIn)
            {
                tracing::debug!(?id, "cut off: its client has not logged in");
                connection.abort(effects);
            }
        }
    }

    /// Ends the connection with a seat that has had most time to log in, and frees that seat at once. Whether there is one.
    pub(super) fn unseat_oldest_stranger(&mut self, effects: &mut Effects<Mail>) -> bool {
        let LoginDesk { expected, seating, .. } = &mut self.login_desk;
        for (place, &(_, id)) in expected.iter().enumerate() {
            if let Some(connection) = self.connections.get_mut(&id)
                && matches!(connection.phase(), Phase::Greeting | Phase::LoggingIn)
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

    /// A client is refused because it has not logged in: many only tell their people that time is over.
    pub(crate) fn tell_nameless(&mut self, now: Mono, from: &Requester) {
        // One with a certificate may wonder why.
        let has_certificate = from.certificate().is_some();
        let refusal = if has_certificate { Refusal::Nameless } else { Refusal::NotTried };
        self.tell_login_failed(now, from, None, refusal);
    }

    /// A user can no longer log in: nobody is served any more who has done so.
    pub(crate) fn cut_off_user(&mut self, name: &str, effects: &mut Effects<Mail>) {
        // A certificate needs no record here to say who its holder is.
        let is_its = |connection: &Connection| {
            connection.admission.session.is_some() && connection.client().user.as_deref() == Some(name)
        };
        let connections = self.connections.iter().filter(|(_, connection)| is_its(connection));
        for id in connections.map(|(&id, _)| id).collect::<Vec<_>>() {
            // What it has asked before is still answered: it may be this very change.
            self.handle_end(id, effects);
            self.touched.push(id);
        }
    }

    /// A client says how it wants to log in. Whether it may: not while it is at it, and again only where it has to.
    pub(crate) fn begin_login(&mut self, now: Mono, from: &Requester, way: Way) -> bool {
        let connection = self.connections.get_mut(&from.connection);
        let admission = connection.map(|connection| &mut connection.admission);
        let beginning = admission.filter(|admission| admission.may_begin(now, way));
        beginning.map(|admission| admission.login = Login::Begun(way)).is_some()
    }

    /// The next message of a login.
    pub(crate) fn go_on_with_login(
        &mut self,
        now: Mono,
        from: &Requester,
        message: &[u8],
    ) -> Result<Step, Refusal> {
        let Some(connection) = self.connections.get_mut(&from.connection) else {
            return Err(Refusal::Malformed);
        };
        let way = connection.admission.login.way();
        let mut step =
            connection.admission.login.handle(message, self.catalog.users(), &mut self.login_desk.logins);
        if matches!(step, Err(Refusal::WrongProof)) && self.may_lack_topics() {
            // Nor may it know of a user, and clients never come back whose password is wrong.
            step = Err(Refusal::NotNow);
        }
        if let (Ok(Step::Known(user, _)), Some(way)) = (&step, way) {
            step = self.admit(now, from, Arc::clone(user), way).and(step);
        }
        if let Err(refusal) = step
            && refusal != Refusal::NotNow
        {
            self.tell_login_failed(now, from, way, refusal);
        }
        step
    }

    /// A client has proved that it is this user.
    fn admit(&mut self, now: Mono, from: &Requester, user: Arc<str>, way: Way) -> Result<(), Refusal> {
        let Some(connection) = self.connections.get_mut(&from.connection) else { return Ok(()) };
        // Native clients are never told to log in again.
        let lifetime = self.login_desk.logins.lifetime.filter(|_| connection.protocol() == Protocol::Kafka);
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
        let Some(connection) = self.connections.get_mut(&from.connection) else { return };
        let key = connection.reserve_answer();
        connection.wait_for(key);
        let pending = Check { from: from.clone(), reply: Reply { key, form }, callers: None };
        self.login_desk.begin_check(pending, check, effects);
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
        let step = login.handle(message.as_bytes(), self.catalog.users(), &mut self.login_desk.logins);
        match step {
            Ok(Step::Check(check)) => {
                let Some(connection) = self.connections.get_mut(&caller.connection) else { return Ok(()) };
                let reply = Reply { key: connection.reserve_answer(), form };
                let pending = Check { from: caller, reply, callers: Some(login) };
                self.login_desk.begin_check(pending, check, effects);
                Ok(())
            }
            Ok(_) => unreachable!("a password that is shown has to be checked"),
            Err(refusal) => {
                self.tell_login_failed(now, &caller, Some(Way::Plain), refusal);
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
        let Some(Check { from, reply, callers }) = self.login_desk.checks.remove(&number) else { return };
        let Some(connection) = self.connections.get_mut(&from.connection) else { return };
        let known = match result {
            Ok(outcome) => {
                let is_right = outcome.downcast().is_ok_and(|is_right| *is_right);
                match callers {
                    Some(mut login) => login.handle_checked(is_right, self.catalog.users()),
                    None => {
                        let known = connection.admission.login.handle_checked(is_right, self.catalog.users());
                        let admit = |user: Arc<str>| {
                            self.admit(now, &from, Arc::clone(&user), Way::Plain).map(|()| user)
                        };
                        known.and_then(admit)
                    }
                }
            }
            // Too many are checked at a time.
            Err(_) => Err(Refusal::NotNow),
        };
        let known = known.map_err(|refusal| if self.may_lack_topics() { Refusal::NotNow } else { refusal });
        if let &Err(refusal) = &known
            && refusal != Refusal::NotNow
        {
            self.tell_login_failed(now, &from, Some(Way::Plain), refusal);
        }
        match reply.form {
            Form::Native(form) => {
                let stamp = known.map(|user| self.login_stamp(&user).unwrap_or_default());
                self.answer_own(reply.key, form.password_checked(stamp));
            }
            Form::Kafka(form) => self.answer_kafka_login(now, reply.key, form, known.map(drop)),
        }
    }

    fn tell_login_failed(&mut self, now: Mono, from: &Requester, way: Option<Way>, refusal: Refusal) {
        let desk = &mut self.login_desk;
        desk.failed += 1;
        if desk.told_at.is_some_and(|told_at| now.since(told_at) < REPEAT_EVERY) {
            desk.untold += 1;
            return;
        }
        desk.told_at = Some(now);
        let untold = core::mem::take(&mut desk.untold);
        let client = from.address().map_or_else(String::new, |address| address.to_string());
        let way = way.map_or("-", Way::name);
        tracing::warn!(target: "ringmain::audit", %client, way, untold, "a login has failed: {}", words(refusal));
    }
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
