//! The write-ahead log of one shard as logic without IO: group commit, on-disk formats and recovery.
//!
//! Must never import: sockets, files, clocks, randomness, threads, any member of this workspace but `ringmain-wire`. The crate requests
//! reads and writes and receives their results. Its owner decides when and how they are performed.

pub mod block;
pub mod checkpoint;
pub mod commit;
pub mod damage_mark;
pub mod group;
mod layout;
pub mod names;
pub mod replay;
pub mod segment;
pub mod state;
pub mod superblock;
