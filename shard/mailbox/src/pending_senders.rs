//! Tracks which shards have sent messages to a shard, so that it checks only their queues, however many shards there are.

use core::sync::atomic::{AtomicU64, Ordering};

const BITS: usize = u64::BITS as usize;

/// Aligned to its own pair of cache lines, because many cores write to it.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Word(AtomicU64);

/// One bit per sender, set after its push and cleared before the receiver checks the queue, so that no message is missed.
#[derive(Debug)]
pub(super) struct PendingSenders(Box<[Word]>);

impl PendingSenders {
    pub(super) fn none(shards: usize) -> Self {
        Self((0..shards.div_ceil(BITS)).map(|_| Word::default()).collect())
    }

    pub(super) fn signal(&self, from: usize) {
        self.0[from / BITS].0.fetch_or(1 << (from % BITS), Ordering::Release);
    }

    #[inline]
    pub(super) fn is_any(&self) -> bool {
        self.0.iter().any(|Word(word)| word.load(Ordering::Relaxed) != 0)
    }

    /// Clears the bits, and calls the closure for each sender that has signalled since the last call.
    pub(super) fn take(&self, mut report: impl FnMut(usize)) {
        for (index, Word(word)) in self.0.iter().enumerate() {
            let mut bits =
                if word.load(Ordering::Relaxed) == 0 { 0 } else { word.swap(0, Ordering::Acquire) };
            while bits != 0 {
                report(index * BITS + bits.trailing_zeros() as usize);
                bits &= bits - 1;
            }
        }
    }
}
