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
const OVER_LIMIT_GRACE: Duration = Duration::from_secs(5);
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
    pub(super) fn node_connection_counters(&self) -> impl Iterator<Item = Counter> {
        let permits = &self.access.login_manager.seating.permits;
        let is_reported = self.state.identity.shard == ShardId(0) && permits.limit() > 0;
        let counters = [("node_connections", permits.taken()), ("node_connections_limit", permits.limit())];
        let counters = counters.into_iter().filter(move |_| is_reported);
        counters.map(|(name, value)| Counter { name: name.to_owned(), value })
    }
}

impl AccessControl {
    /// Returns counters for this shard's opened, closed and refused connections.
    pub(super) fn connection_counters(&self) -> impl Iterator<Item = Counter> {
        let ConnectionLimiter { opened, closed, refused, .. } = self.login_manager.seating;
        let counters = [
            ("connections_opened_total", opened),
            ("connections_closed_total", closed),
            ("connections_refused_total", refused),
        ];
        counters.into_iter().map(|(name, value)| Counter { name: name.to_owned(), value })
    }

    /// Returns the counter for this shard's connection limit.
    pub(super) fn shard_limit_counter(&self) -> Option<Counter> {
        let value = self.login_manager.seating.room;
        (value > 0).then(|| Counter { name: "connections_limit".to_owned(), value })
    }
}

#[cfg(test)]
mod tests {
    use core::num::NonZeroU32;

    use ringmain_access::connection_permits::ConnectionLimits;
    use ringmain_access::gateway_auth::{GATEWAY_NAME, ImpersonationAuth};
    use ringmain_access::login::{Demand, Logins};
    use ringmain_shard::event::Ends;
    use ringmain_wire::native::errors::ErrorCode;
    use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
    use ringmain_wire::native::impersonation::{Hidden, ImpersonateRequest};
    use ringmain_wire::native::messages::{ErrorBody, HelloRequest, ListTopicsRequest};

    use super::*;
    use crate::host::testing::{TestNode, request};

    const SECRET: [u8; 32] = [9; 32];
    const HERE: &str = "127.0.0.1";

    fn node(of_node: u32, of_address: u32) -> TestNode {
        node_with(Demand::Off, of_node, of_address)
    }

    fn node_with(demand: Demand, of_node: u32, of_address: u32) -> TestNode {
        let (of_node, of_address) = (NonZeroU32::new(of_node), NonZeroU32::new(of_address));
        let permits = Arc::new(ConnectionPermits::new(ConnectionLimits { of_node, of_address }, 100, 1));
        TestNode::new(2, |mut host| {
            host.set_connection_permits(Arc::clone(&permits), 50);
            host.with_logins(Logins::new(demand, &[7; 32]).with_impersonation(ImpersonationAuth::new(SECRET)))
        })
    }

    fn connect(node: &mut TestNode, shard: usize, listener: Listener, address: &str) -> ConnectionId {
        let remote = format!("{address}:40000").parse().unwrap();
        node.accept_at(shard, listener, Ends { local: "10.0.0.1:7092".parse().unwrap(), remote }, None)
    }

    fn send_request<T: Body>(
        node: &mut TestNode,
        from: ConnectionId,
        api: Api,
        body: &T,
    ) -> Result<(), (u16, String)> {
        node.send(from, &request(api, body, &[]));
        let sent = node.take_sent(from);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("it is answered");
        match response.header.error {
            0 => Ok(()),
            error => Err((error, frame::decode::<ErrorBody>(response.body).unwrap().message)),
        }
    }

    fn greet(
        node: &mut TestNode,
        shard: usize,
        address: &str,
        name: &str,
    ) -> Result<ConnectionId, (u16, String)> {
        let connection = connect(node, shard, Listener::Native, address);
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            client_name: name.to_owned(),
            ..HelloRequest::default()
        };
        send_request(node, connection, Api::Hello, &hello).map(|()| connection)
    }

    /// Returns the numbers of opened, closed and refused connections.
    fn counts(node: &TestNode, shard: usize) -> Vec<u64> {
        node.shard(shard).access.connection_counters().map(|counter| counter.value).collect()
    }

    #[test]
    fn the_limit_of_a_node_holds_across_shards_and_is_named_to_native_clients() {
        let mut node = node(2, 0);
        let first = greet(&mut node, 0, "10.0.0.2", "").unwrap();
        connect(&mut node, 1, Listener::Kafka, "10.0.0.3");
        let (code, message) = greet(&mut node, 1, "10.0.0.4", "").unwrap_err();
        assert_eq!(code, ErrorCode::OverBudget.number());
        assert!(message.contains("listen.connections_max allows (2)"), "{message}");
        let kafka = connect(&mut node, 1, Listener::Kafka, "10.0.0.4");
        assert!(node.is_closed(kafka));
        assert_eq!(
            node.shard(1).access.login_manager.seating.unreported,
            1,
            "the log has told of the first alone"
        );
        assert_eq!(
            node.shard(0).node_connection_counters().map(|counter| counter.value).collect::<Vec<_>>(),
            [2, 2]
        );
        node.send(first, &[]);
        greet(&mut node, 1, "10.0.0.4", "").unwrap();
        assert_eq!([counts(&node, 0), counts(&node, 1)], [[1, 1, 0], [2, 0, 2]]);
    }

    #[test]
    fn full_node_evicts_the_oldest_unauthenticated_connection() {
        let mut node = node_with(Demand::Required, 2, 1);
        let oldest = connect(&mut node, 0, Listener::Native, "10.0.0.2");
        let older = connect(&mut node, 0, Listener::Kafka, "10.0.0.3");
        let greedy = connect(&mut node, 0, Listener::Kafka, "10.0.0.3");
        assert!(node.is_closed(greedy) && !node.is_closed(oldest), "the limit of an address ends no other");
        let new = connect(&mut node, 0, Listener::Kafka, "10.0.0.4");
        assert_eq!([oldest, older, new].map(|id| node.is_closed(id)), [true, false, false]);
        let newer = connect(&mut node, 0, Listener::Kafka, "10.0.0.5");
        assert_eq!([older, new, newer].map(|id| node.is_closed(id)), [true, false, false]);
        assert_eq!(node.shard(0).access.login_manager.seating.permits.taken(), 2);
    }

    #[test]
    fn every_shard_reports_its_own_limit() {
        let node = node(2, 0);
        let reported =
            [0, 1].map(|shard| node.shard(shard).access.shard_limit_counter().map(|counter| counter.value));
        assert_eq!(reported, [Some(50); 2]);
    }

    #[test]
    fn address_at_its_limit_does_not_block_others() {
        let mut node = node(0, 1);
        greet(&mut node, 0, "10.0.0.2", "").unwrap();
        let (_, message) = greet(&mut node, 1, "10.0.0.2", "").unwrap_err();
        assert!(
            message.starts_with("10.0.0.2 ") && message.contains("listen.connections_per_address"),
            "{message}"
        );
        greet(&mut node, 1, "10.0.0.3", "").unwrap();
    }

    #[test]
    fn gateway_needs_no_permit_and_is_served_on_a_full_node() {
        let mut node = node(1, 1);
        let impersonate = ImpersonateRequest { secret: Hidden(SECRET.to_vec()), caller: None };
        let early = greet(&mut node, 0, HERE, GATEWAY_NAME).unwrap();
        send_request(&mut node, early, Api::Impersonate, &impersonate).unwrap();
        greet(&mut node, 0, HERE, "").unwrap();
        let late = greet(&mut node, 1, HERE, GATEWAY_NAME).unwrap();
        send_request(&mut node, late, Api::Impersonate, &impersonate).unwrap();
        node.pass(OVER_LIMIT_GRACE);
        send_request(&mut node, late, Api::ListTopics, &ListTopicsRequest { internal: false }).unwrap();
        assert!(!node.is_closed(late));
        assert_eq!(counts(&node, 1), [1, 0, 0]);
    }

    #[test]
    fn neither_silence_nor_the_name_of_the_gateway_gets_around_a_limit() {
        let mut node = node(1, 0);
        greet(&mut node, 0, HERE, "").unwrap();
        assert!(greet(&mut node, 0, "10.0.0.2", GATEWAY_NAME).is_err());
        let named = greet(&mut node, 0, HERE, GATEWAY_NAME).unwrap();
        let (code, _) =
            send_request(&mut node, named, Api::ListTopics, &ListTopicsRequest { internal: false })
                .unwrap_err();
        assert_eq!(code, ErrorCode::OverBudget.number());
        let silent = connect(&mut node, 0, Listener::Native, HERE);
        assert!(node.is_closed(named) && !node.is_closed(silent));
        node.pass(OVER_LIMIT_GRACE);
        assert!(node.is_closed(silent));
        assert_eq!(counts(&node, 0), [1, 0, 3]);
    }
}
