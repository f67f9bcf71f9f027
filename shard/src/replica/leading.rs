//! The leader side of replication: handles follower responses and advances the commit offset.

use core::cmp::Reverse;
use core::time::Duration;

use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{NodeId, Offset, PartitionId};
use smallvec::SmallVec;

use crate::effect::Effects;
use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::catching_up::SegmentRead;
use super::election::Head;
use super::follower::{Follower, Lag};
use super::loss::has_undurable_recovery_epoch;
use super::message::{AppendResult, Message};
use super::position::Position;
use super::replica_state::Role;
use super::stream::AppendStream;

/// After a pause this long, the high watermark no longer waits for the next records.
const STREAM_PAUSE_MAX: Duration = Duration::from_millis(20);

/// A leader's view of the other replicas.
#[derive(Debug)]
pub(super) struct LeaderState {
    /// Whether a majority has the start of this epoch, so that everything committed before it is known.
    pub(super) is_confirmed: bool,
    /// Records below this offset are on enough replicas to be acknowledged, so further responses commit nothing. `None` if there are
    /// no such records yet, or the leader is a majority by itself.
    acknowledged: Option<Offset>,
    /// When it became leader, or last tried to transfer leadership.
    pub(super) since: Mono,
    pub(super) followers: Vec<Follower>,
    /// A round above all those of removed followers. A replica responds with the newest round that its node received, whichever replica
    /// that was meant for.
    first_round: u32,
    /// The replicas that reported damage, each with the other voters that have not responded since.
    pub(super) unheard: SortedMap<ReplicaId, SortedSet<ReplicaId>>,
    /// The number of leadership confirmations that it has started.
    pub(super) leadership_checks: u64,
}

impl LeaderState {
    /// Creates the leader state for the followers `others`, whose logs are assumed to reach `before`.
    pub(super) fn new(others: impl Iterator<Item = ReplicaId>, before: Position, now: Mono) -> Self {
        let followers = others.map(|id| Follower::new(id, before, now)).collect();
        Self {
            is_confirmed: false,
            acknowledged: None,
            since: now,
            followers,
            first_round: 0,
            unheard: SortedMap::new(),
            leadership_checks: 0,
        }
    }

    /// Resets the followers on `node`, because messages to them may be lost. Returns `false` if there are none.
    pub(super) fn start_over(&mut self, node: NodeId) -> bool {
        // The node may have restarted, and its log may have lost more.
        self.unheard.retain(|damaged, _| damaged.node != node);
        let followers = self.followers.iter_mut().filter(|follower| follower.id.node == node);
        followers.map(|follower| follower.start_over(self.acknowledged)).count() > 0
    }

    /// Probes the followers on `node`, which may lack what they were sent or not know this leader.
    pub(super) fn schedule_follower_probe(&mut self, node: NodeId) {
        self.followers
            .iter_mut()
            .filter(|follower| follower.id.node == node)
            .for_each(Follower::schedule_follower_probe);
    }

    /// Sets the followers to exactly these replicas.
    pub(super) fn set_followers(&mut self, wanted: &SortedSet<ReplicaId>, from: Position, now: Mono) {
        for gone in self.followers.extract_if(.., |follower| !wanted.contains(&follower.id)) {
            self.first_round = self.first_round.max(gone.round.saturating_add(1));
        }
        let round = self.first_round;
        let new = wanted.iter().filter(|id| !self.followers.iter().any(|follower| follower.id == **id));
        let new: Vec<Follower> =
            new.map(|&id| Follower { round, counts_from: round, ..Follower::new(id, from, now) }).collect();
        self.followers.extend(new);
    }

    /// Returns whether a replica lags behind this leader's log, which ends at `end`, by no more than `at_most`.
    pub(super) fn keeps_up(&self, id: ReplicaId, now: Mono, end: Offset, at_most: Duration) -> bool {
        let follower = self.followers.iter().find(|follower| follower.id == id);
        follower.is_some_and(|follower| {
            follower.matched.is_some_and(|matched| !follower.pace.lags(now, matched, end, at_most))
        })
    }

    /// Returns whether a replica has reported, since its node connected, that it lacks nothing but what is in flight.
    pub(super) fn is_whole(&self, id: ReplicaId, now: Mono, end: Offset) -> bool {
        let follower = self.followers.iter().find(|follower| follower.id == id);
        follower.and_then(|follower| follower.said.as_ref()).is_some_and(|said| said.is_whole(now, end))
    }

    /// Updates the followers' lag for the log end `end`. A caught-up follower has nothing to respond to, and must be in sync when the next
    /// records arrive.
    pub(super) fn update_lags(&mut self, now: Mono, end: Offset) {
        for follower in &mut self.followers {
            if let Some(matched) = follower.matched {
                follower.pace.handle_matched(now, matched, end);
            }
            if let Some(said) = &mut follower.said {
                said.update_lag(now, end);
            }
        }
    }

    /// Returns whether a refill or a leadership check waits for followers to confirm this leader.
    #[inline]
    pub(super) fn awaits_confirmations(&self) -> bool {
        !self.unheard.is_empty() || self.followers.iter().any(|it| it.confirmations.is_outstanding())
    }

    /// Returns whether nothing more can be committed until a follower responds, however much of this leader's log is durable.
    #[inline]
    pub(super) fn awaits_followers(&self) -> bool {
        self.acknowledged.is_some() && self.followers.iter().all(|it| it.matched <= self.acknowledged)
    }

    /// Returns whether it may commit or acknowledge more, now that a follower has the records below `offset`.
    #[inline]
    pub(super) fn may_commit(&self, offset: Offset) -> bool {
        Some(offset) > self.acknowledged
    }

    /// Returns whether every follower has just been sent or has acknowledged records, and needs only the next ones, which will bring the high watermark.
    fn is_streaming(&self, now: Mono, id: PartitionId) -> bool {
        let is_streaming =
            |it: &Follower| it.needs_only_new_records(id) && now < it.responded + STREAM_PAUSE_MAX;
        !self.followers.is_empty() && self.followers.iter().all(is_streaming)
    }

    /// Starts refilling a damaged replica.
    pub(super) fn replace(&mut self, id: ReplicaId) {
        self.followers.iter_mut().filter(|follower| follower.id == id).for_each(Follower::replace);
    }

    /// Cancels the refill of a replica.
    pub(super) fn keep(&mut self, id: ReplicaId) {
        self.followers.iter_mut().filter(|follower| follower.id == id).for_each(Follower::keep);
    }

    /// Returns the offset up to which a replica durably has this leader's log.
    pub(super) fn matched(&self, id: ReplicaId) -> Option<Offset> {
        self.followers.iter().find(|follower| follower.id == id)?.matched
    }

    /// Returns the offset up to which a replica has reported having records, whether or not they count for commits yet.
    pub(super) fn reached(&self, id: ReplicaId) -> Option<Offset> {
        self.followers.iter().find(|follower| follower.id == id)?.reached
    }
}

/// Returns the highest offset that at least `count` of the `offsets` reach. For so few, that is faster than sorting them.
fn reached_by(offsets: &[Offset], count: usize) -> Option<Offset> {
    if let (&[first, second, third], 2) = (offsets, count) {
        return Some(first.min(second).max(first.max(second).min(third)));
    }
    let is_reached = |offset: &Offset| offsets.iter().filter(|other| *other >= offset).count() >= count;
    offsets.iter().copied().filter(is_reached).max()
}

impl Replicas {
    /// Handles a follower's response to an append.
    #[inline(always)]
    pub(super) fn handle_response(
        &mut self,
        now: Mono,
        (id, epoch, from): Head,
        round: u32,
        response: AppendResult,
        store: &mut Store,
    ) {
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        if epoch > replica.epoch {
            return self.observe_epoch(now, id, epoch, store);
        }
        if epoch < replica.epoch {
            return;
        }
        if response == AppendResult::Damaged {
            return self.handle_damaged(now, id, from, store);
        }
        let Role::Leader(leading) = &mut replica.role else { return };
        let Some(follower) = leading.followers.iter_mut().find(|follower| follower.id == from) else {
            return;
        };
        match response {
            AppendResult::Durable(_) if !follower.is_current_round(round) => return,
            AppendResult::Durable(position) => {
                let end = store.partition(id).map_or(Offset::ZERO, Partition::end);
                let is_waiting = !follower.has_been_sent_all();
                follower.handle_durable(now, epoch, position, end);
                if round == follower.round && position.epoch == epoch {
                    follower.said.get_or_insert_default().handle_matched(now, position.offset, end);
                }
                if is_waiting || leading.may_commit(position.offset) {
                    self.commit(id, store);
                }
                if self.transfers.count() > 0 {
                    self.advance_transfer(now, id, store);
                }
                if !is_waiting {
                    return;
                }
            }
            AppendResult::Lacks(position) if round == follower.round => {
                if let Some(partition) = store.partition(id) {
                    let shape = partition.shape();
                    let next = shape.at_most(position);
                    let has_no_room = position >= shape.start && follower.has_no_room(next);
                    if has_no_room && !follower.should_resend_now(next) {
                        // Probe it after a delay, and resend the high watermark.
                        follower.lacks_capacity = true;
                        follower.sent_high_watermark = Offset(-1);
                        self.open.insert(id);
                        return;
                    }
                    follower.responded = now;
                    follower.go_back(next);
                    follower.reached = Some(next.offset);
                    follower.lags = (position < shape.start).then_some(Lag::Restart);
                }
            }
            AppendResult::Lacks(_) | AppendResult::Outdated | AppendResult::Damaged => return,
        }
        self.due.insert(id);
    }

    /// Commits the highest offset that a majority has durably, together with the start of this leader's epoch.
    pub(super) fn commit(&mut self, id: PartitionId, store: &mut Store) {
        let Some(partition) = store.partition(id) else { return };
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        let voters = partition.voters().unwrap_or(&replica.initial);
        let Role::Leader(leading) = &mut replica.role else { return };
        let durable = partition.durable();
        let own = (durable.epoch == replica.epoch).then_some(durable.offset);
        let mut matched = SmallVec::<[Offset; 5]>::new();
        for voter in &voters.0 {
            let of_follower = || leading.followers.iter().find(|follower| follower.id == *voter)?.matched;
            if let Some(offset) = if *voter == replica.me { own } else { of_follower() } {
                matched.push(offset);
            }
        }
        let majority = voters.0.len() / 2 + 1;
        let Some(committed) = reached_by(&matched, majority) else { return };
        let responded = if replica.in_sync_min > majority {
            reached_by(&matched, replica.in_sync_min)
        } else {
            Some(committed)
        };
        let is_first = !core::mem::replace(&mut leading.is_confirmed, true);
        let before = partition.high_watermark();
        leading.acknowledged = responded.filter(|_| majority > 1);
        store.commit_as_leader(id, committed, responded.unwrap_or(Offset(-1)));
        if responded != Some(committed) {
            self.pending.insert(id);
        }
        if is_first {
            self.note_change(id, Some(self.node));
            self.due.insert(id);
        }
        if committed > before {
            if !self.open.contains(&id) {
                self.open.insert(id);
            }
            if id == PartitionId::METADATA {
                // Other nodes serve from the committed metadata, so notify them immediately.
                self.due.insert(id);
            }
        }
    }

    /// Sends pending appends and updates to followers. Call this after the store's iteration, once appended batches are submitted to the
    /// log. Returns whether there may be messages to send, or congestion to end.
    #[inline(always)]
    pub fn send_to_followers<M>(
        &mut self,
        now: Mono,
        store: &mut Store,
        stream: &mut impl AppendStream,
        effects: &mut Effects<M>,
    ) -> bool {
        while let Some(id) = store.poll_frozen() {
            let leader = self.local_replicas.get_mut(&id).filter(|it| matches!(it.role, Role::Leader(_)));
            let Some(leader) = leader else { continue };
            let is_reachable = |node| self.liveness.any_key(|peer| peer.node == node);
            // The stream must not overtake a message.
            let partition = store.partition(id).filter(|_| !self.outbox.has_messages());
            let is_sent = partition.is_some_and(|it| leader.stream(now, it, is_reachable, stream));
            let partitions = if is_sent { &mut self.open } else { &mut self.due };
            if !partitions.contains(&id) {
                partitions.insert(id);
            }
        }
        self.handle_store(now, store, stream, effects);
        while !self.due.is_empty()
            && let Some(id) = self.due.pop_first()
        {
            self.send_appends(now, id, store, effects);
        }
        // Catch-up reads come after all new records.
        while let Some(id) = self.catching_up.next_turn(now) {
            self.send_appends(now, id, store, effects);
        }
        self.catching_up.finish_turn(store);
        self.outbox.has_messages() || !self.congested.is_empty()
    }

    /// Sends followers what they lack.
    #[inline(never)]
    pub(super) fn send_appends<M>(
        &mut self,
        now: Mono,
        id: PartitionId,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        self.cancel_unsafe_refills(now, id, store);
        let Some(partition) = store.partition(id) else { return };
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        let (me, epoch) = (replica.me, replica.epoch);
        if has_undurable_recovery_epoch(partition) {
            self.open.insert(id);
            return;
        }
        let voters = partition.voters().unwrap_or(&replica.initial);
        let wanted = replica.wanted.0.iter().copied();
        let arriving: Vec<ReplicaId> =
            wanted.filter(|other| replica.is_move_target(*other, &voters.0)).collect();
        let Role::Leader(leading) = &mut replica.role else { return };
        let (mut is_open, mut has_unmatched, mut lagging) = (false, false, Vec::new());
        for follower in &mut leading.followers {
            has_unmatched |= follower.matched.is_none();
            let node = follower.id.node;
            let is_heard = self.liveness.any_key(|peer| peer.node == node);
            let is_congested = self.congested.contains(&node);
            // A replica that this epoch removes must not be the only one to know that. It could not stand, and would not vote for a shorter
            // log.
            let is_early = !leading.is_confirmed && !voters.0.contains(&follower.id);
            let is_reachable = is_heard && !is_congested && !is_early;
            let is_sent = is_reachable && !follower.replaces;
            follower.was_sent_all &= is_sent;
            if is_sent {
                follower.request_confirmation(leading.leadership_checks);
            }
            let is_move_target = arriving.contains(&follower.id);
            while is_sent
                && (!is_move_target || self.throttle.is_free(now))
                && let Some(body) = follower.poll_append(now, partition)
            {
                if is_move_target {
                    self.throttle.charge(now, &body);
                }
                self.outbox.send(node, Message { partition: id, epoch, from: me, body });
            }
            let is_throttled = is_move_target && !self.throttle.is_free(now);
            follower.was_sent_all &= !is_throttled;
            let may_read = is_reachable && !is_throttled && follower.can_read_more_chunks(id);
            match follower.lags.filter(|_| may_read) {
                Some(Lag::Segment) if follower.next.offset >= partition.log_start() => {
                    lagging.push((follower.id, follower.round, Some(follower.next)));
                }
                Some(Lag::Segment | Lag::Restart) => match partition.first_batch_in_memory() {
                    Some(offset) => {
                        let body = follower.restart(now, partition, offset);
                        self.outbox.send(follower.id.node, Message { partition: id, epoch, from: me, body });
                    }
                    None => lagging.push((follower.id, follower.round, None)),
                },
                Some(Lag::Reading) | None => {}
            }
            // Keep the partition open for a follower that is blocked, so that it resumes even if nothing else happens.
            is_open |= is_heard
                && (is_congested || is_early || is_throttled || follower.is_open(partition.high_watermark()));
        }
        if is_open {
            self.open.insert(id);
        } else {
            self.open.remove(&id);
        }
        if has_unmatched {
            // Do this before the follower is sent anything, because its first records may have tombstones further on.
            store.note_fully_replicated(id, Offset::ZERO);
        }
        lagging.sort_unstable_by_key(|&(follower, _, from)| (arriving.contains(&follower), Reverse(from)));
        // Each read keeps the partition open until its data has been sent.
        for (follower, round, from) in lagging {
            self.read_for(now, SegmentRead { id, follower, round, from }, store, effects);
        }
    }

    /// Probes the followers whose responses are overdue, and sends the high watermark to idle ones.
    pub(super) fn check_overdue_responses(&mut self, now: Mono, store: &Store) {
        for id in core::mem::take(&mut self.open) {
            let Some(partition) = store.partition(id) else { continue };
            let Some(replica) = self.local_replicas.get_mut(&id) else { continue };
            let Role::Leader(leading) = &mut replica.role else { continue };
            if leading.is_streaming(now, id) {
                self.open.insert(id);
                continue;
            }
            for follower in &mut leading.followers {
                if self.congested.contains(&follower.id.node) {
                    follower.responded = now;
                }
                if follower.is_overdue(now) {
                    follower.probe_overdue(now);
                }
                follower.is_new |= follower.sent_high_watermark < partition.high_watermark();
            }
            self.due.insert(id);
        }
    }
}

#[cfg(test)]
#[path = "leading_tests.rs"]
mod tests;
