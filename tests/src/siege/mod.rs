//! Stress tests that run malicious or stalling clients, alongside a well-behaved one, against a real broker process on a real disk.
//!
//! Guarantees are asserted: the broker stays alive, responds or closes the connection, and keeps its memory within a stated bound, and the
//! well-behaved client sees no error. Timings are noisy, so they are printed as ratios within one run, or next to a goal. Only a strict run
//! enforces goals exactly; other runs fail only if they miss by a wide margin.

pub mod arrivals;
pub mod bulk;
pub mod cold;
pub mod crowds;
pub mod error;
pub mod frames;
pub mod goals;
pub mod idle;
pub mod native;
pub mod partitions;
pub mod rebalances;
pub mod replay;
pub mod scrapes;
pub mod settling;
pub mod stalled;

pub(crate) mod client;
#[cfg(test)]
mod giving;
mod healthy;
pub(crate) mod latencies;
mod memory;
mod owners;
pub(crate) mod process;
pub(crate) mod run;
