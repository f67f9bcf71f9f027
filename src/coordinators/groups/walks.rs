//! Applies topic changes to the affected groups: deletes the offsets of deleted topics and adds start offsets for new partitions.
//!
//! Any number of groups may have offsets for a topic, so a change walks through them incrementally. Before a group's offsets are fetched,
//! the outstanding changes are applied to that group.

use core::ops::{Bound, Range};
use core::{iter, slice};
use std::collections::BTreeMap;
use std::sync::Arc;

use ringmain_base::time::Now;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId};

use super::coordinator::Coordinator;
use super::displacement::GroupUpdate;
use super::group::Group;
use super::journal::AppendAction;
use super::record::Record;
use super::retention::PendingChange;
use super::{Committed, GroupError, Name, TopicChange, Topics};
use ringmain_scheduling::allowance::Allowance;

/// The number of groups processed between checks of the allowance.
const GROUPS_PER_CHUNK: usize = 64;
/// The maximum number of offsets in those groups, unless a single group has more.
const OFFSETS_PER_CHUNK: usize = 500;
/// The number of in-flight records whose scan counts as one step.
const RECORDS_PER_STEP: usize = 64;

/// For each topic name: the ids of the deleted topics and the time of the last deletion.
pub(super) type Deletions = BTreeMap<String, (Vec<TopicId>, TimestampMs)>;

/// A change that is being applied to the groups.
#[derive(Debug)]
pub(super) struct TopicScan {
    news: TopicEvent,
    /// The last group that the change has been applied to.
    last: Option<Name>,
}

/// A topic event to apply to the groups.
#[derive(Clone, Debug)]
pub(super) enum TopicEvent {
    Change(PendingChange),
    /// These topics were deleted, and their names may have been reused.
    Deletions(Arc<Deletions>),
    /// Any topic may have been deleted.
    Unknown,
    /// A topic has gained partitions, and the leaders of these groups, sorted by name, may not notice.
    Growth {
        topic: String,
        partitions: Range<u32>,
        groups: Arc<[Name]>,
    },
}

/// The groups that have offsets for a topic, by topic name.
#[derive(Debug, Default)]
pub(super) struct GroupsByTopic(SortedMap<String, SortedSet<Name>>);

impl GroupsByTopic {
    /// Records whether `group` has any offsets for `topic`.
    pub(super) fn set(&mut self, topic: &str, group: &Name, has_any: bool) {
        let Some(groups) = self.0.get_mut(topic) else {
            if has_any {
                self.0.insert(topic.to_owned(), [group.clone()].into());
            }
            return;
        };
        if has_any && !groups.contains(group) {
            groups.insert(group.clone());
        } else if !has_any && groups.remove(group) && groups.is_empty() {
            self.0.remove(topic);
        }
    }
}

/// Returns the names and topic ids of the offsets whose topic does not have that name.
fn misplaced<'a>(
    offsets: impl Iterator<Item = (&'a str, &'a Committed)>,
    topics: &dyn Topics,
) -> SortedSet<(&'a str, Option<TopicId>)> {
    SortedSet::from_iter(offsets.filter_map(|(topic, committed)| {
        let owner = topics.find(topic).map(|owner| owner.id).or_else(|| topics.find_hidden(topic));
        let is_misplaced = owner.is_none_or(|owner| committed.topic_id.is_some_and(|id| id != owner));
        is_misplaced.then_some((topic, committed.topic_id))
    }))
}

impl Coordinator {
    /// Starts applying an event to the groups, one after another.
    pub(super) fn begin_scan(&mut self, news: TopicEvent) {
        self.walks.push_back(TopicScan { news, last: None });
    }

    /// Applies the oldest event to the next chunk of groups.
    pub(super) fn walk(&mut self, now: Now, topics: &dyn Topics, left: &mut Allowance) {
        let Some(TopicScan { news, last }) = self.walks.pop_front() else { return };
        if last.is_none()
            && let TopicEvent::Change(pending) = &news
            && let TopicChange::Deleted { topic, id, .. } = pending.change()
        {
            self.forget_share_topics(now, id.filter(|&id| topics.offsets_name(id).is_none()).as_slice());
            // Groups with in-flight offsets may be added to the topic's readers only after the walk has passed them.
            let groups: Vec<Name> = self.in_flight_offsets(topic).into_keys().cloned().collect();
            self.log_event_records(now, &groups, &news, topics);
        }
        let mut groups = self.next_groups(&news, last.as_ref());
        let affected_offsets = |group: &Group| match &news {
            TopicEvent::Change(pending) => group.offsets.count_of(pending.change().topic()),
            TopicEvent::Deletions(_) | TopicEvent::Unknown => group.offsets.count_max(),
            TopicEvent::Growth { .. } => 0,
        };
        let mut offsets = 0;
        let has_room = |name: &&Name| {
            let has_room = offsets < OFFSETS_PER_CHUNK;
            offsets += self.groups.get(*name).map_or(0, affected_offsets);
            has_room
        };
        groups.truncate(groups.iter().take_while(has_room).count());
        left.spend(1 + groups.len() + offsets / 2 + self.out.journal.unapplied_count() / RECORDS_PER_STEP);
        if let Some(last) = groups.last() {
            self.log_event_records(now, &groups, &news, topics);
            self.walks.push_front(TopicScan { last: Some(last.clone()), news });
        }
    }

    /// Applies all outstanding events to one group before its offsets are fetched. Returns whether the fetch must wait for the appends in
    /// flight, because they may hold the group's records of an event. Fails while an event waits for a transaction of the group.
    pub(super) fn catch_up(&mut self, now: Now, name: &str, topics: &dyn Topics) -> Result<bool, GroupError> {
        if let Some((name, group)) = self.groups.get_key_value(name) {
            // The previous coordinator may not have logged that a name has passed to another topic.
            let offsets = group.offsets.iter().map(|(topic, _, committed)| (topic, committed));
            let mut displaced = Vec::from_iter(misplaced(offsets, topics));
            displaced.retain(|&(topic, id)| {
                id.and_then(|id| topics.offsets_name(id)).is_some_and(|target| target != topic)
            });
            // The offsets may be right and this node's topics wrong.
            if self.may_lack_topics && !displaced.is_empty() {
                return Err(GroupError::Loading);
            }
            let displaced = displaced
                .into_iter()
                .map(|(topic, id)| PendingChange::deleted(topic, id, None, TimestampMs(i64::MIN)));
            let behind = self.walks.iter().filter(|walk| walk.last.as_ref().is_none_or(|last| last < name));
            let missed = self.topic_changes.iter().cloned().chain(displaced).map(TopicEvent::Change);
            let events = Vec::from_iter(missed.chain(behind.map(|walk| walk.news.clone())));
            let group = [name.clone()];
            let retries = self.topic_retries;
            events.iter().for_each(|event| self.log_event_records(now, &group, event, topics));
            if self.topic_retries != retries {
                let is_in_transaction = self.transactional_keys(&group[0]).next().is_some();
                return if is_in_transaction { Err(GroupError::Loading) } else { Ok(true) };
            }
        }
        Ok(self.out.journal.has_pending_for(name) && self.out.journal.has_topic_change())
    }

    fn next_groups(&self, news: &TopicEvent, last: Option<&Name>) -> Vec<Name> {
        let behind = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        if let TopicEvent::Change(pending) = news
            && let TopicChange::Deleted { topic, .. } = pending.change()
        {
            let readers = self.readers.0.get(topic).into_iter();
            let readers = readers.flat_map(|groups| groups.range::<Name, _>(behind));
            return readers.take(GROUPS_PER_CHUNK).cloned().collect();
        }
        if let TopicEvent::Growth { groups, .. } = news {
            let begin = last.map_or(0, |last| groups.partition_point(|name| name <= last));
            return groups[begin..].iter().take(GROUPS_PER_CHUNK).cloned().collect();
        }
        // A group may have only offsets that are pending in a transaction.
        let waiting = self.pending.last().map(|((name, ..), _)| name).filter(|name| last < Some(*name));
        let held = self.groups.range::<Name, _>(behind).take(GROUPS_PER_CHUNK).map(|(name, _)| name);
        held.chain(waiting)
            .collect::<SortedSet<&Name>>()
            .into_iter()
            .take(GROUPS_PER_CHUNK)
            .cloned()
            .collect()
    }

    /// Logs the records that result from an event for these groups.
    fn log_event_records(&mut self, now: Now, groups: &[Name], news: &TopicEvent, topics: &dyn Topics) {
        match news {
            TopicEvent::Change(pending) => self.log_changes(now, groups, slice::from_ref(pending), topics),
            TopicEvent::Deletions(deletions) => {
                for group in groups {
                    let deleted = self.offsets_of(group).filter_map(|(topic, committed)| {
                        let (topic, (ids, at)) = deletions.get_key_value(topic)?;
                        let id = committed.topic_id;
                        let is_gone = id.map_or(committed.at <= *at, |id| ids.contains(&id));
                        is_gone.then_some((topic.as_str(), id, *at))
                    });
                    let deleted = SortedSet::from_iter(deleted).into_iter();
                    let changes =
                        deleted.map(|(topic, id, at)| PendingChange::deleted(topic, id, Some(at), at));
                    self.log_deletions(now, group, changes.collect(), topics);
                }
            }
            TopicEvent::Growth { topic, partitions, .. } => {
                for name in groups {
                    self.with_group(now, name, |group, cx| {
                        group.membership.handle_grown(cx, topic, partitions.clone());
                    });
                }
            }
            TopicEvent::Unknown => {
                for group in groups {
                    let changes = misplaced(self.offsets_of(group), topics).into_iter().map(|(topic, id)| {
                        // Offsets without a topic id are deleted if no topic has that name, regardless of their commit time.
                        let at = TimestampMs(if id.is_some() { i64::MIN } else { i64::MAX });
                        PendingChange::deleted(topic, id, None, at)
                    });
                    self.log_deletions(now, group, changes.collect(), topics);
                }
            }
        }
    }

    /// Logs what the deletions of several topics do to one group. Offsets that move come last, a topic at a time, because they may take
    /// the place of the others.
    fn log_deletions(&mut self, now: Now, group: &Name, changes: Vec<PendingChange>, topics: &dyn Topics) {
        let (moves, removals): (Vec<_>, Vec<_>) = changes.into_iter().partition(|pending| {
            matches!(pending.change(), TopicChange::Deleted { id: Some(id), .. } if topics.offsets_name(*id).is_some())
        });
        for changes in iter::once(&removals[..]).chain(moves.chunks(1)) {
            self.log_changes(now, slice::from_ref(group), changes, topics);
        }
    }

    /// Logs the records of changes that do not depend on each other.
    fn log_changes(&mut self, now: Now, groups: &[Name], changes: &[PendingChange], topics: &dyn Topics) {
        let updates = Vec::from_iter(changes.iter().map(|pending| match pending.change() {
            TopicChange::Created { .. } => Vec::new(),
            TopicChange::Deleted { topic, id, .. } => {
                self.displace_offsets(groups, (topic, *id), pending.at(), topics)
            }
            TopicChange::Grown { topic, id, partitions } => {
                self.initial_offset_records(now, groups, (topic, *id), partitions)
            }
        }));
        for (pending, of_groups) in changes.iter().zip(updates) {
            for GroupUpdate { records, is_partial } in of_groups {
                if !records.is_empty() {
                    self.write(now, records, AppendAction::Topic(pending.clone()));
                }
                if is_partial {
                    self.schedule_retry(now, pending.clone());
                }
            }
        }
    }

    fn offsets_of(&self, group: &Name) -> impl Iterator<Item = (&str, &Committed)> {
        let offsets = self.groups.get(group).into_iter().flat_map(|group| group.offsets.iter());
        offsets.map(|(topic, _, committed)| (topic, committed)).chain(self.pending.last_of(group))
    }

    /// Returns, for each of these groups that reads the topic, the records that start the new partitions at their first record.
    fn initial_offset_records(
        &self,
        now: Now,
        groups: &[Name],
        (topic, id): (&str, TopicId),
        partitions: &Range<u32>,
    ) -> Vec<GroupUpdate> {
        let committed = Committed {
            offset: Offset::ZERO,
            leader_epoch: LeaderEpoch(-1),
            metadata: String::new(),
            at: now.wall,
            expires: None,
            topic_id: Some(id),
            loss: super::Loss::default(),
        };
        // Consider in-flight offsets too: a member may have seen the partition before this coordinator did.
        let in_flight_offsets = self.in_flight_offsets(topic);
        let begin = |name: &Name| {
            let group = self.groups.get(name)?;
            let is_new = |partition: &PartitionIndex| {
                let coming = in_flight_offsets.get(name).and_then(|offsets| offsets.get(partition));
                let versions = [coming.and_then(|it| it.latest()), group.offsets.get(topic, *partition)];
                versions.into_iter().flatten().all(Committed::is_placeholder)
            };
            let begin = |partition| Record::Offset {
                group: name.clone(),
                topic: topic.to_owned(),
                partition,
                committed: Some(committed.clone()),
            };
            let partitions = if group.follows(topic) { partitions.clone() } else { 0..0 };
            let records = partitions.map(PartitionIndex).filter(is_new).map(begin).collect();
            Some(GroupUpdate { records, is_partial: false })
        };
        groups.iter().filter_map(begin).collect()
    }
}
