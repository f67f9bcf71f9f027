//! Counts the situations that a run covered. The simulator proves nothing about a situation that never occurred.

/// Declares the counters with their names.
macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// Counts of the situations that occurred.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Coverage {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Coverage {
            /// Returns the counters with their names.
            pub fn rows(&self) -> Vec<(&'static str, u64)> {
                vec![$(($text, self.$name)),*]
            }

            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }
        }
    };
}

counters! {
    /// Process kills.
    kills = "kills",
    /// Power losses.
    power_losses = "losses of power",
    /// Crashes with commit groups in flight.
    crash_with_groups_in_flight = "crash with groups in flight",
    /// Process exits after which started writes could not be written back.
    write_backs_failed = "cache not written back",
    /// Commit groups that the disk kept only in part.
    torn_groups = "torn group",
    /// Files that expose stale data from files of older generations.
    stale_files = "stale sectors in a file",
    /// Crashes while starting.
    boot_crashes = "crash while starting",
    /// Node starts.
    starts = "starts",
    /// Starts with a different number of shards.
    shard_changes = "restart with another shard count",
    /// Graceful shutdowns.
    shutdowns = "stop in order",
    /// Records acknowledged.
    acknowledged = "records acknowledged",
    /// Records consumed.
    consumed = "records consumed",
    /// Duplicate batches whose original was stored before a restart.
    dedup_after_restart = "deduplication after restart",
    /// Duplicate batches whose original was stored since the last start.
    dedup = "deduplication",
    /// Truncations that removed records.
    truncations = "truncation",
    /// Truncations of flushed records.
    truncations_below_settled = "truncation below what was settled",
    /// Truncations whose batch had to be looked up in a segment.
    truncations_in_segments = "truncation looked for in a segment",
    /// Bytes flushed to segments.
    flushed_bytes = "bytes settled",
    /// Flushed bytes whose log file was kept as a linked segment.
    shared_bytes = "bytes settled where they stood",
    /// Linked segments that were reused as log files.
    shared_files_reused = "shared file used again",
    /// Log files allocated without zero-filling.
    log_files_allocated = "log file allocated",
    /// Batches relogged.
    carried = "batch carried",
    /// Log files released.
    log_files_recycled = "log file recycled",
    /// Log files created by reusing previous ones.
    log_files_reused = "log file used again",
    /// Inspections that found a segment intact.
    segments_inspected = "segment inspected",
    /// Index files written.
    index_files_written = "index file written",
    /// Index files read instead of scanning a segment.
    index_files_read = "index file read",
    /// Inspections that were cancelled.
    inspections_cancelled = "inspection cancelled",
    /// Partitions compacted.
    compactions = "partition compacted",
    /// Bytes removed by compaction.
    compacted_away_bytes = "bytes compacted away",
    /// Reads from segments.
    segment_reads = "read from a segment",
    /// Starts that flushed during replay.
    boots_relieved = "start settled while replaying",
    /// Crashes before a truncation was durable.
    truncations_interrupted = "truncation interrupted by a crash",
    /// Log starts moved.
    log_starts = "log start moved",
    /// Torn tails reported.
    cuts = "cut reported",
    /// Corruption reported.
    rot = "rot reported",
    /// Bits flipped.
    flips = "bits flipped",
    /// Bits flipped in batches of segments.
    segment_flips = "bit flipped in a segment",
    /// Bits flipped in index files.
    index_flips = "bit flipped in an index file",
    /// Reads refused because of a bit flipped in a segment.
    rot_refusals = "read refused for rot",
    /// Inspections that found corruption.
    rot_inspected = "rot found by an inspection",
    /// Index files with a flipped bit that were rebuilt.
    indexes_mended = "rotten index file made again",
    /// Reads of segments that failed.
    segment_reads_failed = "read of a segment failed",
    /// Reads of index files that failed.
    index_reads_failed = "read of an index file failed",
    /// Reads refused because the disk failed.
    failure_refusals = "read refused for a failing disk",
    /// Inspections that ended because the disk failed.
    inspections_failed = "inspection ended by a failing disk",
    /// Starts that ended because the disk failed.
    boots_failed = "start ended by a failing disk",
    /// Flips within a commit group that was known to be durable.
    rot_expected = "bit flipped below a mark",
    /// Stops because the disk failed.
    storage_stops = "stop after a disk error",
    /// Operations refused by a full disk.
    disk_full = "disk full",
    /// Opens of files and directories that failed for lack of a descriptor.
    shortages = "no descriptor left",
    /// Produces refused because the disk was full.
    disk_full_refusals = "produce refused, disk full",
    /// Produces refused for lack of memory.
    budget = "budget reached",
    /// Batches sent to another shard.
    cross_shard_produce = "produce across shards",
    /// Fetches sent to another shard.
    cross_shard_fetch = "fetch across shards",
    /// Fetches that waited for others to release memory.
    fetches_held_back = "fetch held back for memory",
    /// Produces that waited for flushing to free capacity.
    produces_held_back = "produce held back for room",
    /// Connections whose client did not read.
    stalled = "stalled connection",
    /// Connections broken with bytes in flight.
    cut_connections = "connection cut with bytes under way",
    /// Commit groups in a log file after the first.
    file_rolls = "file roll",
    /// Commit groups that carry only the durable LSN.
    mark_groups = "mark-only group",
    /// Large frames received into a buffer of their own.
    large_receives = "large frame received in place",
    /// Topics created.
    topics_created = "topic created",
    /// Topics deleted.
    topics_deleted = "topic deleted",
    /// Topics created again under a name that was deleted.
    topics_recreated = "topic created again",
    /// Partitions added.
    partitions_added = "partitions added",
    /// Partitions found damaged.
    damaged = "partition opened read-only",
    /// Shard pauses.
    pauses = "shard paused",
    /// Jumps of the wall clock.
    clock_jumps = "clock jump",
}
