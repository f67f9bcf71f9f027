//! The names of deleted [copies](crate::inherited_acls). Their producers may still be running, and would auto-create a topic without the
//! protection that the name had.

use std::collections::{BTreeMap, VecDeque};

use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Topic};
use crate::config::{self, ACL_CLOSED};
use crate::snapshot_format::Field;

/// The number of names that are remembered after a purge.
const PURGED_MAX: usize = 10_000;
/// Precedes the names in a snapshot that has any.
const SNAPSHOT_TAG: &[u8] = b"purged copies";

/// The names of copies that were deleted for good and have had no successor, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PurgedCopies(VecDeque<String>);

impl Field for PurgedCopies {
    fn put(&self, out: &mut Vec<u8>) {
        if !self.0.is_empty() {
            out.extend_from_slice(SNAPSHOT_TAG);
            self.0.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let Some(rest) = input.strip_prefix(SNAPSHOT_TAG) else { return Some(Self::default()) };
        *input = rest;
        Field::take(input).map(Self)
    }
}

impl PurgedCopies {
    /// Handles a new topic.
    pub(crate) fn forget(&mut self, name: &str) {
        self.0.retain(|purged| purged != name);
    }
}

impl Catalog {
    /// Returns the settings of an auto-created topic: it is encrypted if its deleted namesake was, and closed if that was a copy.
    pub fn auto_created_settings(&self, name: &str) -> Vec<ConfigEntry> {
        let was_copy = self.trashed().any(|(_, topic)| topic.name == name && is_copy(topic))
            || self.purged_copies.0.iter().any(|purged| purged == name);
        let mut closing = BTreeMap::new();
        if was_copy {
            self.close(&mut closing);
        }
        let encryption = self.former_encrypted_names().any(|former| former == name).then(config::encrypted);
        closing.into_iter().map(|(key, value)| ConfigEntry { key, value }).chain(encryption).collect()
    }

    /// Remembers a topic that is deleted for good, if it is a copy. Release 0.4.0 could not read that from a snapshot.
    pub(crate) fn remember_if_copy(&mut self, topic: &Topic) {
        if is_copy(topic) && self.by_name(&topic.name).is_none() && self.is_upgrade_final() {
            let names = &mut self.purged_copies.0;
            names.push_back(topic.name.clone());
            names.drain(..names.len().saturating_sub(PURGED_MAX));
        }
    }
}

fn is_copy(topic: &Topic) -> bool {
    topic.parents().next().is_some() || topic.configs.contains_key(ACL_CLOSED)
}
