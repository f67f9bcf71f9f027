//! How long the segments of one partition may grow, how long records are kept, and when they count as stored.

use ringmain_wal::commit::FlushBound;

/// Limits of one partition, as its topic sets them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionLimits {
    /// Bytes after which a segment takes no further batch (`segment.bytes`).
    pub segment_bytes: u64,
    /// Milliseconds after which it does not either (`segment.ms`).
    pub segment_ms: u64,
    /// Age in milliseconds at which records may go (`retention.ms`); `None` keeps them for ever.
    pub retention_ms: Option<u64>,
    /// Bytes of segments beyond which the oldest may go (`retention.bytes`); `None` is no limit.
    pub retention_bytes: Option<u64>,
    /// `None`: records are shown and acknowledged when they are on stable storage. With a bound already when they are
    /// written, which no end of the process takes back; a loss of power takes what the bound lets wait for a sync
    /// (`flush.messages`, `flush.ms`). Of no effect where several copies are compacted.
    pub flush: Option<FlushBound>,
    /// Of each key only the last record is kept; `None` keeps all.
    pub compaction: Option<CompactionLimits>,
}

/// When a partition is compacted, and how long that leaves deletions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionLimits {
    /// Milliseconds for which a record stays whatever follows it (`min.compaction.lag.ms`).
    pub lag_ms: u64,
    /// Milliseconds after which a record is compacted however few are new (`max.compaction.lag.ms`); the largest number that Kafka
    /// has is no limit.
    pub lag_max_ms: u64,
    /// It begins when more of a million bytes than this were never compacted (`min.cleanable.dirty.ratio`).
    pub dirty_parts: u32,
    /// Milliseconds for which a record without a value stays after it was first compacted (`delete.retention.ms`).
    pub delete_retention_ms: u64,
}

impl PartitionLimits {
    /// After how many milliseconds a record is to be gone from the disk that is old, or replaced; the largest number that Kafka has is never.
    pub(super) fn lifetime_ms(&self) -> u64 {
        let replaced_ms = self.compaction.map_or(u64::MAX, |compaction| compaction.lag_max_ms);
        self.retention_ms.unwrap_or(u64::MAX).min(replaced_ms).min(i64::MAX.unsigned_abs())
    }

    /// What may wait for a sync of a partition that has several copies, or one. Copies forget deletions once all have them: one that
    /// lost some again with its power could never go on with the others.
    pub fn flush_of(&self, is_replicated: bool) -> Option<FlushBound> {
        self.flush.filter(|_| !is_replicated || self.compaction.is_none())
    }
}

impl Default for CompactionLimits {
    /// Kafka's own.
    fn default() -> Self {
        Self {
            lag_ms: 0,
            lag_max_ms: i64::MAX.unsigned_abs(),
            dirty_parts: 500_000,
            delete_retention_ms: 24 * 60 * 60 * 1000,
        }
    }
}

impl Default for PartitionLimits {
    /// 1 GiB, 7 days, nothing ever goes, and all is synced.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 60 * 60 * 1000,
            retention_ms: None,
            retention_bytes: None,
            flush: None,
            compaction: None,
        }
    }
}
