//! Counters of a store's activity.

/// Counts since startup, for tests and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreCounters {
    /// Batches appended.
    pub batches: u64,
    /// Bytes of these batches.
    pub batch_bytes: u64,
    /// Batches recognised as duplicates.
    pub duplicates: u64,
    /// Commit groups written.
    pub groups: u64,
    /// Bytes of these groups.
    pub group_bytes: u64,
    /// Syncs of log files, for commit groups that were written without a sync.
    pub log_syncs: u64,
    /// Bytes flushed to segments.
    pub flushed_bytes: u64,
    /// The part of those bytes that was not rewritten because their log file was linked as a segment.
    pub shared_bytes: u64,
    /// Batches relogged.
    pub carried: u64,
    /// Advances of the log start in partitions that were led here.
    pub log_starts_moved: u64,
    /// Log files released.
    pub log_files_recycled: u64,
    /// Linked files that were reused as log files.
    pub shared_files_reused: u64,
    /// Log files that were preallocated instead of zero-filled.
    pub log_files_allocated: u64,
    /// Reads from segments.
    pub segment_reads: u64,
    /// Segments found sound by an inspection.
    pub segments_inspected: u64,
    /// Segments found damaged by an inspection.
    pub segments_damaged: u64,
    /// Completed scrub passes over all segments.
    pub scrub_passes: u64,
    /// Inspections that failed because of a file.
    pub inspections_failed: u64,
    /// Inspections for which there was no executor.
    pub inspections_unavailable: u64,
    /// Compactions that ran to completion.
    pub compactions: u64,
    /// Compactions that failed because of a file.
    pub compactions_failed: u64,
    /// Segment bytes removed by compaction.
    pub compacted_away_bytes: u64,
    /// Index files written.
    pub index_files_written: u64,
    /// Index files read instead of scanning a segment.
    pub index_files_read: u64,
}
