//! Stranded batches: those that recovery found in the log and that are not known to be committed.
//!
//! They can be neither flushed to segments nor dropped until their partition has a majority again. They may exceed the log and memory
//! limits, because a crash loses how far the log was committed, and a restart may have fewer shards or lower limits. They are therefore
//! kept on top of those limits, so that the other partitions keep working. Their number never grows while the node runs.

use crate::partition::Partition;
use crate::partition::tail::TailBatch;
use crate::store::StoreConfig;

/// Stranded batches fit the regular limits while they take no more than the log file size, or the memory limit, divided by this.
const REGULAR_LIMIT_DIVISOR: usize = 4;

/// The amounts by which a shard's limits are raised for its stranded batches.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store) struct Stranded {
    /// Added to the limit of the log.
    pub(in crate::store) log_bytes: u64,
    /// Not counted against the limit of memory.
    pub(in crate::store) memory_bytes: usize,
}

impl Stranded {
    /// Measures the stranded batches of these partitions.
    pub(super) fn measure<'a>(partitions: impl Iterator<Item = &'a Partition>, config: &StoreConfig) -> Self {
        let bytes: usize = partitions.flat_map(stranded_batches).map(|batch| batch.charge).sum();
        let file_bytes = config.commit.file_bytes;
        // Large batches may leave half of each file empty, and the first one may start at the end of a file.
        let footprint = 2 * bytes as u64 + file_bytes;
        Self {
            log_bytes: if bytes as u64 > file_bytes / REGULAR_LIMIT_DIVISOR as u64 { footprint } else { 0 },
            memory_bytes: bytes.saturating_sub(config.tail_bytes_max / REGULAR_LIMIT_DIVISOR),
        }
    }

    /// Returns whether a limit is raised. Releasing log files is then costly, because it rewrites all stranded batches.
    pub(in crate::store) fn raises_limits(self) -> bool {
        self.log_bytes > 0 || self.memory_bytes > 0
    }
}

fn stranded_batches(partition: &Partition) -> impl Iterator<Item = &TailBatch> {
    let uncommitted = partition.tail().from(partition.high_watermark().max(partition.flushed_end()));
    uncommitted.take_while(|batch| batch.arrived.is_none())
}
