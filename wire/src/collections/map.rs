//! An ordered map.

mod entry;
mod lookup;

use core::borrow::Borrow;
use core::ops::{Bound, Index, RangeBounds};
use core::{fmt, mem};

use self::lookup::Hint;
use super::iter::{Chunks, IntoIter, Iter, IterMut, Keys, Values};

pub use self::entry::{Entry, OccupiedEntry, VacantEntry};

/// The size of a full chunk, unless that would be fewer entries than [`CHUNK_ENTRIES_MIN`].
const CHUNK_BYTES: usize = 4_096;
const CHUNK_ENTRIES_MIN: usize = 8;
/// Up to this size, a lookup compares every key, which takes at most a third of the instructions of a binary search.
const SCANNED_ENTRIES_MAX: usize = 8;

/// An ordered map. Its methods do what those of `BTreeMap` do.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// All chunks but the last, in order. None is empty.
    earlier: Vec<Vec<(K, V)>>,
    /// It is apart, so that a small map has one allocation, which it keeps. It may be empty.
    last: Vec<(K, V)>,
    len: usize,
    hint: Hint,
}

/// Where an entry is or belongs. The chunk after the earlier ones is the last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    chunk: usize,
    index: usize,
}

impl<K, V> SortedMap<K, V> {
    const CHUNK_ENTRIES: usize = match CHUNK_BYTES.checked_div(size_of::<(K, V)>()) {
        Some(entries) if entries > CHUNK_ENTRIES_MIN => entries,
        _ => CHUNK_ENTRIES_MIN,
    };

    /// Creates an empty map, without allocating.
    pub const fn new() -> Self {
        Self { earlier: Vec::new(), last: Vec::new(), len: 0, hint: Hint::new() }
    }

    /// Returns the number of entries.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Returns the entries.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter(Chunks { front: [].iter(), middle: self.earlier.iter(), back: self.last.iter() })
    }

    /// Returns the entries, with mutable values.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut(Chunks { front: [].iter_mut(), middle: self.earlier.iter_mut(), back: self.last.iter_mut() })
    }

    /// Returns the keys.
    pub fn keys(&self) -> Keys<Iter<'_, K, V>> {
        Keys(self.iter())
    }

    /// Like `keys().any(is_wanted)`, in a third of the instructions for a few keys.
    #[inline]
    pub fn any_key(&self, is_wanted: impl Fn(&K) -> bool) -> bool {
        let has_it = |chunk: &Vec<(K, V)>| chunk.iter().any(|(key, _)| is_wanted(key));
        has_it(&self.last) || self.earlier.iter().any(has_it)
    }

    /// Returns the values.
    pub fn values(&self) -> Values<Iter<'_, K, V>> {
        Values(self.iter())
    }

    /// Returns the values, mutably.
    pub fn values_mut(&mut self) -> Values<IterMut<'_, K, V>> {
        Values(self.iter_mut())
    }

    /// Takes the keys.
    pub fn into_keys(self) -> Keys<IntoIter<K, V>> {
        Keys(self.into_iter())
    }

    /// Takes the values.
    pub fn into_values(self) -> Values<IntoIter<K, V>> {
        Values(self.into_iter())
    }

    /// Returns the entry with the lowest key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.chunk(0).first().map(|(key, value)| (key, value))
    }

    /// Returns the entry with the highest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// Returns the entry with the lowest key, to change or remove it.
    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        (!self.is_empty()).then_some(OccupiedEntry { map: self, position: Position::default() })
    }

    /// Returns the entry with the highest key, to change or remove it.
    pub fn last_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        let chunk = self.earlier.len().checked_sub(usize::from(self.last.is_empty()))?;
        let position = Position { chunk, index: self.chunk(chunk).len() - 1 };
        Some(OccupiedEntry { map: self, position })
    }

    /// Removes the entry with the lowest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.len <= 1 && self.earlier.is_empty() {
            self.len = 0;
            return self.last.pop();
        }
        self.first_entry().map(OccupiedEntry::remove_entry)
    }

    /// Removes the entry with the highest key.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        self.last_entry().map(OccupiedEntry::remove_entry)
    }

    /// Removes the entries for which `keep` returns false. Visits them in order.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.remove_unless(&mut keep);
    }

    fn remove_unless(&mut self, keep: &mut dyn FnMut(&K, &mut V) -> bool) {
        self.len = 0;
        for chunk in 0..=self.earlier.len() {
            self.chunk_mut(chunk).retain_mut(|(key, value)| keep(key, value));
            self.len += self.chunk(chunk).len();
            self.shrink(chunk);
        }
        self.earlier.retain(|chunk| !chunk.is_empty());
    }

    /// Keeps a chunk at least a quarter full, unless it is small.
    fn shrink(&mut self, chunk: usize) {
        let chunk = self.chunk_mut(chunk);
        if chunk.capacity() > CHUNK_ENTRIES_MIN && chunk.len() * 4 <= chunk.capacity() {
            chunk.shrink_to((chunk.len() * 2).max(CHUNK_ENTRIES_MIN));
        }
    }

    /// Returns the number of entries that the map has memory for.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.earlier.iter().map(Vec::capacity).sum::<usize>() + self.last.capacity()
    }

    /// Returns whether all entries are in the last chunk, and few enough to be scanned.
    const fn is_small(&self) -> bool {
        self.len <= SCANNED_ENTRIES_MAX && self.earlier.is_empty()
    }

    fn chunk(&self, chunk: usize) -> &Vec<(K, V)> {
        self.earlier.get(chunk).unwrap_or(&self.last)
    }

    fn chunk_mut(&mut self, chunk: usize) -> &mut Vec<(K, V)> {
        self.earlier.get_mut(chunk).unwrap_or(&mut self.last)
    }

    fn at(&mut self, Position { chunk, index }: Position) -> &mut (K, V) {
        &mut self.chunk_mut(chunk)[index]
    }

    /// Returns where the entry is afterwards.
    fn insert_at(&mut self, Position { mut chunk, mut index }: Position, entry: (K, V)) -> Position {
        if self.chunk(chunk).len() >= Self::CHUNK_ENTRIES {
            // Keys that arrive in ascending order leave full chunks behind.
            let kept = if index == self.chunk(chunk).len() { index } else { Self::CHUNK_ENTRIES / 2 };
            let upper = self.chunk_mut(chunk).split_off(kept);
            let lower = mem::replace(self.chunk_mut(chunk), upper);
            self.earlier.insert(chunk, lower);
            if index >= kept {
                (chunk, index) = (chunk + 1, index - kept);
            }
        }
        self.chunk_mut(chunk).insert(index, entry);
        self.len += 1;
        Position { chunk, index }
    }

    fn remove_at(&mut self, Position { chunk, index }: Position) -> (K, V) {
        let entry = self.chunk_mut(chunk).remove(index);
        self.len -= 1;
        self.shrink(chunk);
        if let Some(lower) = self.earlier.get(chunk)
            && (lower.is_empty() || lower.len() + self.chunk(chunk + 1).len() <= Self::CHUNK_ENTRIES / 2)
        {
            let mut lower = self.earlier.remove(chunk);
            if !lower.is_empty() {
                lower.append(self.chunk_mut(chunk));
                *self.chunk_mut(chunk) = lower;
            }
        }
        entry
    }

    /// Returns the position of `key`, or else that at which it belongs.
    #[inline(never)]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let is_before = |chunk: &Vec<(K, V)>| chunk.last().is_some_and(|(last, _)| last.borrow() < key);
        let chunk = self.earlier.partition_point(is_before);
        let found = self.chunk(chunk).binary_search_by(|(other, _)| other.borrow().cmp(key));
        found.map(|index| Position { chunk, index }).map_err(|index| Position { chunk, index })
    }

    /// Returns the position of `key`, if it is there.
    #[inline]
    fn position<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Position>
    where
        K: Borrow<Q>,
    {
        if !self.is_small() {
            return self.position_in_large(key);
        }
        let index = self.last.iter().position(|(other, _)| other.borrow() == key)?;
        Some(Position { chunk: 0, index })
    }

    /// Returns the positions of the first entry in the range and of the one after the last.
    fn find_range<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> (Position, Position)
    where
        K: Borrow<Q>,
    {
        let before = |key| self.find(key).unwrap_or_else(|position| position);
        let after = |key| self.find(key).map_or_else(|it| it, |it| Position { index: it.index + 1, ..it });
        let start = match start {
            Bound::Included(key) => before(key),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => Position::default(),
        };
        let end = match end {
            Bound::Included(key) => after(key),
            Bound::Excluded(key) => before(key),
            Bound::Unbounded => Position { chunk: self.earlier.len(), index: self.last.len() },
        };
        (start, end.max(start))
    }

    fn between(&self, (start, end): (Position, Position)) -> Iter<'_, K, V> {
        let back = &self.chunk(end.chunk)[..end.index];
        let (front, middle, back) = match self.earlier[start.chunk..end.chunk].split_first() {
            Some((first, middle)) => (&first[start.index..], middle, back),
            None => (&[][..], &[][..], &back[start.index..]),
        };
        Iter(Chunks { front: front.iter(), middle: middle.iter(), back: back.iter() })
    }

    /// Returns the entry with this key.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let entry = if self.is_small() {
            self.last.iter().find(|(other, _)| other.borrow() == key)
        } else {
            self.entry_in_large(key)
        };
        entry.map(|(key, value)| (key, value))
    }

    /// Returns the value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// Returns the value of a key, mutably.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        if !self.is_small() {
            return self.get_mut_in_large(key);
        }
        self.last.iter_mut().find(|(other, _)| other.borrow() == key).map(|(_, value)| value)
    }

    /// Returns whether a key has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.position(key).is_some()
    }

    /// Removes the entry with this key.
    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let position = self.position(key)?;
        if self.len == position.index + 1
            && self.earlier.is_empty()
            && self.last.capacity() <= CHUNK_ENTRIES_MIN
        {
            self.len -= 1;
            return self.last.pop();
        }
        Some(self.remove_at(position))
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.remove_entry(key).map(|(_, value)| value)
    }

    /// Returns the entries whose keys are in `range`. There are none if it ends before it starts.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        self.between(self.find_range(range.start_bound(), range.end_bound()))
    }

    /// Like [`range`](Self::range), with mutable values.
    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(&mut self, range: R) -> IterMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = self.find_range(range.start_bound(), range.end_bound());
        let (before, after) = self.earlier.split_at_mut(end.chunk);
        let back = &mut after.first_mut().unwrap_or(&mut self.last)[..end.index];
        let (front, middle, back) = match before[start.chunk..].split_first_mut() {
            Some((first, middle)) => (&mut first[start.index..], middle, back),
            None => (&mut [][..], &mut [][..], &mut back[start.index..]),
        };
        IterMut(Chunks { front: front.iter_mut(), middle: middle.iter_mut(), back: back.iter_mut() })
    }

    /// Removes and returns the entries from `key` on.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let Position { chunk, index } = self.find(key).unwrap_or_else(|position| position);
        let upper = self.chunk_mut(chunk).split_off(index);
        let lower = mem::replace(self.chunk_mut(chunk), upper);
        let (earlier, last) = (self.earlier.split_off(chunk), mem::replace(&mut self.last, lower));
        let len = earlier.iter().map(Vec::len).sum::<usize>() + last.len();
        self.len -= len;
        self.shrink(chunk);
        Self { earlier, last, len, hint: Hint::new() }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Sets the value of a key, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        // Most keys are numbers or times that only grow.
        if self.last.last().map_or(self.earlier.is_empty(), |(last, _)| *last < key)
            && self.last.len() < Self::CHUNK_ENTRIES
        {
            self.last.push((key, value));
            self.len += 1;
            return None;
        }
        if let Some((_, last)) = self.last.last_mut().filter(|(last, _)| *last == key) {
            return Some(mem::replace(last, value));
        }
        match self.find(&key) {
            Ok(position) => return Some(mem::replace(&mut self.at(position).1, value)),
            Err(position) => self.insert_at(position, (key, value)),
        };
        None
    }

    /// Returns the entry of a key, whether or not it has a value.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.find(&key) {
            Ok(position) => Entry::Occupied(OccupiedEntry { map: self, position }),
            Err(position) => Entry::Vacant(VacantEntry { map: self, position, key }),
        }
    }

    /// Moves all entries of `other` into this map.
    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }

    /// Removes and yields the entries in `range` for which `is_taken` returns true. Those that the iterator does not reach stay.
    pub fn extract_if<R: RangeBounds<K>, F: FnMut(&K, &mut V) -> bool>(
        &mut self,
        range: R,
        mut is_taken: F,
    ) -> impl Iterator<Item = (K, V)> {
        let mut next = self.find_range(range.start_bound(), Bound::Unbounded).0;
        core::iter::from_fn(move || self.extract_next(&mut next, range.end_bound(), &mut is_taken))
    }

    fn extract_next(
        &mut self,
        next: &mut Position,
        end: Bound<&K>,
        is_taken: &mut dyn FnMut(&K, &mut V) -> bool,
    ) -> Option<(K, V)> {
        while next.chunk <= self.earlier.len() {
            let Some((key, value)) = self.chunk_mut(next.chunk).get_mut(next.index) else {
                *next = Position { chunk: next.chunk + 1, index: 0 };
                continue;
            };
            if !(Bound::Unbounded, end).contains(key) {
                break;
            }
            if is_taken(key, value) {
                // The following entry moves to this position, also if chunks are merged.
                return Some(self.remove_at(*next));
            }
            next.index += 1;
        }
        None
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has this key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        self.extend(entries.into_iter().map(|(&key, &value)| (key, value)));
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> IntoIter<K, V> {
        IntoIter(Chunks {
            front: Vec::new().into_iter(),
            middle: self.earlier.into_iter(),
            back: self.last.into_iter(),
        })
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> IterMut<'a, K, V> {
        self.iter_mut()
    }
}
