//! The record of settings changed since the host booted.

use serde::{Deserialize, Serialize};

/// A setting that was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The file.
    pub path: String,
    /// The previous value.
    pub was: String,
    /// The new value.
    pub now: String,
}

/// All changes, in the order in which they were first made. Each setting appears once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    changes: Vec<Change>,
}

impl Record {
    /// Returns the changes, oldest first.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Adds a change. If the setting was changed before, its original value is kept.
    pub(super) fn add(&mut self, change: &Change) {
        match self.changes.iter_mut().find(|earlier| earlier.path == change.path) {
            Some(earlier) => earlier.now.clone_from(&change.now),
            None => self.changes.push(change.clone()),
        }
    }

    /// Removes a setting's entry.
    pub(super) fn remove(&mut self, path: &str) {
        self.changes.retain(|change| change.path != path);
    }

    /// Restores a setting's entry to its state in `before`.
    pub(super) fn restore_entry(&mut self, path: &str, before: &Self) {
        let earlier = before.changes.iter().find(|change| change.path == path);
        match (self.changes.iter_mut().find(|change| change.path == path), earlier) {
            (Some(change), Some(earlier)) => change.clone_from(earlier),
            _ => self.remove(path),
        }
    }
}
