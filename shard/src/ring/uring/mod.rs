//! The ring and everything handed to it: memory goes in with an operation and comes out with its completion, never before.
#![expect(unsafe_code, reason = "submission to io_uring")]

mod buffers;
mod entries;
mod setup;

use core::mem::{self, ManuallyDrop};
use core::time::Duration;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};

use io_uring::{IoUring, cqueue, opcode, squeue, types};
use ringmain_wire::ids::ShardId;

use self::buffers::ReceiveBuffers;
use self::entries::entry;
pub(crate) use self::setup::check_beside;
pub use self::setup::check_io_uring;
use super::RingCounters;
use super::engine::{Completion, Engine};
use super::error::RingError;
use super::operations::Operation;
use super::pacing::Pacing;
use super::slots::Slots;
use super::tokens::{OperationId, Token};

/// Owns the ring, the operations under way on it, and the buffers it picks from.
///
/// Dropped with operations under way, as a panic does, it leaks their memory: the kernel may still write to it.
pub(super) struct Uring {
    ring: IoUring,
    buffers: ManuallyDrop<ReceiveBuffers>,
    slots: Slots<()>,
    /// Entries that found no room in the submission queue, oldest first.
    waiting: VecDeque<squeue::Entry>,
    /// Receives into provided buffers that were started since the last submission: they go last, because nobody waits for them yet.
    receives: Vec<squeue::Entry>,
    pacing: Pacing<squeue::Entry>,
    /// A send was started since the last submission.
    has_sends: bool,
    /// Something else was that others wait for: a write, or a wake-up.
    has_awaited: bool,
    counters: RingCounters,
}

impl Uring {
    /// With `count` buffers of `bytes` for receives.
    pub(super) fn create(count: u16, bytes: u32) -> Result<Self, RingError> {
        let ring = setup::create()?;
        let buffers = ReceiveBuffers::register(&ring, count, bytes)?;
        Ok(Self {
            ring,
            buffers: ManuallyDrop::new(buffers),
            slots: Slots::empty(),
            waiting: VecDeque::new(),
            receives: Vec::new(),
            pacing: Pacing::unused(),
            has_sends: false,
            has_awaited: false,
            counters: RingCounters::default(),
        })
    }

    /// What was started before has been moved: those that were held back go next.
    fn begin_turn(&mut self) {
        (self.has_sends, self.has_awaited) = (false, false);
        self.pacing.begin_turn();
        while let Some(entry) = self.pacing.poll_next() {
            self.push(entry);
        }
    }

    /// Queues the receives that were started, behind all else.
    fn queue_receives(&mut self) {
        let mut receives = mem::take(&mut self.receives);
        receives.drain(..).for_each(|entry| self.push(entry));
        // Its memory serves the next turn.
        self.receives = receives;
    }

    /// Queues `entry`, behind those that found no room before it.
    fn push(&mut self, entry: squeue::Entry) {
        if self.waiting.is_empty() && self.ring.submission().is_full() {
            self.counters.enters += 1;
            // What fails here fails again in the submission at the end of the turn, which reports it.
            let _ = self.ring.submit();
        }
        self.waiting.push_back(entry);
        self.queue_waiting();
    }

    fn queue_waiting(&mut self) {
        let mut submission = self.ring.submission();
        while let Some(entry) = self.waiting.front() {
            // SAFETY: the entry either touches no memory (cancellation, wake-up) or was made by `start` from an
            // operation in `slots`. That operation owns the memory and stays until `finish`, which only its completion
            // leads to, or for good.
            if unsafe { submission.push(entry) }.is_err() {
                break;
            }
            self.waiting.pop_front();
        }
    }
}

impl Engine for Uring {
    fn wake_descriptor(&self) -> io::Result<OwnedFd> {
        // SAFETY: the ring is open while `self` is borrowed.
        let ring = unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) };
        ring.try_clone_to_owned()
    }

    fn under_way(&self) -> usize {
        self.slots.under_way()
    }

    fn operations(&self) -> impl Iterator<Item = (OperationId, &Operation)> {
        self.slots.operations()
    }

    fn start(&mut self, operation: Operation) -> OperationId {
        self.has_sends |= matches!(operation, Operation::Send { .. });
        self.has_awaited |= operation.is_write();
        let id = self.slots.reserve(());
        let operation = self.slots.put(id, operation);
        let entry = entry(operation).user_data(Token::Operation(id).encode());
        if let Operation::ReceiveLent { .. } = operation {
            self.receives.push(entry);
        } else if let Some(entry) = self.pacing.admit(id, operation.piece_bytes(), entry) {
            self.push(entry);
        }
        id
    }

    fn finish(&mut self, id: OperationId) -> Operation {
        self.slots.finish(id)
    }

    fn cancel(&mut self, id: OperationId) {
        // Only what the kernel has can be cancelled there.
        self.queue_receives();
        if let Some(entry) = self.pacing.take(id) {
            self.push(entry);
        }
        let target = types::CancelBuilder::user_data(Token::Operation(id).encode());
        self.push(quiet(opcode::AsyncCancel2::new(target).build(), Token::CancelFailed));
    }

    fn wake(&mut self, shard: ShardId, ring: RawFd) {
        self.counters.wakes_sent += 1;
        self.has_awaited = true;
        let message = opcode::MsgRingData::new(types::Fd(ring), 0, Token::Woken.encode(), None).build();
        self.push(quiet(message, Token::WakeFailed(shard)));
    }

    fn lent(&self, buffer: u16, length: usize) -> &[u8] {
        self.buffers.lent(buffer, length)
    }

    fn give_back(&mut self, buffer: u16) {
        self.buffers.give_back(buffer);
    }

    fn completion(&mut self) -> Option<Completion> {
        let entry = self.ring.completion().next()?;
        self.counters.completions += 1;
        let (result, flags) = (entry.result(), entry.flags());
        Some(Completion {
            token: Token::decode(entry.user_data()),
            result: usize::try_from(result).map_err(|_| -result),
            buffer: cqueue::buffer_select(flags),
            emptied: !cqueue::sock_nonempty(flags),
        })
    }

    fn has_completions(&mut self) -> bool {
        !self.ring.completion().is_empty()
    }

    fn has_sends(&self) -> bool {
        self.has_sends
    }

    fn submit(&mut self) -> Result<(), RingError> {
        self.queue_receives();
        self.queue_waiting();
        let submission = self.ring.submission();
        if submission.is_empty() && !submission.taskrun() && !submission.cq_overflow() {
            drop(submission);
            self.begin_turn();
            return Ok(());
        }
        drop(submission);
        self.counters.enters += 1;
        let outcome = tolerate(self.ring.submit());
        self.begin_turn();
        outcome
    }

    fn submit_awaited(&mut self) -> Result<bool, RingError> {
        if !self.has_sends && !self.has_awaited && !self.ring.submission().taskrun() {
            return Ok(false);
        }
        // Receives go with the next submission: nobody waits for them yet.
        self.queue_waiting();
        self.counters.enters += 1;
        let outcome = tolerate(self.ring.submit());
        self.begin_turn();
        outcome.map(|()| true)
    }

    fn submit_and_wait(&mut self, timeout: Option<Duration>) -> Result<(), RingError> {
        if self.pacing.holds_back() {
            return self.submit();
        }
        self.queue_receives();
        self.queue_waiting();
        self.counters.enters += 1;
        let outcome = match timeout {
            None => tolerate(self.ring.submit_and_wait(1)),
            Some(timeout) => {
                let timeout = types::Timespec::from(timeout);
                let arguments = types::SubmitArgs::new().timespec(&timeout);
                tolerate(self.ring.submitter().submit_with_args(1, &arguments))
            }
        };
        self.begin_turn();
        outcome
    }

    fn counters(&mut self) -> &mut RingCounters {
        &mut self.counters
    }
}

impl Drop for Uring {
    fn drop(&mut self) {
        if self.slots.under_way() > 0 {
            mem::forget(mem::replace(&mut self.slots, Slots::empty()));
        } else {
            // SAFETY: dropped once, here; nothing under way can pick a buffer.
            unsafe { ManuallyDrop::drop(&mut self.buffers) };
        }
    }
}

/// Completes visibly only on failure.
fn quiet(entry: squeue::Entry, failed: Token) -> squeue::Entry {
    entry.flags(squeue::Flags::SKIP_SUCCESS).user_data(failed.encode())
}

/// What an enter may end with besides success: time ran out, a signal came, or completions must be taken first.
fn tolerate(entered: io::Result<usize>) -> Result<(), RingError> {
    match entered {
        Ok(_) => Ok(()),
        Err(error) => match error.raw_os_error() {
            Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => Ok(()),
            _ => Err(RingError::call("io_uring_enter", &error)),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use bytes::BytesMut;

    use super::super::pacing::{PIECE_BYTES, TURN_BYTES};
    use super::*;
    use crate::event::ConnectionId;

    #[test]
    fn what_was_held_back_can_be_cancelled() {
        let mut ring = Uring::create(1, 4096).expect("the tests of this package need io_uring");
        let pair = || UnixStream::pair().expect("descriptors are left");
        let pairs: Vec<_> = (0..=TURN_BYTES / PIECE_BYTES).map(|_| pair()).collect();
        let connection = ConnectionId { slot: 0, generation: 0 };
        let mut receive = |socket: &UnixStream| {
            let (socket, buffer) = (socket.as_raw_fd(), BytesMut::with_capacity(PIECE_BYTES));
            ring.start(Operation::ReceiveInto { connection, socket, poll_first: false, buffer })
        };
        let receives: Vec<_> = pairs.iter().map(|(socket, _)| receive(socket)).collect();
        assert!(ring.pacing.holds_back());
        for &id in receives.iter().rev() {
            ring.cancel(id);
        }
        assert!(!ring.pacing.holds_back());
        while ring.under_way() > 0 {
            ring.submit_and_wait(Some(Duration::from_secs(20))).expect("submitted");
            assert!(ring.has_completions(), "each receive ends");
            while let Some(completion) = ring.completion() {
                let Token::Operation(id) = completion.token else { continue };
                ring.finish(id);
                assert_eq!(completion.result, Err(libc::ECANCELED));
            }
        }
    }
}
