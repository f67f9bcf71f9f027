//! Bytes to typed messages and back: Kafka record batches and messages, native frames, those between nodes, what the members of
//! a consumer group tell each other, the partitioner that all clients share.
//!
//! Must never import: sockets, files, clocks, randomness, threads, any other member of this workspace.
//! Every count and length that arrives is checked against the bytes that remain before anything is allocated.

pub mod batch;
pub mod consumer_protocol;
pub mod ids;
pub mod kafka;
pub mod native;
pub mod partitioner;
pub mod peer;
pub mod plural;
pub mod trace_context;
pub mod work;
