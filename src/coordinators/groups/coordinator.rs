//! The coordinator of the groups in one partition of `__consumer_offsets`.

use core::ops::Bound;
use std::collections::{BTreeMap, VecDeque};

use ringmain_base::time::{Mono, Now};
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::PartitionIndex;

use super::commits::Commit;
use super::context::{Context, Outbox};
use super::group::Group;
use super::journal::{Append, AppendAction, AppendNumber, Entry};
use super::losses::LossScan;
use super::member_ids::MemberIds;
use super::membership::Membership;
use super::offsets::{Corrections, Offsets};
use super::pending::Pending;
use super::record::Record;
use super::retention::{PendingChange, Sweep};
use super::share::ShareGroups;
use super::timers::Timer;
use super::topic_log::TopicLog;
use super::uncertain_offsets::GroupOffsetKey;
use super::uncommitted::EndLookups;
use super::walks::{GroupsByTopic, TopicEvent, TopicScan};
use super::work::Busy;
use super::{
    Caller, DeleteOffsets, FetchOffsets, GroupError, GroupReply, GroupSummary, ListGroups, Name, Request,
    Ticket, TopicChange, TopicOffsets, Topics,
};

/// The maximum number of expired timers that are handled at once.
const TIMERS_PER_CHUNK: usize = 100;

/// Manages the groups of one partition.
///
/// After every `handle_*` call, [`poll_append`](Self::poll_append) and [`poll_answer`](Self::poll_answer) return what to do;
/// [`deadline`](Self::deadline) returns when to call [`handle_time`](Self::handle_time). Every ticket gets exactly one response.
#[derive(Debug)]
pub struct Coordinator {
    pub(super) settings: GroupSettings,
    /// The groups of this coordinator, by group ID.
    pub groups: BTreeMap<Name, Group>,
    pub(super) out: Outbox,
    pub(super) sweep: Sweep,
    pub(super) losses: LossScan,
    pub(super) end_lookups: EndLookups,
    pub(super) topic_changes: Vec<PendingChange>,
    /// How often a retry of a topic change has been scheduled.
    pub(super) topic_retries: u64,
    /// Offsets whose value in the log may differ from the one in memory.
    pub(super) uncertain_keys: SortedSet<GroupOffsetKey>,
    pub(super) pending: Pending,
    /// Groups whose leader may not notice when a topic gains partitions.
    may_miss_growth: SortedSet<Name>,
    pub(super) ids: MemberIds,
    pub(super) shares: ShareGroups,
    /// The log of topic changes.
    topic_log: TopicLog,
    /// Topic changes that are being applied to the groups incrementally.
    pub(super) walks: VecDeque<TopicScan>,
    pub(super) readers: GroupsByTopic,
    /// Large commits that still have offsets to validate.
    pub(super) commits: VecDeque<Commit>,
    /// Requests that wait while a large append is only partly applied.
    pub(super) behind: Vec<(Ticket, Request)>,
    /// More timers have expired than could be handled at once.
    pub(super) has_overdue_timers: bool,
    /// Groups with unfinished work, which continues when there is time.
    pub(super) busy: Busy,
    pub(super) may_lack_topics: bool,
    held_bytes: usize,
    /// The memory that may still be used in addition to `held_bytes`.
    pub(super) free_bytes: usize,
}

impl Coordinator {
    /// Creates a coordinator without groups. Member ids are derived from `seed`, which must be unique among coordinators.
    pub fn new(now: Now, settings: GroupSettings, seed: u64) -> Self {
        let mut out = Outbox::default();
        out.timers.set(Timer::Retention, now.mono + settings.offsets_retention_check);
        Self {
            settings,
            groups: BTreeMap::new(),
            out,
            sweep: Sweep::default(),
            losses: LossScan::default(),
            end_lookups: EndLookups::default(),
            topic_changes: Vec::new(),
            topic_retries: 0,
            uncertain_keys: SortedSet::new(),
            pending: Pending::default(),
            may_miss_growth: SortedSet::new(),
            ids: MemberIds::new(seed),
            shares: ShareGroups::default(),
            topic_log: TopicLog::default(),
            walks: VecDeque::new(),
            readers: GroupsByTopic::default(),
            commits: VecDeque::new(),
            behind: Vec::new(),
            has_overdue_timers: false,
            busy: Busy::default(),
            may_lack_topics: false,
            held_bytes: 0,
            free_bytes: usize::MAX,
        }
    }

    /// Returns the number of groups.
    pub fn groups(&self) -> usize {
        self.groups.len() + self.shares.by_name.len()
    }

    /// Returns the memory used by the groups, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes + self.pending.bytes() + self.shares.bytes
    }

    /// Sets how much additional memory the groups may use. At the limit, new members, groups and offsets are rejected.
    pub fn set_room(&mut self, bytes: usize) {
        self.free_bytes = bytes;
    }

    /// Sets whether other nodes may know a different topic under the same name. If so, offsets cannot be attributed to a topic id.
    pub fn set_may_lack_topics(&mut self, may_lack_topics: bool) {
        self.may_lack_topics = may_lack_topics;
    }

    /// Lists the groups whose names begin with `prefix`, in name order, optionally starting after the name `after`.
    pub fn list(&self, prefix: &str, after: Option<&str>) -> impl Iterator<Item = GroupSummary> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let mut groups = self.groups.range::<str, _>((from, Bound::Unbounded)).peekable();
        let mut shares = self.shares.by_name.range::<str, _>((from, Bound::Unbounded)).peekable();
        let merged = core::iter::from_fn(move || {
            match shares.next_if(|(name, _)| groups.peek().is_none_or(|(other, _)| name < other)) {
                Some((name, group)) => Some(group.summary(name)),
                None => groups.next().map(|(_, group)| group.summary()),
            }
        });
        merged.take_while(move |summary| summary.group.starts_with(prefix))
    }

    /// Handles a request. `topics` has the existing topics; offsets for any other topic are rejected.
    pub fn handle(&mut self, now: Now, ticket: Ticket, request: Request, topics: &dyn Topics) {
        if self.out.journal.is_partly_applied() {
            self.behind.push((ticket, request));
            return;
        }
        let Some(request) = self.intercept_for_share_group(now, ticket, request) else { return };
        let Some(request) = self.wait_for_commit(ticket, request) else { return };
        match request {
            Request::Join(join) => {
                self.note_join(now, &join.group);
                if let Err(error) = self.join(now, ticket, join, topics) {
                    self.respond(ticket, GroupReply::Join(Err(error)));
                }
            }
            Request::Sync(sync) => {
                let group = sync.from.group.clone();
                let known = self.with_group(now, &group, |group, cx| group.sync(cx, topics, ticket, sync));
                if known.is_none() {
                    self.respond(ticket, GroupReply::Sync(Err(GroupError::UnknownMember)));
                }
            }
            Request::Heartbeat(from) => {
                let heard = self.with_group(now, &from.group, |group, cx| group.heartbeat(cx, &from));
                self.respond(ticket, GroupReply::Heartbeat(heard.unwrap_or(Err(GroupError::UnknownMember))));
            }
            Request::Leave(leave) => self.leave(now, ticket, leave),
            Request::Commit(commit) => self.commit(now, ticket, commit, None, topics),
            Request::CommitInTransaction(enrolment, commit) => {
                self.commit(now, ticket, commit, Some(enrolment), topics);
            }
            Request::EndTransaction(marker) => {
                self.after_appends(now, AppendAction::EndTransaction(ticket, marker));
            }
            Request::FetchOffsets(fetch) => {
                let has_news = match self.catch_up(now, &fetch.group, topics) {
                    Ok(has_news) => has_news,
                    Err(error) => return self.respond(ticket, GroupReply::FetchOffsets(Err(error))),
                };
                let group = self.groups.get(fetch.group.as_str());
                let corrections =
                    group.map(|group| Corrections::of(&group.offsets, topics)).unwrap_or_default();
                let offsets = self.fetch(&fetch, &corrections);
                if offsets.is_ok() {
                    self.renew_fetched(now, &fetch, topics);
                }
                if has_news {
                    let failures = self.out.journal.failure_count();
                    self.after_appends(now, AppendAction::Fetch(ticket, fetch, corrections, failures));
                } else {
                    self.respond(ticket, GroupReply::FetchOffsets(offsets));
                }
            }
            Request::DeleteOffsets(delete) => {
                if let Err(error) = self.delete_offsets(now, ticket, delete) {
                    self.respond(ticket, GroupReply::DeleteOffsets(Err(error)));
                }
            }
            Request::Describe(group) => {
                let group = self.groups.get(group.as_str()).ok_or(GroupError::UnknownGroup);
                let description = group.map(|group| group.describe(now.mono));
                self.respond(ticket, GroupReply::Describe(description));
            }
            Request::DescribeConsumers(group) => {
                let group = self.groups.get(group.as_str()).ok_or(GroupError::UnknownGroup);
                let description = group.and_then(Group::describe_consumers);
                self.respond(ticket, GroupReply::DescribeConsumers(description));
            }
            Request::ConsumerHeartbeat(beat) => {
                self.note_join(now, &beat.group);
                if let Err(error) = self.consumer_heartbeat(now, ticket, beat, topics) {
                    self.respond(ticket, GroupReply::ConsumerHeartbeat(Err(error)));
                }
            }
            Request::DescribeLosses(group) => {
                let losses = self.losses_of(&group, topics);
                self.respond(ticket, GroupReply::DescribeLosses(Ok(losses)));
            }
            Request::AcknowledgeLosses(losses) => {
                if let Err(error) = self.acknowledge_losses(now, ticket, losses, topics) {
                    self.respond(ticket, GroupReply::Commit(Err(error)));
                }
            }
            Request::List(list) if list.only_overtaken => {
                let groups = self.list_overtaken(&list, usize::MAX, topics);
                self.respond(ticket, GroupReply::List(groups));
            }
            Request::List(ListGroups { prefix, after, .. }) => {
                let groups = self.list(&prefix, after.as_deref()).collect();
                self.respond(ticket, GroupReply::List(Ok(groups)));
            }
            Request::Delete(group) => {
                if let Err(error) = self.delete(now, ticket, &group) {
                    self.respond(ticket, GroupReply::Delete(Err(error)));
                }
            }
        }
        self.settle(now);
    }

    /// Handles the result of an append: the batch is either durable or has permanently failed.
    pub fn handle_appended(&mut self, now: Now, number: AppendNumber, result: Result<(), GroupError>) {
        self.out.journal.handle_appended(number, result);
        self.settle(now);
    }

    /// Handles an append that timed out but may still become durable. Waiting requests fail, and that outcome is final.
    pub fn handle_timed_out(&mut self, now: Now, number: AppendNumber) {
        self.out.journal.handle_timed_out(number);
        self.settle(now);
    }

    /// Handles an append that the log has refused for lack of disk space. Commits fail, but members get their partitions.
    pub fn handle_disk_full(&mut self, now: Now, number: AppendNumber) {
        self.out.journal.handle_disk_full(number);
        self.settle(now);
    }

    /// Handles an ACL change, which may change the topics that users can see. Members that subscribe by pattern are updated on their next
    /// heartbeat.
    pub fn handle_permissions(&mut self) {
        self.topic_log.record_all_changed();
    }

    /// Handles the creation, deletion or growth of a topic.
    pub fn handle_topic(&mut self, now: Now, change: TopicChange) {
        self.topic_log.note(change.topic());
        if matches!(change, TopicChange::Deleted { .. }) {
            // The topic still existed when these commits were validated. Clients retry and then get a result for each offset.
            self.refuse_commits(Some(change.topic()), &GroupError::Loading);
        }
        let growing = match &change {
            // A new topic has at least one partition.
            TopicChange::Created { topic } => Some((topic.clone(), 0..1)),
            TopicChange::Grown { topic, partitions, .. } => Some((topic.clone(), partitions.clone())),
            TopicChange::Deleted { .. } => None,
        };
        if !matches!(change, TopicChange::Created { .. }) {
            self.begin_scan(TopicEvent::Change(PendingChange::new(now, change)));
        }
        // This walk must follow the one that logs the start offsets of the new partitions.
        if let Some((topic, partitions)) = growing.filter(|_| !self.may_miss_growth.is_empty()) {
            let groups = self.may_miss_growth.iter().cloned().collect();
            self.begin_scan(TopicEvent::Growth { topic, partitions, groups });
        }
        self.settle(now);
    }

    /// Handles expired timers.
    pub fn handle_time(&mut self, now: Now) {
        for _ in 0..TIMERS_PER_CHUNK {
            let Some(timer) = self.out.timers.pop_due(now.mono) else { break };
            match timer {
                Timer::Session { group, member } => {
                    self.with_group(now, &group, |group, cx| group.expire_session(cx, &member));
                }
                Timer::Revocation { group, member } => {
                    self.with_group(now, &group, |group, cx| {
                        if let Some(consumers) = &mut group.consumers {
                            consumers.expire_revocation(cx, &member);
                        }
                    });
                }
                Timer::Join { group } => {
                    self.with_group(now, &group, |group, cx| group.membership.complete_join(cx));
                }
                Timer::Sync { group } => {
                    self.with_group(now, &group, |group, cx| group.membership.expire_syncs(cx));
                }
                Timer::Round { group } => self.busy.insert(group),
                Timer::Retention => self.sweep(now),
                Timer::ShareSession { group, member } => self.expire_share_member(&group, &member),
                Timer::Reminders => self.remind_leaders(now),
                Timer::EndLookups { group } => self.end_lookups.note(&group),
                Timer::Topics => {
                    for change in core::mem::take(&mut self.topic_changes) {
                        self.begin_scan(TopicEvent::Change(change));
                    }
                }
                Timer::UncertainOffsets => self.rewrite_uncertain_offsets(now),
            }
        }
        self.has_overdue_timers = self.out.timers.next().is_some_and(|next| next <= now.mono);
        self.settle(now);
    }

    /// Returns when [`handle_time`](Self::handle_time) should be called next. A backlog of expired timers is handled by
    /// [`work`](Self::work) instead.
    pub fn deadline(&self) -> Option<Mono> {
        self.out.timers.next().filter(|_| !self.has_overdue_timers)
    }

    /// Returns the next batch to append to the log.
    pub fn poll_append(&mut self) -> Option<Append> {
        self.out.journal.poll_append()
    }

    /// Returns the next response.
    pub fn poll_answer(&mut self) -> Option<(Ticket, GroupReply)> {
        self.out.responses.pop_front()
    }

    /// Prepares for shutdown: members that are waiting for each other are told to find another coordinator. Appends in flight still
    /// complete and get their responses.
    pub fn dismiss(&mut self, now: Now) {
        for (ticket, request) in core::mem::take(&mut self.behind) {
            self.respond(ticket, request.refuse(GroupError::NotCoordinator));
        }
        // Most groups have no waiting members.
        let groups = self.groups.iter().filter(|(_, group)| !group.is_deserted());
        let names: Vec<Name> = groups.map(|(name, _)| name.clone()).collect();
        for name in names {
            self.with_group(now, &name, |group, cx| group.close(cx));
        }
    }

    /// Closes the coordinator because its partition is led elsewhere or was deleted. Returns a response that says so for every waiting
    /// request.
    pub fn close(mut self, now: Now) -> Vec<(Ticket, GroupReply)> {
        self.refuse_commits(None, &GroupError::NotCoordinator);
        for then in self.out.journal.abandon() {
            self.run_action(now, then, &Err(GroupError::NotCoordinator));
        }
        self.dismiss(now);
        self.out.responses.into()
    }

    pub(super) fn respond(&mut self, ticket: Ticket, response: GroupReply) {
        self.out.responses.push_back((ticket, response));
    }

    /// Runs `act` on an existing group, and removes the group if it has no state left afterwards.
    pub(super) fn with_group<T>(
        &mut self,
        now: Now,
        name: &str,
        act: impl FnOnce(&mut Group, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let group = self.groups.get_mut(name)?;
        let (bytes_before, might_miss_growth) = (group.bytes(), group.membership.may_miss_growth());
        let Self { settings, ids, out, topic_log, .. } = self;
        let result = act(group, &mut Context { now, settings, ids, out, topic_log });
        self.held_bytes += group.bytes();
        self.held_bytes -= bytes_before;
        let may_miss_growth = group.membership.may_miss_growth();
        if may_miss_growth && !might_miss_growth {
            self.may_miss_growth.insert(name.into());
        } else if might_miss_growth && !may_miss_growth {
            self.may_miss_growth.remove(name);
        }
        if group.is_void() {
            self.held_bytes -= group.bytes();
            self.groups.remove(name);
        }
        Some(result)
    }

    /// Returns the context for a group that is not part of the coordinator yet.
    pub(super) fn context(&mut self, now: Now) -> Context<'_> {
        let Self { settings, ids, out, topic_log, .. } = self;
        Context { now, settings, ids, out, topic_log }
    }

    /// Like `with_group`, but creates the group if it does not exist.
    pub(super) fn with_any_group<T>(
        &mut self,
        now: Now,
        name: &str,
        act: impl FnOnce(&mut Group, &mut Context<'_>) -> T,
    ) -> T {
        if !self.groups.contains_key(name) {
            let name = Name::from(name);
            let group = Group::new(Membership::new(name.clone(), now.wall));
            self.held_bytes += group.bytes();
            self.groups.insert(name, group);
        }
        self.with_group(now, name, act).expect("it is there")
    }

    /// Returns a group's offsets, as if it had none for the `hidden` topics.
    pub(super) fn fetch(
        &self,
        fetch: &FetchOffsets,
        corrections: &Corrections,
    ) -> Result<Vec<TopicOffsets>, GroupError> {
        let group = self.groups.get(fetch.group.as_str());
        if let (Some(consumers), Some((member, epoch))) =
            (group.and_then(|it| it.consumers.as_ref()), &fetch.member)
        {
            let from = Caller { member: member.clone(), generation: *epoch, ..Caller::default() };
            consumers.check_caller(&from)?;
        }
        let mut topics = group.map_or(&Offsets::default(), |group| &group.offsets).fetch(fetch);
        corrections.apply(fetch, &mut topics);
        if fetch.wants_stable {
            self.mark_unstable(&fetch.group, &mut topics);
        }
        Ok(topics)
    }

    fn delete_offsets(&mut self, now: Now, ticket: Ticket, delete: DeleteOffsets) -> Result<(), GroupError> {
        let group = self.groups.get(delete.group.as_str()).ok_or(GroupError::UnknownGroup)?;
        if !group.is_empty() && !group.has_consumers() {
            return Err(GroupError::NotEmpty);
        }
        let topics = group.topics();
        let is_read = |topic: &str| match &topics {
            _ if group.is_empty() => false,
            Some(topics) => topics.contains(topic),
            None => true,
        };
        let name = Name::from(delete.group);
        let in_flight = self.out.journal.unapplied_of(&name).filter_map(Record::group_offset_key);
        let in_flight: SortedSet<GroupOffsetKey> = in_flight.chain(self.pending.of(&name).cloned()).collect();
        let mut records = Vec::with_capacity(delete.partitions.len());
        let results = delete.partitions.into_iter().map(|(topic, partition)| {
            if is_read(&topic) {
                return Err(GroupError::Subscribed);
            }
            let is_held = group.offsets.get(&topic, partition).is_some();
            if is_held
                || !in_flight.is_empty() && in_flight.contains(&(name.clone(), topic.clone(), partition))
            {
                let group = name.clone();
                records.push(Record::Offset { group, topic, partition, committed: None });
            }
            Ok(())
        });
        let results = results.collect();
        // Tools do not see placeholders, so those of a topic go with any of its offsets. They return if others are left.
        let keys = records.iter().filter_map(Record::group_offset_key);
        let deleted = SortedSet::from_iter(keys.map(|(_, topic, _)| topic));
        let placeholders =
            group.offsets.iter().filter(|(topic, _, it)| it.is_placeholder() && deleted.contains(*topic));
        records.extend(placeholders.map(|(topic, partition, _)| Record::forget(&name, topic, partition)));
        self.write(now, records, AppendAction::DeleteOffsets(ticket, results));
        Ok(())
    }

    fn delete(&mut self, now: Now, ticket: Ticket, name: &str) -> Result<(), GroupError> {
        let group = self.groups.get(name).ok_or(GroupError::UnknownGroup)?;
        if !group.is_empty() {
            return Err(GroupError::NotEmpty);
        }
        let records = self.tombstones(&Name::from(name));
        self.write(now, records, AppendAction::Delete(ticket));
        Ok(())
    }

    /// Returns the tombstones that remove a group from the log completely, including its records in flight.
    pub(super) fn tombstones(&self, name: &Name) -> Vec<Record> {
        let partitions = self.partitions(name).into_iter();
        let forget = |(topic, partition): (String, _)| Record::forget(name, &topic, partition);
        let end = self.groups.get(name).map(|group| group.tombstones(name)).unwrap_or_default();
        partitions.map(forget).chain(end).collect()
    }

    /// Returns the partitions for which a group has committed, in-flight or transactional offsets.
    pub(super) fn partitions(&self, name: &Name) -> SortedSet<(String, PartitionIndex)> {
        let held = self.groups.get(name).into_iter().flat_map(|group| group.offsets.iter());
        let held = held.map(|(topic, partition, _)| (topic.to_owned(), partition));
        let in_flight = self.out.journal.unapplied_of(name).filter_map(Record::group_offset_key);
        let in_flight = in_flight.chain(self.pending.of(name).cloned());
        held.chain(in_flight.map(|(_, topic, partition)| (topic, partition))).collect()
    }

    /// Appends records, if there are any. `then` runs in either case.
    pub(super) fn write(&mut self, now: Now, records: Vec<Record>, then: AppendAction) {
        self.write_entry(now, records.into(), then);
    }

    /// Like `write`, for records that are already encoded.
    pub(super) fn write_entry(&mut self, now: Now, entry: Entry, then: AppendAction) {
        if entry.is_empty() {
            self.run_action(now, then, &Ok(()));
        } else {
            self.out.journal.push_entry(now.wall, entry, then);
        }
    }

    /// Runs `then` once all appends in flight have completed.
    pub(super) fn after_appends(&mut self, now: Now, then: AppendAction) {
        if let Some(then) = self.out.journal.push_after_appends(then) {
            self.run_action(now, then, &Ok(()));
        }
    }
}
