//! Tracks connections whose handshake is incomplete, and schedules their handshake steps.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Error, ServerConfig};

use super::channel::{Channel, ChannelState};
use super::handshake_limit::PendingSet;
use ringmain_shard::effect::{DialToken, Effect};
use ringmain_shard::event::{ConnectionId, Ends, Listener};
use ringmain_shard::time::Mono;

/// Maximum number of handshake steps handed to threads at a time. Kept small so that other nodes overtake waiting clients.
const COMPUTING_MAX: usize = 16;

/// An accepted or dialled connection that is not usable yet.
#[derive(Debug)]
pub(super) struct Arriving {
    pub(super) direction: Direction,
    /// The handshake's deadline.
    pub(super) until: Mono,
    pub(super) stage: Stage,
    /// Received bytes that the handshake has not processed.
    pub(super) arrived: BytesMut,
    /// The first byte received, which identifies the peer's protocol.
    pub(super) first: Option<u8>,
    /// Total number of bytes received.
    pub(super) received_bytes: usize,
    /// Bytes waiting to be sent.
    pub(super) due: Vec<u8>,
    pub(super) is_sending: bool,
}

/// Whether a connection was accepted or dialled.
#[derive(Debug)]
pub(super) enum Direction {
    Accepted(Listener, Option<Ends>),
    Dialled(DialToken, Dial),
}

/// An outgoing connection that the host has requested.
#[derive(Clone, Debug)]
pub(super) struct Dial {
    pub(super) address: String,
    pub(super) until: Mono,
    /// The peer does not support TLS.
    pub(super) is_plain: bool,
}

/// The progress of a handshake.
#[derive(Debug)]
pub(super) enum Stage {
    /// Waiting for the peer, or for a thread to compute the next step.
    Waits(Start),
    /// A thread is computing a step.
    Computing,
}

/// The state from which the next handshake step starts.
#[derive(Debug)]
pub(super) enum Start {
    Accepting(Arc<ServerConfig>),
    Dialling(Arc<ClientConfig>, ServerName<'static>),
    Continuing(Box<Channel>),
}

/// The result of a handshake step.
#[derive(Debug)]
pub(super) struct HandshakeOutput {
    pub(super) channel: Box<Channel>,
    /// Application data that the peer sent after the handshake.
    pub(super) plain: BytesMut,
    /// Bytes to send to the peer.
    pub(super) due: Vec<u8>,
    pub(super) status: Result<ChannelState, Error>,
}

impl Start {
    /// Runs a handshake step on the received bytes. Takes up to half a millisecond.
    pub(super) fn step_handshake(self, arrived: &[u8]) -> Result<HandshakeOutput, Error> {
        let mut channel = match self {
            Self::Accepting(config) => Box::new(Channel::accepting(config)?),
            Self::Dialling(config, name) => Box::new(Channel::dialling(config, name)?),
            Self::Continuing(channel) => channel,
        };
        let (mut plain, mut due) = (BytesMut::new(), Vec::new());
        channel.scan_hello(arrived);
        let status = channel.receive(arrived, &mut plain, &mut due);
        if status.is_err() {
            channel.write_error_alert(&mut due);
        }
        Ok(HandshakeOutput { channel, plain, due, status })
    }
}

impl Arriving {
    pub(super) fn new(direction: Direction, until: Mono, start: Start) -> Self {
        let stage = Stage::Waits(start);
        let (arrived, due) = (BytesMut::new(), Vec::new());
        Self { direction, until, stage, arrived, first: None, received_bytes: 0, due, is_sending: false }
    }

    /// Returns whether the peer is a node or a client.
    pub(super) const fn peer_kind(&self) -> PeerKind {
        match self.direction {
            Direction::Accepted(Listener::Peer, _) | Direction::Dialled(..) => PeerKind::Node,
            Direction::Accepted(..) => PeerKind::Client,
        }
    }

    /// Returns the scheduling priority, lowest first: other nodes, then clients in mid-handshake. Under overload some handshakes thus still
    /// complete.
    pub(super) const fn priority(&self) -> usize {
        match (self.peer_kind(), &self.stage) {
            (PeerKind::Node, _) => 0,
            (PeerKind::Client, Stage::Waits(Start::Continuing(_))) => 1,
            (PeerKind::Client, _) => 2,
        }
    }

    /// Returns the next send, if any.
    pub(super) fn poll_send<M>(&mut self, id: ConnectionId) -> Option<Effect<M>> {
        if self.is_sending || self.due.is_empty() {
            return None;
        }
        self.is_sending = true;
        let segments = vec![Bytes::from(core::mem::take(&mut self.due))];
        Some(Effect::Send { connection: id, segments })
    }

    /// Handles a completed send and returns the next one, if any.
    pub(super) fn handle_sent<M>(&mut self, id: ConnectionId) -> Option<Effect<M>> {
        self.is_sending = false;
        self.poll_send(id)
    }
}

/// The kind of peer. Each kind has its own limits on pending handshakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerKind {
    Node,
    Client,
}

/// The pending handshakes and their queue.
#[derive(Debug, Default)]
pub(super) struct PendingHandshakes {
    /// The accepted connections of each kind of peer. The host bounds the number of dialled ones.
    pending_sets: [PendingSet; 2],
    /// One FIFO queue per priority. Closed connections are skipped.
    waiting: [VecDeque<ConnectionId>; 3],
    computing: usize,
}

impl PendingHandshakes {
    /// Returns the total bytes received on pending connections.
    pub(super) fn bytes(&self) -> usize {
        self.pending_sets.iter().map(PendingSet::bytes).sum()
    }

    pub(super) fn pending_set(&mut self, peer_kind: PeerKind) -> &mut PendingSet {
        &mut self.pending_sets[peer_kind as usize]
    }

    /// Queues a connection whose handshake can proceed.
    pub(super) fn wait(&mut self, priority: usize, id: ConnectionId) {
        self.waiting[priority].push_back(id);
    }

    /// Returns the next connection to compute a step for, if below the limit. [`handle_computed`](Self::handle_computed) follows if a step
    /// is started.
    pub(super) fn poll_next(&mut self) -> Option<ConnectionId> {
        if self.computing == COMPUTING_MAX {
            return None;
        }
        self.waiting.iter_mut().find_map(VecDeque::pop_front)
    }

    pub(super) fn handle_started(&mut self) {
        self.computing += 1;
    }

    pub(super) fn handle_computed(&mut self) {
        self.computing -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_come_first_and_nobody_is_begun_before_others_are_done() {
        let id = |slot| ConnectionId { slot, generation: 0 };
        let mut arrivals = PendingHandshakes::default();
        for (slot, priority) in [(1, 2), (2, 2), (3, 1), (4, 0), (5, 1)] {
            arrivals.wait(priority, id(slot));
        }
        let order: Vec<u32> = core::iter::from_fn(|| arrivals.poll_next()).map(|id| id.slot).collect();
        assert_eq!(order, [4, 3, 5, 1, 2]);
        for slot in 0..20 {
            arrivals.wait(2, id(slot));
        }
        while arrivals.poll_next().is_some() {
            arrivals.handle_started();
        }
        assert_eq!(arrivals.computing, COMPUTING_MAX);
        arrivals.handle_computed();
        assert!(arrivals.poll_next().is_some());
    }
}
