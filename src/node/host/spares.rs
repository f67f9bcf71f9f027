//! Keeps the emptied lists and buffers of completed requests, so that the next produce and fetch requests allocate none.

use bytes::Bytes;

use super::mail::RequestNumber;
use super::response::Segment;
use crate::data::fetch_session::Watcher;
use crate::data::{FetchPart, FetchedPart, ProducedPart};

/// The maximum number of lists in a pool.
const LISTS_MAX: usize = 16;
/// The maximum size of a list that is kept.
const LIST_BYTES_MAX: usize = 16 << 10;

/// The pools of one shard.
#[derive(Debug, Default)]
pub struct Spares {
    /// For encoded responses.
    pub buffers: Pool<u8>,
    /// For the partitions of a fetch request.
    pub fetch_parts: Pool<FetchPart>,
    /// For the results of a fetch.
    pub fetched: Pool<(FetchedPart, Vec<Segment>)>,
    /// For the batches of a fetch.
    pub segments: Pool<Segment>,
    pub(crate) batches: Pool<Bytes>,
    pub(crate) produced: Pool<ProducedPart>,
    pub(crate) watchers: Pool<Watcher>,
    pub(crate) numbers: Pool<RequestNumber>,
}

/// Empty lists.
#[derive(Debug)]
pub struct Pool<T>(Vec<Vec<T>>);

impl<T> Default for Pool<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Pool<T> {
    /// Returns an empty list.
    #[inline]
    pub fn take(&mut self) -> Vec<T> {
        self.0.pop().unwrap_or_default()
    }

    /// Empties a list and keeps it, unless it is large or there are enough.
    #[inline]
    pub fn put(&mut self, mut list: Vec<T>) {
        if (1..=LIST_BYTES_MAX / size_of::<T>()).contains(&list.capacity()) && self.0.len() < LISTS_MAX {
            list.clear();
            self.0.push(list);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_returns_its_lists_empty_and_keeps_little_memory() {
        let mut pool = Pool::default();
        pool.put(vec![1_u8; LIST_BYTES_MAX + 1]);
        (0..2 * LISTS_MAX).for_each(|_| pool.put(vec![1; 100]));
        let taken = Vec::from_iter((0..2 * LISTS_MAX).map(|_| pool.take()));
        assert!(taken.iter().all(Vec::is_empty));
        assert_eq!(taken.iter().map(Vec::capacity).sum::<usize>(), LISTS_MAX * 100);
    }
}
