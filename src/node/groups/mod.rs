//! Hosts group coordinators on a shard: routes requests to them, tracks their partitions and drives their background work.
//!
//! A client's shard finds the partition of `__consumer_offsets` that stores a group, sends a request to the shard that owns it, and
//! responds to the client once all responses have arrived. The owner has a `Slot` for each such partition: it loads the partition from
//! its start, and then its coordinator serves requests.

pub(crate) mod audit;
mod confirmed_offsets;
mod dispatch;
mod end_lookups;
mod forwarding;
mod list;
mod messages;
mod multi_group;
mod scheduling;
mod share;
mod slot;
mod topic;

use std::collections::BTreeMap;

pub(crate) use self::dispatch::submit_for_mirror;
pub(crate) use self::end_lookups::handle_end;
pub(crate) use self::share::submit_share_operation;
use ringmain_metadata::mirror::MirrorChange;
use ringmain_metadata::storage::StorageChange;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, MemoryOwner};
use ringmain_shard::time::earliest;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::Marker;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionIndex, ShardId, TimestampMs, TopicId};

use self::confirmed_offsets::HeldOffsets;
pub(crate) use self::forwarding::ForwardedGroupRequest;
use ringmain_coordinators::groups::member_ids::{MemberIds, SEED_STEP};
use ringmain_coordinators::groups::{Allowance, AppendNumber, Coordinator, GroupError, Ticket, TopicChange};
use ringmain_metadata::catalog::Record;
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_peer::Peer;
use ringmain_scheduling::outbox::Outbox;
use ringmain_wire::native::frame::NativeHeader;

use self::dispatch::TopicCreation;
use self::list::Lists;
use self::scheduling::GroupScheduler;
use self::slot::{GroupState, Slot};
use crate::cluster::leader_confirmation::AwaitingConfirmation;
use crate::coordinator_runtime::{SlotId, Slots};
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};

pub use self::dispatch::{GroupGather, OriginalRequest};
pub use self::messages::GroupPost;

/// The memory that the groups of one shard may use, in bytes. At the limit, new members, groups and offsets are rejected.
const GROUPS_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The maximum number of topic names whose last deletion is remembered.
const DELETIONS_MAX: usize = 1_000;
/// The maximum number of deleted topics that are remembered per name.
const DELETED_IDS_PER_NAME_MAX: usize = 16;

/// The time within which groups get a new coordinator after losing theirs.
const FAILOVER_TIME_MS: i64 = 60_000;

/// The sender of a request to a coordinator of this shard.
#[derive(Clone, Copy, Debug)]
enum RequestSender {
    /// A shard of this node, for the given position in one of its own requests.
    Shard { shard: ShardId, request: RequestNumber, position: u32 },
    /// A shard of another node, for a client that expects its response in this form.
    Node { peer: Peer, request: u64, header: NativeHeader },
    /// The writer of a transaction marker, which waits under this number.
    Marker(u64),
    /// A share group's request with this ticket.
    Queue(u64),
}

/// The consumer group state of one shard.
#[derive(Debug)]
pub struct Groups {
    settings: GroupSettings,
    seed: u64,
    slots: Slots<GroupState>,
    /// The coordinator slots that may have work to do.
    touched: SortedSet<PartitionIndex>,
    /// The earliest deadline of any coordinator.
    deadline: Option<Mono>,
    /// The sender of each open request, and whether it wants stable offsets to resume from.
    request_senders: SortedMap<Ticket, (RequestSender, bool)>,
    unconfirmed: AwaitingConfirmation<HeldOffsets>,
    tickets: u64,
    group_outbox: Outbox<GroupPost>,
    lists: Lists,
    /// Work that waits for its share of an iteration.
    scheduler: GroupScheduler,
    /// Append results that have not been passed to their coordinators yet.
    settled: Vec<(SlotId, AppendNumber, Result<(), Reason>)>,
    /// Topic changes to pass to the coordinators, each with the time of its decision unless that was just now.
    topic_changes: Vec<(TopicChange, Option<TimestampMs>)>,
    /// For each topic name: the ids of the deleted topics and the time of the last deletion. A coordinator that starts later may still find
    /// offsets for them.
    deletions: BTreeMap<String, (Vec<TopicId>, TimestampMs)>,
    /// Topics that have recently gained partitions, and when. The coordinator at that time may not have logged the start offsets of the new
    /// partitions.
    partition_increases: Vec<(TimestampMs, TopicChange)>,
    /// Slots whose partitions may contain a marker that will never be reported to them. They are reloaded.
    outdated: SortedSet<PartitionIndex>,
    topic_creation: TopicCreation,
    is_closing: bool,
}

impl Groups {
    /// Handles an ACL change, which may change the topics that users can see.
    fn handle_permissions(&mut self) {
        let coordinators = self.slots.open.values_mut().filter_map(Slot::coordinator);
        coordinators.for_each(Coordinator::handle_permissions);
    }

    /// Has the coordinators look for groups that have lost records.
    pub(crate) fn check_losses(&mut self) {
        self.tell_coordinators(Coordinator::check_losses);
    }

    fn tell_coordinators(&mut self, tell: impl Fn(&mut Coordinator)) {
        for (&index, slot) in &mut self.slots.open {
            if let Some(coordinator) = slot.coordinator() {
                tell(coordinator);
                self.touched.insert(index);
            }
        }
    }

    /// Creates the state of a shard. Member ids are derived from `seed`, which must be unique to this run.
    pub(crate) fn new(shards: u16, shard: ShardId, seed: u64) -> Self {
        Self {
            settings: GroupSettings::default(),
            seed: seed ^ u64::from(shard.get()) << 48,
            slots: Slots::new(),
            touched: SortedSet::new(),
            deadline: None,
            request_senders: SortedMap::new(),
            unconfirmed: AwaitingConfirmation::default(),
            tickets: 0,
            group_outbox: Outbox::new(shards),
            lists: Lists::default(),
            scheduler: GroupScheduler::default(),
            settled: Vec::new(),
            topic_changes: Vec::new(),
            deletions: BTreeMap::new(),
            partition_increases: Vec::new(),
            outdated: SortedSet::new(),
            topic_creation: TopicCreation::default(),
            is_closing: false,
        }
    }

    /// Returns whether a response waits for followers to confirm that this node still leads.
    pub(crate) fn awaits_confirmation(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Returns whether there may be messages for other shards.
    pub(crate) fn has_messages(&self) -> bool {
        self.group_outbox.is_dirty()
    }

    /// Returns when the groups next have work of their own to do.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        // Work that arrived after the groups' part of an iteration must not wait for another event.
        let has_news = self.slots.has_leadership_changed
            || self.topic_creation.is_decided
            || !self.has_delivered_all()
            || !self.touched.is_empty()
            || self.scheduler.has_pending_work();
        let news = has_news.then_some(Mono(0));
        if self.is_closing { None } else { earliest([news, self.deadline, self.unconfirmed.deadline()]) }
    }

    /// Returns the group settings.
    pub fn settings(&self) -> &GroupSettings {
        &self.settings
    }

    /// Returns the groups' memory usage.
    pub(crate) fn memory(&self) -> MemoryOwner {
        let bytes = self.slots.open.values().map(Slot::held_bytes).sum();
        MemoryOwner { name: "groups", bytes, bytes_max: Some(GROUPS_BYTES_MAX) }
    }

    /// Returns the number of groups coordinated on this shard.
    pub fn count(&self) -> usize {
        self.slots.open.values().map(Slot::groups).sum()
    }

    /// Records that a coordinator's append is durable or has failed.
    pub(crate) fn note_appended(
        &mut self,
        slot: SlotId,
        number: AppendNumber,
        result: Result<Appended, Reason>,
    ) {
        self.settled.push((slot, number, result.map(drop)));
    }

    /// Requests the creation of the offsets topic, if it does not exist yet.
    pub fn request_topic(&mut self) {
        self.slots.is_topic_wanted = true;
    }

    /// Returns whether the offsets topic is about to be created.
    pub fn is_topic_wanted(&self) -> bool {
        self.slots.is_topic_wanted || self.slots.is_creating_topic
    }

    /// Has the partitions loaded again that could not be read.
    pub(crate) const fn retry_failed(&mut self) {
        self.slots.retry_failed();
    }

    /// Records that partitions have been created or have changed leaders.
    pub fn note_moved(&mut self) {
        self.slots.has_leadership_changed = true;
    }

    /// Handles a marker that may be in the log without the partition's groups knowing of it. A transaction coordinator resends its markers
    /// until they do. An operator's second marker would find no open transaction and would not be written, so the partition is reloaded.
    pub(crate) fn note_missed_marker(&mut self, partition: PartitionIndex, marker: &Marker) {
        if marker.position().is_none() {
            self.outdated.insert(partition);
            self.slots.has_leadership_changed = true;
        }
    }

    /// Remembers a topic change for coordinators that start later.
    fn remember(&mut self, now: Now, change: &TopicChange, at: TimestampMs) {
        match change {
            TopicChange::Created { .. } => {}
            TopicChange::Deleted { topic: deleted, id, .. } => {
                self.partition_increases.retain(|(_, change)| match change {
                    TopicChange::Grown { topic, .. } => topic != deleted,
                    _ => true,
                });
                self.note_deleted(deleted, *id, at);
            }
            TopicChange::Grown { .. } => {
                self.partition_increases.retain(|&(at, _)| is_late(now, at));
                self.partition_increases.push((at, change.clone()));
            }
        }
    }

    /// Returns the topics that have recently gained partitions.
    fn recently_grown(&self, now: Now) -> impl Iterator<Item = &TopicChange> {
        self.partition_increases.iter().filter(move |&&(at, _)| is_late(now, at)).map(|(_, change)| change)
    }

    fn note_deleted(&mut self, topic: &str, id: Option<TopicId>, at: TimestampMs) {
        let (ids, last) = self.deletions.entry(topic.to_owned()).or_default();
        ids.extend(id);
        if ids.len() > DELETED_IDS_PER_NAME_MAX {
            ids.remove(0);
        }
        *last = at;
        if self.deletions.len() > DELETIONS_MAX
            && let Some(oldest) = self.deletions.iter().min_by_key(|(_, (_, at))| *at)
        {
            let oldest = oldest.0.clone();
            self.deletions.remove(&oldest);
        }
    }

    /// Returns the next seed for member ids.
    fn next_seed(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(SEED_STEP);
        self.seed
    }

    /// Generates an id for a member that needs one before it reaches its coordinator.
    fn generate_member_id(&mut self, client: &str) -> String {
        MemberIds::new(self.next_seed()).make(client).to_string()
    }

    /// Returns whether all append results and topic changes have been passed to the coordinators.
    fn has_delivered_all(&self) -> bool {
        self.settled.is_empty() && self.topic_changes.is_empty()
    }

    fn is_idle(&self, now: Mono) -> bool {
        self.touched.is_empty()
            && self.has_delivered_all()
            && self.deadline.is_none_or(|deadline| deadline > now)
    }
}

/// Returns whether a coordinator that starts now may be the first to learn of an event at time `at`.
fn is_late(now: Now, at: TimestampMs) -> bool {
    at.get() > now.wall.get().saturating_sub(FAILOVER_TIME_MS)
}

/// Returns the error for clients when an append to the log fails.
fn refusal(code: Reason) -> GroupError {
    match code {
        Reason::MessageTooLarge => GroupError::TooLarge,
        Reason::UnknownTopicOrPartition | Reason::NotLeader => GroupError::NotCoordinator,
        Reason::ProducerFenced => GroupError::FencedProducer,
        _ => GroupError::Unavailable,
    }
}

impl ShardHost {
    /// Sets the group settings to use from now on.
    pub fn set_group_settings(&mut self, settings: GroupSettings) {
        self.groups.settings = settings;
    }

    /// Generates an id for a consumer protocol member that leaves the choice to the broker.
    pub fn generate_member_id(&mut self, client: &str) -> String {
        self.groups.generate_member_id(client)
    }

    /// Notifies the coordinators of a metadata change that is about to be applied, if it affects committed offsets. `at` is the time of the
    /// decision: `None` for now, and 0 if it was not logged, as in earlier versions.
    pub(crate) fn notify_groups(&mut self, change: &Record, at: Option<TimestampMs>) {
        for (topic, id) in self.state.catalog.displaced_offsets(change) {
            let deleted = TopicChange::Deleted { topic, id: Some(id), at: at.filter(|at| at.get() > 0) };
            self.groups.topic_changes.push((deleted, at));
        }
        // A topic that is undeleted or promoted gets its log starts back.
        let may_overtake = matches!(
            change,
            Record::Storage(StorageChange::Reveal { .. } | StorageChange::Mirror(_)) | Record::Mirror(_)
        );
        // From then on, this cluster reports the losses that its queues have had at the source.
        let ends_copy = matches!(change, Record::Storage(StorageChange::Mirror(it))
            if matches!(**it, MirrorChange::Promote(..) | MirrorChange::Delete(_)));
        if matches!(change, Record::LogStarts(_))
            || ends_copy
            || may_overtake && self.state.catalog.has_log_starts()
        {
            self.groups.check_losses();
        }
        if let Record::Redriven(partitions) = change {
            self.groups.tell_coordinators(|coordinator| coordinator.handle_redrive(partitions));
        }
        if change.may_change_mirrored_rights() {
            self.groups.handle_permissions();
        }
        let grown = |(id, total): (TopicId, u32)| {
            let topic = self.state.catalog.by_id(id)?;
            Some(TopicChange::Grown { topic: topic.name.clone(), id, partitions: topic.partitions..total })
        };
        let change = match change {
            Record::Storage(StorageChange::Reveal { id, name }) => {
                // If the name was used in between, later coordinators would take the topic's new offsets for stale ones.
                self.groups
                    .deletions
                    .entry(name.clone())
                    .and_modify(|(ids, _)| ids.retain(|other| other != id));
                self.groups.slots.has_leadership_changed = true;
                self.transactions.note_moved();
                Some(TopicChange::Created { topic: name.clone() })
            }
            Record::Storage(StorageChange::Trash { .. }) => {
                // Members lose the topic as if they were no longer permitted to see it, and keep their offsets.
                self.groups.handle_permissions();
                None
            }
            Record::AddPartitions { id, partitions } => grown((*id, *partitions)),
            Record::AddAssignedPartitions { topic, assignment } => {
                self.state.catalog.grown_by(topic, assignment).and_then(grown)
            }
            Record::AlterAcls(_) | Record::DeleteUser(_) => {
                self.groups.handle_permissions();
                None
            }
            Record::SetUser { name, user, .. } => {
                // Whether a super user has a password decides what a token of that name may see.
                if user.is_super || self.state.catalog.users().get(name).is_some_and(|known| known.is_super) {
                    self.groups.handle_permissions();
                }
                None
            }
            _ => change.created_name().map(|name| {
                self.groups.slots.has_leadership_changed = true;
                self.transactions.note_moved();
                TopicChange::Created { topic: name.to_owned() }
            }),
        };
        self.groups.topic_changes.extend(change.map(|change| (change, at)));
    }

    /// Drives the coordinators. Their appends are written with this iteration's commit group.
    pub(crate) fn poll_groups(&mut self, now: Now, effects: &mut Effects<Mail>) {
        if !self.life.is_serving() && !self.groups.is_closing {
            self.shut_down_groups(now, effects);
        }
        self.reconcile_slots(now);
        self.poll_offsets_topic(now, effects);
        self.handle_queued_group_requests(now, effects);
        // During shutdown, leave no work for another iteration.
        let steps = if self.groups.is_closing { usize::MAX } else { self.clients.turns.steps() };
        let (mut left, mut left_for_responses) = (Allowance::new(steps), Allowance::new(steps));
        loop {
            while !self.groups.is_idle(now.mono) {
                self.deliver_to_coordinators(now);
                let touched = core::mem::take(&mut self.groups.touched);
                for partition in touched {
                    self.poll_slot(now, partition, effects);
                }
                // Timers are not handled during shutdown, so an expired one would stay due forever.
                let slots = self.groups.slots.open.values().filter(|_| !self.groups.is_closing);
                self.groups.deadline = slots.filter_map(Slot::deadline).min();
            }
            let has_progressed = self.continue_group_gathers(now, &mut left_for_responses, effects);
            if !has_progressed && !self.poll_busy_coordinator(now, &mut left) {
                break;
            }
        }
        self.poll_held_offsets(now.mono);
        self.groups.poll_group_outbox(effects);
    }

    /// Passes append results and topic changes to the coordinators.
    fn deliver_to_coordinators(&mut self, now: Now) {
        for (slot, number, result) in core::mem::take(&mut self.groups.settled) {
            if let Some(coordinator) = self.groups.slots.get(slot).and_then(Slot::coordinator) {
                match result {
                    // The disk is full: the batch will be stored once there is free space.
                    Err(Reason::TimedOut) => coordinator.handle_timed_out(now, number),
                    result => coordinator.handle_appended(now, number, result.map_err(refusal)),
                }
                self.groups.touched.insert(slot.partition);
            }
        }
        for (change, at) in core::mem::take(&mut self.groups.topic_changes) {
            // Later coordinators find the offsets of a topic that has only lost its name by its id.
            if !matches!(change, TopicChange::Deleted { id: Some(id), .. } if self.state.catalog.by_id(id).is_some())
            {
                self.groups.remember(now, &change, at.unwrap_or(now.wall));
            }
            for (&partition, slot) in &mut self.groups.slots.open {
                slot.handle_topic(now, &change);
                self.groups.touched.insert(partition);
            }
        }
        let due = |slot: &Slot| slot.deadline().is_some_and(|deadline| deadline <= now.mono);
        let due = self.groups.slots.open.values().filter(|slot| due(slot));
        self.groups.touched.extend(due.map(|slot| slot.id.partition));
    }
}

#[cfg(test)]
mod tests;
