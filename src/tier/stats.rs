//! The counters of a node's tier service, which shard 0 reports with its own.

use core::sync::atomic::{AtomicU64, Ordering};

/// A counter or gauge that is written by one thread and read by another.
#[derive(Debug, Default)]
pub struct Metric(AtomicU64);

impl Metric {
    /// Returns the value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, amount: usize) {
        self.0.fetch_add(amount as u64, Ordering::Relaxed);
    }

    pub(crate) fn set(&self, value: impl Into<u64>) {
        self.0.store(value.into(), Ordering::Relaxed);
    }
}

/// The counters of a node's tier service.
#[derive(Debug, Default)]
pub struct Stats {
    /// PUT requests.
    pub puts: Metric,
    /// GET requests.
    pub gets: Metric,
    /// LIST requests.
    pub lists: Metric,
    /// DELETE requests.
    pub deletes: Metric,
    /// Requests that failed.
    pub failed_requests: Metric,
    /// Bytes of records that were uploaded, before compression.
    pub uploaded_bytes: Metric,
    /// Bytes of objects that were uploaded.
    pub stored_bytes: Metric,
    /// Bytes that were downloaded.
    pub downloaded_bytes: Metric,
    /// Reads that found an object missing or corrupt.
    pub damaged_reads: Metric,
    /// A gauge: the estimated bytes that have not been uploaded, in the partitions led here.
    pub backlog_bytes: Metric,
    /// A gauge: partitions whose retention or backup has waited for uploads for more than a minute.
    pub overdue_partitions: Metric,
    /// A gauge: 1 if the last request to the store failed.
    pub unavailable: Metric,
    /// A gauge: 1 while this node cannot confirm that its cluster owns the prefix, and so uploads nothing.
    pub not_owner: Metric,
    /// A gauge: 1 while this node serves no clients, because its bucket may have a later history.
    pub closed: Metric,
    /// A gauge: how long ago the latest backup was current. 0 without `--backup-interval`.
    pub backup_age_seconds: Metric,
    /// A gauge: 1 if that is more than three backup intervals ago, and more than a minute, or if backups are dated ahead of the clock.
    pub backup_overdue: Metric,
    /// A gauge, on the controller: the ranges of records that the latest backup or the tier needs, and the bucket lacks.
    pub missing_ranges: Metric,
    /// A gauge: partitions led here that are closed until they have their records back from the bucket.
    pub resuming_partitions: Metric,
}

impl Stats {
    /// Returns each value with its name among the counters of shard 0.
    pub fn values(&self) -> [(&'static str, u64); 18] {
        [
            ("tier_puts", self.puts.get()),
            ("tier_gets", self.gets.get()),
            ("tier_lists", self.lists.get()),
            ("tier_deletes", self.deletes.get()),
            ("tier_failed_requests", self.failed_requests.get()),
            ("tier_uploaded_bytes", self.uploaded_bytes.get()),
            ("tier_stored_bytes", self.stored_bytes.get()),
            ("tier_downloaded_bytes", self.downloaded_bytes.get()),
            ("tier_damaged_reads", self.damaged_reads.get()),
            ("tier_backlog_bytes", self.backlog_bytes.get()),
            ("tier_overdue_partitions", self.overdue_partitions.get()),
            ("tier_unavailable", self.unavailable.get()),
            ("tier_not_owner", self.not_owner.get()),
            ("tier_closed", self.closed.get()),
            ("tier_backup_age_seconds", self.backup_age_seconds.get()),
            ("tier_backup_overdue", self.backup_overdue.get()),
            ("tier_missing_ranges", self.missing_ranges.get()),
            ("tier_resuming_partitions", self.resuming_partitions.get()),
        ]
    }
}
