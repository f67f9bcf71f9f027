//! The logic of one shard of a broker: connections, both client protocols, replication and coordinators. No IO.
//!
//! [`host::ShardHost`] takes events and returns effects. The event loop drives it in production, and the simulator in tests.

mod cluster;
mod coordinator_runtime;
mod data;
mod event_loop;
pub mod groups;
pub mod host;
mod hot;
pub mod kafka;
mod metadata;
mod native;
mod queues;
pub mod services;
mod tier;
pub mod transactions;
