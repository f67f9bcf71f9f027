//! Benchmarks brokers: the load generator, and the physical limit of this host to compare its results with.
//!
//! A [`scenario`] describes the workload, and a [`target`] implements a protocol. [`client_loop`] is the single client that drives every
//! target, including the bare durable echo of [`limit`], so that differences between results come from the targets and not from the client.
//!
//! Must never import: the broker (`ringmain`, `ringmain-shard`, `ringmain-wal`). Only [`limit`] uses io_uring or contains `unsafe` code.

mod affinity;
pub mod client_loop;
mod clock;
pub mod compare;
mod events;
mod figures;
pub mod flash_sale;
pub mod generator;
pub mod host;
pub mod latency;
mod ledger;
pub mod limit;
mod process;
pub mod report;
pub mod result;
pub mod scenario;
mod socket;
mod stamp;
mod summary;
pub mod target;
mod traffic;
