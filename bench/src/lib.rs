//! Measures brokers: the load generator, and the physical limit of this host that its numbers are compared with.
//!
//! A [`scenario`] says what is to be done, a [`target`] whose protocol is spoken. [`client_loop`] is the one client that
//! drives every target, the bare durable echo of [`limit`] included, so that the difference between two of them is theirs
//! and not the client's.
//!
//! Must never import: the broker (`ringmain`, `ringmain-shard`, `ringmain-wal`). Only [`limit`] names io_uring or
//! holds `unsafe` code.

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
