//! One core: its partitions, its log, its mailbox, and the ring loop that carries their effects out.
//!
//! Everything but `ring` and `background` is logic: it must never import sockets, files, clocks, randomness or threads
//! (`mailbox` and `tls` name atomics and nothing else). Only `ring` names io_uring, only `background` names glommio.

pub mod background;
pub mod compaction;
pub mod computation;
pub mod effect;
pub mod event;
mod gathering;
pub mod host;
pub mod inspection;
pub mod latencies;
pub mod mailbox;
pub mod partition;
pub mod reason;
pub mod recovery;
pub mod replica;
pub mod ring;
pub mod store;
pub mod time;
pub mod tls;
