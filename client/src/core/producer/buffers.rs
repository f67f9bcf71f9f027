//! Reuses the buffers of completed batches, because fresh memory costs a page fault every few records.

use bytes::Bytes;

/// Maximum bytes kept: about as much as one burst of responses releases.
const POOL_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The maximum factor by which a reused buffer may exceed the requested size.
const OVERSIZE_FACTOR_MAX: usize = 4;

/// The spare buffers of one producer.
#[derive(Debug, Default)]
pub(super) struct BufferPool {
    spare: Vec<Vec<u8>>,
    bytes: usize,
}

impl BufferPool {
    /// Returns an empty buffer for a batch of about `bytes`. Reuses the most recent one, which may still be in the CPU cache, unless it is
    /// far larger: the excess held by small batches would not be accounted for.
    pub(super) fn take(&mut self, bytes: usize) -> Vec<u8> {
        let fits = |buffer: &mut Vec<u8>| buffer.capacity() / OVERSIZE_FACTOR_MAX <= bytes;
        let mut buffer = self.spare.pop_if(fits).unwrap_or_default();
        self.bytes -= buffer.capacity();
        buffer.clear();
        buffer.reserve_exact(bytes);
        buffer
    }

    /// Keeps the buffer of a completed batch, unless it is still referenced.
    pub(super) fn give(&mut self, batch: Bytes) {
        let Ok(mut batch) = batch.try_into_mut() else { return };
        batch.clear();
        let buffer = Vec::from(batch);
        if self.bytes + buffer.capacity() <= POOL_BYTES_MAX {
            self.bytes += buffer.capacity();
            self.spare.push(buffer);
        }
    }

    /// Frees all buffers, which a producer without records does not need.
    pub(super) fn release(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(bytes: usize) -> Bytes {
        Bytes::from(vec![7; bytes])
    }

    #[test]
    fn memory_of_a_batch_that_is_over_is_used_again() {
        let mut buffers = BufferPool::default();
        let over = batch(1000);
        let position = over.as_ptr();
        buffers.give(over);
        let buffer = buffers.take(500);
        assert_eq!((buffer.as_ptr(), buffer.len(), buffers.bytes), (position, 0, 0));
        let other = buffers.take(500);
        assert_ne!(other.as_ptr(), buffer.as_ptr(), "there was one");
    }

    #[test]
    fn small_batches_get_no_large_memory() {
        let mut buffers = BufferPool::default();
        buffers.give(batch(128 * 1024));
        assert_eq!(buffers.take(1024).capacity(), 1024);
        assert_eq!(buffers.take(64 * 1024).capacity(), 128 * 1024);
    }

    #[test]
    fn what_someone_still_reads_is_left_to_them() {
        let mut buffers = BufferPool::default();
        let read = batch(1000);
        buffers.give(read.clone());
        assert!(buffers.spare.is_empty());
        assert_eq!(read, batch(1000));
    }

    #[test]
    fn no_more_is_kept_than_the_limit() {
        let mut buffers = BufferPool::default();
        for _ in 0..5 {
            buffers.give(batch(POOL_BYTES_MAX / 4));
        }
        assert_eq!((buffers.spare.len(), buffers.bytes), (4, POOL_BYTES_MAX));
        buffers.release();
        assert_eq!((buffers.spare.len(), buffers.bytes), (0, 0));
    }
}
