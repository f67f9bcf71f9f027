//! Automatic changes to offsets: removes those that have long been unused or whose topic was deleted, and adds start offsets for new
//! partitions.

use core::ops::Bound;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use ringmain_base::time::Now;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{TimestampMs, TopicId};

use super::coordinator::Coordinator;
use super::group::Group;
use super::journal::AppendAction;
use super::record::Record;
use super::timers::Timer;
use super::uncertain_offsets::GroupOffsetKey;
use super::walks::TopicEvent;
use super::{Committed, FetchOffsets, Name, TopicChange, Topics};

/// The number of offsets scanned in one chunk. The shard's other work runs between chunks.
const OFFSETS_PER_CHUNK: usize = 1_000;
/// The pause between two chunks.
const CHUNK_INTERVAL: Duration = Duration::from_millis(5);
/// The clock skew tolerated between nodes when an offset has no topic id. Keeping an offset of a deleted topic would make consumers of its
/// successor skip records.
const OFFSET_CLOCK_SKEW_MS_MAX: i64 = 10_000;
/// The delay before retrying a failed append.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How many times per retention period an offset that is in use is renewed in the log.
const RENEWALS_PER_RETENTION: i64 = 8;

/// A pass over all groups that looks for expired offsets.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The last group scanned, or `None` between passes.
    last: Option<Name>,
    /// How far the wall clock is ahead of the time that is used for expiry.
    clock_ahead: Duration,
}

/// A topic change whose effect on offsets has not been logged yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PendingChange {
    change: TopicChange,
    /// When the change happened. An offset without a topic id that was committed later belongs to a newer topic of that name.
    at: TimestampMs,
}

impl Coordinator {
    /// Sets the size of a forward jump of the wall clock that is not trusted yet. Offsets do not age by it.
    pub fn set_clock_ahead(&mut self, ahead: Duration) {
        self.sweep.clock_ahead = ahead;
    }

    /// Continues the current pass or starts a new one.
    pub(super) fn sweep(&mut self, now: Now) {
        if self.sweep.last.is_none() {
            self.check_losses();
        }
        let start = self.sweep.last.take().map_or(Bound::Unbounded, Bound::Excluded);
        let mut scanned = 0;
        let mut expired = Vec::new();
        for (name, group) in self.groups.range::<Name, _>((start, Bound::Unbounded)) {
            // Skip groups with commits in progress: a tombstone logged after a commit would delete it.
            let is_idle = !self.out.journal.has_pending_for(name) && self.pending.of(name).next().is_none();
            // A loss must not expire with the offsets before anybody has seen it.
            if is_idle && !self.losses.may_have_lost(name) {
                let records = self.expired(now, name, group);
                if !records.is_empty() {
                    expired.push(records);
                }
            }
            scanned += 1 + group.offsets.iter().count();
            if scanned >= OFFSETS_PER_CHUNK {
                self.sweep.last = Some(name.clone());
                break;
            }
        }
        for records in expired {
            self.write(now, records, AppendAction::Nothing);
        }
        let pause =
            if self.sweep.last.is_some() { CHUNK_INTERVAL } else { self.settings.offsets_retention_check };
        self.out.timers.set(Timer::Retention, now.mono + pause);
    }

    /// Renews fetched offsets from time to time, as if they had been committed again. This is the only sign of life from consumers that are
    /// not group members and have nothing to commit. Requests for all of a group's offsets are ignored, because they come from tools. So
    /// are groups that have had consumers as members: monitoring may name partitions too, and would keep such groups forever.
    pub(super) fn renew_fetched(&mut self, now: Now, fetch: &FetchOffsets, topics: &dyn Topics) {
        let group = self.groups.get_key_value(fetch.group.as_str());
        let group = group.filter(|(_, group)| group.is_empty() && !group.has_consumers());
        let (Some(requested), Some((name, group))) = (&fetch.topics, group) else { return };
        let retention_ms = i64::try_from(self.settings.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        let is_old = |committed: &Committed| {
            let age_ms = now.wall.get().saturating_sub(committed.at.get());
            committed.expires.is_none() && age_ms >= retention_ms / RENEWALS_PER_RETENTION
        };
        // Do not renew an offset of a different topic with this name. An offset without a topic id, as earlier versions wrote them, belongs
        // to the current topic, because those known to belong to others have been deleted by now.
        let topic_of = |topic: &str, committed: &Committed| {
            let current = topics.find(topic)?.id;
            let is_current = committed.topic_id.map_or(!self.may_lack_topics, |id| id == current);
            is_current.then_some(current)
        };
        let requested =
            requested.iter().flat_map(|(topic, partitions)| partitions.iter().map(move |&it| (topic, it)));
        let mut used: SortedMap<GroupOffsetKey, Committed> = SortedMap::new();
        for (topic, partition) in requested {
            let committed = group.offsets.get(topic, partition).filter(|held| is_old(held));
            if let Some(committed) = committed
                && let Some(id) = topic_of(topic, committed)
            {
                let committed =
                    committed.rewound(topic, partition, topics).unwrap_or_else(|| committed.clone());
                let committed = Committed { at: now.wall, topic_id: Some(id), ..committed };
                used.insert((name.clone(), topic.clone(), partition), committed);
            }
        }
        if used.is_empty() {
            return;
        }
        // A renewal would undo a commit in progress.
        let in_flight = self.out.journal.unapplied_of(&fetch.group).filter_map(Record::group_offset_key);
        in_flight.for_each(|key| drop(used.remove(&key)));
        used.retain(|key, _| !self.pending.has(key));
        let renew = |((group, topic, partition), committed)| {
            let committed = Some(committed);
            Record::Offset { group, topic, partition, committed }
        };
        self.write(now, used.into_iter().map(renew).collect(), AppendAction::Nothing);
    }

    /// Returns the tombstones for a group's expired offsets, and for the group itself if nothing else is left.
    fn expired(&self, now: Now, name: &Name, group: &Group) -> Vec<Record> {
        let retention_ms = i64::try_from(self.settings.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        let ahead_ms = i64::try_from(self.sweep.clock_ahead.as_millis()).unwrap_or(i64::MAX);
        let time = TimestampMs(now.wall.get().saturating_sub(ahead_ms));
        let rule = group.retention();
        let topics = group.topics();
        let is_read =
            |topic: &str| !group.is_empty() && topics.as_ref().is_none_or(|topics| topics.contains(topic));
        let is_expired = |topic: &str, committed: &Committed| {
            committed.is_expired(time, rule, retention_ms) && !is_read(topic)
        };
        let offsets = group.offsets.iter();
        let expired: Vec<Record> = offsets
            .filter(|(topic, _, committed)| is_expired(topic, committed))
            .map(|(topic, partition, _)| Record::forget(name, topic, partition))
            .collect();
        if group.is_deserted() && expired.len() == group.offsets.iter().count() {
            self.tombstones(name)
        } else {
            expired
        }
    }

    /// Deletes the offsets of topics that no longer exist, even if their names have been reused. After a restart, earlier topic changes may
    /// be missing from the log.
    pub fn forget_unknown_topics(&mut self, _now: Now) {
        self.begin_scan(TopicEvent::Unknown);
    }

    /// Deletes the offsets of deleted topics, given by name with their ids and the time of the last deletion. The coordinator at that time
    /// may not have logged it, and the names may have been reused since.
    pub fn forget_deleted_topics(
        &mut self,
        now: Now,
        deletions: &BTreeMap<String, (Vec<TopicId>, TimestampMs)>,
    ) {
        if !deletions.is_empty() {
            let ids: Vec<TopicId> = deletions.values().flat_map(|(ids, _)| ids).copied().collect();
            self.forget_share_topics(now, &ids);
            self.begin_scan(TopicEvent::Deletions(Arc::new(deletions.clone())));
        }
    }

    /// Schedules a retry for a topic change that could not be logged in full.
    pub(super) fn schedule_retry(&mut self, now: Now, pending: PendingChange) {
        self.topic_retries += 1;
        if !self.topic_changes.contains(&pending) {
            self.topic_changes.push(pending);
        }
        self.out.timers.set_if_absent(Timer::Topics, now.mono + RETRY_AFTER);
    }
}

impl PendingChange {
    pub(super) fn new(now: Now, change: TopicChange) -> Self {
        // A coordinator that learns of the deletion late may already have accepted offsets for the next topic of that name.
        let at = match &change {
            TopicChange::Deleted { at: Some(at), .. } => {
                now.wall.min(TimestampMs(at.get().saturating_add(OFFSET_CLOCK_SKEW_MS_MAX)))
            }
            _ => now.wall,
        };
        Self { change, at }
    }

    /// Creates the change for a deleted topic. Offsets without a topic id are deleted if they were committed up to `upto`.
    pub(super) fn deleted(
        topic: &str,
        id: Option<TopicId>,
        at: Option<TimestampMs>,
        upto: TimestampMs,
    ) -> Self {
        Self { change: TopicChange::Deleted { topic: topic.to_owned(), id, at }, at: upto }
    }

    pub(super) fn change(&self) -> &TopicChange {
        &self.change
    }

    pub(super) fn at(&self) -> TimestampMs {
        self.at
    }
}
