//! The interface between the event loop and its IO backend, which takes operations and returns completions.

use core::time::Duration;
use std::io;
use std::os::fd::{OwnedFd, RawFd};

use ringmain_wire::ids::ShardId;

use super::RingCounters;
use super::error::RingError;
use super::operations::Operation;
use super::tokens::{OperationId, Token};
use crate::event::ConnectionId;

/// Executes operations and owns the memory of those in flight. The carrier is monomorphized for each engine, so having two costs nothing at
/// run time.
///
/// Dropping an engine never frees memory that the kernel may still access. The descriptors used by operations are closed after the engine
/// is dropped.
pub(super) trait Engine: Sized {
    /// Returns the descriptor that other shards pass to [`wake`](Self::wake) to wake this shard.
    fn wake_descriptor(&self) -> io::Result<OwnedFd>;

    /// Returns the number of operations in flight.
    fn under_way(&self) -> usize;

    /// Returns the in-flight socket and doorbell operations. File operations may be omitted.
    fn operations(&self) -> impl Iterator<Item = (OperationId, &Operation)>;

    /// Queues `operation` for the next submission. A large transfer may be deferred by pacing.
    fn start(&mut self, operation: Operation) -> OperationId;

    /// Removes and returns the operation that a completion refers to.
    ///
    /// # Panics
    /// Panics if the operation is not in flight, which means that it completed twice.
    fn finish(&mut self, id: OperationId) -> Operation;

    /// Returns the connection of the operation that a completion refers to, if that is a [`ReceiveProvided`](Operation::ReceiveProvided).
    fn receiver(&self, id: OperationId) -> Option<ConnectionId>;

    /// Starts such a receive again instead of finishing it. Returns false if it has to be finished first.
    fn try_repeat_receive(&mut self, id: OperationId, socket: RawFd, poll_first: bool) -> bool;

    /// Cancels a socket operation if it is still running. It produces a completion whether or not it was cancelled.
    fn cancel(&mut self, id: OperationId);

    /// Wakes `shard` through its [`wake_descriptor`](Self::wake_descriptor), no later than the next submission.
    fn wake(&mut self, shard: ShardId, descriptor: RawFd);

    /// Returns the bytes of a [`ReceiveProvided`](Operation::ReceiveProvided) from the buffer named in its completion.
    fn lent(&self, buffer: u16, length: usize) -> &[u8];

    /// Releases a buffer obtained through [`lent`](Self::lent).
    fn give_back(&mut self, buffer: u16);

    /// Returns the next completion, if any.
    fn completion(&mut self) -> Option<Completion>;

    /// Returns whether [`completion`](Self::completion) may have something to return.
    fn has_completions(&mut self) -> bool;

    /// Returns whether there are sends that have not been submitted to the kernel.
    fn has_sends(&self) -> bool;

    /// Submits the queued operations and polls for completions without blocking.
    fn submit(&mut self) -> Result<(), RingError>;

    /// Submits the queued operations if they include sends or writes, which others wait for. Returns false if there are none.
    fn submit_awaited(&mut self) -> Result<bool, RingError>;

    /// Submits the queued operations and blocks until one completes, the shard is woken or `timeout` elapses. Does not block while pacing
    /// defers an operation.
    fn submit_and_wait(&mut self, timeout: Option<Duration>) -> Result<(), RingError>;

    /// Returns the counters, which the carrier also updates.
    fn counters(&mut self) -> &mut RingCounters;
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Completion {
    pub(super) token: Token,
    /// A count or a descriptor, or the operating system's error number.
    pub(super) result: Result<usize, i32>,
    /// The engine's buffer that holds the bytes, for a receive that did not supply its own.
    pub(super) buffer: Option<u16>,
    /// Whether a receive drained its socket, as far as is known.
    pub(super) emptied: bool,
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixStream;

    use bytes::{Bytes, BytesMut};

    use super::*;
    use crate::effect::FileToken;
    use crate::ring::epoll::Epoll;
    use crate::ring::operations::FileCall;
    use crate::ring::outgoing::Outgoing;
    use crate::ring::pacing::{CHUNK_BYTES, ITERATION_BYTES, READ_CHUNK_BYTES};
    use crate::ring::uring::Uring;

    /// Number of chunks that fit in one iteration.
    const PIECES: usize = ITERATION_BYTES / CHUNK_BYTES;

    fn connection(slot: u32) -> ConnectionId {
        ConnectionId { slot, generation: 0 }
    }

    fn pairs(count: usize) -> Vec<(UnixStream, UnixStream)> {
        (0..count).map(|_| UnixStream::pair().expect("descriptors are left")).collect()
    }

    fn send(engine: &mut impl Engine, socket: &UnixStream, bytes: usize) -> OperationId {
        let outgoing = Outgoing::whole(vec![Bytes::from(vec![7; bytes])]);
        let socket = socket.as_raw_fd();
        let connection = connection(socket.cast_unsigned());
        engine.start(Operation::Send { connection, socket, outgoing })
    }

    /// Returns the completed operations with their results.
    fn completed(engine: &mut impl Engine) -> Vec<(OperationId, Result<usize, i32>)> {
        let mut completed = Vec::new();
        while let Some(Completion { token, result, .. }) = engine.completion() {
            if let Token::Operation(id) = token {
                engine.finish(id);
                completed.push((id, result));
            }
        }
        completed
    }

    fn uring() -> Uring {
        Uring::create(1, 4096).expect("the tests of this package need io_uring")
    }

    fn epoll() -> Epoll {
        Epoll::create(4096, None).expect("threads are left")
    }

    fn large_sends_take_turns(mut engine: impl Engine) {
        let pairs = pairs(2 * PIECES + 1);
        let (small, large) = pairs.split_first().expect("several");
        let large: Vec<_> = large.iter().map(|(socket, _)| send(&mut engine, socket, CHUNK_BYTES)).collect();
        let small = send(&mut engine, &small.0, 1);

        engine.submit_and_wait(None).expect("submitted");
        let first: Vec<_> = completed(&mut engine).into_iter().map(|(id, _)| id).collect();
        assert_eq!(first, [&large[..PIECES], &[small]].concat());
        engine.submit_and_wait(None).expect("submitted");
        let second: Vec<_> = completed(&mut engine).into_iter().map(|(id, _)| id).collect();
        assert_eq!(second, large[PIECES..]);
    }

    #[test]
    fn large_sends_take_turns_and_small_ones_do_not_wait_for_them() {
        large_sends_take_turns(uring());
        large_sends_take_turns(epoll());
    }

    fn read_one_chunk(mut engine: impl Engine) {
        let length = 4 * READ_CHUNK_BYTES;
        let mut file = tempfile::tempfile().expect("writable");
        file.write_all(&vec![7; length]).expect("writable");
        let buffer = BytesMut::with_capacity(length);
        let call = FileCall::Read { file: file.as_raw_fd(), position: 0, length, buffer };
        let read = engine.start(Operation::File { token: FileToken(0), call });
        while !engine.has_completions() {
            engine.submit_and_wait(None).expect("submitted");
        }
        assert_eq!(completed(&mut engine), [(read, Ok(READ_CHUNK_BYTES))]);
    }

    #[test]
    fn a_large_file_read_transfers_one_chunk_at_a_time() {
        read_one_chunk(uring());
        read_one_chunk(epoll());
    }

    fn sends_leave_first(mut engine: impl Engine) {
        let pairs = pairs(2);
        let receive = |engine: &mut _, poll_first| {
            let socket = pairs[0].0.as_raw_fd();
            let connection = connection(socket.cast_unsigned());
            Engine::start(engine, Operation::ReceiveProvided { connection, socket, poll_first })
        };
        let mut peer = &pairs[0].1;
        peer.write_all(b"something is there already").expect("open");
        let received = receive(&mut engine, false);
        let sent = send(&mut engine, &pairs[1].0, 1);
        engine.submit_and_wait(None).expect("submitted");
        let ids: Vec<_> = completed(&mut engine).into_iter().map(|(id, _)| id).collect();
        assert_eq!(ids, [sent, received]);

        let received = receive(&mut engine, true);
        engine.cancel(received);
        engine.submit_and_wait(Some(Duration::from_secs(20))).expect("submitted");
        assert_eq!(completed(&mut engine), [(received, Err(libc::ECANCELED))], "it was begun first");
    }

    #[test]
    fn sends_leave_before_receives_begin() {
        sends_leave_first(uring());
        sends_leave_first(epoll());
    }
}
