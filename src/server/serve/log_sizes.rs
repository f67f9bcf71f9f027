//! Derives the size of WAL files, and when they are flushed, from a shard's limits.

use ringmain_shard::disk_space::DiskSpaceGauge;
use ringmain_shard::store::SharingConfig;
use ringmain_shard::store::settle::SegmentFlushConfig;
use ringmain_wal::block::BLOCK_BYTES;
use rustix::fs::statvfs;
use tracing::warn;

use super::Setup;

/// Returns the flush configuration for a shard with this much memory. A log file can be kept as a segment only if memory can hold it while
/// the next file is filled.
pub(super) fn flush_config(
    setup: &Setup,
    tail_bytes_max: usize,
    disk: &DiskSpaceGauge,
) -> SegmentFlushConfig {
    let config = SegmentFlushConfig::within(tail_bytes_max, setup.log_bytes_max);
    let can_share = setup.writes_once && tail_bytes_max as u64 >= 3 * log_file_bytes(setup.log_bytes_max);
    let sharing = SharingConfig { disk: disk.clone(), ..SharingConfig::within(config.start_bytes) };
    SegmentFlushConfig { sharing: can_share.then_some(sharing), ..config }
}

/// Returns the log file size: a fifth of the log, so that a file can always be released. It is bounded so that the largest commit group
/// fits and creating a file is quick.
pub(super) fn log_file_bytes(log_bytes_max: u64) -> u64 {
    let fifth = log_bytes_max / 5;
    (fifth - fifth % BLOCK_BYTES as u64).clamp(17 << 20, 64 << 20)
}

/// Warns if the shards' logs alone can fill the disk. They would then take any space that a deletion frees.
pub(super) fn warn_if_disk_is_small(setup: &Setup) {
    let logs_bytes = setup.log_bytes_max.saturating_mul(u64::from(setup.shards));
    let disk_bytes = statvfs(&setup.data_dir).map_or(0, |disk| disk.f_blocks.saturating_mul(disk.f_frsize));
    // Some filesystems report no size.
    if (1..logs_bytes).contains(&disk_bytes) {
        warn!(
            "the disk of {} has {} MiB, and the shards' logs may take {} MiB: once it is full, deleting topics may not make room; \
             lower --log-size or --shards, or use a larger disk",
            setup.data_dir.display(),
            disk_bytes >> 20,
            logs_bytes >> 20
        );
    }
}
