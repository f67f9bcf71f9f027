//! Catch-up: replicas that lack records no longer in memory get them from segments, throttled to protect producers. If producers are
//! waiting for such a replica, because there is no majority without it, it is not throttled.

use core::time::Duration;

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::batch::Batches;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId};

use crate::effect::Effects;
use crate::partition::Partition;
use crate::store::{Found, ReadCompletion, Store, Ticket};
use crate::time::Mono;

use super::Replicas;
use super::entries::entries_of;
use super::follower::Lag;
use super::in_sync::IN_SYNC_LAG_MAX;
use super::message::Message;
use super::position::Position;
use super::refill::LEADER_WARM_UP;
use super::replica_state::Role;

/// The bit that is set in the tickets of catch-up reads.
const CATCH_UP_TICKET_BIT: u64 = 1 << 63;
/// Added to the lag of a replica that is only being filled for a move, so that it queues behind all repairs.
const MOVE_LAG_PENALTY: u64 = 1 << 63;
/// The maximum number of concurrent reads.
const READS_MAX: usize = 4;
/// The size of one chunk that is read and sent, unless a batch is larger. The shard's producers wait while a chunk is processed.
const CHUNK_BYTES: usize = 128 << 10;
/// The fixed cost of a batch for shards and disks, expressed in bytes.
const BATCH_COST_BYTES: u64 = 1 << 10;
/// A log write that takes longer indicates contention, so catch-up slows down.
const SLOW_WRITE_THRESHOLD: Duration = Duration::from_millis(5);
/// The divisor applied to the rate while log writes are slow.
const SLOW_RATE_DIVISOR: u64 = 4;
/// The default catch-up read rate of each shard, in bytes per second. A node that is filled from two nodes writes four times as much, to
/// its log and to segments.
pub const CATCH_UP_RATE_DEFAULT: u64 = 32 << 20;

/// Returns the cost of `bytes` bytes in `batches` batches.
pub(super) const fn work_of(bytes: u64, batches: u64) -> u64 {
    bytes + batches * BATCH_COST_BYTES
}

/// Returns the cost of everything appended since startup, including records replicated from other leaders.
pub(super) fn appended_cost(store: &Store) -> u64 {
    let counters = store.counters();
    work_of(counters.batch_bytes, counters.batches)
}

/// Returns the divisor for the rate, given the start time of the oldest log write in flight.
fn catch_up_rate_divisor(now: Mono, log_since: Option<Mono>) -> u64 {
    let is_slow = log_since.is_some_and(|since| now.since(since) > SLOW_WRITE_THRESHOLD);
    if is_slow { SLOW_RATE_DIVISOR } else { 1 }
}

/// A segment read for a follower.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentRead {
    pub(super) id: PartitionId,
    pub(super) follower: ReplicaId,
    pub(super) round: u32,
    /// The position to read from. `None` if the follower restarts with whatever is found.
    pub(super) from: Option<Position>,
}

/// The partitions whose followers are waiting for a read, ordered by lag in records. The smallest lag comes first, so that a replica that
/// was down for a minute does not wait until an empty disk is filled.
#[derive(Debug, Default)]
struct Queue {
    lacks: SortedMap<PartitionId, u64>,
    order: SortedSet<(u64, PartitionId)>,
}

impl Queue {
    /// Queues a partition with a follower's lag, keeping the smallest. The lag is 0 if producers are waiting for the follower.
    fn insert(&mut self, id: PartitionId, lacks: u64) {
        let before = self.lacks.get(&id).copied();
        if before.is_some_and(|before| before <= lacks) {
            return;
        }
        if let Some(before) = before {
            self.order.remove(&(before, id));
        }
        self.lacks.insert(id, lacks);
        self.order.insert((lacks, id));
    }

    fn pop(&mut self) -> Option<PartitionId> {
        let (_, id) = self.order.pop_first()?;
        self.lacks.remove(&id);
        Some(id)
    }
}

/// The segment reads for followers, and their throttle.
#[derive(Debug)]
pub(super) struct CatchUpReads {
    /// The reads in flight, each with whether it was charged to the throttle.
    reads: SortedMap<Ticket, (SegmentRead, bool)>,
    begun: u64,
    /// The configured rate.
    rate: u64,
    /// The rate at which new records arrive. A follower that receives no more than this never catches up.
    live_rate: u64,
    live_cost: u64,
    /// The cost of records replicated from other leaders since startup, which are not new records.
    replicated_cost: u64,
    /// The time at which the throttle allows the next read.
    next_read_at: Mono,
    waiting: Queue,
    /// The partition that may read now.
    turn: Option<PartitionId>,
    /// A read completed immediately because its data was in memory. No event will signal that.
    has_ended: bool,
}

impl Default for CatchUpReads {
    fn default() -> Self {
        Self {
            reads: SortedMap::new(),
            begun: 0,
            rate: CATCH_UP_RATE_DEFAULT,
            live_rate: 0,
            live_cost: 0,
            replicated_cost: 0,
            next_read_at: Mono::default(),
            waiting: Queue::default(),
            turn: None,
            has_ended: false,
        }
    }
}

impl CatchUpReads {
    /// Returns when a waiting follower may get its next read, or a completed read must be sent.
    pub(super) fn deadline(&self) -> Option<Mono> {
        if self.has_ended {
            return Some(Mono::default());
        }
        (!self.waiting.order.is_empty() && self.reads.len() < READS_MAX).then_some(self.next_read_at)
    }

    /// Notes whether the store completed reads while followers were being served.
    pub(super) fn finish_turn(&mut self, store: &Store) {
        self.has_ended = !self.reads.is_empty() && store.has_completed_read();
    }

    /// Returns whether another read may start. An urgent read, which producers wait for, bypasses the throttle.
    fn is_free(&self, now: Mono, is_urgent: bool) -> bool {
        (is_urgent || now >= self.next_read_at) && self.reads.len() < READS_MAX
    }

    /// Returns the next partition whose follower may get a read now.
    #[inline]
    pub(super) fn next_turn(&mut self, now: Mono) -> Option<PartitionId> {
        if self.waiting.order.is_empty() {
            self.turn = None;
            return None;
        }
        let is_urgent = self.waiting.order.first().is_some_and(|(lacks, _)| *lacks == 0);
        self.turn = if self.is_free(now, is_urgent) { self.waiting.pop() } else { None };
        self.turn
    }

    /// Updates the live rate. `appended` is the cost of all new records since startup.
    fn handle_live(&mut self, appended: u64, span: Duration) {
        let work = appended.saturating_sub(core::mem::replace(&mut self.live_cost, appended));
        let span_ms = u64::try_from(span.as_millis()).unwrap_or(u64::MAX).max(1);
        self.live_rate = (self.live_rate + work.saturating_mul(1_000) / span_ms) / 2;
    }

    /// Records the cost of records replicated from another leader.
    pub(super) const fn handle_replicated(&mut self, work: u64) {
        self.replicated_cost += work;
    }

    /// Returns how long `work` takes at the rate divided by `part`.
    fn duration_of(&self, work: u64, part: u64) -> Duration {
        let rate = (self.rate / part).max(2 * self.live_rate).max(1);
        Duration::from_nanos(work.saturating_mul(1_000_000_000) / rate)
    }

    /// Charges the throttle for a chunk when its read starts. Otherwise other reads would start too, and all would complete together.
    fn handle_read_started(&mut self, now: Mono, part: u64) {
        self.next_read_at = self.next_read_at.max(now) + self.duration_of(CHUNK_BYTES as u64, part);
    }

    /// Corrects the charge to the actual cost of the read.
    fn handle_read(&mut self, work: u64, part: u64) {
        let paid = CHUNK_BYTES as u64;
        let back = Mono(0) + self.duration_of(paid.saturating_sub(work), 1);
        let until = self.next_read_at + self.duration_of(work.saturating_sub(paid), part);
        self.next_read_at = Mono(0) + until.since(back);
    }
}

impl Replicas {
    /// Sets the catch-up rate in bytes per second. Twice the rate of new records applies if that is higher.
    pub fn set_catch_up_rate(&mut self, bytes_per_second: u64) {
        if bytes_per_second > self.catching_up.rate {
            // The pause after the last read was computed from the lower rate.
            self.catching_up.next_read_at = Mono::default();
        }
        self.catching_up.rate = bytes_per_second;
    }

    /// Updates the rate of new records from what arrived since the last call.
    pub(super) fn update_live_rate(&mut self, span: Duration, store: &Store) {
        // Exclude replicated records: two nodes that fill each other would count them as new and keep accelerating.
        self.catching_up.handle_live(appended_cost(store) - self.catching_up.replicated_cost, span);
    }

    /// Starts a segment read for a follower if it is its turn, and queues it otherwise.
    pub(super) fn read_for<M>(
        &mut self,
        now: Mono,
        read: SegmentRead,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let SegmentRead { id, follower, from, .. } = read;
        self.open.insert(id);
        let is_urgent = self.blocks_commit(now, id, follower, store);
        if self.catching_up.turn != Some(id) || !self.catching_up.is_free(now, is_urgent) {
            let lacks = |partition: &Partition| {
                let next = from.map_or(partition.log_start(), |from| from.offset);
                let is_move_target = self.local_replicas.get(&id).is_some_and(|replica| {
                    replica.is_move_target(follower, &partition.voters().unwrap_or(&replica.initial).0)
                });
                let records = (partition.end().get() - next.get()).max(1).cast_unsigned();
                if is_move_target { MOVE_LAG_PENALTY + records } else { records }
            };
            let lacks = if is_urgent { 0 } else { store.partition(id).map_or(1, lacks) };
            self.catching_up.waiting.insert(id, lacks);
            return;
        }
        self.catching_up.begun += 1;
        let ticket = Ticket(CATCH_UP_TICKET_BIT | self.catching_up.begun);
        let log_start = store.partition(id).map_or(Offset::ZERO, Partition::log_start);
        let offset = from.map_or(log_start, |from| from.offset);
        let lag = match store.read_segment_in_chunks(ticket, id, offset, CHUNK_BYTES, effects) {
            Ok(()) => {
                if !is_urgent {
                    self.catching_up
                        .handle_read_started(now, catch_up_rate_divisor(now, store.writes_since()));
                }
                self.catching_up.reads.insert(ticket, (read, !is_urgent));
                Some(Lag::Reading)
            }
            // The data has come into memory, or was deleted, in the meantime.
            Err(_) => from.is_none().then_some(Lag::Restart),
        };
        self.set_lag(read, lag);
    }

    /// Returns whether there is no in-sync majority without this follower, so that nothing commits until it has caught up.
    fn blocks_commit(&self, now: Mono, id: PartitionId, follower: ReplicaId, store: &Store) -> bool {
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return false;
        };
        let Role::Leader(leading) = &replica.role else { return false };
        let Voters(voters) = self.voters(id, store);
        let keeps_up = |voter: &&ReplicaId| {
            **voter == replica.me
                || self.is_heard(voter.node)
                    && leading.keeps_up(**voter, now, partition.end(), IN_SYNC_LAG_MAX)
        };
        now >= leading.since + LEADER_WARM_UP
            && voters.contains(&follower)
            && voters.iter().filter(keeps_up).count() * 2 <= voters.len()
    }

    /// Returns whether the ticket belongs to a catch-up read.
    pub fn waits_for(&self, ticket: Ticket) -> bool {
        ticket.0 >= CATCH_UP_TICKET_BIT
    }

    /// Handles a completed segment read by sending its batches to the follower.
    pub fn handle_read(&mut self, now: Mono, read: ReadCompletion, store: &Store) {
        let Some((begun, is_paid)) = self.catching_up.reads.remove(&read.ticket) else { return };
        let SegmentRead { id, follower: to, round, from } = begun;
        self.set_lag(begun, from.is_none().then_some(Lag::Restart));
        if read.result.is_err() {
            // The read is retried after a delay.
            self.open.insert(id);
            return;
        }
        self.due.insert(id);
        let Some(partition) = store.partition(id) else { return };
        let (Ok(Found::Batches(bytes)), Some(replica)) = (read.result, self.local_replicas.get_mut(&id))
        else {
            return;
        };
        let (me, epoch) = (replica.me, replica.epoch);
        let is_move_target = replica.is_move_target(to, &partition.voters().unwrap_or(&replica.initial).0);
        let Role::Leader(leading) = &mut replica.role else { return };
        let follower =
            leading.followers.iter_mut().find(|follower| follower.id == to && follower.round == round);
        let Some(follower) = follower else { return };
        if from.is_none() {
            let first = Batches::new(&bytes).find_map(Result::ok);
            let offset = first.map_or(partition.log_start(), |(header, _)| header.base_offset);
            let body = follower.restart(now, partition, offset);
            self.outbox.send(to.node, Message { partition: id, epoch, from: me, body });
            if follower.is_being_replaced() {
                return;
            }
        }
        let (previous, read_bytes) = (follower.next, bytes.len());
        let batches = Batches::new(&bytes).map_while(Result::ok);
        let batches =
            batches.map(|(header, batch)| (header.base_offset, header.next_offset(), bytes.slice_ref(batch)));
        let (entries, end, bytes) = entries_of(partition, previous, batches);
        if is_paid {
            let work = work_of(read_bytes as u64, entries.len() as u64);
            self.catching_up.handle_read(work, catch_up_rate_divisor(now, store.writes_since()));
        }
        if entries.is_empty() {
            return;
        }
        let body = follower.append(partition, previous, entries);
        follower.handle_sent(now, end, bytes);
        if is_move_target {
            self.throttle.charge(now, &body);
        }
        self.outbox.send(to.node, Message { partition: id, epoch, from: me, body });
    }

    /// Sets the follower's lag state, unless it was reset since the read began and therefore needs different data.
    fn set_lag(&mut self, SegmentRead { id, follower: of, round, .. }: SegmentRead, lag: Option<Lag>) {
        if let Some(Role::Leader(leading)) = self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
            && let Some(follower) =
                leading.followers.iter_mut().find(|follower| follower.id == of && follower.round == round)
        {
            follower.lags = lag;
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicId};

    use super::*;
    use crate::replica::leading::LeaderState;
    use crate::replica::moves::VoterChangePolicy;
    use crate::replica::replica_state::LocalReplica;
    use crate::replica::testing::{ID, follower, replica_on};

    #[test]
    fn a_replica_that_starts_over_does_so_whatever_was_being_read_for_it() {
        let [me, other] = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
        let id = PartitionId::METADATA;
        let mut leading = LeaderState::new([other].into_iter(), Position::default(), Mono(0));
        leading.replace(other);
        let mut replica = LocalReplica::new(me, Voters(vec![me, other]), LeaderEpoch(1));
        replica.role = Role::Leader(leading);
        let mut replicas = Replicas::new(me.node, 1);
        replicas.local_replicas.insert(id, replica);
        let lag = |replicas: &Replicas| match &replicas.local_replicas[&id].role {
            Role::Leader(leading) => leading.followers[0].lags,
            role => panic!("{role:?}"),
        };
        let read = |round| SegmentRead { id, follower: other, round, from: Some(Position::default()) };
        replicas.set_lag(read(0), None);
        assert_eq!(lag(&replicas), Some(Lag::Restart));
        replicas.set_lag(read(1), None);
        assert_eq!(lag(&replicas), None, "this one was begun since");
    }

    #[test]
    fn old_records_are_read_at_the_rate_that_was_asked_for_or_faster_than_new_ones_come() {
        let second = Duration::from_secs(1);
        let mut catching_up = CatchUpReads { rate: 1 << 20, ..CatchUpReads::default() };
        assert!(catching_up.is_free(Mono(0), false));
        catching_up.handle_read_started(Mono(0), 1);
        assert!(!catching_up.is_free(Mono(0) + second / 10, false), "one after the other");
        catching_up.handle_read(2 << 20, 1);
        let [one, two] = [1_u32, 2].map(|seconds| catching_up.is_free(Mono(0) + seconds * second, false));
        assert!(!one && two && catching_up.is_free(Mono(0), true), "who is waited for does not wait");
        assert_eq!(catching_up.deadline(), None, "nobody waits");
        catching_up.waiting.insert(PartitionId::METADATA, 1);
        assert_eq!(catching_up.deadline(), Some(Mono(0) + 2 * second));
        catching_up.has_ended = true;
        assert_eq!(catching_up.deadline(), Some(Mono(0)), "what was in memory is sent at once");
        for seconds in 1..20 {
            catching_up.handle_live(seconds * (8 << 20), second);
        }
        let now = Mono(0) + 9 * second;
        catching_up.handle_read_started(now, 1);
        catching_up.handle_read(16 << 20, 1);
        let wait = catching_up.next_read_at.since(now);
        assert!((second..second + second / 100).contains(&wait), "{wait:?}");
        let now = now + 2 * second;
        catching_up.handle_read_started(now, 1);
        catching_up.handle_read(0, 1);
        assert!(catching_up.is_free(now, false), "there was nothing to be read");
    }

    #[test]
    fn replicas_of_what_others_lead_are_no_new_records() {
        let (store, mut replicas) = follower(Mono(1), &Voters(vec![replica_on(1), replica_on(2)]), 9);
        assert_eq!(store.counters().batches, 1, "it is appended");
        replicas.update_live_rate(Duration::from_secs(1), &store);
        assert_eq!(replicas.catching_up.live_rate, 0);
    }

    #[test]
    fn a_higher_rate_ends_the_pause_of_the_lower_one() {
        let (_, mut replicas) = follower(Mono(1), &Voters(vec![replica_on(1), replica_on(2)]), 9);
        replicas.set_catch_up_rate(1);
        replicas.catching_up.handle_read_started(Mono(1), 1);
        for (rate, is_free) in [(1, false), (CATCH_UP_RATE_DEFAULT, true)] {
            replicas.set_catch_up_rate(rate);
            assert_eq!(replicas.catching_up.is_free(Mono(2), false), is_free);
        }
    }

    #[test]
    fn who_lacks_least_does_not_wait_for_who_lacks_most() {
        let id = |index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index));
        let mut catching_up = CatchUpReads::default();
        for (index, lacks) in [(1, 1_000), (2, 10), (3, 500), (1, 2_000), (3, 5)] {
            catching_up.waiting.insert(id(index), lacks);
        }
        catching_up.next_read_at = Mono(9);
        assert_eq!(catching_up.next_turn(Mono(8)), None);
        let turns = core::iter::from_fn(|| catching_up.next_turn(Mono(9)));
        assert_eq!(turns.collect::<Vec<_>>(), [id(3), id(2), id(1)]);
    }

    #[test]
    fn a_replaced_disk_is_read_for_before_a_move_that_lacks_less() {
        let [me, replaced, leaving, arriving] = [1, 2, 3, 4].map(replica_on);
        let (mut store, mut replicas) = follower(Mono(1), &Voters(vec![me, leaving]), 9);
        let replica = replicas.local_replicas.get_mut(&ID).unwrap();
        replica.wanted = Voters(vec![me, replaced, arriving]);
        replica.mandate = VoterChangePolicy::Permit {
            serial: 1,
            moving_from: Some(vec![me, replaced, leaving]),
            epoch: None,
        };
        let other = PartitionId::METADATA;
        let mut first_of = |follower| {
            replicas.catching_up = CatchUpReads::default();
            replicas.catching_up.waiting.insert(other, 1_000_000);
            let read = SegmentRead { id: ID, follower, round: 0, from: None };
            replicas.read_for::<()>(Mono(1), read, &mut store, &mut Vec::new());
            replicas.catching_up.next_turn(Mono(1))
        };
        assert_eq!([replaced, arriving].map(&mut first_of), [Some(ID), Some(other)]);
    }

    #[test]
    fn old_records_give_way_to_a_log_that_waits_for_its_disk() {
        let now = Mono(0) + Duration::from_secs(1);
        let span = |live_rate, log_since| {
            let mut catching_up = CatchUpReads { live_rate, ..CatchUpReads::default() };
            let part = catch_up_rate_divisor(now, log_since);
            catching_up.handle_read_started(now, part);
            catching_up.handle_read(2 * CHUNK_BYTES as u64, part);
            catching_up.next_read_at.since(now)
        };
        let [usual, slow] = [Some(now), Some(Mono(0))].map(|since| span(0, since));
        assert_eq!((usual, slow), (span(0, None), SLOW_RATE_DIVISOR as u32 * usual));
        assert_eq!(span(CATCH_UP_RATE_DEFAULT / 2, Some(Mono(0))), usual, "or a copy would never catch up");
    }

    #[test]
    fn ten_thousand_small_batches_are_more_than_one_of_as_many_bytes() {
        let span = |batches| {
            let mut catching_up = CatchUpReads::default();
            catching_up.handle_read_started(Mono(0), 1);
            catching_up.handle_read(work_of(1 << 20, batches), 1);
            catching_up.next_read_at.since(Mono(0))
        };
        assert!(span(10_000) > 10 * span(1), "{:?}, {:?}", span(10_000), span(1));
    }
}
