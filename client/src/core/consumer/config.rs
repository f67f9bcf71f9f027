//! The settings of a consumer.

use core::time::Duration;

/// A consumer's prefetch and wait settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// Maximum bytes fetched but not yet taken, over all partitions. May be exceeded by one batch per shard. Default: 16 MiB.
    pub prefetch_bytes_max: u32,
    /// How long the broker waits for `fetch_bytes_min` before it responds. An assign, seek or resume on the same shard in the meantime
    /// takes effect after that response. Default: 500 ms.
    pub fetch_wait: Duration,
    /// The broker responds as soon as it has this many bytes, or as many as it returns at once: 256 KiB on a new connection, and more with
    /// every response that is read. Default: 1.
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
