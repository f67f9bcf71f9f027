//! Ordered maps and sets with the interface of `BTreeMap` and `BTreeSet`, and a small part of their machine code.
//!
//! The compiler generates a collection's code again for each type of key and value. With some hundred such types, B-trees were a third of the
//! broker's code and build time. These keep their entries in sorted vectors of at most 4 KiB. A lookup is two binary searches, and an insertion
//! or removal moves the entries of one vector. Once in many of those a vector is split or merged, which moves the list of vectors: 24 bytes
//! for each 4 KiB.
//!
//! Use the standard collections where the client's API or a serialization format has them.

mod iter;
mod map;
mod set;

pub use iter::{IntoIter, Iter, IterMut, Keys, Values};
pub use map::{Entry, OccupiedEntry, SortedMap, VacantEntry};
pub use set::SortedSet;

#[cfg(test)]
mod tests;
