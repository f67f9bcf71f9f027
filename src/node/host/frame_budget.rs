//! A shard's memory budget for receiving large frames. Connections that exceed it are not read until some is released.
//!
//! A frame reserves its full announced size from its first bytes until it has been handled. Incomplete frames therefore never exceed the
//! budget, and every frame that was started can be finished. Its buffer grows as data arrives. While others wait for budget, a frame must
//! arrive at a rate that any network achieves and must not stall for long; otherwise its connection is closed. Each size class has its own
//! queue, so that a few very large frames cannot block ordinary produce requests.

use std::collections::VecDeque;
use std::time::Duration;

use ringmain_shard::event::ConnectionId;
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::native::frame::FRAME_BYTES_MAX_DEFAULT;

/// Budget for frames of up to [`MEDIUM_FRAME_BYTES`].
const MEDIUM_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Budget for larger frames of up to [`NATIVE_FRAME_BYTES`]. The budget for frames beyond that is one frame of the maximum size.
const LARGE_BYTES_MAX: usize = 48 * 1024 * 1024;
/// Kafka's default maximum batch size is slightly over 1 MiB.
const MEDIUM_FRAME_BYTES: usize = 1024 * 1024 + 64 * 1024;
/// The largest frame that a native client sends.
const NATIVE_FRAME_BYTES: usize = FRAME_BYTES_MAX_DEFAULT as usize;
/// Time allowed for a frame in addition to one second per [`RECEIVE_RATE_MIN`].
const GRACE: Duration = Duration::from_secs(1);
/// The minimum receive rate, in bytes per second.
const RECEIVE_RATE_MIN: usize = 1024 * 1024;
/// How long a frame may stall. A frame of the maximum size has 101 s in total, but clients waiting behind it time out after 30 s.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

const _: () = assert!(NATIVE_FRAME_BYTES <= LARGE_BYTES_MAX);

/// The frame budget of one shard.
#[derive(Debug)]
pub struct FrameBudget {
    medium: SizeClass,
    large: SizeClass,
    largest: SizeClass,
}

/// A size class: frames that share a budget and a queue.
#[derive(Debug)]
struct SizeClass {
    bytes_max: usize,
    bytes: usize,
    holders: SortedMap<ConnectionId, Holder>,
    /// In order of arrival, with the bytes that each needs.
    waiting: VecDeque<(ConnectionId, usize)>,
}

#[derive(Clone, Copy, Debug)]
struct Holder {
    /// The frame's announced size.
    bytes: usize,
    /// The current size of its buffer.
    buffer_bytes: usize,
    /// When the frame must be complete if others are waiting.
    complete_by: Mono,
    /// When more data must arrive if others are waiting; `None` once the frame is complete or its connection is being closed.
    due: Option<Mono>,
}

impl FrameBudget {
    /// Creates an unused budget for frames of up to `frame_bytes_max`.
    pub fn new(frame_bytes_max: u32) -> Self {
        Self {
            medium: SizeClass::of(MEDIUM_BYTES_MAX),
            large: SizeClass::of(LARGE_BYTES_MAX),
            largest: SizeClass::of(frame_bytes_max as usize),
        }
    }

    /// Requests budget for a frame of `bytes` on `connection`. Returns false if it has to wait; [`poll_admitted`](Self::poll_admitted)
    /// returns it when it can proceed.
    pub fn try_acquire(&mut self, connection: ConnectionId, bytes: usize, now: Mono) -> bool {
        self.class_mut(bytes).try_acquire(connection, bytes, now)
    }

    /// Records progress on the admitted frame of `frame_bytes` on `connection`, whose buffer now takes `buffer_bytes`.
    pub fn hold(&mut self, connection: ConnectionId, frame_bytes: usize, buffer_bytes: usize, now: Mono) {
        let holders = &mut self.class_mut(frame_bytes).holders;
        holders.entry(connection).and_modify(|holder| {
            holder.buffer_bytes = buffer_bytes;
            holder.due = holder.due.map(|_| holder.complete_by.min(now + STALL_TIMEOUT));
        });
    }

    /// Clears the deadline of the frame on `connection`: it is complete, so any further delay is not the client's fault.
    pub fn handle_frame_complete(&mut self, connection: ConnectionId) {
        for class in self.classes_mut() {
            class.holders.entry(connection).and_modify(|holder| holder.due = None);
        }
    }

    /// Releases the budget that `connection` holds, or cancels its request.
    pub fn give_back(&mut self, connection: ConnectionId) {
        for class in self.classes_mut() {
            match class.holders.remove(&connection) {
                Some(holder) => class.bytes -= holder.bytes,
                None => class.waiting.retain(|(waiting, _)| *waiting != connection),
            }
        }
    }

    /// Whether `connection` holds budget.
    pub fn is_held_by(&self, connection: ConnectionId) -> bool {
        self.classes().iter().any(|class| class.holders.contains_key(&connection))
    }

    /// Returns the memory that frames hold.
    pub fn memory(&self) -> MemoryOwner {
        let holders = self.classes().into_iter().flat_map(|class| class.holders.values());
        MemoryOwner {
            name: "frames",
            bytes: holders.map(|holder| holder.buffer_bytes).sum(),
            bytes_max: Some(self.classes().iter().map(|class| class.bytes_max).sum()),
        }
    }

    /// Returns the next waiting connection that has now been granted budget.
    pub fn poll_admitted(&mut self, now: Mono) -> Option<ConnectionId> {
        self.classes_mut().into_iter().find_map(|class| class.poll_admitted(now))
    }

    /// Returns the next connection to close because its frame arrives too slowly while others wait.
    pub fn poll_overdue(&mut self, now: Mono) -> Option<ConnectionId> {
        self.classes_mut().into_iter().find_map(|class| class.poll_overdue(now))
    }

    /// Returns whether every connection has the memory that it has asked for.
    #[inline(always)]
    pub(crate) fn has_no_waiters(&self) -> bool {
        self.classes().iter().all(|class| class.waiting.is_empty())
    }

    /// Returns when the next connection may have to be closed.
    #[inline(always)]
    pub fn deadline(&self) -> Option<Mono> {
        if self.has_no_waiters() {
            None
        } else {
            self.classes().into_iter().filter_map(SizeClass::deadline).min()
        }
    }

    fn class_mut(&mut self, frame_bytes: usize) -> &mut SizeClass {
        if frame_bytes <= MEDIUM_FRAME_BYTES {
            &mut self.medium
        } else if frame_bytes <= NATIVE_FRAME_BYTES {
            &mut self.large
        } else {
            &mut self.largest
        }
    }

    fn classes(&self) -> [&SizeClass; 3] {
        [&self.medium, &self.large, &self.largest]
    }

    fn classes_mut(&mut self) -> [&mut SizeClass; 3] {
        [&mut self.medium, &mut self.large, &mut self.largest]
    }
}

/// Returns the buffer size for a frame of which `received` bytes have arrived, so that a client that announces much and sends little holds
/// little. The size doubles until it equals the frame's, so the buffer never receives part of the next frame.
pub(super) fn buffer_bytes(frame_bytes: usize, received: usize) -> usize {
    let mut bytes = frame_bytes;
    while bytes / 2 > received.max(MEDIUM_FRAME_BYTES) {
        bytes /= 2;
    }
    bytes
}

impl SizeClass {
    const fn of(bytes_max: usize) -> Self {
        Self { bytes_max, bytes: 0, holders: SortedMap::new(), waiting: VecDeque::new() }
    }

    fn try_acquire(&mut self, connection: ConnectionId, bytes: usize, now: Mono) -> bool {
        if self.holders.contains_key(&connection) {
            return true;
        }
        if self.waiting.is_empty() && self.bytes + bytes <= self.bytes_max {
            self.admit(connection, bytes, now);
            return true;
        }
        if self.waiting.iter().all(|(waiting, _)| *waiting != connection) {
            self.waiting.push_back((connection, bytes));
        }
        false
    }

    fn admit(&mut self, connection: ConnectionId, bytes: usize, now: Mono) {
        self.bytes += bytes;
        let pace = Duration::from_secs(bytes.div_ceil(RECEIVE_RATE_MIN) as u64);
        let complete_by = now + GRACE + pace;
        let due = Some(complete_by.min(now + STALL_TIMEOUT));
        self.holders.insert(connection, Holder { bytes, buffer_bytes: 0, complete_by, due });
    }

    fn poll_admitted(&mut self, now: Mono) -> Option<ConnectionId> {
        let &(connection, bytes) = self.waiting.front()?;
        if self.bytes + bytes > self.bytes_max {
            return None;
        }
        self.waiting.pop_front();
        self.admit(connection, bytes, now);
        Some(connection)
    }

    fn poll_overdue(&mut self, now: Mono) -> Option<ConnectionId> {
        if self.deadline()? > now {
            return None;
        }
        let mut holders = self.holders.iter_mut();
        let (connection, holder) = holders.find(|(_, holder)| holder.due.is_some_and(|due| due <= now))?;
        holder.due = None;
        Some(*connection)
    }

    fn deadline(&self) -> Option<Mono> {
        if self.waiting.is_empty() {
            return None;
        }
        self.holders.values().filter_map(|holder| holder.due).min()
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use ringmain_scheduling::traffic::TrafficCounters;
    use ringmain_shard::effect::{Effect, Effects};
    use ringmain_shard::event::Listener;

    use super::*;
    use crate::host::connection::{Connection, Protocol};
    use crate::host::requester::Requester;

    const FRAME_BYTES_MAX: u32 = 17 << 20;
    const LARGE: usize = 8 << 20;

    fn id(slot: u32) -> ConnectionId {
        ConnectionId { slot, generation: 0 }
    }

    fn client(slot: u32) -> Requester {
        Requester {
            connection: id(slot),
            listener: Listener::Kafka,
            ends: None,
            encryption: None,
            user: None,
            roles: None,
            is_node_itself: false,
        }
    }

    /// Returns a budget that six large frames have used up.
    fn full(now: Mono) -> FrameBudget {
        let mut room = FrameBudget::new(FRAME_BYTES_MAX);
        assert!((0..6).all(|slot| room.try_acquire(id(slot), LARGE, now)));
        room
    }

    #[test]
    fn frames_stay_within_the_budget_and_wait_in_order() {
        let mut room = full(Mono(0));
        assert!(room.try_acquire(id(0), LARGE, Mono(0)), "it has its room already");
        for slot in 6..100 {
            assert!(!room.try_acquire(id(slot), LARGE, Mono(0)));
            assert!(!room.try_acquire(id(slot), LARGE, Mono(0)), "asking twice is waiting once");
        }
        assert!(room.large.bytes <= LARGE_BYTES_MAX);
        assert_eq!(room.poll_admitted(Mono(0)), None);
        room.give_back(id(7));
        room.give_back(id(3));
        assert_eq!(room.poll_admitted(Mono(0)), Some(id(6)));
        assert_eq!(room.poll_admitted(Mono(0)), None);
        room.give_back(id(0));
        assert!(!room.try_acquire(id(200), LARGE, Mono(0)), "others came first");
        assert_eq!(room.poll_admitted(Mono(0)), Some(id(8)), "7 has gone");
    }

    #[test]
    fn large_frames_do_not_block_normal_ones() {
        let mut room = full(Mono(0));
        assert!(!room.try_acquire(id(6), LARGE, Mono(0)));
        assert!(room.try_acquire(id(7), 64 * 1024, Mono(0)));
        assert!(room.try_acquire(id(8), MEDIUM_FRAME_BYTES, Mono(0)));
    }

    #[test]
    fn stalled_frame_is_disconnected_only_when_others_wait() {
        let mut room = full(Mono(0));
        let late = Mono(0) + GRACE + Duration::from_secs(8);
        assert_eq!((room.deadline(), room.poll_overdue(late)), (None, None));
        assert!(!room.try_acquire(id(6), LARGE, Mono(0)));
        room.handle_frame_complete(id(0));
        assert_eq!(room.deadline(), Some(late));
        assert_eq!(room.poll_overdue(Mono(late.0 - 1)), None);
        let cut: Vec<_> = core::iter::from_fn(|| room.poll_overdue(late)).collect();
        assert_eq!(cut, [1, 2, 3, 4, 5].map(id), "each once, and not the one that is whole");
        assert_eq!(room.deadline(), None);
        room.give_back(id(1));
        assert_eq!(room.poll_admitted(late), Some(id(6)));
    }

    #[test]
    fn stalled_maximum_size_frame_times_out_before_its_full_transfer_time() {
        let (mut room, start) = (FrameBudget::new(100 << 20), Mono(0));
        assert!(room.try_acquire(id(0), 100 << 20, start));
        assert!(!room.try_acquire(id(1), 20 << 20, start));
        let mut hear = |seconds| {
            room.hold(id(0), 100 << 20, 2 << 20, start + Duration::from_secs(seconds));
            room.deadline()
        };
        assert_eq!(hear(8), Some(start + Duration::from_secs(18)));
        let complete_by = start + GRACE + Duration::from_secs(100);
        assert_eq!(hear(95), Some(complete_by), "it may come slowly, and not for ever");
        assert_eq!(room.poll_overdue(complete_by), Some(id(0)));
        room.hold(id(0), 100 << 20, 2 << 20, complete_by);
        assert_eq!(room.poll_overdue(complete_by + STALL_TIMEOUT), None, "it is being cut");
    }

    /// Polls the connection and returns the capacity of its receive buffer, or `None` if it is not being read.
    fn poll(client: &mut Connection, room: &mut FrameBudget) -> Option<usize> {
        let mut effects: Effects<()> = Vec::new();
        client.poll(Mono(0), room, &mut TrafficCounters::default(), &mut effects);
        match effects.pop() {
            Some(Effect::Receive { into: Some(into), .. }) => Some(into.capacity()),
            _ => None,
        }
    }

    #[test]
    fn the_largest_requests_take_turns_and_hold_little_before_they_arrive() {
        let (protocol, size) = (Protocol::Kafka, (100_i32 << 20).to_be_bytes());
        let frame_bytes_max = protocol.frame_bytes_max(FRAME_BYTES_MAX);
        let mut room = FrameBudget::new(frame_bytes_max);
        let mut clients = [0, 1, 2].map(|slot| {
            let mut client = Connection::new(client(slot), protocol, frame_bytes_max);
            client.keep(&size);
            client
        });
        let given = clients.each_mut().map(|client| poll(client, &mut room));
        let first = given[0].expect("the first is read");
        assert!(first < 2 << 20 && given[1..] == [None, None], "{given:?}");
        assert_eq!(room.memory().bytes, first);

        let mut arrived = BytesMut::from(&size[..]);
        arrived.resize(first, 0);
        clients[0].handle_received(Mono(0));
        clients[0].put_back(arrived, 0);
        let more = poll(&mut clients[0], &mut room).expect("it is read on");
        assert!(more > first && more <= 2 * first, "{more}");
        assert_eq!(room.memory().bytes, more);

        clients[0].handle_received(Mono(0));
        clients[0].put_back(BytesMut::new(), 0);
        assert_eq!(poll(&mut clients[0], &mut room), None, "its next frame has not begun");
        assert_eq!((room.memory().bytes, room.poll_admitted(Mono(0))), (0, Some(id(1))));
        assert_eq!(room.poll_admitted(Mono(0)), None);
    }

    #[test]
    fn frame_that_starts_in_the_previous_read_gets_its_own_deadline() {
        let (size, frame_bytes) = ((20_i32 << 10).to_be_bytes(), (20 << 10) + 4);
        let mut room = FrameBudget::new(FRAME_BYTES_MAX);
        let mut client = Connection::new(client(0), Protocol::Kafka, FRAME_BYTES_MAX);
        client.keep(&size);
        assert!(poll(&mut client, &mut room).is_some());

        let mut arrived = BytesMut::from(&size[..]);
        arrived.resize(frame_bytes, 0);
        arrived.extend_from_slice(&size);
        client.handle_received(Mono(0));
        client.put_back(arrived, frame_bytes);
        let later = Mono(0) + Duration::from_secs(60);
        client.poll::<()>(later, &mut room, &mut TrafficCounters::default(), &mut Vec::new());
        assert!(room.is_held_by(id(0)));
        let waiting = (1..100).find(|&slot| !room.try_acquire(id(slot), MEDIUM_FRAME_BYTES, later));
        assert!(waiting.is_some());
        assert_eq!(room.poll_overdue(later), None, "it has just begun");
    }

    #[test]
    fn a_buffer_ends_up_as_large_as_its_frame() {
        for frame_bytes in [16 << 10, 3 << 20, (100 << 20) + 4, 99_999_999] {
            let (mut bytes, mut steps) = (buffer_bytes(frame_bytes, 4), 1);
            while bytes < frame_bytes {
                let next = buffer_bytes(frame_bytes, bytes);
                assert!(next >= 2 * bytes, "it would get more than was asked for");
                (bytes, steps) = (next, steps + 1);
            }
            assert!(bytes == frame_bytes && steps <= 7, "{bytes} {steps}");
        }
    }

    #[test]
    fn largest_frame_always_fits_an_unused_budget() {
        let mut room = FrameBudget::new(u32::MAX);
        assert!(room.try_acquire(id(0), u32::MAX as usize, Mono(0)));
    }
}
