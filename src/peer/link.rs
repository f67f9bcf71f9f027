//! One outgoing connection to a shard of another node: connects, performs the handshake, sends frames and reconnects.

use crate::send_queue::SendQueue;
use core::time::Duration;
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::host::Transport;
use ringmain_shard::time::{Mono, earliest};
use ringmain_wire::peer::{Kind, encode};

use super::addresses::Source;
use super::incoming::Incoming;
use super::instances::Process;
use super::proof::Proof;
use super::{LinkEvent, Loss, Peer, Unsent};

/// Maximum bytes of frames queued for one connection; a single frame may exceed it.
pub const QUEUE_BYTES_MAX: usize = 18 << 20;
/// How long a peer that has accepted a connection may take to respond to hello.
const PEER_WELCOME_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a peer may take to read one send. After that, the connection is closed and its queue dropped.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// The first pause between two attempts; each further one is twice as long.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// The longest pause between two attempts.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// A connection that lasted less than this does not reset the backoff.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(1);
/// Maximum bytes of queued frames that a switch takes along, so that they fit into one send.
const SWITCH_BYTES_MAX: usize = 64 << 10;

/// The link to one shard of another node.
#[derive(Debug)]
pub(super) struct Link {
    to: Peer,
    state: State,
    /// Connection attempts since the last stable connection.
    attempts: u32,
    /// Frames waiting to be sent.
    pub(super) queue: SendQueue,
    /// The send in flight.
    sending: Option<Sending>,
    last_reported: Reported,
    /// The process that last responded to hello.
    process: Option<Process>,
    /// Which address of its node was dialled last.
    pub(super) source: Source,
    /// That address, with the shard's port.
    pub(super) address: String,
    /// What the last connection that it opened has proved.
    pub(super) proof: Proof,
    /// When it tries to [switch](super::duplex) to the peer's connection.
    pub(super) switch_at: Option<Mono>,
    /// The connection that it is switching to, and until when it waits for the peer. Nothing is sent meanwhile.
    switching: Option<(ConnectionId, Mono)>,
    /// After a switch: when to test that the peer still accepts connections.
    pub(super) port_test_at: Option<Mono>,
    pub(super) failed_port_tests: u32,
}

#[derive(Debug)]
enum State {
    /// Waiting to dial at this time.
    BackingOff { until: Mono },
    /// A connection attempt is in progress.
    Dialling,
    /// Waiting for the response to hello.
    Greeting { connection: ConnectionId, until: Mono, response: BytesMut },
    /// Frames can be sent.
    Up { connection: ConnectionId, since: Mono },
}

/// A send in flight.
#[derive(Clone, Copy, Debug)]
struct Sending {
    bytes: usize,
    until: Mono,
}

/// The last state that was reported as an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reported {
    Nothing,
    Up,
    Lost(Loss),
}

/// The action that a link needs at its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DueAction {
    /// Open a connection.
    Dial,
    /// Close a connection whose peer is silent.
    Close(ConnectionId),
}

impl Link {
    /// Creates a link that is dialled as soon as possible.
    pub(super) fn new(to: Peer, now: Mono) -> Self {
        Self {
            to,
            state: State::BackingOff { until: now },
            attempts: 0,
            queue: SendQueue::default(),
            sending: None,
            last_reported: Reported::Nothing,
            process: None,
            source: Source::Given,
            address: String::new(),
            proof: Proof::Plain,
            switch_at: None,
            switching: None,
            port_test_at: None,
            failed_port_tests: 0,
        }
    }

    /// Its connection, if it has one.
    pub(super) fn connection(&self) -> Option<ConnectionId> {
        match self.state {
            State::BackingOff { .. } | State::Dialling => None,
            State::Greeting { connection, .. } | State::Up { connection, .. } => Some(connection),
        }
    }

    /// Whether frames can be sent.
    #[inline]
    pub(super) fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    /// Whether the link is connected to a process other than `process`.
    pub(super) fn is_up_with_other(&self, process: Process) -> bool {
        self.is_up() && self.process != Some(process)
    }

    /// Whether the link to `peer` is connected to the same process as `incoming`, with the same proof.
    pub(super) fn is_up_with(&self, peer: Peer, incoming: &Incoming) -> bool {
        self.is_up()
            && incoming.from().is_some_and(|from| from.peer == peer)
            && (self.process, self.proof) == (Some(incoming.process), incoming.proof)
    }

    /// Begins to switch to the connection `next`, unless the link is busy. Returns the last send on its own.
    pub(super) fn begin_switch(
        &mut self,
        now: Mono,
        next: ConnectionId,
    ) -> Option<(ConnectionId, Vec<Bytes>)> {
        if self.sending.is_some() || self.queue.bytes() > SWITCH_BYTES_MAX {
            return None;
        }
        self.send(&[], &mut encode(Kind::Switch, &(), [])).ok()?;
        let last = self.poll_send(now);
        self.switching = Some((next, now + SEND_TIMEOUT));
        last
    }

    /// Continues on the connection that it was switching to, if any, and returns that.
    pub(super) fn finish_switch(&mut self) -> Option<ConnectionId> {
        let State::Up { connection, .. } = &mut self.state else { return None };
        (*connection, self.sending) = (self.switching.take()?.0, None);
        Some(*connection)
    }

    /// Returns the bytes that are queued or being sent.
    #[inline]
    pub(super) fn held_bytes(&self) -> usize {
        self.queue.bytes() + self.sending.map_or(0, |sending| sending.bytes)
    }

    /// Returns how many more bytes of frames may be queued.
    #[inline]
    pub(super) fn room(&self) -> usize {
        if self.is_up() { QUEUE_BYTES_MAX.saturating_sub(self.held_bytes()) } else { 0 }
    }

    /// Returns when [`poll_due`](Self::poll_due) next has an action.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        match &self.state {
            State::BackingOff { until } | State::Greeting { until, .. } => Some(*until),
            State::Up { .. } => earliest([
                self.sending.map(|sending| sending.until),
                self.switching.map(|(_, until)| until),
                self.switch_at,
            ]),
            State::Dialling => None,
        }
    }

    /// Ends the backoff, because the peer is known to be up.
    pub(super) fn wake(&mut self, now: Mono) {
        if let State::BackingOff { until } = &mut self.state {
            *until = now;
        }
    }

    /// Dials again immediately unless there is a connection. The caller abandons any dial in progress.
    pub(super) fn redial(&mut self, now: Mono) {
        if self.connection().is_none() {
            self.state = State::BackingOff { until: now };
        }
    }

    /// Returns the action that is due, if any. The caller has handled a switch that is due.
    pub(super) fn poll_due(&mut self, now: Mono, events: &mut VecDeque<LinkEvent>) -> Option<DueAction> {
        if self.deadline().is_none_or(|deadline| deadline > now) {
            return None;
        }
        let Some(connection) = self.connection() else {
            self.state = State::Dialling;
            return Some(DueAction::Dial);
        };
        self.lose(now, Loss::Silent, events);
        Some(DueAction::Close(connection))
    }

    /// Records that the connection is established and the handshake has begun.
    pub(super) fn handle_connected(&mut self, now: Mono, connection: ConnectionId) {
        let until = now + PEER_WELCOME_TIMEOUT;
        self.state = State::Greeting { connection, until, response: BytesMut::new() };
        self.sending = Some(Sending { bytes: 0, until });
    }

    /// Buffers the response to hello and returns all of it so far. Returns `None` after the handshake.
    pub(super) fn handle_response(&mut self, bytes: &[u8]) -> Option<&[u8]> {
        match &mut self.state {
            State::Greeting { response, .. } => {
                response.extend_from_slice(bytes);
                Some(response)
            }
            _ => None,
        }
    }

    /// Completes the handshake with the expected peer.
    pub(super) fn handle_welcome(&mut self, now: Mono, process: Process, events: &mut VecDeque<LinkEvent>) {
        let Some(connection) = self.connection() else { return };
        self.state = State::Up { connection, since: now };
        let generation = process.generation;
        // The peer restarted before any connection was refused, perhaps while this node was paused. Its previous process must still be
        // reported as lost.
        if self.process.replace(process).is_some_and(|before| before != process)
            && matches!(self.last_reported, Reported::Up | Reported::Lost(Loss::Closed))
        {
            events.push_back(LinkEvent::Lost { peer: self.to, loss: Loss::Refused });
        }
        self.last_reported = Reported::Up;
        events.push_back(LinkEvent::Up { peer: self.to, generation });
    }

    /// Handles a failed or closed connection: drops the queued frames and schedules a reconnect after a pause.
    pub(super) fn lose(&mut self, now: Mono, loss: Loss, events: &mut VecDeque<LinkEvent>) {
        // A peer that disconnects instead of responding to hello counts as silent.
        let loss = if loss == Loss::Closed && !self.is_up() { Loss::Silent } else { loss };
        if let State::Up { since, .. } = self.state
            && now.since(since) >= STABLE_AFTER
        {
            self.attempts = 0;
        }
        let pause = match self.attempts.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => BACKOFF_MAX.min(BACKOFF_MIN * (1 << doublings.min(10))),
        };
        self.attempts = self.attempts.saturating_add(1);
        self.state = State::BackingOff { until: now + pause };
        self.queue = SendQueue::default();
        (self.sending, self.switch_at, self.switching) = (None, None, None);
        (self.port_test_at, self.failed_port_tests) = (None, 0);
        if self.last_reported != Reported::Lost(loss) {
            self.last_reported = Reported::Lost(loss);
            events.push_back(LinkEvent::Lost { peer: self.to, loss });
        }
    }

    /// Appends a frame to the queue: its `head`, which is copied, and then its `rest`.
    pub(super) fn send(&mut self, head: &[u8], rest: &mut Vec<Bytes>) -> Result<(), Unsent> {
        if !self.is_up() {
            return Err(Unsent::Down);
        }
        let held = self.held_bytes();
        if held > 0 && held + head.len() + rest.iter().map(Bytes::len).sum::<usize>() > QUEUE_BYTES_MAX {
            return Err(Unsent::Full);
        }
        self.queue.push_copy(head);
        rest.drain(..).for_each(|piece| self.queue.push(piece));
        Ok(())
    }

    /// Returns the next send, if frames are queued and no send is in flight.
    #[inline]
    pub(super) fn poll_send(&mut self, now: Mono) -> Option<(ConnectionId, Vec<Bytes>)> {
        let State::Up { connection, .. } = self.state else { return None };
        if self.sending.is_some() || self.switching.is_some() {
            return None;
        }
        let (segments, bytes) = self.queue.pop_send()?;
        self.sending = Some(Sending { bytes, until: now + SEND_TIMEOUT });
        Some((connection, segments))
    }

    /// Sends what the connection takes at once. Returns whether that was everything.
    #[inline]
    pub(super) fn try_send(&mut self, transport: &mut dyn Transport) -> bool {
        if let (&State::Up { connection, .. }, None, None) = (&self.state, &self.sending, &self.switching) {
            self.queue.try_send(|bytes| transport.try_send(connection, bytes));
        }
        self.queue.bytes() == 0
    }

    /// Completes the send in flight.
    pub(super) fn handle_sent(&mut self, segments: Vec<Bytes>) {
        self.sending = None;
        self.queue.recycle(segments);
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{NodeId, ShardId};

    use super::*;
    use crate::send_queue::SEND_BYTES_MAX;

    const TO: Peer = Peer { node: NodeId(2), shard: ShardId(0) };
    const CONNECTION: ConnectionId = ConnectionId { slot: 0, generation: 0 };

    fn process(generation: u32) -> Process {
        Process { disk: [2; 16], generation, instance: 0 }
    }

    fn up(now: Mono, events: &mut VecDeque<LinkEvent>) -> Link {
        let mut link = Link::new(TO, now);
        assert_eq!(link.poll_due(now, events), Some(DueAction::Dial));
        link.handle_connected(now, CONNECTION);
        link.handle_sent(Vec::new());
        link.handle_welcome(now, process(7), events);
        assert_eq!(events.pop_front(), Some(LinkEvent::Up { peer: TO, generation: 7 }));
        link
    }

    fn pause(link: &Link, now: Mono) -> u64 {
        link.deadline().map_or(u64::MAX, |deadline| deadline.since(now).as_millis() as u64)
    }

    #[test]
    fn a_lost_connection_is_dialled_at_once_and_then_ever_more_seldom() {
        let mut events = VecDeque::new();
        let mut now = Mono(1_000);
        let mut link = up(now, &mut events);
        now = now + STABLE_AFTER;
        link.lose(now, Loss::Closed, &mut events);
        assert_eq!(events.pop_front(), Some(LinkEvent::Lost { peer: TO, loss: Loss::Closed }));
        let mut pauses = vec![pause(&link, now)];
        for _ in 0..8 {
            now = link.deadline().unwrap();
            assert_eq!(link.poll_due(now, &mut events), Some(DueAction::Dial));
            link.lose(now, Loss::Refused, &mut events);
            pauses.push(pause(&link, now));
        }
        assert_eq!(pauses, [0, 20, 40, 80, 160, 320, 640, 1000, 1000]);
        assert_eq!(events, [LinkEvent::Lost { peer: TO, loss: Loss::Refused }], "told once");
        link.wake(now);
        assert_eq!(pause(&link, now), 0);
    }

    #[test]
    fn a_peer_that_was_quick_to_come_back_has_ended_all_the_same() {
        let now = Mono(1_000);
        let again = |process, expected: &[LinkEvent]| {
            let mut events = VecDeque::new();
            let mut link = up(now, &mut events);
            link.lose(now, Loss::Closed, &mut events);
            events.clear();
            link.handle_connected(now, CONNECTION);
            link.handle_welcome(now, process, &mut events);
            assert_eq!(events, expected);
        };
        let lost = LinkEvent::Lost { peer: TO, loss: Loss::Refused };
        let up = |generation| LinkEvent::Up { peer: TO, generation };
        again(process(7), &[up(7)]);
        again(process(8), &[lost, up(8)]);
        again(Process { disk: [3; 16], ..process(7) }, &[lost, up(7)]);
    }

    #[test]
    fn a_connection_that_falls_at_once_does_not_start_the_pauses_again() {
        let mut events = VecDeque::new();
        let now = Mono(0);
        let mut link = Link::new(TO, now);
        for expected in [0, 20, 40] {
            link.handle_connected(now, CONNECTION);
            link.handle_welcome(now, process(1), &mut events);
            link.lose(now, Loss::Closed, &mut events);
            assert_eq!(pause(&link, now), expected);
        }
    }

    #[test]
    fn frames_wait_in_order_within_a_bound_and_go_with_the_connection() {
        let mut events = VecDeque::new();
        let mut link = up(Mono(0), &mut events);
        let frame = |bytes: usize, fill: u8| vec![Bytes::from(vec![fill; bytes])];
        assert_eq!(
            link.send(&[], &mut frame(2 * QUEUE_BYTES_MAX, 1)),
            Ok(()),
            "one may be as large as it likes"
        );
        assert_eq!(link.send(&[], &mut frame(1, 2)), Err(Unsent::Full));
        let (connection, segments) = link.poll_send(Mono(0)).unwrap();
        assert_eq!((connection, segments.len()), (CONNECTION, 1));
        assert_eq!((link.room(), link.poll_send(Mono(0))), (0, None), "one send at a time");
        link.handle_sent(Vec::new());
        assert_eq!(link.room(), QUEUE_BYTES_MAX);

        for fill in 0..5 {
            link.send(&[], &mut frame(SEND_BYTES_MAX / 4, fill)).unwrap();
        }
        let fills = |sent: Option<(ConnectionId, Vec<Bytes>)>| -> Vec<u8> {
            sent.unwrap().1.iter().map(|segment| segment[0]).collect()
        };
        assert_eq!(fills(link.poll_send(Mono(0))), [0, 1, 2, 3]);
        link.handle_sent(Vec::new());
        assert_eq!(fills(link.poll_send(Mono(0))), [4]);
        link.send(&[], &mut frame(1, 9)).unwrap();
        link.lose(Mono(0), Loss::Closed, &mut events);
        assert_eq!((link.held_bytes(), link.room()), (0, 0));
        assert_eq!(link.send(&[], &mut frame(1, 9)), Err(Unsent::Down));
    }

    #[test]
    fn who_takes_nothing_or_does_not_answer_is_cut_off() {
        let mut events = VecDeque::new();
        let mut link = up(Mono(0), &mut events);
        assert_eq!(link.deadline(), None);
        link.send(b"frame", &mut Vec::new()).unwrap();
        link.poll_send(Mono(0)).unwrap();
        let late = Mono(0) + SEND_TIMEOUT;
        assert_eq!(link.poll_due(Mono(late.0 - 1), &mut events), None);
        assert_eq!(link.poll_due(late, &mut events), Some(DueAction::Close(CONNECTION)));
        assert_eq!(events.pop_front(), Some(LinkEvent::Lost { peer: TO, loss: Loss::Silent }));
        assert_eq!(link.poll_due(late, &mut events), Some(DueAction::Dial));
        link.handle_connected(late, CONNECTION);
        assert_eq!(link.deadline(), Some(late + PEER_WELCOME_TIMEOUT));
        assert_eq!(
            link.poll_due(late + PEER_WELCOME_TIMEOUT, &mut events),
            Some(DueAction::Close(CONNECTION))
        );
        assert!(events.is_empty(), "it was silent before");
    }
}
