//! Tracks the descriptors registered with epoll, their known readiness, and the operations waiting on them.
//!
//! A descriptor is registered once, edge-triggered, when an operation first has to wait on it. epoll drops a closed descriptor without this
//! table being notified. Each entry therefore records its owner, and a descriptor number reused by another owner is registered again.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;

use super::borrow;
use crate::event::ConnectionId;
use crate::ring::tokens::OperationId;

/// The owner of a descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The shard, for its whole lifetime: a listening socket or the doorbell.
    Shard,
    /// An outgoing connection that is being established.
    Dial,
    /// An established connection. Its ID is never reused.
    Connection(ConnectionId),
}

/// What an operation waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    /// Readability: bytes, a new client or the doorbell.
    In,
    /// Writability: buffer space, or the end of a connection attempt.
    Out,
}

/// A shard's epoll registrations, indexed by descriptor number.
#[derive(Debug)]
pub(super) struct Registrations {
    epoll: OwnedFd,
    entries: Vec<Registration>,
}

#[derive(Clone, Debug, Default)]
struct Registration {
    /// `None` if no relevant registration exists under this number.
    owner: Option<Owner>,
    /// Identifies the registration, so that late events of a previous one are ignored.
    serial: u32,
    /// Data may have arrived since the last read.
    is_readable: bool,
    /// The peer has stopped sending or the connection is broken, which every read reports.
    has_ended: bool,
    reader: Option<OperationId>,
    writer: Option<OperationId>,
}

/// Event data for a descriptor that is not in the table.
const OTHER: u64 = u64::MAX;

const INTEREST: EventFlags =
    EventFlags::IN.union(EventFlags::OUT).union(EventFlags::RDHUP).union(EventFlags::ET);
const BROKEN: EventFlags = EventFlags::HUP.union(EventFlags::ERR);

impl Registrations {
    pub(super) fn create() -> Result<Self, Errno> {
        Ok(Self { epoll: epoll::create(CreateFlags::CLOEXEC)?, entries: Vec::new() })
    }

    /// Registers `eventfd` so that it interrupts waits. It is edge-triggered and never has to be read.
    pub(super) fn add_doorbell(&self, eventfd: BorrowedFd<'_>) -> Result<(), Errno> {
        epoll::add(&self.epoll, eventfd, EventData::new_u64(OTHER), EventFlags::IN | EventFlags::ET)
    }

    /// Returns whether a read from `descriptor` may find data.
    pub(super) fn is_readable(&self, descriptor: RawFd, owner: Owner) -> bool {
        let entry = self.entries.get(number(descriptor));
        entry.is_some_and(|entry| entry.owner == Some(owner) && entry.is_readable)
    }

    /// Records that `owner` has read everything available on `descriptor`.
    pub(super) fn emptied(&mut self, descriptor: RawFd, owner: Owner) {
        let entry = self.entries.get_mut(number(descriptor));
        if let Some(entry) = entry.filter(|entry| entry.owner == Some(owner)) {
            entry.is_readable = entry.has_ended;
        }
    }

    /// Parks `operation` until [`handle`](Self::handle) returns it. Call this only after an attempt that would have blocked, or if
    /// [`is_readable`](Self::is_readable) returns false.
    pub(super) fn wait(
        &mut self,
        operation: OperationId,
        descriptor: RawFd,
        owner: Owner,
        side: Direction,
    ) -> Result<(), Errno> {
        let number = number(descriptor);
        if self.entries.len() <= number {
            self.entries.resize(number + 1, Registration::default());
        }
        let entry = &mut self.entries[number];
        if entry.owner != Some(owner) {
            let serial = entry.serial.wrapping_add(1);
            *entry = Registration { serial, ..Registration::default() };
            let data = EventData::new_u64(u64::from(serial) << 32 | number as u64);
            // Both add and modify report existing readiness immediately.
            match epoll::add(&self.epoll, borrow(descriptor), data, INTEREST) {
                // The socket was already registered while it was connecting.
                Err(Errno::EXIST) => epoll::modify(&self.epoll, borrow(descriptor), data, INTEREST)?,
                added => added?,
            }
            entry.owner = Some(owner);
        }
        match side {
            Direction::In => entry.reader = Some(operation),
            Direction::Out => entry.writer = Some(operation),
        }
        Ok(())
    }

    /// Removes `operation` as a waiter on `descriptor`.
    pub(super) fn forget(&mut self, operation: OperationId, descriptor: RawFd) {
        let Some(entry) = self.entries.get_mut(number(descriptor)) else { return };
        for waiting in [&mut entry.reader, &mut entry.writer] {
            waiting.take_if(|waiting| *waiting == operation);
        }
    }

    /// Records that `descriptor` is changing its owner or being closed.
    pub(super) fn disown(&mut self, descriptor: RawFd) {
        if let Some(entry) = self.entries.get_mut(number(descriptor)) {
            entry.owner = None;
        }
    }

    /// Handles an epoll event. Returns the operations that no longer need to wait.
    pub(super) fn handle(&mut self, event: &Event) -> [Option<OperationId>; 2] {
        let (data, flags) = (event.data.u64(), event.flags);
        let entry =
            usize::try_from(data & u64::from(u32::MAX)).ok().and_then(|entry| self.entries.get_mut(entry));
        let Some(entry) = entry.filter(|entry| u64::from(entry.serial) == data >> 32) else {
            return [None; 2];
        };
        entry.has_ended |= flags.intersects(BROKEN | EventFlags::RDHUP);
        let is_readable = flags.intersects(EventFlags::IN) || entry.has_ended;
        entry.is_readable |= is_readable;
        [
            if is_readable { entry.reader.take() } else { None },
            if flags.intersects(EventFlags::OUT | BROKEN) { entry.writer.take() } else { None },
        ]
    }
}

impl AsFd for Registrations {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.epoll.as_fd()
    }
}

fn number(descriptor: RawFd) -> usize {
    usize::try_from(descriptor).expect("open descriptors are not negative")
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixStream;

    use rustix::buffer::spare_capacity;
    use rustix::event::Timespec;

    use super::*;

    const fn operation(slot: u32) -> OperationId {
        OperationId { slot, generation: 0 }
    }

    const fn owner(generation: u32) -> Owner {
        Owner::Connection(ConnectionId { slot: 0, generation })
    }

    /// Returns the operations that epoll now reports as ready.
    fn ready(watched: &mut Registrations) -> Vec<OperationId> {
        let mut events: Vec<Event> = Vec::with_capacity(8);
        let now = Timespec { tv_sec: 0, tv_nsec: 0 };
        epoll::wait(&*watched, spare_capacity(&mut events), Some(&now)).expect("open");
        events.iter().flat_map(|event| watched.handle(event)).flatten().collect()
    }

    #[test]
    fn reused_descriptor_is_watched_only_for_its_new_owner() {
        let mut watched = Registrations::create().expect("descriptors are left");
        let (socket, mut peer) = UnixStream::pair().expect("descriptors are left");
        let number = socket.as_raw_fd();
        watched.wait(operation(1), number, owner(1), Direction::In).expect("watched");
        assert_eq!(ready(&mut watched), []);
        watched.forget(operation(1), number);

        // As when a process is being spawned: the previous connection is still open elsewhere, and therefore still registered.
        let elsewhere = socket.try_clone().expect("descriptors are left");
        let (next, mut next_peer) = UnixStream::pair().expect("descriptors are left");
        let mut socket = OwnedFd::from(socket);
        rustix::io::dup2(&next, &mut socket).expect("open");
        watched.wait(operation(2), number, owner(2), Direction::In).expect("watched");
        peer.write_all(b"late").expect("open");
        assert_eq!(ready(&mut watched), []);
        next_peer.write_all(b"for the new one").expect("open");
        assert_eq!(ready(&mut watched), [operation(2)]);
        drop(elsewhere);
    }

    #[test]
    fn end_of_stream_reported_with_the_last_bytes_is_not_awaited_again() {
        let mut watched = Registrations::create().expect("descriptors are left");
        let (socket, mut peer) = UnixStream::pair().expect("descriptors are left");
        let number = socket.as_raw_fd();
        watched.wait(operation(1), number, owner(1), Direction::In).expect("watched");
        peer.write_all(b"bytes").expect("open");
        assert_eq!(ready(&mut watched), [operation(1)]);
        watched.emptied(number, owner(1));
        assert!(!watched.is_readable(number, owner(1)));

        peer.write_all(b"the last").expect("open");
        drop(peer);
        assert_eq!(ready(&mut watched), []);
        watched.emptied(number, owner(1));
        assert!(watched.is_readable(number, owner(1)), "nothing more will be told");
    }
}
