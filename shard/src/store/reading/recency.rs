//! Tracks the order of use for LRU caches.

use ringmain_wire::collections::SortedMap;

/// Keys ordered from least to most recently used.
#[derive(Debug)]
pub(super) struct Recency<K> {
    /// Counts uses.
    clock: u64,
    uses: SortedMap<K, u64>,
    by_use: SortedMap<u64, K>,
}

impl<K: Copy + Ord> Recency<K> {
    pub(super) const fn new() -> Self {
        Self { clock: 0, uses: SortedMap::new(), by_use: SortedMap::new() }
    }

    /// Marks `key` as the most recently used, inserting it if needed.
    pub(super) fn touch(&mut self, key: K) {
        self.clock += 1;
        if let Some(before) = self.uses.insert(key, self.clock) {
            self.by_use.remove(&before);
        }
        self.by_use.insert(self.clock, key);
    }

    /// Forgets `key`, if it is known.
    pub(super) fn remove(&mut self, key: K) {
        if let Some(used) = self.uses.remove(&key) {
            self.by_use.remove(&used);
        }
    }

    /// Returns the least recently used key.
    pub(super) fn oldest(&self) -> Option<K> {
        self.oldest_first().next()
    }

    /// Returns all keys, least recently used first.
    pub(super) fn oldest_first(&self) -> impl Iterator<Item = K> {
        self.by_use.values().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_moves_a_key_behind_all_others() {
        let mut recency = Recency::new();
        for key in [1, 2, 3, 1] {
            recency.touch(key);
        }
        assert_eq!(recency.oldest_first().collect::<Vec<_>>(), [2, 3, 1]);
        recency.remove(3);
        recency.remove(9);
        assert_eq!(recency.oldest_first().collect::<Vec<_>>(), [2, 1]);
        assert_eq!(recency.oldest(), Some(2));
    }
}
