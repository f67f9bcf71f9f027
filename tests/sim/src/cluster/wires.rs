//! Simulates connections. Bytes arrive delayed and in order, or not at all.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use ringmain_client::core::ConnectionId as ClientConnection;
use ringmain_node::host::mail::Mail;
use ringmain_peer::Kind;
use ringmain_shard::effect::{DialToken, Effect, Effects};
use ringmain_shard::event::{ConnectionId, DialError, Ends};
use ringmain_shard::host::{Host, Transport};
use ringmain_shard::time::Now;
use ringmain_wire::native::frame::FrameHeader;

use super::arrival::Arrival;
use super::joining::APPLICANTS;
use super::node::Shard;
use super::{NODES_MAX, QUIET, SimEvent, World};
use crate::{MICROSECOND, MILLISECOND, SECOND};

/// How long a closing connection may take to send its remaining data.
const LINGER: u64 = 2 * SECOND;
/// Maximum number of received bytes that the owner borrows at a time.
const LENT_BYTES_MAX: usize = 16 << 10;

/// The owner of one end of a connection or of a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Who {
    Shard { node: usize, start: u64, shard: u16, connection: ConnectionId },
    Client { client: usize, name: ClientConnection },
}

/// A connection attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dial {
    /// The dialling side. A shard's connection gets its id only once it is established.
    pub(super) from: Who,
    pub(super) token: DialToken,
    pub(super) node: usize,
    pub(super) port: u16,
}

/// A connection.
#[derive(Debug)]
pub(super) struct Wire {
    /// The dialling end and the accepting end.
    ends: [End; 2],
    /// The data in flight to each end. `None` marks the peer's end of stream.
    flying: [VecDeque<Option<Bytes>>; 2],
}

#[derive(Debug)]
struct End {
    who: Who,
    phase: Phase,
    arrived: BytesMut,
    is_over: bool,
    receive: Option<Option<BytesMut>>,
    sending: Option<Vec<Bytes>>,
    /// Whether the connection breaks during this send, so that nothing follows.
    is_torn: bool,
    unsent: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Open,
    /// Closes once its send has completed.
    Closing,
    /// Closed, and its owner has yet to be notified.
    Over,
}

impl End {
    fn of(who: Who) -> Self {
        let (arrived, unsent) = (BytesMut::new(), Vec::new());
        let (receive, sending) = (None, None);
        Self { who, phase: Phase::Open, arrived, is_over: false, receive, sending, is_torn: false, unsent }
    }
}

const fn node_of(who: Who) -> Option<usize> {
    match who {
        Who::Shard { node, .. } => Some(node),
        Who::Client { .. } => None,
    }
}

/// Returns an endpoint's index. Nodes are numbered before clients.
const fn position_of(who: Who) -> usize {
    match who {
        Who::Shard { node, .. } => node,
        Who::Client { client, .. } => NODES_MAX + client,
    }
}

// Connection attempts.
impl World {
    pub(super) fn dial(&mut self, dial: Dial, within: u64) {
        self.made += 1;
        let number = self.made;
        self.dials.insert(number, dial);
        let delay = self.random.between(20, 400) * MICROSECOND;
        self.after(delay, SimEvent::Dialled { dial: number });
        self.after(within, SimEvent::DialLate { dial: number });
    }

    pub(super) fn dialled(&mut self, number: u64) {
        let Some(&Dial { from, token, node, port }) = self.dials.get(&number) else { return };
        let dialler = position_of(from);
        let is_severed = self.is_severed(dialler, node) || self.is_severed(node, dialler);
        if is_severed || self.nodes[node].is_off || self.drops_dial(node, port, node_of(from).is_none()) {
            self.after(200 * MILLISECOND, SimEvent::Dialled { dial: number });
            return;
        }
        self.dials.remove(&number);
        let listening = self.nodes[node].listening(port, self.random.number());
        let Some((shard, listener)) = listening else {
            return self.report_refused(from, token, DialError::Refused);
        };
        let start = self.nodes[node].start;
        self.made += 1;
        let wire = self.made;
        let dialler = match from {
            Who::Client { .. } => from,
            Who::Shard { node, start, shard, .. } => {
                if self.nodes[node].start != start || self.nodes[node].is_down() {
                    return;
                }
                let connection = self.nodes[node].shards[usize::from(shard)].name(wire, 0);
                Who::Shard { node, start, shard, connection }
            }
        };
        let connection = self.nodes[node].shards[usize::from(shard)].name(wire, 1);
        let acceptor = Who::Shard { node, start, shard, connection };
        let ends = [End::of(dialler), End::of(acceptor)];
        self.wires.insert(wire, Wire { ends, flying: [VecDeque::new(), VecDeque::new()] });
        let at = |node: usize| self.address_of(node, port);
        let remote = match from {
            Who::Shard { node, .. } => Some(node),
            Who::Client { client, .. } => client.checked_sub(APPLICANTS),
        };
        let ends = remote.map(|remote| Ends { local: at(node), remote: at(remote) });
        self.arrived(node, shard, Arrival::Accepted { connection, listener, ends });
        match dialler {
            Who::Shard { node, shard, connection, .. } => {
                self.arrived(node, shard, Arrival::Connected { dial: token, connection });
            }
            Who::Client { client, name } => self.client_connected(client, name, wire),
        }
    }

    pub(super) fn dial_late(&mut self, number: u64) {
        if let Some(Dial { from, token, .. }) = self.dials.remove(&number) {
            self.report_refused(from, token, DialError::TimedOut);
        }
    }

    fn report_refused(&mut self, from: Who, dial: DialToken, error: DialError) {
        match from {
            Who::Client { client, name } => self.client_refused(client, name),
            Who::Shard { node, start, shard, .. } => {
                if self.nodes[node].start == start && !self.nodes[node].is_down() {
                    self.arrived(node, shard, Arrival::Failed { dial, error });
                }
            }
        }
    }

    fn is_severed(&self, from: usize, to: usize) -> bool {
        self.severed.get(&(from, to)).is_some_and(|&until| self.now < until)
    }
}

// Operations on an end. They have no effect on a closed end whose owner has not been notified yet.
impl World {
    pub(super) fn receive(&mut self, (wire, end): (u64, usize), into: Option<BytesMut>) {
        let Some(found) = self.wires.get_mut(&wire) else { return };
        let found = &mut found.ends[end];
        if found.phase == Phase::Open {
            assert!(found.receive.replace(into).is_none(), "one receive at a time");
            self.deliver(wire, end);
        }
    }

    pub(super) fn send(&mut self, (wire, end): (u64, usize), segments: Vec<Bytes>) {
        let Some(found) = self.wires.get_mut(&wire) else { return };
        let sender = &mut found.ends[end];
        if sender.phase == Phase::Over {
            return sender.unsent.extend(segments);
        }
        assert!(sender.sending.is_none(), "one send at a time");
        let mut bytes = segments.concat();
        sender.sending = Some(segments);
        // The node that waits for such a response keeps its own connection, and no later fault makes it ask again.
        let is_last_response = self.now + 200 * MILLISECOND > QUIET + self.plan.active
            && matches!(sender.who, Who::Shard { .. })
            && self.queues.is_enabled()
            && FrameHeader::parse(&bytes)
                .is_ok_and(|it| it.is_some_and(|it| it.api == Kind::ShareResponse.number()));
        let is_torn = self.phase == super::Phase::Active
            && self.random.chance(if is_last_response { 300 } else { self.plan.cuts });
        if is_torn {
            sender.is_torn = true;
            bytes.truncate(self.random.below(bytes.len() as u64 + 1) as usize);
            let late = self.plan.delay_max + self.random.below(50) * MILLISECOND;
            self.after(late, SimEvent::Cut { wire });
        }
        self.post(wire, 1 - end, Some(bytes.into()));
    }

    pub(super) fn close(&mut self, (wire, end): (u64, usize)) {
        let Some(found) = self.wires.get_mut(&wire) else { return };
        let closing = &mut found.ends[end];
        if closing.phase != Phase::Open {
            return;
        }
        closing.phase = Phase::Closing;
        closing.receive = None;
        if closing.sending.is_some() {
            self.after(LINGER, SimEvent::Cut { wire });
        } else {
            self.finish(wire, end);
        }
    }

    /// Returns the unsent data when the owner of an end is notified of its close.
    pub(super) fn forget(&mut self, (wire, end): (u64, usize)) -> Vec<Bytes> {
        let Some(found) = self.wires.get_mut(&wire) else { return Vec::new() };
        core::mem::take(&mut found.ends[end].unsent)
    }
}

/// Takes bytes for the connections that have none in flight.
struct DirectSends<'a> {
    wires: &'a BTreeMap<u64, Wire>,
    connections: &'a BTreeMap<ConnectionId, (u64, usize)>,
    bytes_max: usize,
    sent: Vec<((u64, usize), Bytes)>,
}

impl Transport for DirectSends<'_> {
    fn try_send(&mut self, connection: ConnectionId, bytes: &[u8]) -> usize {
        let (wire, end) = self.connections[&connection];
        let is_free = self.wires.get(&wire).is_some_and(|it| {
            let sender = &it.ends[end];
            sender.phase == Phase::Open && sender.sending.is_none() && it.flying[1 - end].is_empty()
        });
        let count = if is_free { bytes.len().min(self.bytes_max) } else { 0 };
        self.sent.extend((count > 0).then(|| ((wire, end), Bytes::copy_from_slice(&bytes[..count]))));
        count
    }
}

impl World {
    /// Ends a shard's iteration. Its number decides whether direct sends take nothing, a part or everything.
    pub(super) fn finish_turn(
        &mut self,
        (node, shard): (usize, usize),
        now: Now,
        number: u64,
        effects: &mut Effects<Mail>,
    ) {
        let Shard { host, connections, .. } = &mut self.nodes[node].shards[shard];
        let stops = effects.iter().any(|effect| matches!(effect, Effect::Stop { .. }));
        let bytes_max = if stops { 0 } else { [0, usize::MAX, 0, 30, usize::MAX][number as usize % 5] };
        let mut transport = DirectSends { wires: &self.wires, connections, bytes_max, sent: Vec::new() };
        host.poll_with_transport(now, &mut transport, effects);
        host.finish_turn(now, effects);
        for ((wire, end), bytes) in transport.sent {
            self.post(wire, 1 - end, Some(bytes));
        }
    }
}

// Transfer between the two ends.
impl World {
    fn post(&mut self, wire: u64, to: usize, parcel: Option<Bytes>) {
        if let Some(found) = self.wires.get_mut(&wire) {
            found.flying[to].push_back(parcel);
            let mut delay = self.random.between(20 * MICROSECOND, self.plan.delay_max);
            if self.is_active() && self.random.chance(self.plan.loss) {
                // Simulate one or a few retransmissions.
                delay += 200 * MILLISECOND * (1 << self.random.below(3));
            }
            self.after(delay, SimEvent::Arrive { wire, to });
        }
    }

    pub(super) fn arrive(&mut self, wire: u64, to: usize) {
        let Some(found) = self.wires.get(&wire) else { return };
        let (from, here) = (found.ends[1 - to].who, found.ends[to].who);
        let is_severed = self.is_severed(position_of(from), position_of(here));
        let is_off = node_of(here).is_some_and(|node| self.nodes[node].is_off);
        if is_severed || is_off {
            let delay = self.random.between(50, 300) * MILLISECOND;
            self.after(delay, SimEvent::Arrive { wire, to });
            return;
        }
        if let Who::Shard { node, start, .. } = here
            && (self.nodes[node].start != start || self.nodes[node].is_down())
        {
            // The host has rebooted and does not know the connection.
            return self.cut(wire);
        }
        let Some(found) = self.wires.get_mut(&wire) else { return };
        match found.flying[to].pop_front() {
            None => {}
            Some(None) => {
                found.ends[to].is_over = true;
                self.deliver(wire, to);
            }
            Some(Some(bytes)) => {
                let arrived = &mut found.ends[to].arrived;
                if arrived.is_empty() {
                    *arrived = bytes.into();
                } else {
                    arrived.extend_from_slice(&bytes);
                }
                // Direct sends may precede that of an effect.
                if !found.ends[1 - to].is_torn && found.flying[to].iter().all(Option::is_none) {
                    self.sent(wire, 1 - to);
                }
                self.deliver(wire, to);
            }
        }
    }

    /// Completes an end's send once all of its data has arrived.
    fn sent(&mut self, wire: u64, end: usize) {
        let Some(found) = self.wires.get_mut(&wire) else { return };
        let sender = &mut found.ends[end];
        let (who, phase) = (sender.who, sender.phase);
        let segments = sender.sending.take();
        match who {
            Who::Client { client, name } => self.client_sent(client, name),
            Who::Shard { node, start, shard, connection } => {
                if let Some(segments) = segments
                    && self.nodes[node].is_up(start)
                {
                    self.arrived(node, shard, Arrival::Sent { connection, segments });
                }
                if phase == Phase::Closing {
                    self.finish(wire, end);
                }
            }
        }
    }

    /// Finishes an end that was closed gracefully. The peer reads to the end of the stream.
    fn finish(&mut self, wire: u64, end: usize) {
        let Some(found) = self.wires.get_mut(&wire) else { return };
        found.ends[end].phase = Phase::Over;
        if let Who::Shard { node, start, shard, connection } = found.ends[end].who
            && self.nodes[node].is_up(start)
        {
            self.arrived(node, shard, Arrival::Closed { connection });
        }
        self.post(wire, 1 - end, None);
    }

    fn deliver(&mut self, wire: u64, end: usize) {
        let Some(found) = self.wires.get_mut(&wire) else { return };
        let reader = &mut found.ends[end];
        if reader.phase != Phase::Open || reader.arrived.is_empty() && !reader.is_over {
            return;
        }
        match reader.who {
            Who::Client { client, name } => {
                let bytes = core::mem::take(&mut reader.arrived).freeze();
                let is_over = reader.is_over;
                if !bytes.is_empty() {
                    self.client_received(client, name, &bytes);
                }
                if is_over {
                    self.cut(wire);
                }
            }
            Who::Shard { node, shard, connection, .. } => {
                let Some(into) = reader.receive.take() else { return };
                let room = into.as_ref().map_or(LENT_BYTES_MAX, |buffer| buffer.capacity() - buffer.len());
                let is_more = reader.arrived.len() > room;
                let rest = if is_more { reader.arrived.split_off(room) } else { BytesMut::new() };
                let bytes = core::mem::replace(&mut reader.arrived, rest).freeze();
                self.arrived(node, shard, Arrival::Received { connection, bytes, into });
            }
        }
    }

    /// Returns whether an end is open, so that received data still matters to its owner.
    pub(super) fn is_open(&self, (wire, end): (u64, usize)) -> bool {
        self.wires.get(&wire).is_some_and(|found| found.ends[end].phase == Phase::Open)
    }

    /// Breaks both ends at once. Data in flight is lost.
    pub(super) fn cut(&mut self, wire: u64) {
        let Some(found) = self.wires.get_mut(&wire) else { return };
        found.flying.iter_mut().for_each(VecDeque::clear);
        let mut reported = Vec::new();
        for end in &mut found.ends {
            let was_over = core::mem::replace(&mut end.phase, Phase::Over) == Phase::Over;
            end.unsent.extend(end.sending.take().unwrap_or_default());
            end.receive = None;
            if !was_over {
                reported.push(end.who);
            }
        }
        for who in reported {
            match who {
                Who::Client { client, name } => self.client_closed(client, name),
                Who::Shard { node, start, shard, connection } => {
                    if self.nodes[node].is_up(start) {
                        self.arrived(node, shard, Arrival::Closed { connection });
                    }
                }
            }
        }
    }

    /// Breaks the connections of a node whose process has exited. Its host resets them immediately, unless it is powered off.
    pub(super) fn cut_all(&mut self, node: usize) {
        let is_its = |wire: &Wire| wire.ends.iter().any(|end| node_of(end.who) == Some(node));
        let wires: Vec<u64> =
            self.wires.iter().filter(|(_, wire)| is_its(wire)).map(|(&number, _)| number).collect();
        wires.into_iter().for_each(|wire| self.cut(wire));
    }
}

/// Returns the node and port that an address refers to.
pub(super) fn find(address: &str) -> Option<(usize, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let number: usize =
        host.strip_prefix("node-").or_else(|| host.strip_prefix("10.0.")?.split('.').nth(1))?.parse().ok()?;
    Some((number.checked_sub(1)?, port.parse().ok()?))
}

/// Converts a duration to the simulator's time unit.
pub(super) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
