//! A map whose clones share all that neither has changed, so that every change can be published as a snapshot.

use core::borrow::Borrow;
use core::hash::{BuildHasher, BuildHasherDefault, Hash};
use std::collections::BTreeMap;
use std::hash::DefaultHasher;
use std::sync::Arc;

const PARTS: usize = 256;

#[derive(Debug)]
pub(super) struct SharedMap<K, V>(Vec<Arc<BTreeMap<K, Arc<V>>>>);

impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self(core::iter::repeat_n(Arc::default(), PARTS).collect())
    }
}

impl<K: Clone + Hash + Ord, V> SharedMap<K, V> {
    pub(super) fn get<Q: Hash + Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0[part_of(key)].get(key).map(|value| &**value)
    }

    /// Returns the previous value.
    pub(super) fn replace(&mut self, key: K, value: Option<V>) -> Option<Arc<V>> {
        let part = Arc::make_mut(&mut self.0[part_of(&key)]);
        match value {
            Some(value) => part.insert(key, Arc::new(value)),
            None => part.remove(&key),
        }
    }

    /// Changes a value. The default one is not stored.
    pub(super) fn update<T>(&mut self, key: K, change: impl FnOnce(&mut V) -> T) -> T
    where
        V: Clone + Default + PartialEq,
    {
        let mut value = self.replace(key.clone(), None).map(Arc::unwrap_or_clone).unwrap_or_default();
        let result = change(&mut value);
        self.replace(key, (value != V::default()).then_some(value));
        result
    }

    /// Returns the entries in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter().flat_map(|part| part.iter()).map(|(key, value)| (key, &**value))
    }
}

fn part_of(key: impl Hash) -> usize {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(key) as usize % PARTS
}
