//! A hash table from the digests of keys to their latest records. It is split, so that growing it never takes long.

use core::hash::{BuildHasherDefault, Hasher};
use std::collections::HashMap;
use std::hash::DefaultHasher;

use ringmain_wire::ids::{Offset, TimestampMs};

const PARTS: u64 = 256;
/// A smaller table has only one part.
const SPLIT_KEYS: usize = 3_500;

/// A 128-bit keyed hash of a key. Producers do not know the secret, so they cannot choose keys that collide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Digest(u64, u64);

impl Digest {
    pub(crate) fn new(secret: u64, key: &[u8]) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(secret);
        hasher.write(key);
        let first = hasher.finish();
        hasher.write_u64(!secret);
        Self(first, hasher.finish())
    }
}

/// Returns the second half of a digest, which needs no further hashing.
#[derive(Default)]
pub(crate) struct DigestHasher(u64);

impl Hasher for DigestHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("a digest consists of numbers")
    }

    fn write_u64(&mut self, half: u64) {
        self.0 = half;
    }
}

pub(crate) type DigestMap<T> = HashMap<Digest, T, BuildHasherDefault<DigestHasher>>;

/// The latest record of a key. Entries are ordered by the time at which they are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// [`Self::NEVER`] unless it is a schedule.
    pub due: TimestampMs,
    /// Its offset.
    pub offset: Offset,
}

impl Entry {
    /// The due time of an ordinary record.
    pub const NEVER: TimestampMs = TimestampMs(i64::MAX);
}

#[derive(Debug)]
pub(crate) struct Table {
    parts: Vec<DigestMap<Entry>>,
    len: usize,
}

impl Table {
    pub(crate) fn new() -> Self {
        Self { parts: vec![DigestMap::default()], len: 0 }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn parts(&self) -> usize {
        self.parts.len()
    }

    pub(crate) fn get(&self, digest: Digest) -> Option<Entry> {
        self.parts[self.part_of(digest)].get(&digest).copied()
    }

    /// Sets or removes a key's entry, and returns the previous one.
    pub(crate) fn replace(&mut self, digest: Digest, entry: Option<Entry>) -> Option<Entry> {
        if self.len == SPLIT_KEYS && self.parts.len() == 1 {
            let whole = core::mem::replace(&mut self.parts, vec![DigestMap::default(); PARTS as usize]);
            for (digest, entry) in whole.into_iter().flatten() {
                let part = self.part_of(digest);
                self.parts[part].insert(digest, entry);
            }
        }
        let part = self.part_of(digest);
        let part = &mut self.parts[part];
        let previous = match entry {
            Some(entry) => part.insert(digest, entry),
            None => part.remove(&digest).inspect(|_| shrink(part)),
        };
        self.len = self.len + usize::from(entry.is_some()) - usize::from(previous.is_some());
        previous
    }

    /// Removes the entries below `start` from one part.
    pub(crate) fn remove_below(&mut self, part: usize, start: Offset, mut removed: impl FnMut(Entry)) {
        for (_, entry) in self.parts[part].extract_if(|_, entry| entry.offset < start) {
            self.len -= 1;
            removed(entry);
        }
        shrink(&mut self.parts[part]);
    }

    /// The first part gets twice as many keys as the last. Parts of equal size would all double at once.
    fn part_of(&self, digest: Digest) -> usize {
        let fraction = digest.0 >> 48;
        let skewed = (2 * fraction + ((fraction * fraction) >> 16)) / 3;
        (skewed as usize * self.parts.len()) >> 16
    }
}

fn shrink(part: &mut DigestMap<Entry>) {
    if part.len() + 4 < part.capacity() / 4 {
        part.shrink_to(part.len() * 3 / 2);
    }
}
