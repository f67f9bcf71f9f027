//! Which records wait for an earlier one with their key, under `share.ordering=key`. None of it is stored: after a load, the keys of the
//! unfinished records are read again.

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::Offset;

/// The hash of a key. A collision only makes two keys wait for each other.
pub(crate) type KeyHash = u64;

/// The keys of the records that are unfinished, or not durably finished.
#[derive(Debug)]
pub(crate) struct KeyOrder {
    keys: SortedMap<Offset, KeyHash>,
    by_key: SortedSet<(KeyHash, Offset)>,
    /// The keys of the loaded records from here on have not been read yet.
    pub(crate) unread_from: Option<Offset>,
    /// The records that have finished since the last snapshot, and those that it is about to make durable. A successor that did not wait
    /// for that could be followed by its predecessor after a change of leader.
    finished: Vec<Offset>,
    saving: Vec<Offset>,
    /// How many of those finished before their keys were read.
    unknown: usize,
    /// The locked records that the log no longer had at the load. Any later record may have their keys.
    pub(crate) removed: SortedSet<Offset>,
}

impl KeyOrder {
    pub(crate) const fn new() -> Self {
        Self {
            keys: SortedMap::new(),
            by_key: SortedSet::new(),
            unread_from: Some(Offset::ZERO),
            finished: Vec::new(),
            saving: Vec::new(),
            unknown: 0,
            removed: SortedSet::new(),
        }
    }

    /// Returns whether it is known for every record whether it must wait.
    pub(crate) fn is_complete(&self) -> bool {
        self.unread_from.is_none() && self.unknown == 0 && self.removed.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        4 * self.keys.len() * size_of::<(Offset, KeyHash)>()
    }

    /// Adds a record after all earlier ones.
    pub(crate) fn add(&mut self, offset: Offset, key: KeyHash) {
        self.keys.insert(offset, key);
        self.by_key.insert((key, offset));
    }

    pub(crate) fn must_wait(&self, offset: Offset) -> bool {
        self.keys.get(&offset).is_some_and(|&key| self.first_with(key) != Some(offset))
    }

    /// Returns the first offset of the key with the most records, and their number, if that is more than one.
    pub(crate) fn most_frequent(&self) -> Option<(Offset, usize)> {
        let all = Vec::from_iter(&self.by_key);
        let most = all.chunk_by(|one, next| one.0 == next.0).max_by_key(|records| records.len())?;
        (most.len() > 1).then(|| (most[0].1, most.len()))
    }

    fn first_with(&self, key: KeyHash) -> Option<Offset> {
        self.by_key.range((key, Offset::ZERO)..=(key, Offset(i64::MAX))).next().map(|&(_, offset)| offset)
    }

    pub(crate) fn handle_finished(&mut self, offset: Offset) {
        self.removed.remove(&offset);
        let is_unread = self.unread_from.is_some_and(|from| offset >= from);
        self.unknown += usize::from(is_unread);
        if is_unread || self.keys.contains_key(&offset) {
            self.finished.push(offset);
        }
    }

    pub(crate) fn handle_snapshot(&mut self) {
        self.saving.append(&mut self.finished);
    }

    /// Handles that the last snapshot is durable. Returns the records that need not wait any longer.
    pub(crate) fn handle_durable(&mut self) -> Vec<Offset> {
        let mut successors = Vec::new();
        for offset in core::mem::take(&mut self.saving) {
            if let Some(key) = self.keys.remove(&offset) {
                self.by_key.remove(&(key, offset));
                successors.extend(self.first_with(key));
            } else {
                self.unknown -= 1;
            }
        }
        successors
    }
}
