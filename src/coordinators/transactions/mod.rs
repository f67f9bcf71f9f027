//! Transactions: records in many partitions, and offsets of groups, that count all or not at all. Logic without IO.
//!
//! Must never import: sockets, files, clocks, randomness, threads, or the messages of Kafka's protocol.
//!
//! A `Coordinator` answers for the transactional ids of one partition of the topic `__transaction_state`, and lives where that is led.
//! An outcome is fixed once it stands there. Then markers go to all partitions of the transaction, again and again until each has one;
//! whoever coordinates next reads the log and sends them once more. What a partition makes of them is in
//! [`ringmain_shard::partition::transactions`].
//!
//! Reading order: `transaction` (what is kept of an id), `rules` (what a wish makes of that), `record` (how it stands in the log),
//! `coordinator` (when), `host` (a shard, its coordinators, and how questions find them).

pub mod coordinator;
mod record;
pub mod rules;
pub mod transaction;

use core::time::Duration;
use std::sync::Arc;

pub use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
pub use transaction::State;

/// A transactional id.
type Name = Arc<str>;

/// The longest timeout that a producer may ask for unless the broker is configured otherwise: Kafka's `transaction.max.timeout.ms`.
pub const TIMEOUT_MAX_DEFAULT: Duration = Duration::from_secs(15 * 60);

/// Which of the topic's `partitions` keeps a transactional id, as Kafka has it: by the hash of a Java string.
///
/// # Panics
/// When `partitions` is 0.
pub fn partition_of(id: &str, partitions: u32) -> u32 {
    let hash = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    id.encode_utf16().fold(0, hash).checked_abs().unwrap_or(0).cast_unsigned() % partitions
}

#[cfg(test)]
mod tests;
