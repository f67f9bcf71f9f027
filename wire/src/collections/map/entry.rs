//! The entries of a [`SortedMap`].

use core::mem;

use super::{Position, SortedMap};

/// A key of a map, with or without a value.
#[derive(Debug)]
pub enum Entry<'a, K, V> {
    /// The key has no value.
    Vacant(VacantEntry<'a, K, V>),
    /// The key has a value.
    Occupied(OccupiedEntry<'a, K, V>),
}

/// A key that has no value.
#[derive(Debug)]
pub struct VacantEntry<'a, K, V> {
    pub(super) map: &'a mut SortedMap<K, V>,
    pub(super) position: Position,
    pub(super) key: K,
}

/// An entry of a map.
#[derive(Debug)]
pub struct OccupiedEntry<'a, K, V> {
    pub(super) map: &'a mut SortedMap<K, V>,
    pub(super) position: Position,
}

impl<'a, K, V> Entry<'a, K, V> {
    /// Returns the value, after inserting the result of `default` if there is none.
    pub fn or_insert_with(self, default: impl FnOnce() -> V) -> &'a mut V {
        self.or_insert_with_key(|_| default())
    }

    /// Returns the value, after inserting what `default` makes of the key if there is none.
    pub fn or_insert_with_key(self, default: impl FnOnce(&K) -> V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => {
                let value = default(&entry.key);
                entry.insert(value)
            }
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    /// Returns the value, after inserting `default` if there is none.
    pub fn or_insert(self, default: V) -> &'a mut V {
        self.or_insert_with(|| default)
    }

    /// Returns the value, after inserting the default if there is none.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    /// Changes the value, if there is one.
    pub fn and_modify(mut self, modify: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            modify(entry.get_mut());
        }
        self
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    /// Returns the key.
    pub const fn key(&self) -> &K {
        &self.key
    }

    /// Gives the key a value.
    pub fn insert(self, value: V) -> &'a mut V {
        let position = self.map.insert_at(self.position, (self.key, value));
        &mut self.map.at(position).1
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    /// Returns the key.
    pub fn key(&self) -> &K {
        &self.map.chunk(self.position.chunk)[self.position.index].0
    }

    /// Returns the value.
    pub fn get(&self) -> &V {
        &self.map.chunk(self.position.chunk)[self.position.index].1
    }

    /// Returns the value, mutably.
    pub fn get_mut(&mut self) -> &mut V {
        &mut self.map.at(self.position).1
    }

    /// Returns the value for as long as the map is borrowed.
    pub fn into_mut(self) -> &'a mut V {
        &mut self.map.at(self.position).1
    }

    /// Replaces the value, and returns the previous one.
    pub fn insert(&mut self, value: V) -> V {
        mem::replace(self.get_mut(), value)
    }

    /// Removes the entry.
    pub fn remove_entry(self) -> (K, V) {
        self.map.remove_at(self.position)
    }

    /// Removes the entry, and returns its value.
    pub fn remove(self) -> V {
        self.remove_entry().1
    }
}
