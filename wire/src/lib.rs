//! Encodes and decodes the wire formats: Kafka record batches and messages, native frames, frames between nodes, and the consumer group
//! protocol. Also has what clients and the broker share beyond formats: the partitioner, SCRAM, and ordered collections.
//!
//! Must never import: sockets, files, clocks, randomness, threads, any other member of this workspace. Every received count and length is
//! checked against the remaining bytes before anything is allocated.

pub mod batch;
pub mod collections;
pub mod conditions;
pub mod consumer_protocol;
pub mod crc;
pub mod ids;
pub mod kafka;
pub mod native;
pub mod partitioner;
pub mod peer;
pub mod pem;
pub mod plural;
pub mod scram;
pub mod text;
pub mod trace_context;
pub mod work;
