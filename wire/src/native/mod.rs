//! The native protocol: a fixed header, an rkyv-archived body that is validated on arrival, and then batch bytes.
//!
//! A connection begins with [`Hello`](messages::HelloRequest). The response contains the negotiated protocol version and the shard map,
//! which lets a client connect directly to the core that owns a partition. Responses on a connection are sent in request order. Produce
//! requests with acks=0 get no response.

mod api;
pub mod backups;
pub mod cluster;
pub mod drain;
pub mod errors;
pub mod fetch_session;
pub mod frame;
pub mod groups;
pub mod hot;
pub mod impersonation;
pub mod keys;
pub mod latency;
pub mod layout;
pub mod leaders;
pub mod messages;
pub mod mirror;
pub mod permissions;
pub mod queues;
pub mod quotas;
pub mod retention;
pub mod schemas;
pub mod settings;
pub mod status;
pub mod storage;
pub mod traffic;
pub mod transactions;
pub mod trash;
pub mod users;
