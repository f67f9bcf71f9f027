//! One connection of the client loop: its socket, and who speaks on it.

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
    /// When every record has its answer: to look for what was acknowledged.
    AfterTraffic,
}

/// A consumer's connection, and for whom it reads.
pub(crate) struct ConsumerLink {
    pub(crate) link: Link<dyn Consumer>,
    /// What it reads.
    pub(crate) partitions: Vec<Partition>,
    /// Which reader its records count for.
    pub(crate) reader: usize,
    /// The same number for all connections of one consumer.
    pub(crate) consumer: usize,
}

pub(super) struct Connection {
    pub(super) pipe: Pipe,
    pub(super) role: Role,
    /// Whether the poller reports when the socket takes bytes again.
    pub(super) watches_room: bool,
    /// What is to be sent waits until it has another socket.
    pub(super) is_lost: bool,
    /// What a consumer reads.
    pub(super) partitions: Vec<Partition>,
    /// Which consumer it is of.
    pub(super) consumer: usize,
    /// When something was acknowledged on it last, in nanoseconds since the run began.
    acknowledged_at: u64,
    /// The same as it was when the connection was lost, until something is acknowledged again.
    silent_since: Option<u64>,
}

pub(super) enum Role {
    Producing(Producing),
    Consuming { protocol: Box<dyn Consumer>, reader: usize },
}

/// A connection with requests that wait for answers.
pub(super) struct Producing {
    protocol: Box<dyn Producer>,
    /// Oldest first: nearly always the order of the answers.
    waiting: VecDeque<Waiting>,
    next_request: u32,
    /// Whether requests may have to be sent again.
    keeps_requests: bool,
}

/// A request: its number, what it holds, and its bytes where they may have to be sent again.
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
            watches_room: false,
            is_lost: false,
            partitions,
            consumer: 0,
            acknowledged_at: 0,
            silent_since: None,
        })
    }

    /// Its node does not serve it any more.
    pub(super) fn handle_lost(&mut self) {
        self.pipe.close();
        self.is_lost = true;
        self.silent_since = self.silent_since.or(Some(self.acknowledged_at));
    }

    /// Goes on with another socket: requests without an answer are sent again, and a consumer that `has_begun` asks for what
    /// comes next.
    pub(super) fn resume(&mut self, socket: Socket, has_begun: bool) -> io::Result<()> {
        self.pipe = Pipe::new(socket)?;
        (self.is_lost, self.watches_room) = (false, false);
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

    /// Something was acknowledged; for how long nothing was, if the connection was lost meanwhile.
    pub(super) fn handle_acknowledged(&mut self, now: u64) -> Option<u64> {
        self.acknowledged_at = now;
        self.silent_since.take().map(|since| now - since)
    }

    /// For how long nothing was acknowledged on a lost connection, though something was sent.
    pub(super) fn open_outage(&self, now: u64) -> Option<u64> {
        let since = self.silent_since.filter(|_| self.unanswered().next().is_some());
        since.map(|since| now - since)
    }

    /// The requests that wait for answers.
    pub(super) fn unanswered(&self) -> impl Iterator<Item = &Sent> {
        let producing = match &self.role {
            Role::Producing(producing) => Some(producing),
            Role::Consuming { .. } => None,
        };
        producing.into_iter().flat_map(|producing| producing.waiting.iter().map(|(_, sent, _)| sent))
    }
}

impl Producing {
    /// Writes a request and remembers what it holds.
    pub(super) fn send(&mut self, request: crate::traffic::Request<'_>, out: &mut Vec<u8>) {
        let number = self.next_request;
        self.next_request = number.wrapping_add(1);
        let start = out.len();
        self.protocol.encode(number, request.route.partition, request.records, out);
        let bytes = if self.keeps_requests { out[start..].to_vec() } else { Vec::new() };
        self.waiting.push_back((number, request.sent, bytes));
    }

    /// The protocol, and the requests that wait for answers.
    pub(super) fn parts(&mut self) -> (&mut dyn Producer, &mut VecDeque<Waiting>) {
        (&mut *self.protocol, &mut self.waiting)
    }
}

/// Takes out the request of that number.
pub(super) fn take_responded(waiting: &mut VecDeque<Waiting>, number: u32) -> Option<Sent> {
    let place = waiting.iter().position(|&(waiting, ..)| waiting == number)?;
    waiting.remove(place).map(|(_, sent, _)| sent)
}
