//! Lets a thread without an event loop wake a shard, through an eventfd on which the shard keeps a read pending.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::event::{EventfdFlags, eventfd};

/// A handle with which any thread can wake one shard. Clones share the same eventfd.
#[derive(Clone, Debug)]
pub struct Doorbell {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    eventfd: OwnedFd,
    shutdown: AtomicBool,
}

impl Doorbell {
    /// Creates the doorbell for one shard.
    ///
    /// # Errors
    /// Returns an error if the process or the system has run out of file descriptors.
    pub fn create() -> io::Result<Self> {
        let eventfd = eventfd(0, EventfdFlags::CLOEXEC)?;
        Ok(Self { shared: Arc::new(Shared { eventfd, shutdown: AtomicBool::new(false) }) })
    }

    /// Requests a shutdown of the shard. Its host is notified once, however often this is called.
    pub fn request_shutdown(&self) {
        if !self.shared.shutdown.swap(true, Ordering::Release) {
            self.ring();
        }
    }

    /// Wakes the shard so that it checks for pending work.
    pub fn ring(&self) {
        ring(self.as_fd());
    }

    /// Whether [`request_shutdown`](Self::request_shutdown) was called.
    pub(super) fn shutdown_requested(&self) -> bool {
        self.shared.shutdown.load(Ordering::Acquire)
    }
}

/// Increments an eventfd, which wakes the thread waiting on it.
pub(super) fn ring(eventfd: BorrowedFd<'_>) {
    let one = 1_u64.to_ne_bytes();
    let written = rustix::io::write(eventfd, &one);
    assert_eq!(written, Ok(one.len()), "the counter is far from overflowing, so the write never blocks");
}

impl AsFd for Doorbell {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.shared.eventfd.as_fd()
    }
}

impl AsRawFd for Doorbell {
    fn as_raw_fd(&self) -> RawFd {
        self.shared.eventfd.as_raw_fd()
    }
}
