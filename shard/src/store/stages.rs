//! Latencies of batches on their way to stable storage.

use crate::latencies::Latencies;

/// Latencies of batches since startup, for metrics.
#[derive(Clone, Debug, Default)]
pub struct StoreStages {
    /// From the end of the event that brought a batch until the write of its commit group begins.
    pub queue: Latencies,
    /// From the start of that write until the batch is on stable storage, or written if that suffices for its topic.
    pub write: Latencies,
}
