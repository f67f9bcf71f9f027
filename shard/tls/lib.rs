//! The TLS layer between the event loop and a shard's logic: a [`Host`] that wraps another one, to which all connections look like
//! plaintext.
//!
//! Data that the inner host sends on an encrypted connection is held here until its ciphertext is sent, and received data is decrypted
//! before the inner host sees it. The inner host learns of a connection only once it is usable. On ports that accept both TLS and
//! plaintext, the first byte decides; a plaintext connection is forgotten here once the host has that byte. Handshakes are computed off the
//! event loop.
//!
//! rustls obtains random numbers and the time for certificate checks itself. Everything else here is driven by events alone.
//!
//! Reading order: `channel` (encryption and decryption), `session` (an established connection), `pending_handshakes`, `handshake_limit` and `handshakes`
//! (establishing one), `translating` (the inner host's effects).

mod channel;
mod failures;
mod handshake_limit;
mod handshakes;
mod memory;
mod pace;
mod pending_handshakes;
mod revocation;
mod session;
mod table;
#[cfg(test)]
mod tests;
mod translating;

use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::collections::{SortedMap, SortedSet};
use rustls::{ClientConfig, Error, ServerConfig};

use failures::{Failures, Problem};
pub use memory::TlsMemory;
use pace::EncryptionThrottle;
use pending_handshakes::{Arriving, Dial, PendingHandshakes};
pub use revocation::RevocationCheck;
use ringmain_shard::computation::ComputationToken;
use ringmain_shard::effect::{DialToken, Effect, Effects};
use ringmain_shard::event::{ConnectionId, DialError, Event, Listener, Received};
use ringmain_shard::host::{Host, NoTransport, Transport};
use ringmain_shard::time::{Mono, Now};
use session::{End, Inbox, Session};
use table::Table;

/// Time that a closing connection gets to send its remaining data, on top of the event loop's linger time for what it already has.
const LINGER: Duration = Duration::from_secs(1);

/// Interval at which the memory metrics are updated.
const METRICS_INTERVAL: Duration = Duration::from_secs(1);

/// The TLS configuration of a shard.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// The configuration for client connections.
    pub clients: Arc<ServerConfig>,
    /// The configuration for connections between nodes. With `None`, they use plaintext.
    pub nodes: Option<NodesConfig>,
    /// The revocation lists that established connections are checked against, if there are any.
    pub revocations: Option<Arc<dyn RevocationCheck>>,
    /// Counters shared by all shards.
    pub counters: Arc<TlsCounters>,
}

impl TlsConfig {
    /// Returns the server configuration for a listener, or `None` if it accepts only plaintext.
    fn of(&self, listener: Listener) -> Option<Arc<ServerConfig>> {
        match listener {
            Listener::Native | Listener::KafkaTls => Some(Arc::clone(&self.clients)),
            Listener::Peer => self.nodes.as_ref().map(|nodes| Arc::clone(&nodes.server)),
            Listener::Kafka => None,
        }
    }
}

/// The TLS configuration for connections between nodes.
#[derive(Clone, Debug)]
pub struct NodesConfig {
    /// For incoming connections.
    pub server: Arc<ServerConfig>,
    /// For outgoing connections.
    pub client: Arc<ClientConfig>,
    /// Whether to fall back to plaintext for a node that does not support TLS.
    pub allows_plaintext: bool,
}

/// Handshake counters of a node, since startup.
#[derive(Debug, Default)]
pub struct TlsCounters {
    completed: AtomicU64,
    failed: AtomicU64,
    refused: AtomicU64,
}

impl TlsCounters {
    /// Returns the number of successful handshakes.
    pub fn completed(&self) -> u64 {
        self.completed.load(Ordering::Relaxed)
    }

    /// Returns the number of handshakes that either side rejected or that timed out.
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Returns the number of connections closed because too many handshakes were in progress.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

/// A host whose connections may be encrypted.
pub struct TlsHost<H: Host> {
    inner: H,
    config: TlsConfig,
    /// Encrypted connections, and those whose protocol is not known yet.
    table: Table<Entry>,
    arrivals: PendingHandshakes,
    /// Outgoing connections that the host has requested and that are not established yet.
    dials: SortedMap<DialToken, Dial>,
    /// Addresses of nodes that have used TLS. Breaking a later handshake cannot downgrade connections to them to plaintext.
    tls_peers: SortedSet<String>,
    /// Deadlines at which stalled connections are closed.
    due: SortedSet<(Mono, ConnectionId)>,
    /// Connections on which the host has requested data that is already buffered.
    ready: Vec<ConnectionId>,
    pace: EncryptionThrottle,
    failures: Failures,
    memory: Arc<TlsMemory>,
    metrics_updated_at: Option<Mono>,
    revocation_check_at: Mono,
}

/// The TLS state of a connection.
#[derive(Debug)]
enum Entry {
    /// The connection is not usable yet.
    Arriving(Box<Arriving>),
    /// The connection is plaintext, and the host has yet to receive the bytes that were read to detect that.
    Plain(Inbox),
    /// The connection is established and encrypted.
    Open(Box<Session>),
    /// The event loop is closing the connection. The host is notified once it is closed.
    Closing(CloseNotice),
}

/// What the host is notified of once a connection is closed.
#[derive(Debug)]
enum CloseNotice {
    /// Nothing, because the host never knew of the connection.
    Silent,
    /// That the connection is closed, with its unsent data.
    Closed(Vec<Bytes>),
    /// That the requested outgoing connection failed.
    Failed(DialToken, DialError),
    /// Nothing yet: the peer is dialled again in plaintext.
    Redial(DialToken, Dial),
}

impl<H: Host> fmt::Debug for TlsHost<H> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("TlsHost").field("table", &self.table).finish_non_exhaustive()
    }
}

impl<H: Host> TlsHost<H> {
    /// Wraps `inner` with TLS.
    pub fn new(inner: H, config: TlsConfig) -> Self {
        Self {
            inner,
            config,
            table: Table::default(),
            arrivals: PendingHandshakes::default(),
            dials: SortedMap::new(),
            tls_peers: SortedSet::new(),
            due: SortedSet::new(),
            ready: Vec::new(),
            pace: EncryptionThrottle::default(),
            failures: Failures::default(),
            memory: Arc::default(),
            metrics_updated_at: None,
            revocation_check_at: Mono(0),
        }
    }

    /// Makes this host report its memory usage to `memory`.
    #[must_use]
    pub fn reporting(self, memory: Arc<TlsMemory>) -> Self {
        Self { memory, ..self }
    }

    fn count(&mut self, now: Mono) {
        if self
            .metrics_updated_at
            .is_some_and(|metrics_updated_at| now.since(metrics_updated_at) < METRICS_INTERVAL)
        {
            return;
        }
        self.metrics_updated_at = Some(now);
        let open = self.table.iter().map(|entry| match entry {
            Entry::Open(session) => session.held_bytes(),
            _ => 0,
        });
        self.memory.set(self.arrivals.bytes(), open.sum());
    }

    /// Returns the inner host, for tests and metrics.
    pub const fn inner(&self) -> &H {
        &self.inner
    }

    /// Passes an event to the inner host and translates its effects.
    fn report(&mut self, now: Now, event: Event<'_, H::Mail>, effects: &mut Effects<H::Mail>) {
        let before = effects.len();
        self.inner.handle(now, event, effects);
        self.translate(now, before, effects);
    }

    fn handle_received(
        &mut self,
        now: Now,
        id: ConnectionId,
        data: Received<'_>,
        effects: &mut Effects<H::Mail>,
    ) {
        let Received::Lent(arrived) = data else { unreachable!("{id:?} has no buffer with the ring") };
        match self.table.get_mut(id) {
            Some(Entry::Arriving(_)) => self.handle_handshake_bytes(now, id, arrived, effects),
            Some(Entry::Open(session)) if session.end == End::Open => match session.receive(arrived) {
                Ok(()) if session.inbox.is_ready() => self.give(now, id, effects),
                // An incomplete record, or a message internal to TLS.
                Ok(()) => effects.push(Effect::Receive { connection: id, into: None }),
                Err(error) => {
                    // In TLS 1.3 the server checks the client's certificate only after the client has finished its handshake.
                    if session.has_dialled() && matches!(error, Error::AlertReceived(_)) {
                        self.config.counters.failed.fetch_add(1, Ordering::Relaxed);
                        self.failures.report(now.mono, None, &Problem::Rejected(error.clone()));
                    }
                    self.fail(id, &error, effects);
                }
            },
            // The connection is being closed.
            _ => {}
        }
    }

    /// Delivers buffered data to the host's pending receive.
    fn give(&mut self, now: Now, id: ConnectionId, effects: &mut Effects<H::Mail>) {
        let before = effects.len();
        let inner = &mut self.inner;
        let inbox = match self.table.get_mut(id) {
            Some(Entry::Open(session)) if session.end == End::Open => &mut session.inbox,
            Some(Entry::Plain(inbox)) => inbox,
            _ => return,
        };
        inbox.give(|data| inner.handle(now, Event::Received { connection: id, data }, effects));
        if matches!(self.table.get_mut(id), Some(Entry::Plain(inbox)) if inbox.is_empty()) {
            self.table.remove(id);
        }
        self.translate(now, before, effects);
    }

    fn handle_sent(
        &mut self,
        now: Now,
        id: ConnectionId,
        segments: Vec<Bytes>,
        effects: &mut Effects<H::Mail>,
    ) {
        match self.table.get_mut(id) {
            Some(Entry::Plain(_)) => self.report(now, Event::Sent { connection: id, segments }, effects),
            Some(Entry::Arriving(arriving)) => effects.extend(arriving.handle_sent(id)),
            Some(Entry::Open(session)) => {
                if let Some(segments) = session.handle_sent() {
                    self.report(now, Event::Sent { connection: id, segments }, effects);
                }
                self.send_next(id, effects);
            }
            _ => {}
        }
    }

    /// Sends the next chunk on an encrypted connection, and closes it after the last one if a close was requested.
    fn send_next(&mut self, id: ConnectionId, effects: &mut Effects<H::Mail>) {
        let Some(Entry::Open(session)) = self.table.get_mut(id) else { return };
        if !self.pace.admit(id, session.chunk_bytes()) {
            return;
        }
        let end = session.end;
        match session.poll_send() {
            Ok(None) => {}
            Ok(Some(piece)) => effects.push(Effect::Send { connection: id, segments: vec![piece] }),
            Err(error) => return self.fail(id, &error, effects),
        }
        if let End::Requested(cut_at) = end
            && session.end == End::Notified
        {
            self.due.remove(&(cut_at, id));
            // The event loop closes the connection after the pending send.
            effects.push(Effect::Close { connection: id });
        }
    }

    /// Closes an established connection after a TLS error.
    fn fail(&mut self, id: ConnectionId, error: &Error, effects: &mut Effects<H::Mail>) {
        let Some(entry) = self.table.get_mut(id) else { return };
        let Entry::Open(session) = core::mem::replace(entry, Entry::Closing(CloseNotice::Silent)) else {
            unreachable!("{id:?} is not one that the host uses")
        };
        if let End::Requested(cut_at) = session.end {
            self.due.remove(&(cut_at, id));
        }
        tracing::debug!(?id, %error, "an encrypted connection is closed");
        let (unsent, alert) = session.fail();
        *entry = Entry::Closing(CloseNotice::Closed(unsent));
        effects.extend(alert.map(|alert| Effect::Send { connection: id, segments: vec![alert] }));
        effects.push(Effect::Close { connection: id });
    }
}

/// Sends only on the connections that have no TLS.
struct PlainTransport<'a> {
    table: &'a Table<Entry>,
    inner: &'a mut dyn Transport,
}

impl Transport for PlainTransport<'_> {
    fn try_send(&mut self, connection: ConnectionId, bytes: &[u8]) -> usize {
        if self.table.has(connection) { 0 } else { self.inner.try_send(connection, bytes) }
    }

    fn now(&mut self) -> Option<Mono> {
        self.inner.now()
    }
}

impl<H: Host> Host for TlsHost<H> {
    type Mail = H::Mail;

    fn begin(&mut self, now: Now) {
        self.inner.begin(now);
    }

    fn handle(&mut self, now: Now, event: Event<'_, H::Mail>, effects: &mut Effects<H::Mail>) {
        match event {
            Event::Accepted { connection, listener, ends, encryption } => match self.config.of(listener) {
                Some(config) => self.handle_accepted(now, connection, listener, ends, config, effects),
                None => self.report(now, Event::Accepted { connection, listener, ends, encryption }, effects),
            },
            Event::Connected { dial, connection, .. } => {
                self.handle_connected(now, dial, connection, effects);
            }
            Event::ConnectFailed { dial, .. } => {
                self.dials.remove(&dial);
                self.report(now, event, effects);
            }
            Event::Computed { token: ComputationToken::Handshake(id), result } => {
                self.handle_computed(now, id, result, effects);
            }
            Event::Received { connection, data } if self.table.has(connection) => {
                self.handle_received(now, connection, data, effects);
            }
            Event::Sent { connection, segments } if self.table.has(connection) => {
                self.handle_sent(now, connection, segments, effects);
            }
            Event::Closed { connection, unsent } if self.table.has(connection) => {
                self.handle_closed(now, connection, unsent, effects);
            }
            event => self.report(now, event, effects),
        }
    }

    fn poll_awaited(&mut self, now: Now, effects: &mut Effects<H::Mail>) {
        self.poll_with_transport(now, &mut NoTransport, effects);
    }

    fn poll_with_transport(&mut self, now: Now, inner: &mut dyn Transport, effects: &mut Effects<H::Mail>) {
        let before = effects.len();
        self.inner.poll_with_transport(now, &mut PlainTransport { table: &self.table, inner }, effects);
        self.translate(now, before, effects);
    }

    fn finish_turn(&mut self, now: Now, effects: &mut Effects<H::Mail>) {
        self.close_revoked(now.mono, effects);
        for id in self.pace.begin_iteration() {
            self.send_next(id, effects);
        }
        for id in core::mem::take(&mut self.ready) {
            self.give(now, id, effects);
        }
        while let Some(&(_, id)) = self.due.first().filter(|(due, _)| *due <= now.mono) {
            self.cut(now, id, effects);
        }
        self.count(now.mono);
        let before = effects.len();
        self.inner.finish_turn(now, effects);
        self.translate(now, before, effects);
    }

    fn handle_turn(&mut self, began: Mono, ended: Mono) {
        self.inner.handle_turn(began, ended);
    }

    fn handle_work(&mut self, took: Duration) {
        self.inner.handle_work(took);
    }

    fn deadline(&self) -> Option<Mono> {
        // Work that waits only for the next iteration is due now.
        let at_once = (self.pace.has_deferred() || !self.ready.is_empty()).then_some(Mono(0));
        let due = self.due.first().map(|&(due, _)| due);
        [at_once, due, self.revocation_deadline(), self.inner.deadline()].into_iter().flatten().min()
    }
}
