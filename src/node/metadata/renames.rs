//! Keeps native clients from reaching a topic by the name that it had before `topic undelete --as`. They cache the id of each name, and
//! one that has been idle since the deletion would store records for the name's next topic in this one.
//!
//! A client refreshes its cache when it reconnects, so the connections on which names were resolved are closed. Until it has, the id is refused.

use core::time::Duration;

use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::storage::StorageChange;
use ringmain_scheduling::timers::{Task, Timers};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::TopicId;

/// How long clients get to reconnect. They try within 20 ms.
const REFRESH_TIME: Duration = Duration::from_secs(1);

/// Returns whether a change that is about to be applied to `catalog` renames a topic.
pub(super) fn is_rename(catalog: &Catalog, change: &Record) -> bool {
    let Record::Storage(StorageChange::Reveal { id, name }) = change else { return false };
    catalog.trashed_at(*id).and(catalog.by_id(*id)).is_some_and(|topic| topic.name != *name)
}

/// Starts the time that clients get, or starts it again.
pub(crate) fn start_refresh(timers: &Timers, now: Mono) {
    timers.take_due(Task::RefreshEnd, now + REFRESH_TIME);
    timers.schedule(Task::RefreshEnd, now + REFRESH_TIME);
}

/// Returns whether clients may still have a topic's id for its former name.
pub(crate) fn is_refused(timers: &Timers, catalog: &Catalog, topic: TopicId) -> bool {
    timers.due(Task::RefreshStart).or(timers.due(Task::RefreshEnd)).is_some() && catalog.was_renamed(topic)
}
