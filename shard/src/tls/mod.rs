//! TLS between the ring and a shard's logic: a [`Host`] around another one, which sees connections as if all were plain.
//!
//! What the inner host sends on an encrypted connection stays here until its ciphertext is out, and what arrives is decrypted before it
//! hears of it. A connection reaches it when it can be used. On ports that take both, the first byte tells; one that turns out to be
//! plain is forgotten here as soon as the host has that byte. Handshakes are computed beside the loop.
//!
//! rustls draws random numbers itself and asks for the time of certificates; everything else here is a matter of events alone.
//!
//! Reading order: `channel` (bytes to bytes), `session` (a connection that stands), `arriving`, `crowd` and `handshakes` (how it
//! comes to that), `translating` (the effects of the inner host).

mod arriving;
mod channel;
mod crowd;
mod failures;
mod handshakes;
mod memory;
mod pace;
mod session;
mod table;
#[cfg(test)]
mod tests;
mod translating;

use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use rustls::{ClientConfig, Error, ServerConfig};

use crate::computation::ComputationToken;
use crate::effect::{DialToken, Effect, Effects};
use crate::event::{ConnectionId, DialError, Event, Listener, Received};
use crate::host::Host;
use crate::time::{Mono, Now};
use arriving::{Arrivals, Arriving, Dial};
use failures::{Failures, Problem};
pub use memory::TlsMemory;
use pace::Pace;
use session::{End, Inbox, Session};
use table::Table;

/// What a closing connection may take for what was said on it, beside the time that the ring gives what it has already.
const LINGER: Duration = Duration::from_secs(1);

/// How old figures may be.
const COUNTED_EVERY: Duration = Duration::from_secs(1);

/// How a shard encrypts.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// With clients.
    pub clients: Arc<ServerConfig>,
    /// With other nodes; without it, it speaks plainly with them.
    pub nodes: Option<NodesConfig>,
    /// What all shards count in.
    pub counters: Arc<TlsCounters>,
}

impl TlsConfig {
    /// For those who connect to a port; none where all of them speak plainly.
    fn of(&self, listener: Listener) -> Option<Arc<ServerConfig>> {
        match listener {
            Listener::Native | Listener::KafkaTls => Some(Arc::clone(&self.clients)),
            Listener::Peer => self.nodes.as_ref().map(|nodes| Arc::clone(&nodes.server)),
            Listener::Kafka => None,
        }
    }
}

/// How a shard encrypts with other nodes.
#[derive(Clone, Debug)]
pub struct NodesConfig {
    /// Where they connect.
    pub server: Arc<ServerConfig>,
    /// Where it does.
    pub client: Arc<ClientConfig>,
    /// Whether it speaks plainly to a node that does not know TLS.
    pub or_plainly: bool,
}

/// Handshakes of a node, since its start.
#[derive(Debug, Default)]
pub struct TlsCounters {
    completed: AtomicU64,
    failed: AtomicU64,
    refused: AtomicU64,
}

impl TlsCounters {
    /// Those that led to a connection.
    pub fn completed(&self) -> u64 {
        self.completed.load(Ordering::Relaxed)
    }

    /// Those that did not, because one end did not like the other, or took too long.
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Connections that were closed because too many others were at it.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

/// A host whose connections may be encrypted.
pub struct TlsHost<H: Host> {
    inner: H,
    config: TlsConfig,
    /// Encrypted connections, and those of which that is not known yet.
    table: Table<Entry>,
    arrivals: Arrivals,
    /// Connections that the host has asked for and that do not stand yet.
    dials: BTreeMap<DialToken, Dial>,
    /// Addresses of nodes that have spoken TLS: nobody who breaks a later handshake makes this one speak plainly to them.
    encrypting: BTreeSet<String>,
    /// When connections are cut that do not get on.
    due: BTreeSet<(Mono, ConnectionId)>,
    /// Connections on which the host wants something that is here already.
    ready: Vec<ConnectionId>,
    pace: Pace,
    failures: Failures,
    memory: Arc<TlsMemory>,
    counted: Option<Mono>,
}

/// What is known of a connection.
#[derive(Debug)]
enum Entry {
    /// It cannot be used yet.
    Arriving(Box<Arriving>),
    /// It is plain, and the host has yet to take what was looked at to learn that.
    Plain(Inbox),
    /// It is encrypted.
    Open(Box<Session>),
    /// The ring was asked to close it, and will say so; then the host is told.
    Over(Farewell),
}

/// What a host is told when a connection is gone.
#[derive(Debug)]
enum Farewell {
    /// Nothing: it has never heard of it.
    Silent,
    /// That it is gone, with what was not sent.
    Closed(Vec<Bytes>),
    /// That what it had asked for cannot be had.
    Failed(DialToken, DialError),
    /// Nothing yet: the other end is dialled again, to speak plainly.
    Again(DialToken, Dial),
}

impl<H: Host> fmt::Debug for TlsHost<H> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("TlsHost").field("table", &self.table).finish_non_exhaustive()
    }
}

impl<H: Host> TlsHost<H> {
    /// `inner`, with encryption.
    pub fn new(inner: H, config: TlsConfig) -> Self {
        Self {
            inner,
            config,
            table: Table::default(),
            arrivals: Arrivals::default(),
            dials: BTreeMap::new(),
            encrypting: BTreeSet::new(),
            due: BTreeSet::new(),
            ready: Vec::new(),
            pace: Pace::default(),
            failures: Failures::default(),
            memory: Arc::default(),
            counted: None,
        }
    }

    /// The same, which says there how much memory it takes.
    #[must_use]
    pub fn telling(self, memory: Arc<TlsMemory>) -> Self {
        Self { memory, ..self }
    }

    fn count(&mut self, now: Mono) {
        if self.counted.is_some_and(|counted| now.since(counted) < COUNTED_EVERY) {
            return;
        }
        self.counted = Some(now);
        let open = self.table.iter().map(|entry| match entry {
            Entry::Open(session) => session.held_bytes(),
            _ => 0,
        });
        self.memory.set(self.arrivals.bytes(), open.sum());
    }

    /// The host, for tests and figures.
    pub const fn inner(&self) -> &H {
        &self.inner
    }

    /// Tells the host, and takes up what it wants.
    fn tell(&mut self, now: Now, event: Event<'_, H::Mail>, effects: &mut Effects<H::Mail>) {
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
            Some(Entry::Arriving(_)) => self.handle_arrived(now, id, arrived, effects),
            Some(Entry::Open(session)) if session.end == End::Open => match session.receive(arrived) {
                Ok(()) if session.inbox.is_ready() => self.give(now, id, effects),
                // A part of a record, or something that concerns nobody but the two ends.
                Ok(()) => effects.push(Effect::Receive { connection: id, into: None }),
                Err(error) => {
                    // In TLS 1.3 the other end looks at the certificate of who has dialled when that one is done already.
                    if session.has_dialled() && matches!(error, Error::AlertReceived(_)) {
                        self.config.counters.failed.fetch_add(1, Ordering::Relaxed);
                        self.failures.tell(now.mono, None, &Problem::Broken(error.clone()));
                    }
                    self.fail(id, &error, effects);
                }
            },
            // Its end was asked for.
            _ => {}
        }
    }

    /// Gives the host what it wants of what has arrived.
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
            Some(Entry::Plain(_)) => self.tell(now, Event::Sent { connection: id, segments }, effects),
            Some(Entry::Arriving(arriving)) => effects.extend(arriving.handle_sent(id)),
            Some(Entry::Open(session)) => {
                if let Some(segments) = session.handle_sent() {
                    self.tell(now, Event::Sent { connection: id, segments }, effects);
                }
                self.send_on(id, effects);
            }
            _ => {}
        }
    }

    /// Sends what is next on an encrypted connection, and closes it when that was the last.
    fn send_on(&mut self, id: ConnectionId, effects: &mut Effects<H::Mail>) {
        let Some(Entry::Open(session)) = self.table.get_mut(id) else { return };
        if !self.pace.admit(id, session.piece_bytes()) {
            return;
        }
        let end = session.end;
        match session.poll_send() {
            Ok(None) => {}
            Ok(Some(piece)) => effects.push(Effect::Send { connection: id, segments: vec![piece] }),
            Err(error) => return self.fail(id, &error, effects),
        }
        if let End::Asked(cut_at) = end
            && session.end == End::Said
        {
            self.due.remove(&(cut_at, id));
            // The ring closes it behind what it sends.
            effects.push(Effect::Close { connection: id });
        }
    }

    /// A connection that the host uses has met what it should not.
    fn fail(&mut self, id: ConnectionId, error: &Error, effects: &mut Effects<H::Mail>) {
        let Some(entry) = self.table.get_mut(id) else { return };
        let Entry::Open(session) = core::mem::replace(entry, Entry::Over(Farewell::Silent)) else {
            unreachable!("{id:?} is not one that the host uses")
        };
        if let End::Asked(cut_at) = session.end {
            self.due.remove(&(cut_at, id));
        }
        tracing::debug!(?id, %error, "an encrypted connection is closed");
        let (unsent, words) = session.fail();
        *entry = Entry::Over(Farewell::Closed(unsent));
        effects.extend(words.map(|words| Effect::Send { connection: id, segments: vec![words] }));
        effects.push(Effect::Close { connection: id });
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
                None => self.tell(now, Event::Accepted { connection, listener, ends, encryption }, effects),
            },
            Event::Connected { dial, connection, .. } => {
                self.handle_connected(now, dial, connection, effects);
            }
            Event::ConnectFailed { dial, .. } => {
                self.dials.remove(&dial);
                self.tell(now, event, effects);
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
            event => self.tell(now, event, effects),
        }
    }

    fn poll_awaited(&mut self, now: Now, effects: &mut Effects<H::Mail>) {
        let before = effects.len();
        self.inner.poll_awaited(now, effects);
        self.translate(now, before, effects);
    }

    fn finish_turn(&mut self, now: Now, effects: &mut Effects<H::Mail>) {
        for id in self.pace.begin_turn() {
            self.send_on(id, effects);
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
        // What waits for nothing but the next turn is due now.
        let at_once = (self.pace.holds_back() || !self.ready.is_empty()).then_some(Mono(0));
        let due = self.due.first().map(|&(due, _)| due);
        [at_once, due, self.inner.deadline()].into_iter().flatten().min()
    }
}
