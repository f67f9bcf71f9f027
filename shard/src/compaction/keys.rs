//! A map from each key to its last offset, in bounded memory.

use core::hash::{BuildHasherDefault, Hasher};
use std::collections::HashMap;
use std::hash::DefaultHasher;

use ringmain_wire::ids::Offset;

/// The maximum number of tracked keys: the capacity of a table of 2^21 slots, which takes 50 MiB.
pub const KEYS_MAX: usize = (1 << 21) / 8 * 7;

/// Digests of keys, each with the offset of the last record that has the key.
#[derive(Debug)]
pub(super) struct KeyTable {
    secret: u64,
    keys_max: usize,
    latest: HashMap<Digest, Offset, BuildHasherDefault<DigestHasher>>,
}

/// A 128-bit hash of a key. With two million keys, one table in 10^26 has a collision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Digest(u64, u64);

impl KeyTable {
    /// Creates an empty table that holds at most `keys_max` keys, and allocates for no more than the expected `records`.
    pub(super) fn new(secret: u64, keys_max: usize, records: u64) -> Self {
        let capacity = usize::try_from(records).map_or(keys_max, |records| records.min(keys_max));
        Self {
            secret,
            keys_max,
            latest: HashMap::with_capacity_and_hasher(capacity, BuildHasherDefault::new()),
        }
    }

    /// Records `offset` as the latest for `key`. Returns `false` and records nothing if the key is new and the table is full.
    pub(super) fn note(&mut self, key: &[u8], offset: Offset) -> bool {
        let digest = self.digest(key);
        if let Some(latest) = self.latest.get_mut(&digest) {
            *latest = offset;
            return true;
        }
        let has_capacity = self.latest.len() < self.keys_max;
        if has_capacity {
            self.latest.insert(digest, offset);
        }
        has_capacity
    }

    /// Returns whether a record after `offset` has this key.
    pub(super) fn is_superseded(&self, key: &[u8], offset: Offset) -> bool {
        self.latest.get(&self.digest(key)).is_some_and(|&latest| latest > offset)
    }

    fn digest(&self, key: &[u8]) -> Digest {
        let half = |number: u64| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u64(self.secret);
            hasher.write_u64(number);
            hasher.write(key);
            hasher.finish()
        };
        Digest(half(0), half(1))
    }
}

/// A hasher that returns the first half of a digest, which needs no further hashing.
#[derive(Clone, Copy, Debug, Default)]
struct DigestHasher(Option<u64>);

impl Hasher for DigestHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("digests are written as numbers");
    }

    fn write_u64(&mut self, half: u64) {
        self.0.get_or_insert(half);
    }

    fn finish(&self) -> u64 {
        self.0.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_knows_the_keys_that_it_has_and_takes_no_other() {
        let mut table = KeyTable::new(7, 2, 1000);
        assert!(table.note(b"a", Offset(0)) && table.note(b"", Offset(1)));
        assert!(!table.note(b"c", Offset(2)));
        assert!(table.note(b"a", Offset(3)));
        let replaced = |key: &[u8]| (0..4).filter(|&at| table.is_superseded(key, Offset(at))).count();
        assert_eq!((replaced(b"a"), replaced(b""), replaced(b"c")), (3, 1, 0));
    }
}
