//! The logic of one shard of a broker: connections, the data path, replication and coordinators. No IO.
//!
//! [`host::ShardHost`] takes events and returns effects. The event loop drives it in production, and the simulator in tests. The client protocols
//! are in `ringmain-protocols`, and use only what is public here.

pub mod cluster;
mod coordinator_runtime;
pub mod data;
mod event_loop;
pub mod groups;
pub mod host;
pub mod hot;
pub mod keys;
pub mod metadata;
pub mod queues;
pub mod services;
mod tier;
pub mod transactions;
