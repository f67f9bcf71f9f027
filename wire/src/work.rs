//! The cost of a batch to a shard, in bytes, for comparing loads of different batch sizes.

/// The fixed cost of a batch, expressed as the bytes that take as long to process.
pub const BATCH_WORK: u64 = 4096;

/// Returns a shard's cost of accepting a batch of `bytes`.
pub const fn work_of(bytes: usize) -> u64 {
    BATCH_WORK + bytes as u64
}
