//! Configures when flushing begins and how much it does at a time.

use crate::store::SharingConfig;

/// The flush configuration of a store.
#[derive(Clone, Debug)]
pub struct SegmentFlushConfig {
    /// A new flush cycle begins once this many bytes were appended since the last one began.
    pub start_bytes: usize,
    /// Record memory above which flushing speeds up and the oldest flushed records are evicted. The rest is for records that arrive
    /// meanwhile.
    pub pressure_bytes: usize,
    /// A tail smaller than this many bytes is relogged instead of written to a segment.
    pub small_tail_bytes: usize,
    /// Maximum memory of the tails that one cycle relogs.
    pub relogged_bytes_max: usize,
    /// Maximum bytes of one run, which is synced once. A batch that begins within the limit is included whole.
    pub run_bytes_max: usize,
    /// Maximum number of batches in one run.
    pub run_batches_max: usize,
    /// Maximum number of runs in progress.
    pub jobs_max: usize,
    /// Flush rate in bytes per second, while nothing is appended and there is no memory or log pressure.
    pub bytes_per_second: u64,
    /// Additional bytes that may be flushed per byte appended. More than one, so that a cycle ends before the next is due, but not much
    /// more, because data in the disk's cache delays the next commit group.
    pub bytes_per_byte: u64,
    /// Which log files are linked as segments instead of copied. With `None`, all batches are copied.
    pub sharing: Option<SharingConfig>,
}

impl SegmentFlushConfig {
    /// Returns the defaults for a store with a memory limit of `tail_bytes_max` and a log limit of `log_bytes_max`.
    #[must_use]
    pub fn within(tail_bytes_max: usize, log_bytes_max: u64) -> Self {
        let start_bytes = (tail_bytes_max / 4).min(usize::try_from(log_bytes_max / 4).unwrap_or(usize::MAX));
        Self {
            start_bytes,
            pressure_bytes: tail_bytes_max / 4 * 3,
            small_tail_bytes: 64 * 1024,
            relogged_bytes_max: start_bytes / 4,
            run_bytes_max: 8 << 20,
            run_batches_max: 8_192,
            jobs_max: 4,
            bytes_per_second: 32 << 20,
            bytes_per_byte: 2,
            sharing: None,
        }
    }
}
