//! Enforces client quotas: usage is metered, and a connection that exceeds its quota is not read for a while.
//!
//! A client is always served once before it waits, and then waits for the combined debt of all clients that share its quota. Together they
//! therefore get the quota's rate, however many connections and shards they use.

use core::time::Duration;

use ringmain_access::quotas::meters::{Account, Meters, Usage};
use ringmain_access::quotas::{Key, Quotas};
use ringmain_scheduling::outbox::{MailEnvelope, Outbox};
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::ShardId;

use super::ShardHost;
use super::mail::Mail;
use super::requester::Requester;
use crate::host::components::{Clients, ShardState};

/// The longest that a new connection waits for its address's quota; beyond that it is closed, as in Kafka.
const ADMISSION_WAIT_MAX: Duration = Duration::from_secs(1);

/// The throttling state of one shard. Its meters cover the whole node.
#[derive(Debug)]
pub struct Throttling {
    meters: Meters,
    quota_outbox: Outbox<Usage>,
    /// Muted connections, ordered by when they are read again.
    muted: SortedSet<(Mono, ConnectionId)>,
    /// The edition of the quotas under which they were muted.
    edition: u64,
    throttled: u64,
    waited: Duration,
}

impl Throttling {
    /// Creates the state for one of `shards` shards.
    pub(crate) fn new(shards: u16) -> Self {
        let (meters, quota_outbox, muted) = (Meters::default(), Outbox::new(shards), SortedSet::new());
        Self { meters, quota_outbox, muted, edition: 0, throttled: 0, waited: Duration::ZERO }
    }

    pub(crate) fn meters(&self) -> &Meters {
        &self.meters
    }

    /// Returns the number of requests and new connections that exceeded a quota since startup.
    pub fn throttled(&self) -> u64 {
        self.throttled
    }

    /// Returns the total throttle time imposed.
    pub(crate) fn waited_ms(&self) -> u64 {
        u64::try_from(self.waited.as_millis()).unwrap_or(u64::MAX)
    }

    pub(crate) fn memory(&self) -> MemoryOwner {
        MemoryOwner { name: "quotas", bytes: self.meters.bytes(), bytes_max: Some(Meters::BYTES_MAX) }
    }

    /// Counts a rejection due to a quota.
    pub fn note_refused(&mut self) {
        self.throttled += 1;
    }

    /// Removes a connection that was muted until `muted_until`.
    pub(crate) fn forget(&mut self, id: ConnectionId, muted_until: Option<Mono>) {
        if let Some(until) = muted_until {
            self.muted.remove(&(until, id));
        }
    }

    /// Handles another shard's usage report.
    pub(crate) fn handle_messages(&mut self, now: Mono, from: ShardId, envelope: MailEnvelope<Usage>) {
        self.quota_outbox
            .open(from, envelope)
            .into_iter()
            .for_each(|used| self.meters.handle_usage(now, used));
    }

    /// Returns when the next connection is to be unmuted.
    pub(crate) fn unmute_deadline(&self, quotas: &Quotas) -> Option<Mono> {
        self.muted.first().map(|&(until, _)| if self.edition == quotas.edition() { until } else { Mono(0) })
    }

    /// Returns when usage is to be reported to other shards, if the outbox is empty.
    pub(crate) fn report_deadline(&self) -> Option<Mono> {
        self.meters.deadline().filter(|_| self.quota_outbox.is_empty())
    }
}

impl ShardHost {
    /// Returns the quota account that applies to a connection, if any. The node's own requests have none.
    pub(crate) fn account(&mut self, id: ConnectionId, key: Key) -> Option<Account> {
        if !self.state.has_quotas() {
            return None;
        }
        let connection =
            self.clients.connections.get_mut(&id).filter(|connection| !connection.client().is_node_itself)?;
        let user = connection.client().user.clone();
        connection.quota_state.account(
            self.state.catalog.quotas(),
            self.state.identity.seed,
            user.as_ref(),
            key,
        )
    }

    /// Charges a connection's usage, and returns how long the clients that share its quota must wait.
    pub(crate) fn charge(&mut self, now: Mono, id: ConnectionId, key: Key, amount: usize) -> Duration {
        let account = self.account(id, key);
        account.map_or(Duration::ZERO, |account| self.throttling.meters.charge(now, account, amount))
    }

    /// Charges an accepted produce request of `bytes` bytes.
    #[inline(always)]
    pub fn charge_produced(&mut self, now: Mono, id: ConnectionId, bytes: usize) {
        if self.state.has_quotas() {
            let wait = self.charge(now, id, Key::Produce, bytes);
            self.mute(now, id, wait);
        }
    }

    /// Returns the record bytes that a fetch may return: one second's worth of its quota. If it must wait, mutes the connection and returns
    /// `None`.
    pub fn admit_fetch(&mut self, now: Mono, id: ConnectionId) -> Option<usize> {
        let Some(account) = self.account(id, Key::Consume) else { return Some(usize::MAX) };
        let quota_state = &mut self.clients.connections.get_mut(&id)?.quota_state;
        let wait = self.throttling.meters.wait(now, account);
        quota_state.has_waited_for_fetch = !quota_state.has_waited_for_fetch && !wait.is_zero();
        if quota_state.has_waited_for_fetch {
            self.mute(now, id, wait);
            return None;
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "whole, positive, and it saturates"
        )]
        Some(account.rate() as usize)
    }

    /// Charges a new connection to its address. Returns how long it must wait, or `None` if it is to be closed.
    pub(crate) fn admit_connection(&mut self, now: Mono, from: &Requester) -> Option<Duration> {
        let Some(address) = from.address().filter(|_| self.state.has_quotas()) else {
            return Some(Duration::ZERO);
        };
        // The gateway connects this way, on behalf of all its clients.
        if from.listener == Listener::Native && from.is_local() {
            return Some(Duration::ZERO);
        }
        let Some(quota) = self.state.catalog.quotas().of_address(address) else {
            return Some(Duration::ZERO);
        };
        let account =
            Account::new(self.state.identity.seed, Key::Connections, quota, ["", "", &address.to_string()]);
        if self.throttling.meters.owed(now, account) + account.cost(1) > account.burst() + ADMISSION_WAIT_MAX
        {
            self.throttling.note_refused();
            return None;
        }
        Some(self.throttling.meters.charge(now, account, 1))
    }

    /// Stops reading from a connection for `wait`, which may be zero.
    pub(crate) fn mute(&mut self, now: Mono, id: ConnectionId, wait: Duration) {
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        connection.quota_state.wait = wait;
        if !wait.is_zero() {
            self.throttling.throttled += 1;
            self.throttling.waited += wait;
            self.mute_until(id, now + wait);
        }
    }

    /// Stops reading from a connection until at least `until`.
    pub(crate) fn mute_until(&mut self, id: ConnectionId, until: Mono) {
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        let (throttling, muted_until) = (&mut self.throttling, &mut connection.quota_state.muted_until);
        let until = muted_until.map_or(until, |before| before.max(until));
        throttling.forget(id, muted_until.replace(until));
        if throttling.muted.is_empty() {
            throttling.edition = self.state.catalog.quotas().edition();
        }
        throttling.muted.insert((until, id));
        self.state.timers.schedule(Task::Unmute, until);
    }

    /// Returns the throttle time to report to a Kafka client: its quota delay, rounded up so that it is never 0, or the remaining delay for
    /// a hot partition.
    pub fn throttle_time_ms(&self, id: ConnectionId) -> i32 {
        let may_wait = self.state.has_quotas() || self.hot.is_throttling_hot();
        let Some(connection) = may_wait.then(|| self.clients.connections.get(&id)).flatten() else {
            return 0;
        };
        let for_quota = if self.state.has_quotas() { connection.quota_state.wait } else { Duration::ZERO };
        let muted_until = connection.quota_state.muted_until.filter(|_| self.hot.is_throttling_hot());
        let left = muted_until.map_or(Duration::ZERO, |until| until.since(self.stages.event_began()));
        i32::try_from(for_quota.as_nanos().div_ceil(1_000_000).max(left.as_millis())).unwrap_or(i32::MAX)
    }

    /// Unmutes the connections whose delay has passed, or all of them if the quotas have changed.
    pub(crate) fn unmute(&mut self, now: Mono) {
        while let Some(&(until, id)) = self.throttling.muted.first()
            && (until <= now || self.throttling.edition != self.state.catalog.quotas().edition())
        {
            self.throttling.muted.pop_first();
            self.clients
                .connections
                .entry(id)
                .and_modify(|connection| connection.quota_state.muted_until = None);
            self.clients.resumed.push(id);
        }
    }

    /// Reports this shard's usage to the other shards. While one of them accepts no envelopes, usage accumulates.
    pub(crate) fn poll_quota_outbox(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let Throttling { meters, quota_outbox, .. } = &mut self.throttling;
        if meters.deadline().is_some() && quota_outbox.is_empty() {
            let shards = if self.life.is_serving() { self.state.identity.shards } else { 0 };
            for used in meters.poll_unreported(now) {
                let others = (0..shards).map(ShardId).filter(|&to| to != self.state.identity.shard);
                others.for_each(|to| quota_outbox.push(to, used));
            }
        }
        if self.life.is_serving() {
            for (to, envelope) in quota_outbox.poll_envelopes() {
                effects.push(Effect::Mail { to, mail: Mail::Quotas { letter: envelope } });
            }
        }
    }
}

impl ShardState {
    /// Whether any quota is set. If none is, nothing is metered.
    pub fn has_quotas(&self) -> bool {
        !self.catalog.quotas().is_empty()
    }
}

impl Clients {
    /// Sets the client ID of a connection.
    pub fn set_client_id(&mut self, id: ConnectionId, name: &str) {
        self.connections.entry(id).and_modify(|connection| connection.quota_state.set_client_id(name));
    }
}
