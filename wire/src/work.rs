//! The cost of a batch to a shard, in bytes, for comparing loads of different batch sizes.

/// A batch takes its shard about as long as so many bytes more would.
pub const BATCH_WORK: u64 = 4096;

/// What it costs a shard to take a batch of so many bytes.
pub const fn work_of(bytes: usize) -> u64 {
    BATCH_WORK + bytes as u64
}
