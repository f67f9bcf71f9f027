//! The trash: when a deleted topic goes there, how it comes back, and when it is purged.

use core::time::Duration;

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_base::reason::Reason;
use ringmain_base::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{TimestampMs, TopicId};

use crate::catalog::{Catalog, Record, Topic};
use crate::config::keyed::SCHEDULE_TARGET;
use crate::controller::storage::check_free;
use crate::controller::{Command, Decided, Refusal};
use crate::level::Level;
use crate::mirror::MirrorChange;
use crate::storage::{Hidden, StorageChange};

/// The default of `topics.trash`.
pub const KEEP_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);
/// The time between two checks of a trash that is not empty.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of names of purged encrypted topics that are remembered.
const PURGED_ENCRYPTED_MAX: usize = 10_000;
const EARLY_PURGED_MAX: usize = 10_000;

/// A setting with which a mirror asks any topic of its source for [`Catalog::former_encrypted_names`]. It is only returned if a request
/// names it, once for each name.
pub const FORMER_ENCRYPTED_TOPIC: &str = "mirror.former.encrypted.topic";

/// Precedes the id in the name under which the offsets of a hidden topic are kept while another topic has its name.
const RESERVED: &str = "/deleted/";

fn reserved_name(id: TopicId) -> String {
    format!("{RESERVED}{id}")
}

/// Returns the names under which producers have written to a topic, if it is encrypted.
fn encrypted_names(topic: &Topic) -> impl Iterator<Item = &str> {
    let former = topic.originals().filter(|_| !topic.accepts_dead_letters());
    topic.settings_in_force().is_encrypted.then(|| former.chain([&*topic.name])).into_iter().flatten()
}

impl Record {
    /// Returns the name of the topic that this creates, for a client or for a mirror.
    pub fn created_name(&self) -> Option<&str> {
        match self {
            Self::CreateTopic { name, .. } => Some(name),
            Self::Storage(StorageChange::Mirror(change)) => match &**change {
                MirrorChange::Follow { new: Some(new), .. } => Some(&new.name),
                _ => None,
            },
            _ => None,
        }
    }
}

impl Catalog {
    /// Returns the topics in the trash with the times of their deletion, oldest first.
    pub fn trash(&self) -> Vec<(TimestampMs, &Topic)> {
        let mut trash: Vec<_> = self.trashed().collect();
        trash.sort_by_key(|&(at, _)| at);
        trash
    }

    /// Returns when a topic was moved to the trash, if it is there.
    pub fn trashed_at(&self, id: TopicId) -> Option<TimestampMs> {
        let Hidden::Trashed(at) = self.storage.hidden.get(&id)? else { return None };
        Some(*at)
    }

    /// Returns the hold of retention that has to precede a command if it undeletes a mirror's copy, which no promotion has given one.
    pub(crate) fn hold_for_undeletion(&self, command: &Command, now: TimestampMs) -> Option<Record> {
        let &Command::Storage(StorageChange::Undelete { id, .. }) = command else { return None };
        self.trashed_at(id).and(self.mirrors().detached.get(&id))?;
        self.retention_holds(&[id], now).pop().map(Record::Restore)
    }

    /// Returns the names that encrypted topics have lost, by a deletion or by coming back under another. Their producers may still be
    /// running.
    pub fn former_encrypted_names(&self) -> impl Iterator<Item = &str> {
        let names = self
            .stored_topics()
            .flat_map(encrypted_names)
            .chain(self.purged_encrypted.iter().map(String::as_str));
        names.filter(|name| self.by_name(name).is_none())
    }

    /// Returns those of another cluster's former encrypted `names` that this one has yet to remember. They never displace others.
    pub fn unknown_encrypted_names(&self, names: impl IntoIterator<Item = String>) -> Vec<String> {
        let known = SortedSet::from_iter(self.former_encrypted_names());
        let unknown =
            names.into_iter().filter(|name| self.by_name(name).is_none() && !known.contains(&**name));
        unknown.take(PURGED_ENCRYPTED_MAX.saturating_sub(self.purged_encrypted.len())).collect()
    }

    /// Handles a topic that is deleted for good.
    pub(crate) fn handle_purged(&mut self, topic: &Topic) {
        let names: Vec<String> =
            encrypted_names(topic).filter(|name| self.by_name(name).is_none()).map(str::to_owned).collect();
        self.remember_encrypted(names);
        self.remember_if_copy(topic);
        if self.level() < Level::COPIES && self.storage.claim.is_some() {
            self.early_purged.drain(..self.early_purged.len().saturating_sub(EARLY_PURGED_MAX));
            self.early_purged.push_back((topic.id, topic.name.clone()));
        }
    }

    pub(crate) fn remember_encrypted(&mut self, names: impl IntoIterator<Item = String>) {
        self.purged_encrypted.extend(names);
        self.purged_encrypted.drain(..self.purged_encrypted.len().saturating_sub(PURGED_ENCRYPTED_MAX));
    }

    /// Returns the hidden topic that groups' offsets for `name` belong to: the last to have that name, if no topic has it now, or the
    /// one whose [`offsets_name`](Self::offsets_name) it is.
    pub fn hidden_by_name(&self, name: &str) -> Option<TopicId> {
        if self.by_name(name).is_some() {
            return None;
        }
        let hidden = self.storage.hidden.keys().copied();
        if name.starts_with(RESERVED) {
            return hidden.clone().find(|&id| reserved_name(id) == name);
        }
        let has_name = |id: &TopicId| self.by_id(*id).is_some_and(|topic| topic.name == name);
        hidden.filter(has_name).max_by_key(|&id| self.trashed_at(id).unwrap_or(TimestampMs(i64::MAX)))
    }

    /// Returns the name to which a topic's committed offsets move when they lose theirs. That of a hidden topic is no valid topic name.
    pub fn offsets_name(&self, id: TopicId) -> Option<String> {
        let name = &self.by_id(id)?.name;
        Some(if self.storage.hidden.contains_key(&id) { reserved_name(id) } else { name.clone() })
    }

    /// Returns the names under which a topic's committed offsets must not stay once `change` is applied. They move to its
    /// [`offsets_name`](Self::offsets_name), or are deleted with the topic.
    pub fn displaced_offsets(&self, change: &Record) -> Vec<(String, TopicId)> {
        let holder = |name: &str| self.hidden_by_name(name).map(|id| (name.to_owned(), id));
        let names = |id: TopicId| {
            let is_hidden = self.storage.hidden.contains_key(&id);
            let own = self.by_id(id).map(|topic| &topic.name);
            let own = own.filter(|name| !is_hidden || self.hidden_by_name(name) == Some(id)).cloned();
            own.into_iter().chain(is_hidden.then(|| reserved_name(id))).map(move |name| (name, id))
        };
        match change {
            Record::DeleteTopic { id } => names(*id).collect(),
            Record::Storage(StorageChange::CreateRestored(topic)) => {
                holder(&topic.name).into_iter().collect()
            }
            Record::Storage(StorageChange::Reveal { id, name }) => {
                let displaced = holder(name).filter(|(_, other)| other != id);
                displaced.into_iter().chain(names(*id).filter(|(old, _)| old != name)).collect()
            }
            _ => change.created_name().and_then(holder).into_iter().collect(),
        }
    }

    /// Returns the topics in the trash with the times of their deletion, in no particular order.
    pub fn trashed(&self) -> impl Iterator<Item = (TimestampMs, &Topic)> {
        self.storage.hidden.keys().filter_map(|&id| self.trashed_at(id).zip(self.by_id(id)))
    }
}

/// Returns the change that deletes a topic. `trash_at` is the current time, or `None` if the trash is not to be used.
pub(crate) fn deletion(catalog: &Catalog, topic: &Topic, trash_at: Option<TimestampMs>) -> Record {
    // Under another name, the gateway's keys would lose their protection.
    let Some(now) = trash_at.filter(|_| topic.name != KEYS_TOPIC) else {
        return Record::DeleteTopic { id: topic.id };
    };
    // The times order the topics of one name, even if the clock was set back.
    let earlier = catalog.trashed().filter(|(_, other)| other.name == topic.name);
    let at = earlier.map(|(at, _)| TimestampMs(at.get().saturating_add(1))).fold(now, TimestampMs::max);
    Record::Storage(StorageChange::Trash { id: topic.id, at })
}

pub(super) fn undelete(
    catalog: &Catalog,
    id: TopicId,
    name: String,
) -> Result<(Decided, Option<Record>), Refusal> {
    if catalog.by_name(&name).is_some_and(|topic| topic.id == id) {
        return Ok((Decided::Topic(id), None));
    }
    catalog.trashed_at(id).ok_or_else(not_in_trash)?;
    check_free(catalog, &name)?;
    check_schedules(catalog, id, &name)?;
    Ok((Decided::Topic(id), Some(Record::Storage(StorageChange::Reveal { id, name }))))
}

/// Refuses to bring back a mirror's copy that would deliver schedules. Under another name it loses its target.
fn check_schedules(catalog: &Catalog, id: TopicId, name: &str) -> Result<(), Refusal> {
    let would_deliver = |topic: &Topic| {
        let settings = topic.settings_in_force();
        topic.name == name && settings.keys.has_schedules && !settings.is_read_only
    };
    if !catalog.mirrors().detached.contains_key(&id) || !catalog.by_id(id).is_some_and(would_deliver) {
        return Ok(());
    }
    let message = format!(
        "topic {name:?} was a mirror's copy, and would deliver schedules that its source may have cancelled or delivered; undelete it \
         under another name with --as, which unsets {SCHEDULE_TARGET}"
    );
    Err(Refusal { reason: Reason::InvalidRequest, message })
}

pub(super) fn purge(
    catalog: &Catalog,
    id: TopicId,
    at: TimestampMs,
) -> Result<(Decided, Option<Record>), Refusal> {
    match catalog.by_id(id) {
        None => Ok((Decided::Deleted(id), None)),
        Some(_) if catalog.trashed_at(id) == Some(at) => {
            Ok((Decided::Deleted(id), Some(Record::DeleteTopic { id })))
        }
        Some(_) => Err(not_in_trash()),
    }
}

fn not_in_trash() -> Refusal {
    let message = "the topic is not in the trash; see `topic list --deleted`".to_owned();
    Refusal { reason: Reason::UnknownTopicOrPartition, message }
}

/// Selects the topics whose time in the trash is over. Nothing else leaves it unasked, not even for space.
#[derive(Debug, Default)]
pub struct Purger {
    /// `topics.trash`.
    pub keep: Duration,
    /// The number of purges that await their decision.
    pub pending: usize,
    next_check: Mono,
}

impl Purger {
    /// Returns when the trash has to be checked next.
    pub fn deadline(&self, catalog: &Catalog) -> Option<Mono> {
        (self.pending == 0 && !catalog.storage.hidden.is_empty()).then_some(self.next_check)
    }

    /// Returns whether a check is due, and schedules the next if so.
    pub fn take_due(&mut self, catalog: &Catalog, now: Mono) -> bool {
        let is_due = self.deadline(catalog).is_some_and(|due| due <= now);
        if is_due {
            self.next_check = now + CHECK_INTERVAL;
        }
        is_due
    }

    /// Returns the topics that have expired, oldest first.
    pub fn expired<'a>(&self, catalog: &'a Catalog, now: TimestampMs) -> Vec<(TimestampMs, &'a Topic)> {
        let keep_ms = i64::try_from(self.keep.as_millis()).unwrap_or(i64::MAX);
        let is_over = |(at, _): &(TimestampMs, &Topic)| now.get().saturating_sub(at.get()) >= keep_ms;
        let mut expired: Vec<_> = catalog.trashed().filter(is_over).collect();
        expired.sort_by_key(|&(at, _)| at);
        expired
    }
}

#[cfg(test)]
mod tests;
