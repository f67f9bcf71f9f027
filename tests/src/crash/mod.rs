//! Repeatedly kills the broker with SIGKILL on a real disk, under a producer that keeps running. Also verifies, with the disk's own
//! counters, that acknowledged records were synced.
//!
//! `cargo crash` runs [`kills`], and `cargo synced` runs [`synced`]. The broker and producer are separate processes: this program
//! started in one of its hidden modes. The producer implements the wire format without the client's code, and the log is read without the
//! broker's code, so that neither verifies itself.
//!
//! To confirm that `synced` can fail, apply `tests/crash/mutations/remove-sync.patch` to a copy of the tree (`patch -p1`): `cargo synced`
//! must then exit with 1.

pub mod error;
pub mod kills;
pub mod producer;
pub mod synced;

mod churn;
pub(crate) mod dice;
pub(crate) mod directory;
mod ledger;
mod log_scan;
mod proxy;
mod read_back;
mod report;
pub(crate) mod session;
mod tear;
mod upkeep;
mod workload;
