//! Limits how many bytes are transferred between memory and sockets or files at a time.
//!
//! The kernel copies data, and prepares the memory for file reads, on the shard's own thread during the submitting call. A hundred large
//! responses started together would mean a hundred copies before any other client is served, so large transfers are split into chunks and
//! take turns. Small requests and responses are never deferred.

use std::collections::VecDeque;

use super::tokens::OperationId;

/// Maximum number of bytes that one receive or send transfers.
pub(super) const PIECE_BYTES: usize = 128 * 1024;
/// Bytes that large chunks may transfer before the event loop checks for other work.
pub(super) const TURN_BYTES: usize = 512 * 1024;
/// Chunks up to this size are not counted.
const SMALL_BYTES: usize = 16 * 1024;

const _: () = assert!(PIECE_BYTES < TURN_BYTES, "several connections get on in a turn");

/// A FIFO queue of deferred chunks. `E` is the engine's submission entry.
#[derive(Debug)]
pub(super) struct Pacing<E> {
    turn_bytes: usize,
    held_back: VecDeque<Piece<E>>,
}

#[derive(Debug)]
struct Piece<E> {
    operation: OperationId,
    bytes: usize,
    entry: E,
}

impl<E> Pacing<E> {
    pub(super) const fn unused() -> Self {
        Self { turn_bytes: 0, held_back: VecDeque::new() }
    }

    /// Returns an entry that may be submitted now. If the operation has to wait, its entry is queued.
    pub(super) fn admit(&mut self, operation: OperationId, bytes: usize, entry: E) -> Option<E> {
        if bytes <= SMALL_BYTES {
            return Some(entry);
        }
        self.held_back.push_back(Piece { operation, bytes, entry });
        self.poll_next()
    }

    /// Returns the next entry that fits into this iteration's budget.
    pub(super) fn poll_next(&mut self) -> Option<E> {
        let bytes = self.turn_bytes + self.held_back.front()?.bytes;
        if self.turn_bytes > 0 && bytes > TURN_BYTES {
            return None;
        }
        self.turn_bytes = bytes;
        self.held_back.pop_front().map(|piece| piece.entry)
    }

    /// Resets the budget once the admitted chunks have been submitted.
    pub(super) fn begin_turn(&mut self) {
        self.turn_bytes = 0;
    }

    /// Returns whether any chunks are deferred.
    pub(super) fn holds_back(&self) -> bool {
        !self.held_back.is_empty()
    }

    /// Removes and returns the entry of `operation` if it was deferred, so that it can be submitted out of order.
    pub(super) fn take(&mut self, operation: OperationId) -> Option<E> {
        let index = self.held_back.iter().position(|piece| piece.operation == operation)?;
        self.held_back.remove(index).map(|piece| piece.entry)
    }
}
