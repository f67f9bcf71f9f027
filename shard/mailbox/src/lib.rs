//! Cross-shard messaging: a bounded queue for every ordered pair of shards, and a wake-up that is sent only to a sleeping shard.
//!
//! Nothing here blocks or makes a system call. The executor of a shard's effects sends the wake-ups that [`Mailbox::next_wake`] requests,
//! using the mechanism that matches how it sleeps.

mod mesh;
mod pending_senders;
mod queue;
mod sleep;

/// The atomics that [`SleepFlag`] uses. `shard/tests/mailbox_loom.rs` compiles its file again with loom's atomics instead.
mod atomics {
    pub(super) use core::sync::atomic::{AtomicBool, Ordering, fence};
}

pub use mesh::{Mailbox, SendError, mesh};
pub use sleep::SleepFlag;
