//! The coordinator slot for one partition of `__consumer_offsets` on the shard that owns it: loads the partition from its start, then
//! serves its groups.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::groups::{
    Append, Coordinator, GroupError, GroupReply, Loading, Passed, Ticket, TopicChange,
};
use ringmain_queues::Key;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, ProduceOutcome};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{PartitionId, PartitionIndex};

use super::Groups;
use super::refusal;
use super::scheduling::GroupScheduler;
use crate::coordinator_runtime::{self, LoadStep, Log, Phase, RETRY_AFTER, SlotId, StateMachine};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::permissions::AclEvaluator;
use crate::host::requests::Waiting;

/// The number of records loaded between checks of the allowance.
const RECORDS_PER_CHECK: usize = 32;
/// The cost, in steps, of loading one record.
const RECORD_STEPS: usize = 3;
/// The cost, in steps, of restoring one group or member.
const GROUP_STEPS: usize = 5;
/// How long a batch waits for capacity in the log before it is rejected. Producers' batches wait equally long.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A node that takes over groups may learn of topics later than of their offsets, so it considers no topic deleted before this time has
/// passed.
const METADATA_CATCH_UP_TIME: Duration = Duration::from_secs(60);

/// A coordinator slot: a partition led by this shard, and the coordinator of its groups.
pub(super) type Slot = coordinator_runtime::Slot<GroupState>;

#[derive(Debug, Default)]
pub(super) struct GroupState {
    loading: Loading,
    /// The number of records of the current batch that have been applied.
    records: usize,
    /// The topic changes since loading began, which are passed to the coordinator when it starts.
    changes: Vec<TopicChange>,
    /// Set once all records are loaded. It serves requests after all groups have been restored into it.
    coordinator: Option<Box<Coordinator>>,
    /// Batches that the log had no capacity for, and those queued behind them.
    backlog: VecDeque<PendingAppend>,
    /// When to look for offsets of deleted topics.
    topics_checked_at: Option<Mono>,
}

#[derive(Debug)]
struct PendingAppend {
    append: Append,
    /// When the batch is rejected.
    until: Mono,
}

impl StateMachine for GroupState {
    const TOPIC: &str = OFFSETS_TOPIC;
    const SUBJECT: &str = "consumer groups";
    const CHUNK_BYTES: usize = 256 * 1024;
    const PENDING_READ: fn(SlotId) -> Waiting = Waiting::GroupsRead;
    type Context = GroupScheduler;

    fn has_budget(budget: &GroupScheduler) -> bool {
        budget.can_load()
    }

    fn apply(
        &mut self,
        budget: &mut GroupScheduler,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<bool, String> {
        let left = (header.records as usize).saturating_sub(self.records);
        budget.note_loading(1 + RECORD_STEPS * left.min(RECORDS_PER_CHECK));
        let taken = self.loading.handle_records(batch, self.records, RECORDS_PER_CHECK);
        let taken = taken.map_err(|error| error.to_string())?;
        self.records = taken.unwrap_or(0);
        Ok(taken.is_none())
    }
}

impl Slot {
    /// Closes the slot because another node or shard takes over. Returns the responses for all waiting requests.
    pub(super) fn give_up(self, now: Now) -> Vec<(Ticket, GroupReply)> {
        let serving = self.state.coordinator.filter(|_| matches!(self.phase, Phase::Serving));
        serving.map_or_else(Vec::new, |coordinator| coordinator.close(now))
    }

    /// Returns the coordinator, once loading is complete.
    pub(super) fn coordinator(&mut self) -> Option<&mut Coordinator> {
        self.state.coordinator.as_deref_mut().filter(|_| matches!(self.phase, Phase::Serving))
    }

    /// Returns a shared reference to the coordinator, or the reason why there is none.
    pub(super) fn serving(&self) -> Result<&Coordinator, GroupError> {
        match (&self.phase, &self.state.coordinator) {
            (Phase::Serving, Some(coordinator)) => Ok(coordinator),
            (Phase::Loading(_), _) => Err(GroupError::Loading),
            _ if self.is_damaged() => Err(GroupError::Damaged),
            _ => Err(GroupError::Unavailable),
        }
    }

    /// Handles the creation, deletion or growth of a topic.
    pub(super) fn handle_topic(&mut self, now: Now, change: &TopicChange) {
        if self.is_loading() {
            self.state.changes.push(change.clone());
        } else if let Some(coordinator) = self.coordinator() {
            coordinator.handle_topic(now, change.clone());
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.serving().map_or(0, Coordinator::held_bytes)
    }

    pub(super) fn groups(&self) -> usize {
        self.serving().map_or(0, Coordinator::groups)
    }

    /// Returns whether the coordinator has pending work.
    pub(super) fn has_work(&self) -> bool {
        self.serving().is_ok_and(Coordinator::has_work)
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        let timers = self.serving().ok().and_then(Coordinator::deadline);
        timers.into_iter().chain(self.resume).chain(self.state.topics_checked_at).min()
    }
}

impl Groups {
    /// Handles a completed segment read for a slot that is loading.
    pub(crate) fn handle_groups_read(&mut self, id: SlotId, result: Result<Found, Reason>) {
        self.touched.insert(id.partition);
        if let Some(slot) = self.slots.get(id) {
            slot.handle_read(result);
        }
    }
}

impl ShardHost {
    /// Drives the coordinator of a partition, or its loading.
    pub(super) fn poll_slot(&mut self, now: Now, index: PartitionIndex, effects: &mut Effects<Mail>) {
        let Some(topic) = self.state.catalog.by_name(OFFSETS_TOPIC) else { return };
        let id = PartitionId::new(topic.id, index);
        // The slot is removed from the map while the shard works on it.
        let Some(mut slot) = self.groups.slots.open.remove(&index) else { return };
        slot.resume = None;
        if !self.groups.is_closing {
            if slot.is_loading() {
                self.load(now, id, &mut slot, effects);
            }
            if matches!(slot.phase, Phase::Failed) {
                slot.state = GroupState::default();
            }
            self.state.delete_stale_offsets(now, &mut slot);
            if let Some(coordinator) = slot.coordinator() {
                let trusted = ringmain_shard::store::trusted_time(&self.state.store, now);
                coordinator.set_clock_ahead(Duration::from_millis(now.wall.get().abs_diff(trusted.get())));
                coordinator.handle_time(now);
            }
        }
        while self.append_groups(now, id, &mut slot) {}
        while let Some((ticket, response)) = slot.coordinator().and_then(Coordinator::poll_answer) {
            let Some((requester, wants_stable)) = self.groups.request_senders.remove(&ticket) else {
                continue;
            };
            self.groups.scheduler.note_response(&response);
            match response {
                GroupReply::FetchOffsets(Ok(offsets)) if wants_stable => {
                    self.respond_when_confirmed(now.mono, id, (requester, offsets));
                }
                response => self.respond_to_sender(requester, response),
            }
        }
        while let Some((group, partition, operation)) =
            slot.coordinator().and_then(Coordinator::poll_reminder)
        {
            self.data.queues.notify(Key { partition, group }, operation);
        }
        while let Some((group, partition)) = slot.coordinator().and_then(Coordinator::poll_end_lookup) {
            super::end_lookups::send(&mut self.data.queues, index, Key { partition, group });
        }
        self.groups.scheduler.note(index, &slot);
        self.groups.slots.open.insert(index, slot);
    }

    /// Continues loading a partition, and starts its coordinator after the last record.
    fn load(&mut self, now: Now, id: PartitionId, slot: &mut Slot, effects: &mut Effects<Mail>) {
        slot.apply(&mut self.groups.scheduler);
        let log = self.state.store.partition(id).ok_or(Reason::UnknownTopicOrPartition);
        let Some(step) = slot.next_step(now.mono, log) else { return };
        let mut log = Log { store: &mut self.state.store, requests: &mut self.requests, partition: id };
        match step {
            LoadStep::Done { is_empty } if is_empty || self.groups.scheduler.can_load() => {
                self.begin_serving(now, slot);
            }
            _ if !self.groups.scheduler.can_load() => slot.yield_now(now.mono),
            LoadStep::Read(from) if slot.read(&mut log, from, effects) => {
                slot.apply(&mut self.groups.scheduler);
                slot.yield_now(now.mono);
            }
            _ => {}
        }
    }

    /// Restores the loaded groups as far as the allowance permits, and starts the coordinator after the last one.
    fn begin_serving(&mut self, now: Now, slot: &mut Slot) {
        let coordinator = slot.state.coordinator.get_or_insert_with(|| {
            let seed = self.groups.next_seed();
            Box::new(Coordinator::new(now, self.groups.settings.clone(), seed))
        });
        let topics = AclEvaluator::new(&self.state.catalog, self.access.login_manager.logins.demand);
        while slot.state.loading.restore_next(now, coordinator, &topics) {
            self.groups.scheduler.note_loading(GROUP_STEPS);
            if !self.groups.scheduler.can_load() {
                return slot.yield_now(now.mono);
            }
        }
        let Passed { unknown, unreadable } = core::mem::take(&mut slot.state.loading).passed();
        let (index, changes) = (slot.id.partition, core::mem::take(&mut slot.state.changes));
        if unreadable > 0 {
            tracing::warn!(%index, unreadable, "records of {OFFSETS_TOPIC} cannot be read and are skipped");
        }
        coordinator.forget_deleted_topics(now, &self.groups.deletions);
        coordinator.check_losses();
        let grown = self.groups.recently_grown(now).filter(|change| !changes.contains(change));
        grown.for_each(|change| coordinator.handle_topic(now, change.clone()));
        changes.into_iter().for_each(|change| coordinator.handle_topic(now, change));
        let delay = if self.state.cluster.is_some() { METADATA_CATCH_UP_TIME } else { Duration::ZERO };
        slot.state.topics_checked_at = Some(now.mono + delay);
        if coordinator.groups() > 0 {
            tracing::debug!(%index, groups = coordinator.groups(), unknown, "consumer groups are loaded");
        }
        slot.phase = Phase::Serving;
    }

    /// Appends as many batches as the log has capacity for. Returns whether any has failed, which may have produced further work.
    fn append_groups(&mut self, now: Now, id: PartitionId, slot: &mut Slot) -> bool {
        let is_serving = matches!(slot.phase, Phase::Serving);
        let Some(coordinator) = slot.state.coordinator.as_mut().filter(|_| is_serving) else { return false };
        let is_stuck = self.state.reject_if_replica_disks_full(id).is_some();
        let mut log = Log { store: &mut self.state.store, requests: &mut self.requests, partition: id };
        while let Some(append) = coordinator.poll_append() {
            slot.state.backlog.push_back(PendingAppend { append, until: now.mono + TIMEOUT });
        }
        let mut has_failed = false;
        while let Some(PendingAppend { append, until }) = slot.state.backlog.front() {
            let outcome = if is_stuck {
                ProduceOutcome::Refused(Reason::DiskFull)
            } else {
                log.append(&append.batch, append.enrolled, Waiting::GroupsAppend(slot.id, append.number))
            };
            match outcome {
                ProduceOutcome::Waiting => {}
                ProduceOutcome::Duplicate(_) => unreachable!("coordinators are no idempotent producers"),
                ProduceOutcome::Refused(Reason::OverBudget) if *until > now.mono => {
                    slot.resume = Some(now.mono + RETRY_AFTER);
                    break;
                }
                ProduceOutcome::Refused(Reason::DiskFull) => {
                    coordinator.handle_disk_full(now, append.number);
                    has_failed = true;
                }
                ProduceOutcome::Refused(code) => {
                    coordinator.handle_appended(now, append.number, Err(refusal(code)));
                    has_failed = true;
                }
            }
            slot.state.backlog.pop_front();
        }
        has_failed
    }
}

impl ShardState {
    /// Deletes offsets of unknown topics, once that check is due. A topic may have been deleted without its offsets' tombstones being
    /// logged.
    fn delete_stale_offsets(&self, now: Now, slot: &mut Slot) {
        if slot.state.topics_checked_at.take_if(|at| *at <= now.mono).is_none() {
            return;
        }
        if self.may_lack_topics() {
            slot.state.topics_checked_at = Some(now.mono + METADATA_CATCH_UP_TIME);
        } else if let Some(coordinator) = slot.coordinator() {
            coordinator.forget_unknown_topics(now);
        }
    }
}
