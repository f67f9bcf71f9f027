//! Looks keys up in a map that is too large to be scanned.

use core::borrow::Borrow;
use core::sync::atomic::{AtomicU32, Ordering};

use super::{Position, SortedMap};

/// Where the last two searches in a large map have ended, the newer first. One request looks the same key up many times, and a periodic
/// check looks keys up in their order. Neither has to search then, even if another key is looked up in between.
pub(super) struct Hint([AtomicU32; 2]);

impl Hint {
    const INDEX_BITS: u32 = 12;

    pub(super) const fn new() -> Self {
        Self([AtomicU32::new(0), AtomicU32::new(0)])
    }

    #[inline]
    fn get(&self, age: usize) -> Position {
        let hint = self.0[age].load(Ordering::Relaxed) as usize;
        Position { chunk: hint >> Self::INDEX_BITS, index: hint & ((1 << Self::INDEX_BITS) - 1) }
    }

    /// A position that is too large for this is merely not found again.
    #[inline]
    fn set(&self, age: usize, Position { chunk, index }: Position) {
        self.0[age].store((chunk << Self::INDEX_BITS | index) as u32, Ordering::Relaxed);
    }
}

impl Clone for Hint {
    fn clone(&self) -> Self {
        Self::new()
    }
}

impl<K, V> SortedMap<K, V> {
    #[inline(never)]
    pub(super) fn entry_in_large<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        self.entry_at(self.hint.get(0), key).or_else(|| self.search_entry(key))
    }

    /// Is apart, so that a lookup at the hint needs no stack frame.
    #[inline(never)]
    fn search_entry<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let Position { chunk, index } = self.search(key)?;
        self.chunk(chunk).get(index)
    }

    #[inline(never)]
    pub(super) fn get_mut_in_large<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let hint = self.hint.get(0);
        if self.entry_at(hint, key).is_some() {
            Some(&mut self.at(hint).1)
        } else {
            self.search_value_mut(key)
        }
    }

    #[inline(never)]
    fn search_value_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let position = self.search(key)?;
        Some(&mut self.at(position).1)
    }

    #[inline(never)]
    pub(super) fn position_in_large<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Position>
    where
        K: Borrow<Q>,
    {
        let hint = self.hint.get(0);
        self.entry_at(hint, key).map(|_| hint).or_else(|| self.search(key))
    }

    /// Returns the entry at a position, if there is one and it has this key.
    #[inline(always)]
    fn entry_at<Q: Ord + ?Sized>(&self, Position { chunk, index }: Position, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let chunk = (chunk <= self.earlier.len()).then(|| self.chunk(chunk))?;
        chunk.get(index).filter(|(other, _)| other.borrow() == key)
    }

    /// Returns the position of a key that is not at the newer hint, and makes that the newer hint.
    #[inline(always)]
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Position>
    where
        K: Borrow<Q>,
    {
        let (newer, older) = (self.hint.get(0), self.hint.get(1));
        let next = Position { index: newer.index + 1, ..newer };
        if self.entry_at(next, key).is_some() {
            self.hint.set(0, next);
            return Some(next);
        }
        let position = self.entry_at(older, key).map(|_| older).or_else(|| self.find(key).ok())?;
        self.hint.set(0, position);
        self.hint.set(1, newer);
        Some(position)
    }
}
