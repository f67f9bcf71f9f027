//! The coordinator slot for one partition of `__consumer_offsets` on the shard that owns it: loads the partition from its start, then
//! serves its groups.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::groups::{
    Answer, Append, Coordinator, GroupError, Loading, Passed, Ticket, TopicChange,
};
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::producers::Newcomers;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, ProduceOutcome, Read, Terms, Until};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::{BatchHeader, Batches};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex};

use super::pieces::Pieces;
use super::refusal;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::permissions::Judge;
use crate::host::requests::{Waiting, ticket};

/// The number of bytes read from a partition at a time. The shard's other work runs in between.
const CHUNK_BYTES: usize = 256 * 1024;
/// The number of records loaded between checks of the allowance.
const RECORDS_AT_ONCE: usize = 32;
/// The cost, in steps, of loading one record.
const RECORD_STEPS: usize = 3;
/// The cost, in steps, of restoring one group.
const GROUP_STEPS: usize = 5;
/// How long a batch waits for capacity in the log before it is rejected. Producers' batches wait equally long.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A node that takes over groups may learn of topics later than of their offsets, so it considers no topic deleted before this time has
/// passed.
const METADATA_COMES_WITHIN: Duration = Duration::from_secs(60);
/// The delay between two attempts.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Identifies one tenure of a slot, so that operations started for it are ignored by the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SeatId {
    pub(super) partition: PartitionIndex,
    pub(super) number: u64,
}

/// A coordinator slot: a partition led by this shard, and the coordinator of its groups.
#[derive(Debug)]
pub(super) struct Seat {
    id: SeatId,
    /// The leader epoch in which the slot was opened.
    epoch: LeaderEpoch,
    state: State,
    /// Batches that the log had no capacity for, and those queued behind them.
    backlog: VecDeque<Held>,
    /// When to poll the slot again.
    resume: Option<Mono>,
    /// When to look for offsets of deleted topics.
    topics_checked_at: Option<Mono>,
}

#[derive(Debug)]
enum State {
    /// The partition is being read.
    Loading {
        loading: Loading,
        /// The first record that has not been read.
        next: Option<Offset>,
        /// The partition's end when loading began. The records before it come from previous coordinators, and all of them apply once they
        /// are committed.
        end: Option<Offset>,
        /// A segment is being read.
        is_waiting: bool,
        /// A segment read has failed for lack of file descriptors or memory and will be retried shortly.
        is_put_off: bool,
        /// The topic changes since loading began, which are passed to the coordinator when it starts.
        changes: Vec<TopicChange>,
        untaken: Untaken,
        /// The coordinator that groups are being restored into, once all records are loaded.
        coordinator: Option<Box<Coordinator>>,
    },
    Serving(Box<Coordinator>),
    /// The partition cannot be read.
    Failed,
}

/// Batches that have been read but not applied yet.
#[derive(Debug, Default)]
struct Untaken {
    pieces: VecDeque<Bytes>,
    /// The number of records of the first batch that have been applied.
    records: usize,
}

#[derive(Debug)]
struct Held {
    append: Append,
    /// When the batch is rejected.
    until: Mono,
}

impl Seat {
    /// Creates a slot that has not loaded anything yet.
    pub(super) fn new(id: SeatId, epoch: LeaderEpoch) -> Self {
        let state = State::Loading {
            loading: Loading::default(),
            next: None,
            end: None,
            is_waiting: false,
            is_put_off: false,
            changes: Vec::new(),
            untaken: Untaken::default(),
            coordinator: None,
        };
        Self { id, epoch, state, backlog: VecDeque::new(), resume: None, topics_checked_at: None }
    }

    pub(super) fn id(&self) -> SeatId {
        self.id
    }

    pub(super) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Closes the slot because another node or shard takes over. Returns the responses for all waiting requests.
    pub(super) fn give_up(self, now: Now) -> Vec<(Ticket, Answer)> {
        match self.state {
            State::Serving(coordinator) => coordinator.close(now),
            State::Loading { .. } | State::Failed => Vec::new(),
        }
    }

    /// Returns the coordinator, once loading is complete.
    pub(super) fn coordinator(&mut self) -> Option<&mut Coordinator> {
        match &mut self.state {
            State::Serving(coordinator) => Some(coordinator),
            _ => None,
        }
    }

    /// Returns a shared reference to the coordinator, or the reason why there is none.
    pub(super) fn serving(&self) -> Result<&Coordinator, GroupError> {
        match &self.state {
            State::Serving(coordinator) => Ok(coordinator),
            State::Loading { .. } => Err(GroupError::Loading),
            State::Failed => Err(GroupError::Unavailable),
        }
    }

    pub(super) fn is_loading(&self) -> bool {
        matches!(self.state, State::Loading { .. })
    }

    /// Handles the creation, deletion or growth of a topic.
    pub(super) fn handle_topic(&mut self, now: Now, change: &TopicChange) {
        match &mut self.state {
            State::Loading { changes, .. } => changes.push(change.clone()),
            State::Serving(coordinator) => coordinator.handle_topic(now, change.clone()),
            State::Failed => {}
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
        timers.into_iter().chain(self.resume).chain(self.topics_checked_at).min()
    }
}

impl ShardHost {
    /// Drives the coordinator of a partition, or its loading.
    pub(super) fn poll_seat(&mut self, now: Now, index: PartitionIndex, effects: &mut Effects<Mail>) {
        let Some(topic) = self.state.catalog.by_name(OFFSETS_TOPIC) else { return };
        let id = PartitionId::new(topic.id, index);
        // The slot is removed from the map while the shard works on it.
        let Some(mut seat) = self.groups.seats.remove(&index) else { return };
        seat.resume = None;
        if !self.groups.is_closing {
            if seat.is_loading() {
                self.load(now, id, &mut seat, effects);
            }
            self.state.forget_topics(now, &mut seat);
            if let Some(coordinator) = seat.coordinator() {
                let ahead = self.state.store.held_back().map_or(Duration::ZERO, |held_back| held_back.ahead);
                coordinator.set_clock_ahead(ahead);
                coordinator.handle_time(now);
            }
        }
        while self.append_groups(now, id, &mut seat) {}
        while let Some((ticket, answer)) = seat.coordinator().and_then(Coordinator::poll_answer) {
            let Some((asker, wants_stable)) = self.groups.askers.remove(&ticket) else { continue };
            self.groups.pieces.note_answer(&answer);
            match answer {
                Answer::FetchOffsets(Ok(offsets)) if wants_stable => {
                    self.answer_when_certain(now.mono, id, (asker, offsets));
                }
                answer => self.answer_asker(asker, answer),
            }
        }
        self.groups.pieces.note(index, &seat);
        self.groups.seats.insert(index, seat);
    }

    /// Handles a completed segment read for a slot that is loading.
    pub(crate) fn handle_groups_read(&mut self, id: SeatId, result: Result<Found, Reason>) {
        let index = id.partition;
        self.groups.touched.insert(index);
        let Some(seat) = self.groups.seat(id) else { return };
        let State::Loading { is_waiting, is_put_off, untaken, .. } = &mut seat.state else { return };
        *is_waiting = false;
        match result {
            Ok(Found::Batches(bytes)) => untaken.pieces.push_back(bytes),
            // The read is retried.
            Ok(Found::Moved) => {}
            Ok(other) => unreachable!("wanted batches and found {other:?}"),
            Err(Reason::OverBudget) => *is_put_off = true,
            Err(code) => seat.fail(index, &code),
        }
    }

    /// Continues loading a partition, and starts its coordinator after the last record.
    fn load(&mut self, now: Now, id: PartitionId, seat: &mut Seat, effects: &mut Effects<Mail>) {
        seat.take(id.index, &mut self.groups.pieces);
        let State::Loading { loading, next, end, is_waiting, is_put_off, untaken, coordinator, .. } =
            &mut seat.state
        else {
            return;
        };
        if *is_waiting {
            return;
        }
        if !untaken.pieces.is_empty() {
            seat.resume = Some(Mono(now.mono.0 + 1));
            return;
        }
        if core::mem::take(is_put_off) {
            seat.resume = Some(now.mono + RETRY_AFTER);
            return;
        }
        let Some(partition) = self.state.store.partition(id) else {
            seat.fail(id.index, &Reason::UnknownTopicOrPartition);
            return;
        };
        let from = next.unwrap_or(partition.log_start()).max(partition.log_start());
        let is_read = from >= *end.get_or_insert(partition.end());
        if !self.groups.pieces.can_load() && (!is_read || next.is_some()) {
            seat.resume = Some(Mono(now.mono.0 + 1));
            return;
        }
        if is_read {
            let coordinator = coordinator.get_or_insert_with(|| {
                let seed = self.groups.draw_seed();
                Box::new(Coordinator::new(now, self.groups.settings.clone(), seed))
            });
            let topics = Judge::new(&self.state.catalog, self.access.login_desk.logins.demand);
            while loading.restore_next(now, coordinator, &topics) {
                self.groups.pieces.note_loading(GROUP_STEPS);
                if !self.groups.pieces.can_load() {
                    seat.resume = Some(Mono(now.mono.0 + 1));
                    return;
                }
            }
            self.begin_serving(now, id.index, seat);
            return;
        }
        if from >= partition.high_watermark() {
            seat.resume = Some(now.mono + RETRY_AFTER);
            return;
        }
        let mut batches = Vec::new();
        match self.state.store.read(id, from, CHUNK_BYTES, true, &mut batches) {
            Ok(Read::Given(_)) => {
                untaken.pieces.extend(batches);
                seat.take(id.index, &mut self.groups.pieces);
                seat.resume = Some(Mono(now.mono.0 + 1));
            }
            Ok(Read::InSegment) => {
                let number = self.requests.insert(Waiting::GroupsRead(seat.id));
                match self.state.store.read_segment(ticket(number, 0), id, from, CHUNK_BYTES, effects) {
                    Ok(()) => *is_waiting = true,
                    Err(code) => {
                        self.requests.remove(number);
                        seat.fail(id.index, &code);
                    }
                }
            }
            Err(code) => seat.fail(id.index, &code),
        }
    }

    fn begin_serving(&mut self, now: Now, index: PartitionIndex, seat: &mut Seat) {
        let State::Loading { loading, changes, coordinator, .. } = &mut seat.state else { return };
        let Passed { unknown, unreadable } = loading.passed();
        let (Some(mut coordinator), changes) = (coordinator.take(), core::mem::take(changes)) else { return };
        if unreadable > 0 {
            tracing::warn!(%index, unreadable, "records of {OFFSETS_TOPIC} cannot be read and are skipped");
        }
        coordinator.forget_deleted_topics(now, &self.groups.deletions);
        let grown = self.groups.grown_lately(now).filter(|change| !changes.contains(change));
        grown.for_each(|change| coordinator.handle_topic(now, change.clone()));
        changes.into_iter().for_each(|change| coordinator.handle_topic(now, change));
        let delay = if self.state.cluster.is_some() { METADATA_COMES_WITHIN } else { Duration::ZERO };
        seat.topics_checked_at = Some(now.mono + delay);
        if coordinator.groups() > 0 {
            tracing::debug!(%index, groups = coordinator.groups(), unknown, "consumer groups are loaded");
        }
        seat.state = State::Serving(coordinator);
    }

    /// Appends as many batches as the log has capacity for. Returns whether any has failed, which may have produced further work.
    fn append_groups(&mut self, now: Now, id: PartitionId, seat: &mut Seat) -> bool {
        let State::Serving(coordinator) = &mut seat.state else { return false };
        while let Some(append) = coordinator.poll_append() {
            seat.backlog.push_back(Held { append, until: now.mono + TIMEOUT });
        }
        let mut has_failed = false;
        while let Some(Held { append, until }) = seat.backlog.front() {
            let header = BatchHeader::parse(&append.batch).expect("a coordinator's own batch parses");
            let number = self.requests.insert(Waiting::GroupsAppend(seat.id, append.number));
            let terms =
                Terms { until: Until::Committed, newcomers: Newcomers::AtZero, enrolled: append.enrolled };
            match self.state.store.produce_on(
                terms,
                id,
                (&header, &append.batch),
                None,
                Some(ticket(number, 0)),
            ) {
                ProduceOutcome::Waiting => {}
                ProduceOutcome::Duplicate(_) => unreachable!("coordinators are no idempotent producers"),
                ProduceOutcome::Refused(Reason::OverBudget) if *until > now.mono => {
                    self.requests.remove(number);
                    seat.resume = Some(now.mono + RETRY_AFTER);
                    break;
                }
                ProduceOutcome::Refused(code) => {
                    self.requests.remove(number);
                    coordinator.handle_appended(now, append.number, Err(refusal(code)));
                    has_failed = true;
                }
            }
            seat.backlog.pop_front();
        }
        has_failed
    }
}

impl ShardState {
    /// Deletes offsets of unknown topics, once that check is due. A topic may have been deleted without its offsets' tombstones being
    /// logged.
    fn forget_topics(&self, now: Now, seat: &mut Seat) {
        if seat.topics_checked_at.take_if(|at| *at <= now.mono).is_none() {
            return;
        }
        if self.may_lack_topics() {
            seat.topics_checked_at = Some(now.mono + METADATA_COMES_WITHIN);
        } else if let Some(coordinator) = seat.coordinator() {
            coordinator.forget_unknown_topics(now);
        }
    }
}

impl Seat {
    /// Applies the batches that have been read, as far as the allowance permits.
    fn take(&mut self, index: PartitionIndex, time: &mut Pieces) {
        let State::Loading { loading, next, untaken: Untaken { pieces, records }, .. } = &mut self.state
        else {
            return;
        };
        while time.can_load()
            && let Some(piece) = pieces.front_mut()
        {
            let Some(found) = Batches::new(piece).next() else {
                pieces.pop_front();
                continue;
            };
            let taken = found.and_then(|(header, batch)| {
                let left = (header.records as usize).saturating_sub(*records);
                time.note_loading(1 + RECORD_STEPS * left.min(RECORDS_AT_ONCE));
                let taken = loading.handle_records(batch, *records, RECORDS_AT_ONCE)?;
                Ok((taken, batch.len(), header.next_offset()))
            });
            match taken {
                Ok((Some(taken), ..)) => *records = taken,
                Ok((None, bytes, end)) => {
                    piece.advance(bytes);
                    (*records, *next) = (0, Some(end));
                }
                Err(error) => return self.fail(index, &error),
            }
        }
    }

    fn fail(&mut self, index: PartitionIndex, problem: &dyn core::fmt::Display) {
        tracing::error!(%index, "consumer groups are unavailable, because their partition of {OFFSETS_TOPIC} cannot be read: \
                                 {problem}");
        self.state = State::Failed;
    }
}
