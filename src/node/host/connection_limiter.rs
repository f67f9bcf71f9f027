//! Enforces the limits on client connections.
//!
//! A Kafka connection over the limit is closed immediately, because the protocol has no error for this. A native one is kept until its
//! hello and gets an error. The HTTP gateway connects as a native client, and stops counting once it has presented its secret.

use core::time::Duration;
use std::sync::Arc;

use ringmain_access::connection_permits::{ConnectionPermit, ConnectionPermits, Full};
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::messages::Counter;

use super::ShardHost;
use super::mail::Mail;
use super::requester::Requester;
use crate::host::components::AccessControl;

/// How long a connection without a permit is kept, so that it can receive the error or prove to be the gateway.
pub const OVER_LIMIT_GRACE: Duration = Duration::from_secs(5);
/// Maximum number of such connections per shard; further ones from other hosts are closed without an error.
const OVER_LIMIT_MAX: usize = 256;
/// Minimum interval between two log lines about refused connections, since clients keep retrying.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// One shard's connections with respect to the limits. The permits are shared by the whole node.
#[derive(Debug, Default)]
pub struct ConnectionLimiter {
    permits: Arc<ConnectionPermits>,
    /// This shard's own connection limit, regardless of the settings; 0 if unknown.
    room: u64,
    permitted: SortedMap<ConnectionId, ConnectionPermit>,
    /// Connections over the limit, with the reason and the time at which they are closed.
    over_limit: SortedMap<ConnectionId, (Full, Mono)>,
    ends: SortedSet<(Mono, ConnectionId)>,
    opened: u64,
    closed: u64,
    refused: u64,
    logged_at: Option<Mono>,
    unreported: u64,
}

/// The outcome of admitting a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdmitOutcome {
    Permitted,
    /// Over the limit: the connection is not served, and is closed soon unless it is the gateway's.
    OverLimit,
    Refused,
}

impl ConnectionLimiter {
    /// Returns the number of refusals that the log has not told of yet.
    #[cfg(any(test, feature = "testing"))]
    pub fn unreported_refusals(&self) -> u64 {
        self.unreported
    }

    fn position(
        &mut self,
        now: Mono,
        from: &Requester,
        acquire_permit: Result<ConnectionPermit, Full>,
    ) -> AdmitOutcome {
        match acquire_permit {
            Ok(acquire_permit) => {
                self.permitted.insert(from.connection, acquire_permit);
                self.opened += 1;
                AdmitOutcome::Permitted
            }
            Err(full)
                if from.listener == Listener::Native
                    && (self.over_limit.len() < OVER_LIMIT_MAX || from.is_local()) =>
            {
                self.over_limit.insert(from.connection, (full, now + OVER_LIMIT_GRACE));
                self.ends.insert((now + OVER_LIMIT_GRACE, from.connection));
                AdmitOutcome::OverLimit
            }
            Err(full) => {
                self.refused += 1;
                self.report(now, from, full);
                AdmitOutcome::Refused
            }
        }
    }

    /// Returns why a connection has no permit, if it has none, for the error to its client. Also logs it, rate-limited.
    pub fn refusal_reason(&mut self, now: Mono, from: &Requester) -> Option<Full> {
        let &(full, _) = self.over_limit.get(&from.connection)?;
        self.report(now, from, full);
        Some(full)
    }

    /// Releases a connection's permit. Returns whether it had one.
    pub(super) fn release_permit(&mut self, id: ConnectionId) -> bool {
        self.permitted.remove(&id).is_some()
    }

    /// Exempts a connection from the limits because it is the gateway's.
    pub fn handle_gateway_verified(&mut self, id: ConnectionId) {
        self.permitted.remove(&id);
        self.opened += u64::from(self.remove_over_limit(id));
    }

    /// Handles the close of a connection that was not refused immediately.
    pub(crate) fn handle_closed(&mut self, id: ConnectionId) {
        self.permitted.remove(&id);
        if self.remove_over_limit(id) {
            self.refused += 1;
        } else {
            self.closed += 1;
        }
    }

    /// Returns when the next connection without a permit is to be closed.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.ends.first().map(|&(end, _)| end)
    }

    fn remove_over_limit(&mut self, id: ConnectionId) -> bool {
        let Some((_, end)) = self.over_limit.remove(&id) else { return false };
        self.ends.remove(&(end, id));
        true
    }

    fn report(&mut self, now: Mono, from: &Requester, full: Full) {
        if self.logged_at.is_some_and(|logged_at| now.since(logged_at) < LOG_INTERVAL) {
            self.unreported += 1;
            return;
        }
        self.logged_at = Some(now);
        let unreported = core::mem::take(&mut self.unreported);
        let client = from.address().map_or_else(String::new, |address| address.to_string());
        tracing::warn!(%client, untold = unreported, "a connection is refused: {full}");
    }
}

impl ShardHost {
    /// Sets the permits shared by all shards, and this shard's own limit of `room` connections.
    pub fn set_connection_permits(&mut self, permits: Arc<ConnectionPermits>, room: usize) {
        self.access.login_manager.seating.permits = permits;
        self.access.login_manager.seating.room = room as u64;
    }

    /// Acquires a permit for a new connection. On a full node, it evicts a client that has yet to log in, so that idle connections cannot
    /// lock users out.
    pub(crate) fn acquire_permit(
        &mut self,
        now: Mono,
        from: &Requester,
        effects: &mut Effects<Mail>,
    ) -> AdmitOutcome {
        let mut acquire_permit = self.access.login_manager.seating.permits.take(from.address());
        if matches!(acquire_permit, Err(Full::Node(_))) && self.evict_oldest_unauthenticated(effects) {
            acquire_permit = self.access.login_manager.seating.permits.take(from.address());
        }
        self.state.timers.wake(Task::Logins);
        self.access.login_manager.seating.position(now, from, acquire_permit)
    }

    /// Closes the connections without a permit whose clients have sent nothing in time.
    pub(super) fn disconnect_over_limit(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let seating = &mut self.access.login_manager.seating;
        while seating.deadline().is_some_and(|end| end <= now)
            && let Some((_, id)) = seating.ends.pop_first()
        {
            if let Some(connection) = self.clients.connections.get_mut(&id) {
                seating.refusal_reason(now, connection.client());
                connection.abort(effects);
            }
        }
    }

    /// Returns counters for the node's connections and their limit. Only the first shard reports them.
    pub fn node_connection_counters(&self) -> impl Iterator<Item = Counter> {
        let permits = &self.access.login_manager.seating.permits;
        let is_reported = self.state.identity.shard == ShardId(0) && permits.limit() > 0;
        let counters = [("node_connections", permits.taken()), ("node_connections_limit", permits.limit())];
        let counters = counters.into_iter().filter(move |_| is_reported);
        counters.map(|(name, value)| Counter { name: name.to_owned(), value })
    }
}

impl AccessControl {
    /// Returns counters for this shard's opened, closed and refused connections.
    pub fn connection_counters(&self) -> impl Iterator<Item = Counter> {
        let ConnectionLimiter { opened, closed, refused, .. } = self.login_manager.seating;
        let counters = [
            ("connections_opened_total", opened),
            ("connections_closed_total", closed),
            ("connections_refused_total", refused),
        ];
        counters.into_iter().map(|(name, value)| Counter { name: name.to_owned(), value })
    }

    /// Returns the counter for this shard's connection limit.
    pub fn shard_limit_counter(&self) -> Option<Counter> {
        let value = self.login_manager.seating.room;
        (value > 0).then(|| Counter { name: "connections_limit".to_owned(), value })
    }
}
