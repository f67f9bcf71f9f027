//! Offsets that go by themselves: nobody has needed them for long, or their topic is gone. And those that come by
//! themselves, for partitions that are new.

use core::ops::Bound;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use ringmain_shard::time::Now;
use ringmain_wire::ids::{TimestampMs, TopicId};

use super::coordinator::Coordinator;
use super::doubts::OffsetPlace;
use super::group::Group;
use super::journal::Then;
use super::record::Record;
use super::timers::Timer;
use super::walks::News;
use super::{Committed, FetchOffsets, Name, TopicChange, Topics};

/// Offsets that are looked at in one go: what else the shard does goes on in between.
const OFFSETS_AT_ONCE: usize = 1_000;
/// Between two such goes.
const PAUSE: Duration = Duration::from_millis(5);
/// By so much the clock of another node may be behind where an offset does not say of which topic it is. One of a topic that is gone would
/// make readers of the next one skip records.
const CLOCKS_OFF_MS_MAX: i64 = 10_000;
/// After a log that refused something is asked again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// That an offset is in use is written down so often before it would expire.
const USES_KEPT: i64 = 8;

/// A round through all groups, looking for offsets that nobody needs.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The last group that was looked at; none between rounds.
    last: Option<Name>,
    /// How far the wall clock is ahead of the time by which offsets age.
    clock_ahead: Duration,
}

/// A change of a topic that is not written down yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PendingChange {
    change: TopicChange,
    /// When it happened: what is committed later is of another topic of that name. Counts where that does not say so itself.
    at: TimestampMs,
}

impl Coordinator {
    /// The wall clock was set ahead by that, and is not believed yet: offsets do not age by it.
    pub fn set_clock_ahead(&mut self, ahead: Duration) {
        self.sweep.clock_ahead = ahead;
    }

    /// Goes on with the round, or begins one.
    pub(super) fn sweep(&mut self, now: Now) {
        let start = self.sweep.last.take().map_or(Bound::Unbounded, Bound::Excluded);
        let mut looked_at = 0;
        let mut expired = Vec::new();
        for (name, group) in self.groups.range::<Name, _>((start, Bound::Unbounded)) {
            // What is being committed is needed, and would be forgotten if that stood behind it in the log.
            if !self.out.journal.has_any_of(name) && self.pending.of(name).next().is_none() {
                let records = self.expired(now, name, group);
                if !records.is_empty() {
                    expired.push(records);
                }
            }
            looked_at += 1 + group.offsets.iter().count();
            if looked_at >= OFFSETS_AT_ONCE {
                self.sweep.last = Some(name.clone());
                break;
            }
        }
        for records in expired {
            self.write(now, records, Then::Nothing);
        }
        let pause = if self.sweep.last.is_some() { PAUSE } else { self.settings.offsets_retention_check };
        self.out.timers.set(Timer::Retention, now.mono + pause);
    }

    /// Somebody goes on from these offsets. Readers that are no members of a group are never seen otherwise while they have nothing to
    /// commit: as if they committed what they were told, now and then. Who asks for all that a group has is a tool, and reads nothing.
    /// Monitoring may name partitions, too, and would keep every group for ever whose members are gone.
    pub(super) fn keep_in_use(&mut self, now: Now, fetch: &FetchOffsets, topics: &dyn Topics) {
        let group = self.groups.get_key_value(fetch.group.as_str());
        let group = group.filter(|(_, group)| group.is_empty() && !group.has_consumers());
        let (Some(asked), Some((name, group))) = (&fetch.topics, group) else { return };
        let retention_ms = i64::try_from(self.settings.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        let is_old = |committed: &Committed| {
            let age_ms = now.wall.get().saturating_sub(committed.at.get());
            committed.expires.is_none() && age_ms >= retention_ms / USES_KEPT
        };
        // Of another topic it would be kept for that one. One that does not say of which it is, as those of earlier versions, is of the
        // one that is there: what is known to be of others has been forgotten by now.
        let topic_of = |topic: &str, committed: &Committed| {
            let there = topics.find(topic)?.id;
            let is_there = committed.topic_id.map_or(!self.may_lack_topics, |id| id == there);
            is_there.then_some(there)
        };
        let asked =
            asked.iter().flat_map(|(topic, partitions)| partitions.iter().map(move |&it| (topic, it)));
        let mut used: BTreeMap<OffsetPlace, Committed> = BTreeMap::new();
        for (topic, partition) in asked {
            let committed = group.offsets.get(topic, partition).filter(|held| is_old(held));
            if let Some(committed) = committed
                && let Some(id) = topic_of(topic, committed)
            {
                let committed = Committed { at: now.wall, topic_id: Some(id), ..committed.clone() };
                used.insert((name.clone(), topic.clone(), partition), committed);
            }
        }
        if used.is_empty() {
            return;
        }
        // What is being committed would be taken back.
        let coming = self.out.journal.unsettled_of(&fetch.group).filter_map(Record::offset_place);
        coming.for_each(|place| drop(used.remove(&place)));
        used.retain(|place, _| !self.pending.has(place));
        let renew = |((group, topic, partition), committed)| {
            let committed = Some(committed);
            Record::Offset { group, topic, partition, committed }
        };
        self.write(now, used.into_iter().map(renew).collect(), Then::Nothing);
    }

    /// What is to be written for a group to lose what nobody needs, itself included if nothing else is left.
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

    /// Forgets the offsets of topics that are gone, though others may have their names: after a start, what happened to topics before it
    /// may not be written down.
    pub fn forget_unknown_topics(&mut self, now: Now) {
        self.begin_walk(now, News::Unknown);
    }

    /// Forgets what was committed for these topics, by name, of which the last one was deleted at that time: whoever coordinated then may
    /// not have written that down, and there may be other topics of these names by now.
    pub fn forget_deleted_topics(
        &mut self,
        now: Now,
        deletions: &BTreeMap<String, (Vec<TopicId>, TimestampMs)>,
    ) {
        if !deletions.is_empty() {
            self.begin_walk(now, News::Deletions(Arc::new(deletions.clone())));
        }
    }

    /// The log did not take what a change of a topic means.
    pub(super) fn put_off(&mut self, now: Now, pending: PendingChange) {
        if !self.topic_changes.contains(&pending) {
            self.topic_changes.push(pending);
        }
        self.out.timers.set(Timer::Topics, now.mono + RETRY_AFTER);
    }
}

impl PendingChange {
    pub(super) fn new(now: Now, change: TopicChange) -> Self {
        // Who hears of it late may have taken offsets of the next topic of that name since.
        let at = match &change {
            TopicChange::Deleted { at: Some(at), .. } => {
                now.wall.min(TimestampMs(at.get().saturating_add(CLOCKS_OFF_MS_MAX)))
            }
            _ => now.wall,
        };
        Self { change, at }
    }

    /// A topic that was deleted, and what of it is to be forgotten: what was committed up to `upto`, where it does not say of which topic it
    /// is.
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
