//! The total and free space of the data disk. Logic does no IO, so the node updates these values periodically.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ringmain_wire::ids::ShardId;
use ringmain_wire::native::messages::Counter;
use ringmain_wire::native::status::DiskUsage;

/// Total, free and reserved disk space in bytes, shared by all shards of a node.
#[derive(Clone, Debug, Default)]
pub struct DiskSpaceGauge {
    bytes: Arc<[AtomicU64; 3]>,
    /// The WAL files of earlier runs that are overdue for erasure.
    kept_log_files: Arc<AtomicU64>,
}

impl DiskSpaceGauge {
    /// Updates the total and free space.
    pub fn report(&self, total_bytes: u64, free_bytes: u64) {
        let [total, free, _] = &*self.bytes;
        total.store(total_bytes, Ordering::Relaxed);
        free.store(free_bytes, Ordering::Relaxed);
    }

    /// Updates the space that is unused but reserved for other users.
    pub fn set_reserved(&self, bytes: u64) {
        self.bytes[2].store(bytes, Ordering::Relaxed);
    }

    /// Updates the number of WAL files of earlier runs that are overdue for erasure.
    pub fn set_kept_log_files(&self, files: u64) {
        self.kept_log_files.store(files, Ordering::Relaxed);
    }

    /// Returns whether the disk is more than 75 % full, as `df` computes it. False before the first sample.
    pub(crate) fn is_low(&self) -> bool {
        let [total, free, reserved] = self.bytes.each_ref().map(|bytes| bytes.load(Ordering::Relaxed));
        free < total.saturating_sub(reserved) / 4
    }

    /// Returns the space as `df` shows it, or `None` before the first sample.
    pub fn usage(&self) -> Option<DiskUsage> {
        let [total, free, reserved] = self.bytes.each_ref().map(|bytes| bytes.load(Ordering::Relaxed));
        (total > 0).then(|| DiskUsage {
            total,
            used: total.saturating_sub(free).saturating_sub(reserved),
            free,
        })
    }

    /// Returns the values as counters, on the first shard only so that a sum over all shards is correct. Empty before the first sample.
    pub fn counters(&self, shard: ShardId) -> impl Iterator<Item = Counter> {
        let [total, free, _] = self.bytes.each_ref().map(|bytes| bytes.load(Ordering::Relaxed));
        let is_reported = shard == ShardId(0) && total > 0;
        let kept = self.kept_log_files.load(Ordering::Relaxed);
        let counters =
            [("disk_bytes", total), ("disk_free_bytes", free), ("erasure_overdue_log_files", kept)]
                .into_iter()
                .filter(move |_| is_reported);
        counters.map(|(name, value)| Counter { name: name.to_owned(), value })
    }

    /// Returns the total and free space as Kafka reports them: -1 before the first sample.
    pub fn reported(&self) -> (i64, i64) {
        let [total, free, _] = self.bytes.each_ref().map(|bytes| bytes.load(Ordering::Relaxed));
        let bytes = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        if total == 0 { (-1, -1) } else { (bytes(total), bytes(free)) }
    }
}

#[test]
fn reserved_space_does_not_count_as_used() {
    let gauge = DiskSpaceGauge::default();
    gauge.report(250, 60);
    assert!(gauge.is_low());
    gauge.set_reserved(160);
    assert!(!gauge.is_low());
    assert_eq!(gauge.usage(), Some(DiskUsage { total: 250, used: 30, free: 60 }));
}
