//! Iterators over consecutive entries of a map.

use core::slice;
use std::vec;

/// Iterates over the rest of one chunk, whole chunks, and the beginning of a later one.
#[derive(Clone, Debug)]
pub(super) struct Chunks<Entries, Middle> {
    pub(super) front: Entries,
    pub(super) middle: Middle,
    pub(super) back: Entries,
}

macro_rules! iterator {
    ($(#[$meta:meta])* $name:ident<$($life:lifetime)?>($entries:ty, $middle:ty) -> $item:ty, $convert:expr) => {
        $(#[$meta])*
        #[derive(Debug)]
        pub struct $name<$($life,)? K, V>(pub(super) Chunks<$entries, $middle>);

        impl<$($life,)? K, V> Iterator for $name<$($life,)? K, V> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                let Chunks { front, middle, back } = &mut self.0;
                if front.len() == 0 {
                    match middle.next() {
                        Some(chunk) => *front = IntoIterator::into_iter(chunk),
                        None => return back.next().map($convert),
                    }
                }
                front.next().map($convert)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                let Chunks { front, middle, back } = &self.0;
                let at_least = front.len() + middle.len() + back.len();
                (at_least, (middle.len() == 0).then_some(at_least))
            }
        }

        impl<$($life,)? K, V> DoubleEndedIterator for $name<$($life,)? K, V> {
            fn next_back(&mut self) -> Option<$item> {
                let Chunks { front, middle, back } = &mut self.0;
                if back.len() == 0 {
                    match middle.next_back() {
                        Some(chunk) => *back = IntoIterator::into_iter(chunk),
                        None => return front.next_back().map($convert),
                    }
                }
                back.next_back().map($convert)
            }
        }
    };
}

iterator! {
    /// Borrows entries, in the order of their keys.
    Iter<'a>(slice::Iter<'a, (K, V)>, slice::Iter<'a, Vec<(K, V)>>) -> (&'a K, &'a V), |(key, value)| (key, value)
}

iterator! {
    /// Borrows entries with mutable values, in the order of their keys.
    IterMut<'a>(slice::IterMut<'a, (K, V)>, slice::IterMut<'a, Vec<(K, V)>>) -> (&'a K, &'a mut V), |(key, value)| (&*key, value)
}

iterator! {
    /// Takes entries, in the order of their keys.
    IntoIter<>(vec::IntoIter<(K, V)>, vec::IntoIter<Vec<(K, V)>>) -> (K, V), core::convert::identity
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

macro_rules! projection {
    ($(#[$meta:meta])* $name:ident -> $item:ident, $part:tt) => {
        $(#[$meta])*
        #[derive(Clone, Debug)]
        pub struct $name<I>(pub(super) I);

        impl<K, V, I: Iterator<Item = (K, V)>> Iterator for $name<I> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                Some(self.0.next()?.$part)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                self.0.size_hint()
            }
        }

        impl<K, V, I: DoubleEndedIterator<Item = (K, V)>> DoubleEndedIterator for $name<I> {
            fn next_back(&mut self) -> Option<$item> {
                Some(self.0.next_back()?.$part)
            }
        }
    };
}

projection! {
    /// Yields the keys of entries.
    Keys -> K, 0
}

projection! {
    /// Yields the values of entries.
    Values -> V, 1
}
