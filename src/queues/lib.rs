//! Delivers the records of share groups (KIP-932). Logic without IO.
//!
//! The leader of a partition keeps each group's locks and delivery counts in memory, so delivery needs no write. It stores a snapshot with
//! the group's coordinator before it confirms an acknowledgement.
//!
//! Reading order: `deliveries` (the state of each record), `partition` (one group in one partition), `writer` (its durable state), `cache`,
//! `decoded`, `key_order` and `dead_letters`, `leader` (all of those on a shard); then `fetches` and `sessions`, which turn a client's request into requests to
//! leaders.

mod cache;
mod context;
mod dead_letters;
mod decoded;
mod deliveries;
mod fetches;
mod key_order;
mod leader;
mod partition;
mod sessions;
#[cfg(test)]
mod tests;
mod writer;

pub use context::{Counters, Effect, Environment, Event, Handle, Key, LogState, ReadResult};
pub use fetches::{ClientFetch, FetchEffect, FetchStep, Fetched, Fetches};
pub use leader::Leader;
pub use sessions::{ClientId, SessionRequest};

/// Maps `seed` to a number below `bound`, spreading consecutive seeds evenly (Fibonacci hashing).
const fn spread(seed: u64, bound: usize) -> usize {
    (((seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) * bound as u64) >> 32) as usize
}
