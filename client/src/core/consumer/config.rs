//! What the user of a consumer decides.

use core::time::Duration;

/// How a consumer fetches ahead and waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// What may be held fetched and not yet taken, over all partitions. Exceeded by at most one batch a shard. Default: 16 MiB.
    pub prefetch_bytes_max: u32,
    /// How long the broker waits for `fetch_bytes_min` before it answers. What is assigned, sought or resumed meanwhile
    /// on the same shard is fetched after that answer. Default: 500 ms.
    pub fetch_wait: Duration,
    /// The broker answers as soon as it has that much, or as much as it gives at once: 256 KiB to a new connection, and
    /// more with every answer taken. Default: 1.
    pub fetch_bytes_min: u32,
    /// The largest decompressed batch accepted. Default: 64 MiB.
    pub decompressed_bytes_max: usize,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            prefetch_bytes_max: 16 * 1024 * 1024,
            fetch_wait: Duration::from_millis(500),
            fetch_bytes_min: 1,
            decompressed_bytes_max: 64 * 1024 * 1024,
        }
    }
}
