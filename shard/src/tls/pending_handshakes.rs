//! Tracks connections whose handshake is incomplete, and schedules their handshake steps.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Error, ServerConfig};

use super::channel::{Channel, Standing};
use super::handshake_limit::Crowd;
use crate::effect::{DialToken, Effect};
use crate::event::{ConnectionId, Ends, Listener};
use crate::time::Mono;

/// Maximum number of handshake steps handed to threads at a time. Kept small so that other nodes overtake waiting clients.
const COMPUTING_MAX: usize = 16;

/// An accepted or dialled connection that is not usable yet.
#[derive(Debug)]
pub(super) struct Arriving {
    pub(super) way: Way,
    /// The handshake's deadline.
    pub(super) until: Mono,
    pub(super) stage: Stage,
    /// Received bytes that the handshake has not processed.
    pub(super) arrived: BytesMut,
    /// The first byte received, which identifies the peer's protocol.
    pub(super) first: Option<u8>,
    /// Total number of bytes received.
    pub(super) arrived_bytes: usize,
    /// Bytes waiting to be sent.
    pub(super) due: Vec<u8>,
    pub(super) is_sending: bool,
}

/// Whether a connection was accepted or dialled.
#[derive(Debug)]
pub(super) enum Way {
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
    Further(Box<Channel>),
}

/// The result of a handshake step.
#[derive(Debug)]
pub(super) struct HandshakeOutput {
    pub(super) channel: Box<Channel>,
    /// Application data that the peer sent after the handshake.
    pub(super) plain: BytesMut,
    /// Bytes to send to the peer.
    pub(super) due: Vec<u8>,
    pub(super) standing: Result<Standing, Error>,
}

impl Start {
    /// Runs a handshake step on the received bytes. Takes up to half a millisecond.
    pub(super) fn shake(self, arrived: &[u8]) -> Result<HandshakeOutput, Error> {
        let mut channel = match self {
            Self::Accepting(config) => Box::new(Channel::accepting(config)?),
            Self::Dialling(config, name) => Box::new(Channel::dialling(config, name)?),
            Self::Further(channel) => channel,
        };
        let (mut plain, mut due) = (BytesMut::new(), Vec::new());
        let standing = channel.receive(arrived, &mut plain, &mut due);
        if standing.is_err() {
            channel.last_words(&mut due);
        }
        Ok(HandshakeOutput { channel, plain, due, standing })
    }
}

impl Arriving {
    pub(super) fn new(way: Way, until: Mono, start: Start) -> Self {
        let stage = Stage::Waits(start);
        let (arrived, due) = (BytesMut::new(), Vec::new());
        Self { way, until, stage, arrived, first: None, arrived_bytes: 0, due, is_sending: false }
    }

    /// Returns whether the peer is a node or a client.
    pub(super) const fn party(&self) -> Party {
        match self.way {
            Way::Accepted(Listener::Peer, _) | Way::Dialled(..) => Party::Node,
            Way::Accepted(..) => Party::Client,
        }
    }

    /// Returns the scheduling priority, lowest first: other nodes, then clients in mid-handshake. Under overload some handshakes thus still
    /// complete.
    pub(super) const fn urgency(&self) -> usize {
        match (self.party(), &self.stage) {
            (Party::Node, _) => 0,
            (Party::Client, Stage::Waits(Start::Further(_))) => 1,
            (Party::Client, _) => 2,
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
pub(super) enum Party {
    Node,
    Client,
}

/// The pending handshakes and their queue.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// The accepted connections of each kind of peer. The host bounds the number of dialled ones.
    crowds: [Crowd; 2],
    /// One FIFO queue per priority. Closed connections are skipped.
    waiting: [VecDeque<ConnectionId>; 3],
    computing: usize,
}

impl Arrivals {
    /// Returns the total bytes received on pending connections.
    pub(super) fn bytes(&self) -> usize {
        self.crowds.iter().map(Crowd::bytes).sum()
    }

    pub(super) fn crowd(&mut self, party: Party) -> &mut Crowd {
        &mut self.crowds[party as usize]
    }

    /// Queues a connection whose handshake can proceed.
    pub(super) fn wait(&mut self, urgency: usize, id: ConnectionId) {
        self.waiting[urgency].push_back(id);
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
        let mut arrivals = Arrivals::default();
        for (slot, urgency) in [(1, 2), (2, 2), (3, 1), (4, 0), (5, 1)] {
            arrivals.wait(urgency, id(slot));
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
