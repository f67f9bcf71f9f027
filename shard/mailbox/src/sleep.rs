//! A sleep protocol that neither loses a wake-up nor wakes a shard that is awake.

use super::atomics::{AtomicBool, Ordering, fence};

/// Tells senders whether a shard is asleep. Owned by the mesh, and written by the sleeper and by the sender that wakes it.
///
/// The sleeper calls [`prepare_sleep`](Self::prepare_sleep), checks every queue once more, sleeps if they are empty, and calls
/// [`stay_awake`](Self::stay_awake). The sender pushes, calls [`should_wake`](Self::should_wake), and wakes the shard if that returns
/// `true`. At least one of the sleeper's store and the sender's push is visible to the other side, because each side has a sequentially
/// consistent fence between its store and its load. `tests/mailbox_loom.rs` checks every interleaving, and that both fences and the second
/// check are necessary.
///
/// Aligned to its own pair of cache lines, because the flags of all shards are adjacent and are written by different cores.
#[derive(Debug)]
#[repr(align(128))]
pub struct SleepFlag {
    asleep: AtomicBool,
}

impl SleepFlag {
    /// Creates the flag of a shard that is awake.
    pub fn awake() -> Self {
        Self { asleep: AtomicBool::new(false) }
    }

    /// Announces sleep. The caller must then check its queues and sleep only if they are empty.
    #[inline]
    pub fn prepare_sleep(&self) {
        self.asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// Withdraws the announcement, after sleeping or instead of it. A wake-up that was already decided on may still arrive.
    #[inline]
    pub fn stay_awake(&self) {
        self.asleep.store(false, Ordering::Relaxed);
    }

    /// Returns whether the caller must wake the sleeper after a push. Only one of several senders gets `true`.
    pub fn should_wake(&self) -> bool {
        fence(Ordering::SeqCst);
        self.asleep.load(Ordering::Relaxed)
            && self.asleep.compare_exchange(true, false, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }
}
