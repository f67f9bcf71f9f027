//! Coordinators on their shards: who asks them, where their partitions are, and what carries on in between.
//!
//! A client's shard finds the partition of `__consumer_offsets` that keeps a group, asks the shard that owns it, and answers
//! its client when all answers are there. The owner has a [`Seat`] for each such partition: it reads the partition from its
//! start, then its coordinator serves.

mod ask;
pub(crate) mod audit;
mod certainty;
mod elsewhere;
mod list;
mod pieces;
mod post;
mod seat;
mod several;
mod topic;

use std::collections::{BTreeMap, BTreeSet};

use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, MemoryOwner};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::Marker;
use ringmain_wire::ids::{PartitionIndex, ShardId, TimestampMs, TopicId};

use self::ask::TopicCreation;
use self::certainty::Told;
pub(crate) use self::elsewhere::WaitingForGroup;
use self::list::Lists;
use self::pieces::Pieces;
use self::seat::Seat;
pub(crate) use self::seat::SeatId;
use ringmain_coordinators::groups::member_ids::{MemberIds, SEED_STEP};
use ringmain_coordinators::groups::{Allowance, AppendNumber, Coordinator, GroupError, Ticket, TopicChange};
use ringmain_metadata::catalog::Change;
use ringmain_metadata::coordinator_settings::GroupSettings;

use crate::cluster::certainty::Uncertain;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::post::Post;
use crate::native;
use crate::peer::Peer;

pub(crate) use self::ask::{GroupGather, Original};
pub use self::post::GroupPost;

/// Memory that the groups of one shard may take, in bytes. At the limit members, groups and offsets are refused that are
/// new.
const GROUPS_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Topics of which it is remembered when they were deleted last.
const DELETIONS_MAX: usize = 1_000;
/// Topics of one name that are remembered as deleted.
const NAMESAKES_MAX: usize = 16;

/// Groups have another coordinator by then if they lose theirs.
const TAKEN_OVER_WITHIN_MS: i64 = 60_000;

/// Who asked a coordinator of this shard.
#[derive(Clone, Copy, Debug)]
enum Asker {
    /// A shard of this node, for that place in a request of its own.
    Shard { shard: ShardId, request: RequestNumber, place: u32 },
    /// One of another node, for a client that expects its answer in this form.
    Node { peer: Peer, request: u64, form: native::Form },
    /// Whoever has had a marker written, under that number.
    Marker(u64),
}

/// The groups' side of one shard.
#[derive(Debug)]
pub(crate) struct Groups {
    settings: GroupSettings,
    seed: u64,
    seats: BTreeMap<PartitionIndex, Seat>,
    /// Seats that may have something to do.
    touched: BTreeSet<PartitionIndex>,
    /// When a coordinator wants to be told the time.
    deadline: Option<Mono>,
    /// With whether they want offsets to go on from.
    askers: BTreeMap<Ticket, (Asker, bool)>,
    uncertain: Uncertain<Told>,
    tickets: u64,
    post: Post<GroupPost>,
    lists: Lists,
    /// What waits for its part of a turn.
    pieces: Pieces,
    /// What became of appends, and who waits for it.
    settled: Vec<(SeatId, AppendNumber, Result<(), Reason>)>,
    /// With the times at which they were decided, if that was not just now.
    topic_changes: Vec<(TopicChange, Option<TimestampMs>)>,
    /// Which topics of a name were deleted, and when the last one was: a coordinator that begins later may find what was committed for
    /// them.
    deletions: BTreeMap<String, (Vec<TopicId>, TimestampMs)>,
    /// Topics that have grown lately, and when: whoever coordinated then may not have written down where new partitions begin.
    growths: Vec<(TimestampMs, TopicChange)>,
    /// Partitions may have come, or be led by others than before.
    has_moved: bool,
    /// Seats whose partitions may have a marker that nobody will tell them of: they are read anew.
    outdated: BTreeSet<PartitionIndex>,
    seats_opened: u64,
    topic_creation: TopicCreation,
    is_closing: bool,
}

impl Groups {
    /// People may know of other topics than before.
    fn handle_permissions(&mut self) {
        let coordinators = self.seats.values_mut().filter_map(Seat::coordinator);
        coordinators.for_each(Coordinator::handle_permissions);
    }

    /// Ids of members follow from `seed`, which no other start may have.
    pub(crate) fn new(shards: u16, shard: ShardId, seed: u64) -> Self {
        Self {
            settings: GroupSettings::default(),
            seed: seed ^ u64::from(shard.get()) << 48,
            seats: BTreeMap::new(),
            touched: BTreeSet::new(),
            deadline: None,
            askers: BTreeMap::new(),
            uncertain: Uncertain::default(),
            tickets: 0,
            post: Post::new(shards),
            lists: Lists::default(),
            pieces: Pieces::default(),
            settled: Vec::new(),
            topic_changes: Vec::new(),
            deletions: BTreeMap::new(),
            growths: Vec::new(),
            has_moved: true,
            outdated: BTreeSet::new(),
            seats_opened: 0,
            topic_creation: TopicCreation::default(),
            is_closing: false,
        }
    }

    /// When it has something to do by itself.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        // What has come behind its part of a turn does not wait until something else happens.
        let has_news = self.has_moved
            || self.topic_creation.is_decided
            || !self.has_passed_all_on()
            || self.pieces.is_any_left();
        let news = has_news.then_some(Mono(0));
        let deadlines = [news, self.deadline, self.uncertain.deadline()];
        if self.is_closing { None } else { deadlines.into_iter().flatten().min() }
    }

    /// How they are coordinated.
    pub(crate) fn settings(&self) -> &GroupSettings {
        &self.settings
    }

    /// Its memory.
    pub(crate) fn memory(&self) -> MemoryOwner {
        let bytes = self.seats.values().map(Seat::held_bytes).sum();
        MemoryOwner { name: "groups", bytes, bytes_max: Some(GROUPS_BYTES_MAX) }
    }

    /// Groups that have their coordinators here.
    pub(crate) fn count(&self) -> usize {
        self.seats.values().map(Seat::groups).sum()
    }

    /// Something that a coordinator has appended is durable, or cannot be.
    pub(crate) fn note_appended(
        &mut self,
        seat: SeatId,
        number: AppendNumber,
        result: Result<Appended, Reason>,
    ) {
        self.settled.push((seat, number, result.map(drop)));
    }

    /// The topic that groups are kept in is needed, if it is not there yet.
    pub(crate) fn want_topic(&mut self) {
        self.topic_creation.is_wanted = true;
    }

    /// Whether that is about to happen.
    pub(crate) fn is_topic_wanted(&self) -> bool {
        self.topic_creation.is_wanted || self.topic_creation.is_asked
    }

    /// Partitions have come, or are led by others than before.
    pub(crate) fn note_moved(&mut self) {
        self.has_moved = true;
    }

    /// A marker may be in the log although the groups of that partition have not heard of it. A coordinator sends its own until they have;
    /// an operator's second one finds nothing open, and is not written.
    pub(crate) fn note_missed(&mut self, partition: PartitionIndex, marker: &Marker) {
        if marker.position().is_none() {
            self.outdated.insert(partition);
            self.has_moved = true;
        }
    }

    /// Keeps a change in mind for coordinators that begin later.
    fn remember(&mut self, now: Now, change: &TopicChange, at: TimestampMs) {
        match change {
            TopicChange::Created { .. } => {}
            TopicChange::Deleted { topic: deleted, id, .. } => {
                self.growths.retain(|(_, change)| match change {
                    TopicChange::Grown { topic, .. } => topic != deleted,
                    _ => true,
                });
                self.note_deleted(deleted, *id, at);
            }
            TopicChange::Grown { .. } => {
                self.growths.retain(|&(at, _)| is_late(now, at));
                self.growths.push((at, change.clone()));
            }
        }
    }

    /// Topics that have grown lately.
    fn grown_lately(&self, now: Now) -> impl Iterator<Item = &TopicChange> {
        self.growths.iter().filter(move |&&(at, _)| is_late(now, at)).map(|(_, change)| change)
    }

    fn note_deleted(&mut self, topic: &str, id: Option<TopicId>, at: TimestampMs) {
        let (ids, last) = self.deletions.entry(topic.to_owned()).or_default();
        ids.extend(id);
        if ids.len() > NAMESAKES_MAX {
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

    /// The seat of that name, if it has not been given up since.
    fn seat(&mut self, id: SeatId) -> Option<&mut Seat> {
        self.seats.get_mut(&id.partition).filter(|seat| seat.id() == id)
    }

    /// The next seed for ids of members.
    fn draw_seed(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(SEED_STEP);
        self.seed
    }

    /// An id for a member that has none and is to have one before it is known.
    fn draw_member_id(&mut self, client: &str) -> String {
        MemberIds::new(self.draw_seed()).make(client).to_string()
    }

    /// Whether coordinators have been told all that has happened.
    fn has_passed_all_on(&self) -> bool {
        self.settled.is_empty() && self.topic_changes.is_empty()
    }

    fn is_idle(&self, now: Mono) -> bool {
        self.touched.is_empty()
            && self.has_passed_all_on()
            && self.deadline.is_none_or(|deadline| deadline > now)
    }
}

/// Whether a coordinator that begins now may be the first to hear of what happened then.
fn is_late(now: Now, at: TimestampMs) -> bool {
    at.get() > now.wall.get().saturating_sub(TAKEN_OVER_WITHIN_MS)
}

/// What clients are told when the log does not take something.
fn refusal(code: Reason) -> GroupError {
    match code {
        Reason::MessageTooLarge => GroupError::TooLarge,
        Reason::UnknownTopicOrPartition | Reason::NotLeader => GroupError::NotCoordinator,
        Reason::ProducerFenced => GroupError::FencedProducer,
        _ => GroupError::Unavailable,
    }
}

impl ShardHost {
    /// How groups are coordinated from now on.
    pub fn set_group_settings(&mut self, settings: GroupSettings) {
        self.groups.settings = settings;
    }

    /// An id for a member of the consumer protocol that leaves it to the broker.
    pub(crate) fn draw_member_id(&mut self, client: &str) -> String {
        self.groups.draw_member_id(client)
    }

    /// Topics are about to change: coordinators hear of what concerns committed offsets. That was decided `at` some time, if not now; at 0
    /// if nobody has written down when, as earlier versions did not.
    pub(crate) fn tell_groups(&mut self, change: &Change, at: Option<TimestampMs>) {
        let change = match change {
            Change::DeleteTopic { id } => {
                let at = at.filter(|at| at.get() > 0);
                self.state.catalog.by_id(*id).map(|topic| TopicChange::Deleted {
                    topic: topic.name.clone(),
                    id: Some(*id),
                    at,
                })
            }
            Change::AddPartitions { id, partitions } => self.state.catalog.by_id(*id).map(|topic| {
                let partitions = topic.partitions..*partitions;
                TopicChange::Grown { topic: topic.name.clone(), id: *id, partitions }
            }),
            Change::CreateTopic { name, .. } => {
                self.groups.has_moved = true;
                self.transactions.note_moved();
                Some(TopicChange::Created { topic: name.clone() })
            }
            Change::AlterAcls(_) => {
                self.groups.handle_permissions();
                None
            }
            Change::SetUser { name, user, .. } => {
                if self.state.catalog.users().get(name).is_some_and(|known| known.is_super) != user.is_super {
                    self.groups.handle_permissions();
                }
                None
            }
            _ => None,
        };
        self.groups.topic_changes.extend(change.map(|change| (change, at)));
    }

    /// Lets coordinators go on. What they append leaves with the log group of this turn.
    pub(crate) fn poll_groups(&mut self, now: Now, effects: &mut Effects<Mail>) {
        if !self.life.is_serving() && !self.groups.is_closing {
            self.dismiss_groups(now, effects);
        }
        self.take_seats(now);
        self.poll_offsets_topic(now, effects);
        self.answer_who_waits(now, effects);
        // Whoever stops leaves nothing for another turn.
        let steps = if self.groups.is_closing { usize::MAX } else { self.clients.turns.steps() };
        let (mut left, mut left_for_answers) = (Allowance::new(steps), Allowance::new(steps));
        loop {
            while !self.groups.is_idle(now.mono) {
                self.pass_on(now);
                let touched = core::mem::take(&mut self.groups.touched);
                for partition in touched {
                    self.poll_seat(now, partition, effects);
                }
                // Whoever stops does nothing more in time: what is due then would stay so.
                let seats = self.groups.seats.values().filter(|_| !self.groups.is_closing);
                self.groups.deadline = seats.filter_map(Seat::deadline).min();
            }
            let has_gone_on = self.go_on_with_answers(now, &mut left_for_answers, effects);
            if !has_gone_on && !self.work_for_groups(now, &mut left) {
                break;
            }
        }
        self.poll_uncertain_offsets(now.mono);
        self.poll_group_post(effects);
    }

    /// Tells coordinators what has happened.
    fn pass_on(&mut self, now: Now) {
        for (seat, number, result) in core::mem::take(&mut self.groups.settled) {
            if let Some(coordinator) = self.groups.seat(seat).and_then(Seat::coordinator) {
                match result {
                    // The disk is full: it is stored once there is room.
                    Err(Reason::TimedOut) => coordinator.handle_timed_out(now, number),
                    result => coordinator.handle_appended(now, number, result.map_err(refusal)),
                }
                self.groups.touched.insert(seat.partition);
            }
        }
        for (change, at) in core::mem::take(&mut self.groups.topic_changes) {
            self.groups.remember(now, &change, at.unwrap_or(now.wall));
            for (&partition, seat) in &mut self.groups.seats {
                seat.handle_topic(now, &change);
                self.groups.touched.insert(partition);
            }
        }
        let due = |seat: &Seat| seat.deadline().is_some_and(|deadline| deadline <= now.mono);
        let due = self.groups.seats.iter().filter(|(_, seat)| due(seat)).map(|(&partition, _)| partition);
        let due: Vec<PartitionIndex> = due.collect();
        self.groups.touched.extend(due);
    }
}

#[cfg(test)]
mod tests;
