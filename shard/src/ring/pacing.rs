//! Limits how many bytes are transferred between memory and sockets or files at a time.
//!
//! The kernel copies data, and prepares the memory for file reads, on the shard's own thread during the submitting call. A hundred large
//! responses started together would mean a hundred copies before any other client is served, so large transfers are split into chunks and
//! take turns. Small requests and responses are never deferred.

use std::collections::VecDeque;

use super::tokens::OperationId;

/// Maximum number of bytes that one receive or send transfers.
pub(super) const CHUNK_BYTES: usize = 128 * 1024;
/// Maximum number of bytes that one file read transfers. A device serves a WAL write after the reads ahead of it, so this bounds what readers
/// of old records add to produce latency. Smaller reads would use up more of a cloud volume's operations per second.
pub(super) const READ_CHUNK_BYTES: usize = 256 * 1024;
/// Bytes that large chunks may transfer before the event loop checks for other work.
pub(super) const ITERATION_BYTES: usize = 512 * 1024;
/// Chunks up to this size are not counted.
pub(super) const SMALL_BYTES: usize = 16 * 1024;

const _: () = assert!(CHUNK_BYTES < ITERATION_BYTES, "several connections get on in a turn");

/// Returns the size of the next chunk of a file read of `length` bytes, of which `filled` have arrived.
pub(super) fn read_chunk_bytes(length: usize, filled: usize) -> usize {
    (length - filled).min(READ_CHUNK_BYTES)
}

/// A FIFO queue of deferred chunks. `E` is the engine's submission entry.
#[derive(Debug)]
pub(super) struct Pacing<E> {
    iteration_bytes: usize,
    deferred: VecDeque<Chunk<E>>,
}

#[derive(Debug)]
struct Chunk<E> {
    operation: OperationId,
    bytes: usize,
    entry: E,
}

impl<E> Pacing<E> {
    pub(super) const fn unused() -> Self {
        Self { iteration_bytes: 0, deferred: VecDeque::new() }
    }

    /// Returns an entry that may be submitted now. If the operation has to wait, its entry is queued.
    pub(super) fn admit(&mut self, operation: OperationId, bytes: usize, entry: E) -> Option<E> {
        if bytes <= SMALL_BYTES {
            return Some(entry);
        }
        self.deferred.push_back(Chunk { operation, bytes, entry });
        self.poll_next()
    }

    /// Returns the next entry that fits into this iteration's budget.
    pub(super) fn poll_next(&mut self) -> Option<E> {
        let bytes = self.iteration_bytes + self.deferred.front()?.bytes;
        if self.iteration_bytes > 0 && bytes > ITERATION_BYTES {
            return None;
        }
        self.iteration_bytes = bytes;
        self.deferred.pop_front().map(|piece| piece.entry)
    }

    /// Resets the budget once the admitted chunks have been submitted.
    pub(super) fn begin_turn(&mut self) {
        self.iteration_bytes = 0;
    }

    /// Returns whether any chunks are deferred.
    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Removes and returns the entry of `operation` if it was deferred, so that it can be submitted out of order.
    pub(super) fn take(&mut self, operation: OperationId) -> Option<E> {
        let index = self.deferred.iter().position(|piece| piece.operation == operation)?;
        self.deferred.remove(index).map(|piece| piece.entry)
    }
}
