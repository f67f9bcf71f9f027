//! Limits how much of a shard's memory is borrowed by unread fetch responses, and queues the sub-fetches that wait for it.

use std::collections::VecDeque;

use ringmain_shard::store::MemoryOwner;

use super::mail::RequestNumber;

/// The default limit on a shard's borrowed memory; a single batch may exceed it.
pub const LENT_BYTES_MAX_DEFAULT: usize = 128 * 1024 * 1024;
/// Below half of the limit, a fetch gets as much as its connection allows. Above that, it gets the limit divided by this (64 KiB by
/// default), so that clients that never read their responses cannot starve other readers.
const REDUCED_ALLOWANCE_DIVISOR: usize = 2048;

/// How much a sub-fetch may return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Allowance {
    /// At most this many bytes, but at least one batch if there is one.
    Bytes(usize),
    /// Nothing yet.
    Wait,
}

/// Tracks borrowed memory on the shard that owns it, not on the shard whose client reads it.
#[derive(Debug)]
pub struct BorrowedMemory {
    borrowed_bytes: usize,
    borrowed_bytes_max: usize,
    /// Waiting sub-fetches, in order of arrival.
    waiting: VecDeque<RequestNumber>,
    /// The number of sub-fetches that have had to wait.
    waits: u64,
}

impl BorrowedMemory {
    /// Creates a tracker with a limit of `borrowed_bytes_max` bytes plus one batch.
    pub(crate) fn within(borrowed_bytes_max: usize) -> Self {
        Self { borrowed_bytes: 0, borrowed_bytes_max, waiting: VecDeque::new(), waits: 0 }
    }

    /// Returns the allowance for a newly arrived sub-fetch.
    pub(crate) fn allowance(&self) -> Allowance {
        if self.waiting.is_empty() { self.allowance_of_first() } else { Allowance::Wait }
    }

    /// Returns the number of sub-fetches that have had to wait.
    pub(crate) fn waits(&self) -> u64 {
        self.waits
    }

    /// Returns the memory that is borrowed or reserved for reads in flight.
    pub(crate) fn memory(&self) -> MemoryOwner {
        MemoryOwner { name: "lent", bytes: self.borrowed_bytes, bytes_max: Some(self.borrowed_bytes_max) }
    }

    /// Whether all borrowed memory has been returned.
    pub fn is_all_returned(&self) -> bool {
        self.borrowed_bytes == 0
    }

    /// Adds a sub-fetch to the end of the queue.
    pub(crate) fn wait(&mut self, request: RequestNumber) {
        self.waiting.push_back(request);
        self.waits += 1;
    }

    /// Removes a sub-fetch from the queue, if it is queued.
    pub(crate) fn call_off(&mut self, request: RequestNumber) {
        self.waiting.retain(|&waiting| waiting != request);
    }

    /// Returns whether a sub-fetch waits for memory.
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether a waiting sub-fetch can proceed.
    pub(crate) fn can_admit(&self) -> bool {
        self.has_waiting() && self.allowance_of_first() != Allowance::Wait
    }

    /// Returns the next sub-fetch that can proceed, and its allowance in bytes.
    pub(crate) fn poll_admitted(&mut self) -> Option<(RequestNumber, usize)> {
        match self.allowance_of_first() {
            Allowance::Bytes(bytes) => self.waiting.pop_front().map(|request| (request, bytes)),
            Allowance::Wait => None,
        }
    }

    /// Accounts for memory that is borrowed or reserved for a read.
    pub fn acquire(&mut self, bytes: usize) {
        self.borrowed_bytes += bytes;
    }

    /// Accounts for returned memory.
    ///
    /// # Panics
    /// If more is returned than was borrowed.
    pub(crate) fn give_back(&mut self, bytes: usize) {
        self.borrowed_bytes = self.borrowed_bytes.checked_sub(bytes).expect("what comes back was lent");
    }

    fn allowance_of_first(&self) -> Allowance {
        if self.borrowed_bytes < self.borrowed_bytes_max / 2 {
            Allowance::Bytes(usize::MAX)
        } else if self.borrowed_bytes < self.borrowed_bytes_max {
            Allowance::Bytes(self.borrowed_bytes_max / REDUCED_ALLOWANCE_DIVISOR)
        } else {
            Allowance::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = LENT_BYTES_MAX_DEFAULT;
    const LITTLE: usize = 64 * 1024;

    #[test]
    fn the_more_is_out_the_less_is_given_and_who_waits_comes_first() {
        let mut lending = BorrowedMemory::within(MAX);
        assert_eq!(lending.allowance(), Allowance::Bytes(usize::MAX));
        lending.acquire(MAX / 2);
        assert_eq!(lending.allowance(), Allowance::Bytes(LITTLE));
        lending.acquire(MAX / 2);
        assert_eq!(lending.allowance(), Allowance::Wait);
        lending.wait(7);
        lending.wait(8);
        lending.wait(9);
        assert_eq!(lending.poll_admitted(), None);
        lending.give_back(1);
        assert_eq!(lending.allowance(), Allowance::Wait, "others came first");
        assert_eq!(lending.poll_admitted(), Some((7, LITTLE)));
        lending.acquire(1);
        assert_eq!(lending.poll_admitted(), None);
        lending.call_off(8);
        lending.give_back(MAX);
        assert_eq!(lending.poll_admitted(), Some((9, usize::MAX)));
        assert!(lending.is_all_returned());
        assert_eq!((lending.poll_admitted(), lending.waits()), (None, 3));
    }
}
