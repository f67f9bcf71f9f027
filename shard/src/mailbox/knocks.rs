//! Who has sent a shard something: it looks into their queues and no others, however many shards there are.

use core::sync::atomic::{AtomicU64, Ordering};

const BITS: usize = u64::BITS as usize;

/// On its own pair of cache lines, as it is written by many cores.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Word(AtomicU64);

/// A bit for each sender, set after its push and cleared before the receiver's look: no message is left without either to come.
#[derive(Debug)]
pub(super) struct Knocks(Box<[Word]>);

impl Knocks {
    pub(super) fn none(shards: usize) -> Self {
        Self((0..shards.div_ceil(BITS)).map(|_| Word::default()).collect())
    }

    pub(super) fn knock(&self, from: usize) {
        self.0[from / BITS].0.fetch_or(1 << (from % BITS), Ordering::Release);
    }

    pub(super) fn is_any(&self) -> bool {
        self.0.iter().any(|Word(word)| word.load(Ordering::Relaxed) != 0)
    }

    /// Tells who has knocked since the last time.
    pub(super) fn take(&self, mut tell: impl FnMut(usize)) {
        for (place, Word(word)) in self.0.iter().enumerate() {
            let mut bits =
                if word.load(Ordering::Relaxed) == 0 { 0 } else { word.swap(0, Ordering::Acquire) };
            while bits != 0 {
                tell(place * BITS + bits.trailing_zeros() as usize);
                bits &= bits - 1;
            }
        }
    }
}
