//! The connection table, which tracks each connection's in-flight operations and its shutdown.

use core::time::Duration;
use std::collections::VecDeque;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use bytes::Bytes;

use super::tokens::OperationId;
use crate::event::ConnectionId;
use crate::time::Mono;

/// The lifecycle phase of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Data flows in both directions.
    Open,
    /// Logic has requested that it be closed.
    Closing,
    /// The peer or the network has ended it. Logic does not know yet, and its further effects are ignored.
    Failed,
}

/// The class of a connection. Each class has its own limit, so that neither crowds out the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionClass {
    /// Connections from clients.
    Client,
    /// Connections between nodes, in either direction.
    Peer,
}

/// A connection and its in-flight operations.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) socket: OwnedFd,
    class: ConnectionClass,
    pub(super) phase: Phase,
    pub(super) receive: Receive,
    pub(super) send: Option<OperationId>,
    /// The last receive drained the socket, so the next one waits for readiness before it reads.
    pub(super) is_drained: bool,
    /// Segments that will never be sent.
    pub(super) unsent: Vec<Bytes>,
    /// Whether it is queued for its `Closed` event.
    ended: bool,
}

/// The state of a connection's receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Receive {
    /// No receive is requested.
    Idle,
    /// The receive is in flight in the kernel.
    UnderWay(OperationId),
    /// No buffer was free. The receive is restarted when buffers are returned.
    Starved,
}

impl Connection {
    /// Returns whether the connection has ended and has no operations in flight.
    #[inline]
    fn is_finished(&self) -> bool {
        self.phase != Phase::Open && self.send.is_none() && !matches!(self.receive, Receive::UnderWay(_))
    }

    /// Shuts down both directions, which makes in-flight operations complete.
    pub(super) fn shut_down(&self) {
        // This fails if the peer is already gone, in which case in-flight operations complete anyway.
        let _ = rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Both);
    }
}

impl AsRawFd for Connection {
    #[inline]
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

/// All connections of a shard, indexed by slot. Their number is bounded.
#[derive(Debug)]
pub(super) struct Connections {
    slots: Vec<Slot>,
    free: Vec<u32>,
    clients: Count,
    peers: Count,
    linger: Duration,
    /// Connections whose receive found no buffer. They may have ended since.
    starved: Vec<ConnectionId>,
    /// Closing connections with the deadline for their last send, oldest first. They may have ended since.
    lingering: VecDeque<(Mono, ConnectionId)>,
    /// Connections whose `Closed` event is due, oldest first.
    ended: VecDeque<ConnectionId>,
}

/// The current and maximum number of connections.
#[derive(Debug)]
struct Count {
    now: usize,
    max: usize,
}

#[derive(Debug)]
struct Slot {
    generation: u32,
    connection: Option<Connection>,
}

impl Connections {
    /// Creates a table with these limits. A closing connection may take `linger` to send its pending data.
    pub(super) const fn at_most(clients_max: usize, peers_max: usize, linger: Duration) -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            clients: Count { now: 0, max: clients_max },
            peers: Count { now: 0, max: peers_max },
            linger,
            starved: Vec::new(),
            lingering: VecDeque::new(),
            ended: VecDeque::new(),
        }
    }

    /// Adds a socket and returns its id. At the limit, closes it and returns `None`.
    pub(super) fn insert(&mut self, socket: OwnedFd, class: ConnectionClass) -> Option<ConnectionId> {
        let count = self.count(class);
        if count.now == count.max {
            return None;
        }
        count.now += 1;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot { generation: 0, connection: None });
            u32::try_from(self.slots.len() - 1).expect("descriptors are numbered by 31 bits")
        });
        let entry = &mut self.slots[slot as usize];
        entry.connection = Some(Connection {
            socket,
            class,
            phase: Phase::Open,
            receive: Receive::Idle,
            send: None,
            is_drained: true,
            unsent: Vec::new(),
            ended: false,
        });
        Some(ConnectionId { slot, generation: entry.generation })
    }

    const fn count(&mut self, class: ConnectionClass) -> &mut Count {
        match class {
            ConnectionClass::Client => &mut self.clients,
            ConnectionClass::Peer => &mut self.peers,
        }
    }

    /// Returns the connection `id`, unless it is gone.
    #[inline]
    pub(super) fn find(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        let entry = self.slots.get_mut(id.slot as usize)?;
        if entry.generation == id.generation { entry.connection.as_mut() } else { None }
    }

    /// Returns the connection `id`.
    ///
    /// # Panics
    /// Panics if it is gone, which means that an operation was requested or in flight after its `Closed` event.
    #[inline]
    pub(super) fn get(&mut self, id: ConnectionId) -> &mut Connection {
        self.find(id).unwrap_or_else(|| panic!("{id:?} was closed before"))
    }

    /// Records that the receive on `id` found no buffer.
    pub(super) fn mark_starved(&mut self, id: ConnectionId) {
        self.get(id).receive = Receive::Starved;
        self.starved.push(id);
    }

    /// Returns whether a receive may have to be restarted.
    pub(super) const fn any_starved(&self) -> bool {
        !self.starved.is_empty()
    }

    /// Takes the connections whose receive must be restarted.
    pub(super) fn take_starved(&mut self) -> Vec<ConnectionId> {
        let mut starved = core::mem::take(&mut self.starved);
        starved.retain(|&id| {
            let connection = self.find(id);
            connection.is_some_and(|found| found.receive == Receive::Starved && found.phase == Phase::Open)
        });
        starved
    }

    /// Schedules `id` to be shut down if its send does not complete within the linger time.
    pub(super) fn linger(&mut self, id: ConnectionId, now: Mono) {
        if self.get(id).send.is_some() {
            self.lingering.push_back((now + self.linger, id));
        }
    }

    /// Returns the next linger deadline.
    #[inline]
    pub(super) fn deadline(&mut self) -> Option<Mono> {
        while let Some(&(time, id)) = self.lingering.front() {
            if self.find(id).is_some() {
                return Some(time);
            }
            self.lingering.pop_front();
        }
        None
    }

    /// Shuts down the lingering connections whose peers have not read in time.
    #[inline(always)]
    pub(super) fn close_lingering(&mut self, now: Mono) {
        while self.deadline().is_some_and(|time| time <= now) {
            let (_, id) = self.lingering.pop_front().expect("it has a deadline");
            self.get(id).shut_down();
        }
    }

    /// Queues the `Closed` event of a connection that has ended, once it has no operations in flight.
    #[inline]
    pub(super) fn settle(&mut self, id: ConnectionId) {
        let connection = self.get(id);
        if connection.is_finished() && !connection.ended {
            connection.ended = true;
            self.ended.push_back(id);
        }
    }

    /// Returns whether [`poll_closed`](Self::poll_closed) would return a connection.
    #[inline]
    pub(super) fn any_closed(&self) -> bool {
        !self.ended.is_empty()
    }

    /// Closes the socket of the next ended connection and retires its id. Returns the id and the unsent segments.
    ///
    /// # Panics
    /// Panics if an operation was started on it after it had ended.
    #[inline(always)]
    pub(super) fn poll_closed(&mut self) -> Option<(ConnectionId, Vec<Bytes>)> {
        let id = self.ended.pop_front()?;
        assert!(self.get(id).is_finished(), "{id:?} is closed with nothing under way");
        let entry = &mut self.slots[id.slot as usize];
        let connection = entry.connection.take().expect("looked up above");
        // A slot that has exhausted its generations is retired, so that no id is ever reused.
        if let Some(generation) = entry.generation.checked_add(1) {
            entry.generation = generation;
            self.free.push(id.slot);
        }
        self.count(connection.class).now -= 1;
        Some((id, connection.unsent))
    }
}

#[cfg(test)]
mod tests {
    use rustix::event::{EventfdFlags, eventfd};

    use super::*;

    fn any_descriptor() -> OwnedFd {
        eventfd(0, EventfdFlags::CLOEXEC).expect("descriptors are left")
    }

    fn insert(connections: &mut Connections) -> Option<ConnectionId> {
        connections.insert(any_descriptor(), ConnectionClass::Client)
    }

    /// Closes connection `id`, which has no operation in flight.
    fn end(connections: &mut Connections, id: ConnectionId) {
        connections.get(id).phase = Phase::Closing;
        connections.settle(id);
        connections.settle(id);
        assert!(connections.any_closed());
        assert_eq!(connections.poll_closed(), Some((id, Vec::new())));
        assert_eq!(connections.poll_closed(), None, "told of once");
    }

    #[test]
    fn connection_ids_are_never_reused_and_the_table_is_bounded() {
        let mut connections = Connections::at_most(2, 1, Duration::ZERO);
        let first = insert(&mut connections).expect("room");
        let second = insert(&mut connections).expect("room");
        assert_eq!(insert(&mut connections), None);

        end(&mut connections, first);
        assert!(connections.find(first).is_none());
        let third = insert(&mut connections).expect("room again");
        assert_eq!(third.slot, first.slot);
        assert_ne!(third, first);
        assert!(connections.find(first).is_none());
        assert!(connections.find(second).is_some());

        connections.slots[third.slot as usize].generation = u32::MAX;
        let last = ConnectionId { slot: third.slot, generation: u32::MAX };
        end(&mut connections, last);
        let elsewhere = insert(&mut connections).expect("room again");
        assert_ne!(elsewhere.slot, last.slot);
    }

    #[test]
    fn clients_and_peers_have_separate_limits() {
        let mut connections = Connections::at_most(2, 1, Duration::ZERO);
        let clients = [(); 2].map(|()| insert(&mut connections).expect("room"));
        let peer = connections.insert(any_descriptor(), ConnectionClass::Peer).expect("room of its own");
        assert_eq!(connections.insert(any_descriptor(), ConnectionClass::Peer), None);
        end(&mut connections, clients[0]);
        assert_eq!(
            connections.insert(any_descriptor(), ConnectionClass::Peer),
            None,
            "that was a client's place"
        );
        end(&mut connections, peer);
        assert!(connections.insert(any_descriptor(), ConnectionClass::Peer).is_some());
    }

    #[test]
    fn only_connections_that_still_send_linger() {
        let mut connections = Connections::at_most(2, 1, Duration::from_nanos(10));
        let quiet = insert(&mut connections).expect("room");
        let sending = insert(&mut connections).expect("room");
        connections.get(sending).send = Some(OperationId { slot: 0, generation: 0 });
        connections.linger(quiet, Mono(5));
        connections.linger(sending, Mono(5));
        assert_eq!(connections.deadline(), Some(Mono(15)));
        connections.get(sending).send = None;
        end(&mut connections, sending);
        assert_eq!(connections.deadline(), None, "it has ended before");
    }

    #[test]
    fn a_starved_receive_is_started_again_once_unless_its_connection_ends() {
        let mut connections = Connections::at_most(2, 1, Duration::ZERO);
        let [first, second] = [(); 2].map(|()| insert(&mut connections).expect("room"));
        connections.mark_starved(first);
        connections.mark_starved(second);
        end(&mut connections, first);
        assert_eq!(connections.take_starved(), [second]);
        assert_eq!(connections.take_starved(), []);
    }

    #[test]
    #[should_panic(expected = "was closed before")]
    fn using_a_closed_connection_is_a_bug() {
        let mut connections = Connections::at_most(1, 0, Duration::ZERO);
        let id = insert(&mut connections).expect("room");
        end(&mut connections, id);
        connections.get(id);
    }
}
