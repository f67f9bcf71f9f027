//! One connection of the client loop: its socket, and the producer or consumer that uses it.

use std::collections::VecDeque;
use std::io;

use super::pipe::Pipe;
use crate::target::{Consumer, Link, Partition, Producer, Socket};
use crate::traffic::Sent;

/// When a consumer begins to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Begins {
    /// In nanoseconds since the run began.
    At(u64),
    /// When every record has a response, to verify the acknowledged records.
    AfterTraffic,
}

/// A consumer's connection, and the reader it belongs to.
pub(crate) struct ConsumerLink {
    pub(crate) link: Link<dyn Consumer>,
    /// The partitions that the connection reads.
    pub(crate) partitions: Vec<Partition>,
    /// The reader that the connection's records count for.
    pub(crate) reader: usize,
    /// The consumer's number, shared by all its connections.
    pub(crate) consumer: usize,
}

pub(super) struct Connection {
    pub(super) pipe: Pipe,
    pub(super) role: Role,
    /// Whether the poller is watching the socket for writability.
    pub(super) watches_writable: bool,
    /// Whether the socket was lost. Outgoing data waits until there is a new one.
    pub(super) is_lost: bool,
    /// The partitions that a consumer reads.
    pub(super) partitions: Vec<Partition>,
    /// The consumer that the connection belongs to.
    pub(super) consumer: usize,
    /// The time of the last acknowledgement on this connection, in nanoseconds since the run began.
    acknowledged_at: u64,
    /// The value of `acknowledged_at` when the connection was lost. Cleared by the next acknowledgement.
    silent_since: Option<u64>,
}

pub(super) enum Role {
    Producing(Producing),
    Consuming { protocol: Box<dyn Consumer>, reader: usize },
}

/// The state of a producer connection, with its requests in flight.
pub(super) struct Producing {
    protocol: Box<dyn Producer>,
    /// Requests in flight, oldest first, which is nearly always the order of the responses.
    waiting: VecDeque<Waiting>,
    next_request: u32,
    /// Whether requests may have to be sent again.
    keeps_requests: bool,
}

/// A request in flight: its number, its contents, and its bytes if it may have to be resent.
type Waiting = (u32, Sent, Vec<u8>);

impl Connection {
    pub(super) fn producer(link: Link<dyn Producer>, keeps_requests: bool) -> io::Result<Self> {
        let (protocol, waiting) = (link.protocol, VecDeque::new());
        let producing = Producing { protocol, waiting, next_request: 0, keeps_requests };
        Self::new(link.socket, Role::Producing(producing), Vec::new())
    }

    pub(super) fn consumer(link: ConsumerLink) -> io::Result<Self> {
        let role = Role::Consuming { protocol: link.link.protocol, reader: link.reader };
        Ok(Self { consumer: link.consumer, ..Self::new(link.link.socket, role, link.partitions)? })
    }

    fn new(socket: Socket, role: Role, partitions: Vec<Partition>) -> io::Result<Self> {
        Ok(Self {
            pipe: Pipe::new(socket)?,
            role,
            watches_writable: false,
            is_lost: false,
            partitions,
            consumer: 0,
            acknowledged_at: 0,
            silent_since: None,
        })
    }

    /// Marks the connection as lost, because its node no longer serves it.
    pub(super) fn handle_lost(&mut self) {
        self.pipe.close();
        self.is_lost = true;
        self.silent_since = self.silent_since.or(Some(self.acknowledged_at));
    }

    /// Continues on a new socket. Requests without a response are resent, and a consumer that `has_begun` fetches its next records.
    pub(super) fn resume(&mut self, socket: Socket, has_begun: bool) -> io::Result<()> {
        self.pipe = Pipe::new(socket)?;
        (self.is_lost, self.watches_writable) = (false, false);
        match &mut self.role {
            Role::Producing(producing) => {
                for (_, _, bytes) in &producing.waiting {
                    self.pipe.outgoing.extend_from_slice(bytes);
                }
            }
            Role::Consuming { protocol, .. } if has_begun => protocol.start(&mut self.pipe.outgoing),
            Role::Consuming { .. } => {}
        }
        Ok(())
    }

    /// Records an acknowledgement. Returns the length of the outage if the connection was lost since the previous one.
    pub(super) fn handle_acknowledged(&mut self, now: u64) -> Option<u64> {
        self.acknowledged_at = now;
        self.silent_since.take().map(|since| now - since)
    }

    /// Returns the length of the current outage, if the connection was lost and has requests without a response.
    pub(super) fn open_outage(&self, now: u64) -> Option<u64> {
        let since = self.silent_since.filter(|_| self.pending().next().is_some());
        since.map(|since| now - since)
    }

    /// Returns the requests in flight.
    pub(super) fn pending(&self) -> impl Iterator<Item = &Sent> {
        let producing = match &self.role {
            Role::Producing(producing) => Some(producing),
            Role::Consuming { .. } => None,
        };
        producing.into_iter().flat_map(|producing| producing.waiting.iter().map(|(_, sent, _)| sent))
    }
}

impl Producing {
    /// Encodes a request into `out` and records it as in flight.
    pub(super) fn send(&mut self, request: crate::traffic::Request<'_>, out: &mut Vec<u8>) {
        let number = self.next_request;
        self.next_request = number.wrapping_add(1);
        let start = out.len();
        self.protocol.encode(number, request.route.partition, request.records, out);
        let bytes = if self.keeps_requests { out[start..].to_vec() } else { Vec::new() };
        self.waiting.push_back((number, request.sent, bytes));
    }

    /// Returns the protocol and the requests in flight.
    pub(super) fn parts(&mut self) -> (&mut dyn Producer, &mut VecDeque<Waiting>) {
        (&mut *self.protocol, &mut self.waiting)
    }
}

/// Removes and returns the request with the given number.
pub(super) fn take_responded(waiting: &mut VecDeque<Waiting>, number: u32) -> Option<Sent> {
    let index = waiting.iter().position(|&(waiting, ..)| waiting == number)?;
    waiting.remove(index).map(|(_, sent, _)| sent)
}
