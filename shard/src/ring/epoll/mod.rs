//! The engine for systems without io_uring: epoll reports ready sockets, and threads perform disk IO.
//!
//! Operations that are likely to succeed are tried first, and epoll is queried only when there is nothing else to do. Bytes are received
//! when the carrier asks for the next completion, one connection at a time, so one buffer serves all connections.
#![expect(unsafe_code, reason = "descriptors by number, as operations name them")]

mod disk;
mod sockets;
mod threads;
mod watched;

use core::time::Duration;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

use ringmain_wire::ids::ShardId;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, Event};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::thread::CpuSet;

use self::sockets::Attempt;
use self::threads::{Job, Threads};
use self::watched::{Direction, Registrations};
use super::RingCounters;
use super::doorbell::{Doorbell, ring};
use super::engine::{Completion, Engine};
use super::error::RingError;
use super::operations::Operation;
use super::pacing::Pacing;
use super::slots::Slots;
use super::tokens::{OperationId, Token};
use crate::event::ConnectionId;

/// Events taken from epoll at a time.
const EVENTS_MAX: usize = 256;
const NANOS_PER_MILLI: u32 = 1_000_000;
/// Maximum timeout of one epoll wait, which counts milliseconds in 31 bits.
const WAIT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The epoll engine. Owns the in-flight operations, their epoll registrations and the file threads.
pub(super) struct Epoll {
    threads: Threads,
    watched: Registrations,
    /// Rung by other shards, and by threads with results.
    bell: Doorbell,
    slots: Slots<Stage>,
    /// Sends to be attempted at the next submission.
    sends: VecDeque<OperationId>,
    pacing: Pacing<OperationId>,
    /// Operations that may be able to proceed, oldest first. Some may have been cancelled since.
    ready: VecDeque<OperationId>,
    completed: VecDeque<Completion>,
    /// Whether the last search for a completion tried `ready` first.
    tried_ready_first: bool,
    /// The receive buffer that the host borrows.
    lent: Box<[u8]>,
    events: Vec<Event>,
    has_sends: bool,
    has_writes: bool,
    /// The error that prevents watching the doorbell. Reported at the next submission.
    failure: Option<Errno>,
    counters: RingCounters,
}

/// The progress of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Queued for an attempt, or held by a thread.
    Started,
    /// Waiting for epoll to report readiness.
    Waits,
    /// Its completion is available.
    Ended,
}

impl Epoll {
    /// Creates the engine with a receive buffer of `bytes` and threads that run on any of `cores`.
    pub(super) fn create(bytes: u32, cores: Option<CpuSet>) -> Result<Self, RingError> {
        let watched = Registrations::create().map_err(|errno| call_failed("epoll_create1", errno))?;
        let bell = Doorbell::create().map_err(|error| RingError::call("eventfd2", &error))?;
        watched.add_doorbell(bell.as_fd()).map_err(|errno| call_failed("epoll_ctl", errno))?;
        let threads =
            Threads::start(bell.clone(), cores).map_err(|error| RingError::call("clone", &error))?;
        Ok(Self {
            threads,
            watched,
            bell,
            slots: Slots::empty(),
            sends: VecDeque::new(),
            pacing: Pacing::unused(),
            ready: VecDeque::new(),
            completed: VecDeque::new(),
            tried_ready_first: true,
            lent: vec![0; bytes as usize].into(),
            events: Vec::with_capacity(EVENTS_MAX),
            has_sends: false,
            has_writes: false,
            failure: None,
            counters: RingCounters::default(),
        })
    }

    /// Attempts the operation `id` unless it has ended. Returns its completion, or `None` if it has to wait.
    fn attempt(&mut self, id: OperationId) -> Option<Completion> {
        let Some((operation, &mut Stage::Started)) = self.slots.find(id) else { return None };
        let (descriptor, owner, side) = sockets::position(operation);
        let attempt = sockets::attempt(operation, &mut self.lent);
        if side == Direction::In && matches!(attempt, Attempt::Waits | Attempt::Ended { emptied: true, .. }) {
            self.watched.emptied(descriptor, owner);
        }
        match attempt {
            Attempt::Ended { result, emptied } => Some(self.end(id, result, emptied)),
            Attempt::Waits => self.wait(id),
        }
    }

    /// Parks the operation `id` until epoll reports readiness. Returns a failed completion if it cannot be registered.
    fn wait(&mut self, id: OperationId) -> Option<Completion> {
        let (operation, stage) = self.slots.find(id).expect("it was begun");
        let (descriptor, owner, side) = sockets::position(operation);
        match self.watched.wait(id, descriptor, owner, side) {
            Ok(()) => {
                *stage = Stage::Waits;
                None
            }
            Err(errno) => {
                if let Operation::ReadDoorbell { .. } = operation {
                    self.failure = Some(errno);
                }
                Some(self.end(id, Err(errno.raw_os_error()), false))
            }
        }
    }

    fn end(&mut self, id: OperationId, result: Result<usize, i32>, emptied: bool) -> Completion {
        let (operation, stage) = self.slots.find(id).expect("it was begun");
        *stage = Stage::Ended;
        if let Operation::Connect { socket, .. } = operation {
            self.watched.disown(socket.as_raw_fd());
        }
        let buffer = matches!(operation, Operation::ReceiveProvided { .. }).then_some(0);
        Completion { token: Token::Operation(id), result, buffer, emptied }
    }

    /// Collects the results of the file threads. Returns whether there were any.
    fn collect(&mut self) -> bool {
        let before = self.completed.len();
        while let Some((Job { id, token, call }, result)) = self.threads.poll() {
            self.slots.put(id, Operation::File { token, call });
            let completion = self.end(id, result, false);
            self.completed.push_back(completion);
        }
        self.completed.len() > before
    }

    /// Attempts the queued sends, and queues the next ones that pacing had deferred.
    fn begin(&mut self) -> Result<(), RingError> {
        while let Some(id) = self.sends.pop_front() {
            let completion = self.attempt(id);
            self.completed.extend(completion);
        }
        (self.has_sends, self.has_writes) = (false, false);
        self.pacing.begin_turn();
        self.sends.extend(core::iter::from_fn(|| self.pacing.poll_next()));
        match self.failure {
            Some(errno) => Err(call_failed("epoll_ctl", errno)),
            None => Ok(()),
        }
    }

    /// Waits up to `timeout`, in whole milliseconds, for epoll events and marks their operations ready.
    fn poll_events(&mut self, timeout: Option<Duration>) -> Result<(), RingError> {
        let timeout = timeout.map(|timeout| timespec(timeout.min(WAIT_MAX)));
        self.events.clear();
        match epoll::wait(&self.watched, spare_capacity(&mut self.events), timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(call_failed("epoll_pwait", errno)),
        }
        for event in &self.events {
            for id in self.watched.handle(event).into_iter().flatten() {
                let (_, stage) = self.slots.find(id).expect("who waits is under way");
                *stage = Stage::Started;
                self.ready.push_back(id);
            }
        }
        Ok(())
    }

    /// Sleeps until epoll has an event or `timeout` elapses.
    fn sleep(&mut self, timeout: Option<Duration>) -> Result<(), RingError> {
        self.counters.enters += 1;
        let Some(timeout) = timeout else { return self.poll_events(None) };
        let rest = Duration::from_nanos(u64::from(timeout.subsec_nanos() % NANOS_PER_MILLI));
        let whole = timeout - rest;
        if whole > Duration::ZERO {
            self.poll_events(Some(whole))?;
            if !self.events.is_empty() || rest == Duration::ZERO {
                return Ok(());
            }
        }
        // The remainder is below the resolution of epoll_wait before Linux 5.11.
        match poll(&mut [PollFd::new(&self.watched, PollFlags::IN)], Some(&timespec(rest))) {
            Ok(0) | Err(Errno::INTR) => Ok(()),
            Ok(_) => self.poll_events(Some(Duration::ZERO)),
            Err(errno) => Err(call_failed("ppoll", errno)),
        }
    }
}

impl Engine for Epoll {
    fn wake_descriptor(&self) -> io::Result<OwnedFd> {
        self.bell.as_fd().try_clone_to_owned()
    }

    fn under_way(&self) -> usize {
        self.slots.under_way()
    }

    fn operations(&self) -> impl Iterator<Item = (OperationId, &Operation)> {
        self.slots.operations()
    }

    fn start(&mut self, operation: Operation) -> OperationId {
        self.has_writes |= operation.is_write();
        let id = self.slots.reserve(Stage::Started);
        let operation = match operation {
            Operation::File { token, call } => {
                self.threads.push(Job { id, token, call });
                return id;
            }
            operation => self.slots.put(id, operation),
        };
        let (descriptor, owner, _) = sockets::position(operation);
        let completion = match operation {
            Operation::Send { outgoing, .. } => {
                self.has_sends = true;
                self.sends.extend(self.pacing.admit(id, outgoing.piece_bytes(), id));
                None
            }
            Operation::Connect { .. } => {
                sockets::make_nonblocking(descriptor);
                self.attempt(id)
            }
            _ if self.watched.is_readable(descriptor, owner) => {
                self.ready.push_back(id);
                None
            }
            Operation::Accept { .. } => {
                sockets::make_nonblocking(descriptor);
                self.wait(id)
            }
            _ => self.wait(id),
        };
        self.completed.extend(completion);
        id
    }

    fn finish(&mut self, id: OperationId) -> Operation {
        self.slots.finish(id)
    }

    fn receiver(&self, id: OperationId) -> Option<ConnectionId> {
        self.slots.receiver(id)
    }

    /// The receive could complete again at once, before the host has started the writes and sends for what it has brought.
    fn try_repeat_receive(&mut self, _: OperationId, _: RawFd, _: bool) -> bool {
        false
    }

    fn cancel(&mut self, id: OperationId) {
        let Some((operation, stage)) = self.slots.find(id) else { return };
        match stage {
            Stage::Ended => return,
            Stage::Waits => self.watched.forget(id, sockets::position(operation).0),
            // The operation stays queued and is skipped when it is reached.
            Stage::Started => {}
        }
        let completion = self.end(id, Err(libc::ECANCELED), false);
        self.completed.push_back(completion);
    }

    fn wake(&mut self, _: ShardId, descriptor: RawFd) {
        self.counters.wakes_sent += 1;
        ring(borrow(descriptor));
    }

    fn lent(&self, _: u16, length: usize) -> &[u8] {
        &self.lent[..length]
    }

    fn give_back(&mut self, _: u16) {}

    fn completion(&mut self) -> Option<Completion> {
        self.collect();
        // Alternate between `ready` and `completed` so that neither starves.
        self.tried_ready_first = !self.tried_ready_first;
        let mut completion = if self.tried_ready_first { None } else { self.completed.pop_front() };
        while completion.is_none() {
            let Some(id) = self.ready.pop_front() else { break };
            completion = self.attempt(id);
        }
        let completion = completion.or_else(|| self.completed.pop_front());
        self.counters.completions += u64::from(completion.is_some());
        completion
    }

    fn has_completions(&mut self) -> bool {
        !self.completed.is_empty() || !self.ready.is_empty() || self.collect()
    }

    fn has_sends(&self) -> bool {
        self.has_sends
    }

    fn submit(&mut self) -> Result<(), RingError> {
        self.begin()?;
        self.poll_events(Some(Duration::ZERO))
    }

    fn submit_awaited(&mut self) -> Result<bool, RingError> {
        if !self.has_sends && !self.has_writes {
            return Ok(false);
        }
        self.begin().map(|()| true)
    }

    fn submit_and_wait(&mut self, timeout: Option<Duration>) -> Result<(), RingError> {
        if self.pacing.has_deferred() {
            return self.submit();
        }
        self.begin()?;
        if timeout == Some(Duration::ZERO) || self.has_completions() {
            return self.poll_events(Some(Duration::ZERO));
        }
        self.threads.prepare_sleep();
        let outcome = if self.collect() { Ok(()) } else { self.sleep(timeout) };
        self.threads.stay_awake();
        outcome
    }

    fn counters(&mut self) -> &mut RingCounters {
        &mut self.counters
    }
}

/// Borrows a raw descriptor that an operation refers to.
fn borrow<'call>(descriptor: RawFd) -> BorrowedFd<'call> {
    // SAFETY: descriptors belong to tables that close them only when no operation on them is in flight, or after the engine is dropped,
    // which joins its threads. No caller keeps the borrow for longer than one system call.
    unsafe { BorrowedFd::borrow_raw(descriptor) }
}

fn call_failed(name: &'static str, errno: Errno) -> RingError {
    RingError::Call { name, errno: errno.raw_os_error() }
}

fn timespec(duration: Duration) -> Timespec {
    Timespec::try_from(duration).expect("a day at most")
}
