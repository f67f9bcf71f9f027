//! The io_uring engine. Memory is handed over with an operation and returned only with its completion.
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
use self::entries::{entry, provided_receive_entry};
pub(crate) use self::setup::check_background_executor;
pub use self::setup::check_io_uring;
use super::RingCounters;
use super::engine::{Completion, Engine};
use super::error::RingError;
use super::operations::Operation;
use super::pacing::Pacing;
use super::slots::Slots;
use super::tokens::{OperationId, Token};
use crate::event::ConnectionId;

/// Owns the ring, its in-flight operations and its provided buffers.
///
/// If dropped with operations in flight, as during a panic, it leaks their memory because the kernel may still write to it.
pub(super) struct Uring {
    ring: IoUring,
    buffers: ManuallyDrop<ReceiveBuffers>,
    slots: Slots<()>,
    /// Entries that did not fit into the submission queue, oldest first.
    waiting: VecDeque<squeue::Entry>,
    /// Receives into provided buffers started since the last submission, each with its socket and whether to poll that first. They are
    /// queued last because they are not urgent.
    receives: Vec<(OperationId, RawFd, bool)>,
    pacing: Pacing<squeue::Entry>,
    /// A send was started since the last submission.
    has_sends: bool,
    /// A write or a wake-up, which others wait for, was started since the last submission.
    has_urgent: bool,
    counters: RingCounters,
}

impl Uring {
    /// Creates the engine with `count` receive buffers of `bytes` each.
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
            has_urgent: false,
            counters: RingCounters::default(),
        })
    }

    /// Resets the pacing budget after a submission and queues the next deferred entries.
    #[inline]
    fn begin_turn(&mut self) {
        (self.has_sends, self.has_urgent) = (false, false);
        self.pacing.begin_turn();
        while let Some(entry) = self.pacing.poll_next() {
            self.push(entry);
        }
    }

    /// Queues the started receives behind all other entries.
    #[inline(always)]
    fn queue_receives(&mut self) {
        for index in 0..self.receives.len() {
            let (id, socket, poll_first) = self.receives[index];
            self.push(provided_receive_entry(socket, poll_first).user_data(Token::Operation(id).encode()));
        }
        self.receives.clear();
    }

    /// Queues `entry` behind any earlier entries that did not fit into the submission queue.
    #[inline(always)]
    fn push(&mut self, entry: squeue::Entry) {
        if !self.waiting.is_empty() || !enqueue(&mut self.ring, &entry) {
            self.push_when_full(entry);
        }
    }

    #[cold]
    fn push_when_full(&mut self, entry: squeue::Entry) {
        if self.waiting.is_empty() {
            self.counters.enters += 1;
            // A failure here recurs in the submission at the end of the iteration, which reports it.
            let _ = self.ring.submit();
        }
        if !self.waiting.is_empty() || !enqueue(&mut self.ring, &entry) {
            self.waiting.push_back(entry);
            self.queue_waiting();
        }
    }

    #[inline]
    fn queue_waiting(&mut self) {
        while self.waiting.pop_front_if(|entry| enqueue(&mut self.ring, entry)).is_some() {}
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

    // Each caller knows the kind of operation, which leaves one arm of each match.
    #[inline(always)]
    fn start(&mut self, operation: Operation) -> OperationId {
        let id = self.slots.reserve(());
        if let Operation::ReceiveProvided { socket, poll_first, .. } = operation {
            self.slots.put(id, operation);
            self.receives.push((id, socket, poll_first));
            return id;
        }
        self.has_sends |= matches!(operation, Operation::Send { .. });
        self.has_urgent |= operation.is_write();
        let bytes = operation.piece_bytes();
        let entry = entry(self.slots.put(id, operation)).user_data(Token::Operation(id).encode());
        if let Some(entry) = self.pacing.admit(id, bytes, entry) {
            self.push(entry);
        }
        id
    }

    #[inline(always)]
    fn finish(&mut self, id: OperationId) -> Operation {
        self.slots.finish(id)
    }

    #[inline(always)]
    fn receiver(&self, id: OperationId) -> Option<ConnectionId> {
        self.slots.receiver(id)
    }

    #[inline(always)]
    fn try_repeat_receive(&mut self, id: OperationId, socket: RawFd, poll_first: bool) -> bool {
        self.receives.push((id, socket, poll_first));
        true
    }

    fn cancel(&mut self, id: OperationId) {
        // The kernel can cancel only operations that were submitted, so queue the target first.
        self.queue_receives();
        if let Some(entry) = self.pacing.take(id) {
            self.push(entry);
        }
        let target = types::CancelBuilder::user_data(Token::Operation(id).encode());
        self.push(skip_success(opcode::AsyncCancel2::new(target).build(), Token::CancelFailed));
    }

    fn wake(&mut self, shard: ShardId, ring: RawFd) {
        self.counters.wakes_sent += 1;
        self.has_urgent = true;
        let message = opcode::MsgRingData::new(types::Fd(ring), 0, Token::Woken.encode(), None).build();
        self.push(skip_success(message, Token::WakeFailed(shard)));
    }

    #[inline]
    fn lent(&self, buffer: u16, length: usize) -> &[u8] {
        self.buffers.lent(buffer, length)
    }

    #[inline]
    fn give_back(&mut self, buffer: u16) {
        self.buffers.give_back(buffer);
    }

    #[inline(always)]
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

    #[inline]
    fn has_completions(&mut self) -> bool {
        !self.ring.completion().is_empty()
    }

    #[inline]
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
        let outcome = ignore_benign(self.ring.submit());
        self.begin_turn();
        outcome
    }

    #[inline(always)]
    fn submit_awaited(&mut self) -> Result<bool, RingError> {
        if !self.has_sends && !self.has_urgent && !self.ring.submission().taskrun() {
            return Ok(false);
        }
        // Receives are not urgent and wait for the next submission.
        self.queue_waiting();
        self.counters.enters += 1;
        let outcome = ignore_benign(self.ring.submit());
        self.begin_turn();
        outcome.map(|()| true)
    }

    #[inline(always)]
    fn submit_and_wait(&mut self, timeout: Option<Duration>) -> Result<(), RingError> {
        if self.pacing.has_deferred() {
            return self.submit();
        }
        self.queue_receives();
        self.queue_waiting();
        self.counters.enters += 1;
        let outcome = match timeout {
            None => ignore_benign(self.ring.submit_and_wait(1)),
            Some(timeout) => {
                let timeout = types::Timespec::from(timeout);
                let arguments = types::SubmitArgs::new().timespec(&timeout);
                ignore_benign(self.ring.submitter().submit_with_args(1, &arguments))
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
            // SAFETY: dropped only once, here, and no operation that could pick a buffer is in flight.
            unsafe { ManuallyDrop::drop(&mut self.buffers) };
        }
    }
}

/// Adds an entry of the engine to the submission queue. Returns false if that is full.
#[inline]
fn enqueue(ring: &mut IoUring, entry: &squeue::Entry) -> bool {
    // SAFETY: the entry either touches no memory (cancellation, wake-up) or was built by `start` from an operation in `slots`. That operation
    // owns the memory and is kept until `finish`, which only its completion triggers, or is leaked.
    unsafe { ring.submission().push(entry) }.is_ok()
}

/// Makes `entry` produce a completion only on failure.
fn skip_success(entry: squeue::Entry, failed: Token) -> squeue::Entry {
    entry.flags(squeue::Flags::SKIP_SUCCESS).user_data(failed.encode())
}

/// Ignores the benign errors of `io_uring_enter`: a timeout, a signal, or completions that must be reaped first.
#[inline(always)]
fn ignore_benign(entered: io::Result<usize>) -> Result<(), RingError> {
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

    use super::super::pacing::{CHUNK_BYTES, ITERATION_BYTES};
    use super::*;

    #[test]
    fn what_was_held_back_can_be_cancelled() {
        let mut ring = Uring::create(1, 4096).expect("the tests of this package need io_uring");
        let pair = || UnixStream::pair().expect("descriptors are left");
        let pairs: Vec<_> = (0..=ITERATION_BYTES / CHUNK_BYTES).map(|_| pair()).collect();
        let connection = ConnectionId { slot: 0, generation: 0 };
        let mut receive = |socket: &UnixStream| {
            let (socket, buffer) = (socket.as_raw_fd(), BytesMut::with_capacity(CHUNK_BYTES));
            ring.start(Operation::ReceiveInto { connection, socket, poll_first: false, buffer })
        };
        let receives: Vec<_> = pairs.iter().map(|(socket, _)| receive(socket)).collect();
        assert!(ring.pacing.has_deferred());
        for &id in receives.iter().rev() {
            ring.cancel(id);
        }
        assert!(!ring.pacing.has_deferred());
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
