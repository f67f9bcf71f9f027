//! How shards talk: a bounded queue between every ordered pair of them, and a wake-up that is sent only to a sleeper.
//!
//! Nothing here blocks or enters the kernel. Whoever carries a shard's effects out sends the wake-ups that
//! [`Mailbox::next_wake`] asks for, by whatever means it sleeps with.

mod knocks;
mod mesh;
mod sleep;
mod way;

/// What [`SleepFlag`] is made of. `tests/mailbox_loom.rs` compiles its file again, with loom's in their place.
mod atomics {
    pub(super) use core::sync::atomic::{AtomicBool, Ordering, fence};
}

pub use mesh::{Mailbox, SendError, mesh};
pub use sleep::SleepFlag;
