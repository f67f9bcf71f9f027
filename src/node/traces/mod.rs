//! Spans for records whose producers record a trace: where their time went in the broker. Logic without IO.
//!
//! [`Sieve`] finds such records while a batch is checked, [`Traces`] follows them until they are acknowledged and fetched, and puts
//! their spans into a bounded queue. A thread beside the shards (`src/serve/traces/`) takes them out, and sends what [`otlp`] makes of
//! them.

mod allowance;
mod following;
pub mod otlp;
mod recent;
mod sieve;
mod span;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;

pub(crate) use following::{Begun, Progress, Traces};
pub(crate) use sieve::Sieve;
pub use span::Span;

/// Where the spans of a node's shards go.
#[derive(Clone, Debug)]
pub struct Outlet {
    /// Nobody waits at its other end, so a span wakes no thread.
    pub queue: SyncSender<Span>,
    /// What became of those that were taken out.
    pub counts: Arc<ExportCounts>,
    /// Spans that each shard may make in a second.
    pub spans_per_second: u32,
}

/// Counted by the thread that exports. View: node.
#[derive(Debug, Default)]
pub struct ExportCounts {
    exported: AtomicU64,
    failed: AtomicU64,
}

impl ExportCounts {
    /// So many more spans were taken by the collector, and so many were given up.
    pub fn add(&self, exported: u64, failed: u64) {
        self.exported.fetch_add(exported, Ordering::Relaxed);
        self.failed.fetch_add(failed, Ordering::Relaxed);
    }

    fn get(&self) -> (u64, u64) {
        (self.exported.load(Ordering::Relaxed), self.failed.load(Ordering::Relaxed))
    }
}
