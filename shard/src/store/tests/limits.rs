//! Small flush limits for tests.

use super::*;

/// Returns limits small enough that a few dozen batches span several flush cycles and log files.
pub(super) fn flush_config() -> SegmentFlushConfig {
    SegmentFlushConfig {
        start_bytes: 40 << 10,
        pressure_bytes: 144 << 10,
        small_tail_bytes: 3_000,
        relogged_bytes_max: 64 << 10,
        run_bytes_max: 9_000,
        run_batches_max: 4,
        jobs_max: 2,
        bytes_per_second: 256 << 20,
        ..SegmentFlushConfig::within(0, 0)
    }
}
