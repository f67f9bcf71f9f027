//! Share groups: their members, and the state that the leaders of their partitions store here.
//!
//! A record holds the whole state of one partition, or all changes since a committed one. It takes effect in memory at once, and the
//! response waits until it is committed. If the append fails, the next write or load stores all of that again, so no leader relies on a
//! state that is not in the log. Only deletions and resets, which their clients do not repeat, wait for the commit to take effect.

mod backlog;
mod losses;
mod members;
mod state;

use std::time::Duration;

use ringmain_base::time::Now;
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, TopicId};
use ringmain_wire::native::queues::{QueueAction, QueueError, QueueGroupResponse, QueueHeartbeat};
use ringmain_wire::peer::queues::{
    CoordinatorOperation, LeaderOperation, LoadState, LoadedState, SaveState, ShareReply, ShareSnapshot,
};

use self::members::{LEAVING_EPOCH, heartbeat_bytes};
pub(super) use self::state::ShareGroups;
use self::state::{ENTRY_BYTES, ShareGroup};
use super::journal::AppendAction;
use super::record::{Record, ShareRecord, StoredGroup, StoredPartition};
use super::timers::Timer;
use super::{Coordinator, GROUP_BYTES_MAX, GroupError, Name, Request, Ticket};

/// How often leaders are reminded of pending dead letters and missing states. They would otherwise wait until a worker fetches.
const REMINDER_INTERVAL: Duration = Duration::from_secs(3);

/// What share groups need to know about the cluster.
pub struct ShareMetadata<'a> {
    /// The topics, and the groups' settings.
    pub catalog: &'a Catalog,
    /// Returns a partition's leader, if it is known.
    pub leader: &'a dyn Fn(PartitionId) -> Option<NodeId>,
    /// Returns a partition's recovery generation, if it is known.
    pub generation: &'a dyn Fn(PartitionId) -> Option<i32>,
}

/// A reply, and the records that must be committed before it is sent.
type Outcome = Result<(ShareReply, Vec<ShareRecord>), QueueError>;

const DONE: ShareReply = ShareReply::Client(QueueGroupResponse::Done, Vec::new());

impl Coordinator {
    /// Handles a share group's request. The reply may be sent once `ticket` gets a successful [`GroupReply::Commit`](super::GroupReply::Commit).
    pub fn handle_share(
        &mut self,
        now: Now,
        ticket: Ticket,
        name: &Name,
        operation: CoordinatorOperation,
        metadata: &ShareMetadata<'_>,
    ) -> ShareReply {
        if matches!(
            operation,
            CoordinatorOperation::Client(QueueAction::AlterOffsets(_))
                | CoordinatorOperation::CopyProgress(_)
        ) {
            self.expire_silent_members(now, name);
        }
        let outcome = self.decide_share(now, name, operation, metadata);
        let (reply, mut records) = outcome.unwrap_or_else(|error| (error.into(), Vec::new()));
        let has_lost = |record: &ShareRecord| match record {
            ShareRecord::Partition(id, Some(stored)) => {
                stored.lost(metadata.catalog.log_start_for_groups(*id)) > 0
            }
            ShareRecord::Changes(_, Some(changes)) => changes.added.state.expired > 0,
            _ => false,
        };
        // A queue may begin among deleted records, and a leader may count some that the catalog does not know of.
        if !self.losses.may_have_lost(name) && records.iter().any(has_lost) {
            self.check_losses();
        }
        let group = self.shares.by_name.get(name);
        if !records.iter().any(|it| matches!(it, ShareRecord::Group(_)))
            && (!records.is_empty() || group.is_some_and(|group| group.members.count() > 0))
        {
            records.extend(self.remember_share(name, false, [], metadata.catalog));
        }
        self.write_share(now, name, records, AppendAction::Commit(ticket, Vec::new()));
        self.settle(now);
        reply
    }

    /// See [`ShareGroup::remember`].
    fn remember_share<'a>(
        &self,
        name: &Name,
        begins_at_start: bool,
        topics: impl IntoIterator<Item = &'a String>,
        catalog: &Catalog,
    ) -> Option<ShareRecord> {
        self.shares.by_name.get(name).unwrap_or(&ShareGroup::default()).remember(
            begins_at_start,
            topics,
            catalog,
        )
    }

    fn decide_share(
        &mut self,
        now: Now,
        name: &Name,
        operation: CoordinatorOperation,
        metadata: &ShareMetadata<'_>,
    ) -> Outcome {
        let group = self.shares.by_name.get(name);
        // A consumer group's first commit may still be in flight.
        if group.is_none()
            && (self.groups.contains_key(name)
                || self.out.journal.unapplied_of(name).any(|it| it.group_offset_key().is_some()))
        {
            return Err(QueueError::NotShareGroup);
        }
        let has_members = group.is_some_and(|group| group.members.count() > 0);
        let action = match operation {
            CoordinatorOperation::Load { partition, initial, topic_partitions } => {
                let load = LoadState { partition, initial, topic_partitions, ..LoadState::default() };
                return self.load_share_partition(name, load, metadata.catalog, false);
            }
            CoordinatorOperation::LoadState(load) => {
                return self.load_share_partition(name, *load, metadata.catalog, true);
            }
            CoordinatorOperation::Write { partition, token, sequence, state } => {
                let save = SaveState { partition, token, sequence, state, ..SaveState::default() };
                return Ok(self.save_share_partition(now, name, save, false));
            }
            CoordinatorOperation::SaveState(save) => {
                return Ok(self.save_share_partition(now, name, *save, true));
            }
            CoordinatorOperation::BeginAtStart => {
                self.check_share_capacity(name, usize::from(group.is_none()))?;
                return Ok((DONE, Vec::from_iter(self.remember_share(name, true, [], metadata.catalog))));
            }
            CoordinatorOperation::CopyProgress(_) if has_members => return Err(QueueError::NotEmpty),
            CoordinatorOperation::CopyProgress(progress) => {
                let offsets = Vec::from_iter(progress.iter().map(|&(id, offset, _)| (id, offset)));
                let lost = progress.iter().map(|&(id, _, lost)| (id, lost)).collect();
                return self.alter_share_offsets(name, &offsets, &lost, metadata);
            }
            CoordinatorOperation::Client(action) => action,
        };
        match action {
            QueueAction::Heartbeat(beat) => {
                let is_missing = |name: &&String| metadata.catalog.by_name(name).is_none();
                let awaited = Vec::from_iter(beat.topics.iter().flatten().filter(is_missing).cloned());
                if !awaited.is_empty() && self.may_lack_topics {
                    return Err(QueueError::Loading);
                }
                for topic in beat.topics.iter().flatten().filter_map(|name| metadata.catalog.by_name(name)) {
                    check_compaction(group, topic, false, metadata.catalog)?;
                }
                let response = self.share_heartbeat(now, name, beat, metadata)?;
                let record = self.remember_share(name, false, &awaited, metadata.catalog);
                Ok((ShareReply::Client(response, Vec::new()), Vec::from_iter(record)))
            }
            QueueAction::Describe => Ok((
                group.ok_or(QueueError::UnknownGroup)?.describe(now.wall, name, metadata.catalog),
                Vec::new(),
            )),
            _ if has_members => Err(QueueError::NotEmpty),
            QueueAction::AlterOffsets(offsets) => {
                self.alter_share_offsets(name, &offsets, &SortedMap::new(), metadata)
            }
            QueueAction::DeleteOffsets(mut topics) => {
                topics.sort_unstable();
                topics.dedup();
                let group = group.ok_or(QueueError::UnknownGroup)?;
                let mut stored = group.stored.clone().unwrap_or_default();
                for topic in topics.iter().filter_map(|&id| metadata.catalog.by_id(id)) {
                    stored.topics.remove(&topic.name);
                }
                Ok((DONE, [group.tombstones(&topics), vec![ShareRecord::Group(Some(stored))]].concat()))
            }
        }
    }

    /// With `is_upgraded`, all nodes can read changes.
    fn save_share_partition(
        &mut self,
        now: Now,
        name: &Name,
        SaveState { partition, token, sequence, state, timers, backlog_ms }: SaveState,
        is_upgraded: bool,
    ) -> (ShareReply, Vec<ShareRecord>) {
        let is_valid = |stored: &StoredPartition| stored.token == token && stored.sequence < sequence;
        let Some(group) = self.shares.by_name.get_mut(name).filter(|group| {
            !group.is_being_replaced(partition) && group.partitions.get(&partition).is_some_and(is_valid)
        }) else {
            return (ShareReply::Fenced, Vec::new());
        };
        group
            .backlogs
            .entry(partition)
            .or_default()
            .handle_report(now.mono, Duration::from_millis(backlog_ms.into()));
        let records = state.map(|state| {
            let stored = StoredPartition { state, timers, sequence, ..group.partitions[&partition] };
            let changes = group.changes(partition, &stored).filter(|_| is_upgraded);
            changes.map_or_else(|| group.replace(partition, Some(stored)), |changes| vec![changes])
        });
        (stored_reply(Some(group), token, None), records.unwrap_or_default())
    }

    fn load_share_partition(
        &mut self,
        name: &Name,
        LoadState { partition, initial, topic_partitions, prefers_earliest, log_start }: LoadState,
        catalog: &Catalog,
        is_upgraded: bool,
    ) -> Outcome {
        let (token, group) = (self.ids.next_random(), self.shares.by_name.get(name));
        self.check_not_being_replaced(name, partition)?;
        let mut begins_at_start = false;
        let topic = catalog.topic_of(partition);
        let stored = match group.and_then(|group| group.partitions.get(&partition)) {
            Some(stored) => StoredPartition { token, sequence: 0, ..stored.clone() },
            None => {
                self.check_share_capacity(name, 1)?;
                // Either this node or the leader has yet to learn of a change.
                let topic = topic.ok_or(QueueError::Loading)?;
                // Without a worker, a queue begins where it is sure to: at the start of a topic that it reads, unless a mirror decides that.
                let is_owed = prefers_earliest.is_some()
                    && group.is_some_and(|group| group.reads(topic.id))
                    && catalog.mirrors().unpromoted(topic.id).is_none();
                let Some(mut initial) =
                    initial.or_else(|| is_owed.then(|| ShareSnapshot::starting_at(log_start)))
                else {
                    self.shares.beginning.remove(&(name.clone(), topic.id));
                    return Err(QueueError::UnknownGroup);
                };
                check_compaction(group, topic, false, catalog)?;
                // A leader of release 0.4.0 proposes the end if a Kafka client is the first to ask.
                if prefers_earliest.is_some() {
                    (initial.next, begins_at_start) = (log_start, true);
                }
                let topic_partitions = partitions_at_first_use(group, topic).unwrap_or(topic_partitions);
                // All records of an added partition were written after the group began.
                let is_added = partition.index.0 >= topic_partitions;
                let state = if is_added { ShareSnapshot::starting_at(Offset::ZERO) } else { initial };
                StoredPartition { state, timers: Vec::new(), token, sequence: 0, topic_partitions }
            }
        };
        let (state, timers) = (stored.state.clone(), stored.timers.clone());
        let reply = if is_upgraded && !timers.is_empty() {
            ShareReply::Loaded(Box::new(LoadedState {
                token,
                state,
                timers,
                spans_nodes: spans_nodes(group),
            }))
        } else {
            stored_reply(group, token, Some(state))
        };
        let mut records = group.unwrap_or(&ShareGroup::default()).replace(partition, Some(stored));
        records.extend(self.remember_share(name, begins_at_start, topic.map(|it| &it.name), catalog));
        Ok((reply, records))
    }

    /// Storing a state would undo a deletion or a reset that is about to be confirmed.
    fn check_not_being_replaced(&self, name: &Name, partition: PartitionId) -> Result<(), QueueError> {
        let Some(group) = self.shares.by_name.get(name).filter(|it| it.is_being_replaced(partition)) else {
            return Ok(());
        };
        let is_deferred =
            |it: &Record| matches!(it, Record::Share { record, .. } if group.is_deferred(record));
        if self.out.journal.unapplied_of(name).any(is_deferred) { Err(QueueError::Loading) } else { Ok(()) }
    }

    /// The numbers of `lost` jobs replace those of their partitions.
    fn alter_share_offsets(
        &mut self,
        name: &Name,
        offsets: &[(PartitionId, Offset)],
        lost: &SortedMap<PartitionId, u64>,
        &ShareMetadata { catalog, generation, .. }: &ShareMetadata<'_>,
    ) -> Outcome {
        self.check_share_capacity(name, offsets.len())?;
        // The last offset of a partition counts.
        let offsets = SortedMap::from_iter(offsets.iter().copied());
        let unknown = if self.may_lack_topics { QueueError::Loading } else { QueueError::UnknownPartition };
        let (mut records, mut tokens) = (Vec::new(), Vec::new());
        for (partition, offset) in offsets {
            self.check_not_being_replaced(name, partition)?;
            let topic = catalog.visible_topic_of(partition).ok_or(unknown)?;
            let topic_partitions =
                partitions_at_first_use(self.shares.by_name.get(name), topic).unwrap_or(topic.partitions);
            if offset < Offset::ZERO {
                return Err(QueueError::InvalidRequest);
            }
            // With the generation, a leader notices if the offsets before this one are lost and used again.
            let generation = generation(partition).or((offset == Offset::ZERO).then_some(0));
            // A seek to deleted records loses nothing, and does not acknowledge what was lost before.
            let start = catalog.log_start_for_groups(partition);
            let mut state =
                ShareSnapshot::after_seek(offset.max(start.offset), generation.ok_or(QueueError::Loading)?);
            let before = self.shares.by_name.get(name).and_then(|group| group.partitions.get(&partition));
            let is_back = before.is_some_and(|before| offset < before.state.start());
            check_compaction(self.shares.by_name.get(name), topic, is_back, catalog)?;
            let added =
                (partition.index.0 >= topic_partitions).then(|| StoredPartition::added(topic_partitions));
            let own = before.or(added.as_ref()).map_or(0, |before| before.lost(start));
            state.expired = lost.get(&partition).copied().unwrap_or(own);
            let token = self.ids.next_random();
            let stored = StoredPartition { state, timers: Vec::new(), token, sequence: 0, topic_partitions };
            let none = ShareGroup::default();
            records.extend(self.shares.by_name.get(name).unwrap_or(&none).replace(partition, Some(stored)));
            tokens.push((partition, token));
        }
        if !tokens.is_empty() {
            let topics = tokens.iter().filter_map(|&(id, _)| catalog.topic_of(id)).map(|topic| &topic.name);
            records.extend(self.remember_share(name, false, topics, catalog));
            self.shares.beginning.extend(tokens.iter().map(|(id, _)| (name.clone(), id.topic)));
            self.begin_resets(name, tokens);
        }
        Ok((DONE, records))
    }

    /// Makes the states with these tokens take effect once they are committed.
    fn begin_resets(&mut self, name: &Name, tokens: Vec<(PartitionId, u64)>) {
        self.shares.update(name, |group| {
            for (partition, token) in tokens {
                group.deleting.remove(&partition);
                group.resetting.insert(partition, token);
            }
        });
    }

    /// Checks that there is memory for more partitions, and that the group could still be deleted with one batch.
    fn check_share_capacity(&self, name: &Name, added: usize) -> Result<(), QueueError> {
        let (partitions, bytes) = (
            self.shares.by_name.get(name).map_or(0, |group| group.partitions.len()),
            ENTRY_BYTES + name.len(),
        );
        let fits = added * bytes <= self.free_bytes && (partitions + added) * bytes <= GROUP_BYTES_MAX;
        if fits { Ok(()) } else { Err(QueueError::Full) }
    }

    fn share_heartbeat(
        &mut self,
        now: Now,
        name: &Name,
        beat: QueueHeartbeat,
        metadata: &ShareMetadata<'_>,
    ) -> Result<QueueGroupResponse, QueueError> {
        let timer = Timer::ShareSession { group: name.clone(), member: beat.member.as_str().into() };
        if beat.epoch == LEAVING_EPOCH {
            self.out.timers.clear(timer);
            self.shares.update(name, |group| group.members.remove(&beat.member))?;
            return Ok(QueueGroupResponse::Member {
                epoch: LEAVING_EPOCH,
                heartbeat_ms: 0,
                assignment: None,
            });
        }
        if beat.topics.is_some() && heartbeat_bytes(&beat) > self.free_bytes {
            return Err(QueueError::Full);
        }
        let settings = metadata.catalog.share_settings(name);
        let live_until = now.mono + 2 * settings.heartbeat_interval;
        let (epoch, assignment) = self.shares.update(name, |group| {
            group.members.heartbeat(now.mono, live_until, beat, (metadata, &group.backlogs))
        })?;
        self.out.timers.set(timer, now.mono + settings.session_timeout);
        Ok(QueueGroupResponse::Member {
            epoch,
            heartbeat_ms: settings.heartbeat_interval.as_millis() as u32,
            assignment,
        })
    }

    /// Empties a group whose members have all missed a heartbeat. They would keep it from getting offsets until their sessions expire.
    fn expire_silent_members(&mut self, now: Now, name: &Name) {
        let members = self.shares.by_name.get(name).and_then(|group| group.members.all_silent(now.mono));
        for member in members.into_iter().flatten() {
            self.out
                .timers
                .clear(Timer::ShareSession { group: name.clone(), member: member.as_str().into() });
            self.expire_share_member(name, &member);
        }
    }

    /// Removes a member, and has its records released.
    pub(super) fn expire_share_member(&mut self, name: &Name, member: &str) {
        let partitions = self.shares.update(name, |group| {
            let mut assigned =
                group.members.remove(member).expect("a member's timer is cleared when it leaves");
            assigned.retain(|partition| group.partitions.contains_key(partition));
            assigned
        });
        let release =
            LeaderOperation::Acknowledge { member: member.to_owned(), ranges: Vec::new(), is_last: true };
        self.shares.reminders.extend(partitions.into_iter().map(|id| (name.clone(), id, release.clone())));
    }

    /// Handles a consumer group's request that names a share group. Returns any other request.
    pub(super) fn intercept_for_share_group(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: Request,
    ) -> Option<Request> {
        let Some((name, group)) = request.group().and_then(|name| self.shares.by_name.get_key_value(name))
        else {
            return Some(request);
        };
        let error = match request {
            Request::Delete(_) if group.members.count() == 0 => {
                let partitions =
                    group.partitions.keys().flat_map(|&partition| group.replace(partition, None));
                let (name, records) = (name.clone(), partitions.chain([ShareRecord::Group(None)]).collect());
                self.write_share(now, &name, records, AppendAction::Delete(ticket));
                return None;
            }
            Request::Delete(_) => GroupError::NotEmpty,
            Request::Join(_) => GroupError::InconsistentProtocol,
            Request::Commit(_) | Request::CommitInTransaction(..) | Request::ConsumerHeartbeat(_) => {
                GroupError::OtherProtocol
            }
            _ => return Some(request),
        };
        self.respond(ticket, request.refuse(error));
        None
    }

    /// Deletes the state of deleted topics in all share groups.
    pub(super) fn forget_share_topics(&mut self, now: Now, topics: &[TopicId]) {
        let groups = self.shares.by_name.iter().map(|(name, group)| (name.clone(), group.tombstones(topics)));
        for (name, mut records) in groups.filter(|(_, records)| !records.is_empty()).collect::<Vec<_>>() {
            // A group that has not run since release 0.3.0 does not know the names, and their next topics must not be skipped.
            let stored = self.shares.by_name[&name].stored.clone().unwrap_or_default();
            records.push(ShareRecord::Group(Some(StoredGroup { begins_at_start: true, ..stored })));
            self.write_share(now, &name, records, AppendAction::Nothing);
        }
    }

    fn write_share(&mut self, now: Now, name: &Name, records: Vec<ShareRecord>, then: AppendAction) {
        for record in &records {
            if let &ShareRecord::Partition(partition, None) = record {
                // If the append fails, the state must still be there for the next attempt to delete it.
                self.shares.update(name, |group| group.deleting.insert(partition));
            } else if !self.shares.by_name.get(name).is_some_and(|group| group.is_deferred(record)) {
                self.shares.apply(name, record.clone());
            }
            if let ShareRecord::Partition(partition, Some(_)) = record
                && let Some(base) =
                    self.shares.by_name.get_mut(name).and_then(|it| it.bases.get_mut(partition))
            {
                base.is_committed = false;
            }
        }
        self.schedule_reminders(now);
        self.write(
            now,
            records.into_iter().map(|record| Record::Share { group: name.clone(), record }).collect(),
            then,
        );
    }

    pub(super) fn schedule_reminders(&mut self, now: Now) {
        if !self.shares.with_dead_letters.is_empty() || !self.shares.beginning.is_empty() {
            self.out.timers.set_if_absent(Timer::Reminders, now.mono + REMINDER_INTERVAL);
        }
    }

    pub(super) fn remind_leaders(&mut self, now: Now) {
        let resume =
            |(name, partition): &(Name, PartitionId)| (name.clone(), *partition, LeaderOperation::Resume);
        self.shares.reminders.extend(self.shares.with_dead_letters.iter().map(resume));
        self.shares.remind_of_beginnings();
        self.schedule_reminders(now);
    }

    /// Returns a group and a partition, and what to ask of its leader.
    pub fn poll_reminder(&mut self) -> Option<(Name, PartitionId, LeaderOperation)> {
        self.shares.reminders.pop()
    }
}

/// Returns how many partitions a topic had when a group first used it. That is none if it has appeared since the group has known its name.
fn partitions_at_first_use(group: Option<&ShareGroup>, topic: &Topic) -> Option<u32> {
    let first = group?.partitions_of(topic.id).next().map(|(_, stored)| stored.topic_partitions);
    first.or(group?.knows(&topic.name).then_some(0))
}

/// Keeps a queue from beginning or going back in a compacted topic. Its leaders count all compacted offsets ahead of it as lost jobs.
fn check_compaction(
    group: Option<&ShareGroup>,
    topic: &Topic,
    is_going_back: bool,
    catalog: &Catalog,
) -> Result<(), QueueError> {
    let is_refused =
        catalog.compacts_jobs(topic) && (is_going_back || partitions_at_first_use(group, topic).is_none());
    if is_refused { Err(QueueError::CompactedTopic) } else { Ok(()) }
}

fn stored_reply(group: Option<&ShareGroup>, token: u64, state: Option<ShareSnapshot>) -> ShareReply {
    ShareReply::Stored { token, state, spans_nodes: spans_nodes(group) }
}

fn spans_nodes(group: Option<&ShareGroup>) -> bool {
    group.is_some_and(|group| group.members.spanning_nodes > 0)
}
