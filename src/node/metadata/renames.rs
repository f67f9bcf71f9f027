//! Keeps native clients from reaching a topic by the name that it had before `topic undelete --as`. They cache the id of each name, and
//! one that has been idle since the deletion would store records for the name's next topic in this one.
//!
//! A client refreshes its cache when it reconnects, so the connections on which names were resolved are closed. Until it has, the id is refused.

use core::time::Duration;

use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::storage::StorageChange;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::TopicId;

/// How long clients get to reconnect. They try within 20 ms.
const REFRESH_TIME: Duration = Duration::from_secs(1);

/// The topics that have just been renamed.
#[derive(Debug, Default)]
pub(crate) struct Renames {
    topics: Vec<TopicId>,
    /// When they are served again; zero until the next [`poll`](Self::poll).
    until: Mono,
}

impl Renames {
    /// Handles a change that is about to be applied to `catalog`. Returns whether it renames a topic.
    pub(super) fn handle_change(&mut self, catalog: &Catalog, change: &Record) -> bool {
        let Record::Storage(StorageChange::Reveal { id, name }) = change else { return false };
        let is_renamed = catalog.trashed_at(*id).and(catalog.by_id(*id)).is_some_and(|it| it.name != *name);
        if is_renamed {
            self.topics.push(*id);
            self.until = Mono(0);
        }
        is_renamed
    }

    /// Returns whether clients may still have a topic's id for its former name.
    pub(crate) fn contains(&self, topic: TopicId) -> bool {
        self.topics.contains(&topic)
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.topics.is_empty()).then_some(self.until)
    }

    pub(crate) fn poll(&mut self, now: Mono) {
        if self.until == Mono(0) {
            self.until = now + REFRESH_TIME;
        } else if now >= self.until {
            self.topics.clear();
        }
    }
}
