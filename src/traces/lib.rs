//! Creates spans for records that carry a sampled trace, showing where their time went in the broker. Logic without IO.
//!
//! [`SampleCollector`] finds such records while a batch is validated. [`Traces`] follows them until they are acknowledged and fetched, and puts their
//! spans into a bounded queue. A separate thread (`src/server/serve/traces/`) drains the queue and sends the spans as encoded by [`otlp`].

mod allowance;
mod following;
pub mod otlp;
mod recent;
mod sampling;
mod span;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;

pub use following::{Begun, Progress, Traces};
pub use sampling::SampleCollector;
pub use span::Span;

/// The destination for the spans of a node's shards.
#[derive(Clone, Debug)]
pub struct SpanSink {
    /// The receiver never blocks on this queue, so sending a span wakes no thread.
    pub queue: SyncSender<Span>,
    /// The export results of the dequeued spans.
    pub counts: Arc<ExportCounts>,
    /// Maximum number of spans per second and shard.
    pub spans_per_second: u32,
}

/// Node-wide counters, updated by the exporter thread.
#[derive(Debug, Default)]
pub struct ExportCounts {
    exported: AtomicU64,
    failed: AtomicU64,
}

impl ExportCounts {
    /// Adds the spans that the collector accepted, and those that were abandoned.
    pub fn add(&self, exported: u64, failed: u64) {
        self.exported.fetch_add(exported, Ordering::Relaxed);
        self.failed.fetch_add(failed, Ordering::Relaxed);
    }

    fn get(&self) -> (u64, u64) {
        (self.exported.load(Ordering::Relaxed), self.failed.load(Ordering::Relaxed))
    }
}
