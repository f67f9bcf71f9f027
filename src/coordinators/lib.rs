//! The state machines that coordinate consumer groups and transactions. No IO, and no knowledge of shards or connections.

pub mod groups;
pub mod transactions;
