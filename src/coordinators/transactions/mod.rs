//! Transactions: records in many partitions and offsets of groups that take effect atomically. Logic without IO.
//!
//! Must never import: sockets, files, clocks, randomness, threads, or the messages of Kafka's protocol.
//!
//! A `Coordinator` manages the transactional ids of one partition of the topic `__transaction_state` and runs on that partition's leader.
//! An outcome is final once it is logged there. Markers are then sent to all partitions of the transaction, with retries until each has
//! one; the next coordinator reads the log and sends them again. `shard/src/partition/transactions.rs` describes how a partition
//! handles them.
//!
//! Reading order: `transaction` (the state of an id), `rules` (how a request changes it), `record` (the record format), `coordinator`
//! (scheduling), `host` (a shard, its coordinators, and request routing).

pub mod coordinator;
mod record;
pub mod rules;
pub mod transaction;

use core::time::Duration;
use std::sync::Arc;

pub use record::PendingCommits;
pub use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
pub use transaction::State;

/// A transactional id.
type Name = Arc<str>;

/// The default for the maximum timeout that a producer may request: Kafka's `transaction.max.timeout.ms`.
pub const TIMEOUT_MAX_DEFAULT: Duration = Duration::from_secs(15 * 60);

/// Returns which of the transactions topic's `partitions` stores a transactional id. As in Kafka, it is derived from the Java hash code of
/// the id.
///
/// # Panics
/// Panics if `partitions` is 0.
pub fn partition_of(id: &str, partitions: u32) -> u32 {
    let hash = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    id.encode_utf16().fold(0, hash).checked_abs().unwrap_or(0).cast_unsigned() % partitions
}

#[cfg(test)]
mod tests;
