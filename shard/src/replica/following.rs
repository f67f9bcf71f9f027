//! The follower side of replication: appends the leader's entries and truncates conflicting ones.

use ringmain_wal::state::{PartitionState, Vote};
use ringmain_wire::batch::{BatchHeader, check};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId};
use ringmain_wire::peer::{LogPosition, Peer, ReplicaPosition};

use crate::effect::Effects;
use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::catching_up::appended_cost;
use super::election::Head;
use super::empty_batches::empty_batch_suffix;
use super::message::{Append, AppendResult, Body, Entries, Entry, Message, Restart};
use super::position::{LogShape, Position};
use super::quorum::Doubt;
use super::refill::{is_refill_vote, refill_vote};
use super::replica_state::{FollowerState, LocalReplica, Role};
use super::stream::durable_message;

impl Replicas {
    /// Handles an append from a leader.
    #[inline(never)]
    pub(super) fn handle_append<M>(
        &mut self,
        now: Mono,
        peer: Peer,
        (id, epoch, leader): Head,
        append: &Append<&[u8]>,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let Some(replica) = self.local_replicas.get(&id) else { return };
        let (me, known) = (replica.me, replica.epoch);
        let response = |epoch, response| {
            let body = Body::Appended { round: append.round, response };
            Message { partition: id, epoch, from: me, body }
        };
        if epoch < known {
            return self.outbox.send(leader.node, response(known, AppendResult::Outdated));
        }
        self.follow(now, peer, id, epoch, store);
        let Some(is_in_doubt) = store.partition(id).filter(|it| !it.is_damaged()).map(Partition::is_in_doubt)
        else {
            // A damaged replica reports its damage separately, along with the round that it has seen.
            if let Some(Role::Follower(following)) =
                self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
            {
                following.round = following.round.max(append.round);
            }
            return;
        };
        // A leader's first append begins with the start of its epoch, whatever this replica has. Failed elections may have left epochs
        // without a leader.
        if let Some(Entry::EpochStart { epoch: begun, .. }) = append.entries.first()
            && *begun == epoch
            && let Some(replica) = self.local_replicas.get_mut(&id)
        {
            replica.note_leader(peer.node, epoch, append.previous.epoch);
        }
        if let Some(rejection_reason) = self.rejection_reason(id, epoch, append, store) {
            let is_reported_later =
                matches!(rejection_reason, AppendResult::Lacks(_)) && self.is_awaiting_capacity(id, store);
            if !is_reported_later || self.apply_offsets_while_full(id, append, store) {
                self.outbox.send(leader.node, response(epoch, rejection_reason));
            } else {
                self.acknowledge_new_round(id, append.round, store);
            }
            return;
        }
        let appended_before = appended_cost(store);
        let (proven, rejected_bytes) = take(id, append, store, effects);
        self.note_capacity(id, rejected_bytes);
        self.catching_up.handle_replicated(appended_cost(store) - appended_before);
        apply_leader_offsets(id, append, proven, store);
        // After a pause, the first messages read are stale.
        let is_current = !self.was_recently_paused();
        if let Some(replica) = self.local_replicas.get_mut(&id)
            && let Role::Follower(following) = &mut replica.role
        {
            following.proven = following.proven.max(proven);
            // A delayed append may predate this replica's restart, and more may have been committed since.
            if append.round >= following.round {
                (following.round, following.committed) = (append.round, Some(append.high_watermark));
                if let Some(partition) = store.partition(id).filter(|_| is_current) {
                    following.pace.handle_matched(now, partition.end(), append.high_watermark);
                }
            }
        }
        self.acknowledge(id, store);
        self.restore_vote_if_refilled(id, store);
        if is_in_doubt {
            self.resolve_doubt_if_caught_up(id, store);
        }
    }

    /// Returns the reason why this replica cannot accept an append from the leader of `epoch`, or `None` if it can.
    #[inline(always)]
    fn rejection_reason(
        &mut self,
        id: PartitionId,
        epoch: LeaderEpoch,
        append: &Append<&[u8]>,
        store: &mut Store,
    ) -> Option<AppendResult> {
        let shape = store.partition(id)?.shape();
        if leader_never_had_start(shape.start, append) {
            return Some(AppendResult::Damaged);
        }
        if !shape.holds(append.previous) {
            // The log start may be inside a batch, where nothing could be appended. This replica has that whole batch and more, so report
            // its end.
            let requested =
                if append.previous < shape.start { shape.end_position() } else { append.previous };
            return Some(AppendResult::Lacks(shape.at_most(requested)));
        }
        let hears = self.receives_all_tombstones(id, epoch, append.forgotten_upto, store);
        (!hears).then_some(AppendResult::Damaged)
    }

    /// Handles a restart message, sent when the leader's log no longer has what this replica needs next. The replica restarts at the start
    /// of that log, unless it already has that position.
    #[inline(never)]
    pub(super) fn handle_restart<M>(
        &mut self,
        now: Mono,
        peer: Peer,
        (id, epoch, leader): Head,
        restart: &Restart,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let Some(replica) = self.local_replicas.get(&id) else { return };
        let (me, known) = (replica.me, replica.epoch);
        if epoch < known {
            let body = Body::Appended { round: restart.round, response: AppendResult::Outdated };
            return self.outbox.send(leader.node, Message { partition: id, epoch: known, from: me, body });
        }
        let Ok(mut state) = PartitionState::decode(&restart.state) else { return };
        let Some(replication) = &mut state.replication else { return };
        self.follow(now, peer, id, epoch, store);
        let Some(partition) = store.partition(id) else { return };
        if partition.is_unproven() && !restart.replaces {
            // Its log may have lost a newer vote, so it could vote twice. It reports its damage, and restarts once the others form a
            // majority without it.
            return;
        }
        let position = Position { epoch: replication.log_start_epoch, offset: state.flushed_end };
        let (shape, vote) = (partition.shape(), partition.vote());
        // It has already restarted there, and its disk is slower than the leader's retry. Restarting again would keep it from ever
        // responding.
        let has_begun = vote == refill_vote(epoch)
            && !partition.is_damaged()
            && [shape.start, shape.end_position()] == [position; 2];
        if restart.replaces && restart.round <= self.newest_round(id) {
            // The message is stale: something else was sent after it.
            return;
        }
        if restart.replaces || shape.needs(position) {
            // Persist the epoch, so that a crash cannot undo it. An older leader's log may diverge from this one before its start.
            replication.vote = if vote.epoch < epoch { Vote { epoch, candidate: None } } else { vote };
            if restart.replaces || is_refill_vote(vote) {
                replication.vote = refill_vote(epoch);
            }
            if !has_begun && store.restart(id, state, effects).is_err() {
                return;
            }
            self.damaged_replicas.remove(&id);
            if let Some(replica) = self.local_replicas.get_mut(&id) {
                replica.tombstone_source = Some((peer.node, epoch));
            }
        }
        if let Some(replica) = self.local_replicas.get_mut(&id)
            && let Role::Follower(following) = &mut replica.role
        {
            (following.round, following.proven) = (restart.round.max(following.round), position);
            (following.reported, following.committed) = (Position::default(), None);
        }
        self.acknowledge(id, store);
    }

    /// Returns the newest round received from the current leader.
    fn newest_round(&self, id: PartitionId) -> u32 {
        match self.local_replicas.get(&id).map(|replica| &replica.role) {
            Some(Role::Follower(following)) => following.round,
            _ => 0,
        }
    }

    /// Reports the durable position to the leader after an append, unless part of that is still being written.
    pub(super) fn acknowledge(&mut self, id: PartitionId, store: &Store) {
        if let (Some(replica), Some(partition)) = (self.local_replicas.get_mut(&id), store.partition(id))
            && let Some((leader, durable)) = replica.poll_durable(partition, true)
        {
            self.outbox.send(leader, durable_message(self.node, &durable));
        }
    }

    /// Returns the offset from which following this message would truncate records that this replica knows to be committed. That means the
    /// others have continued without it, from another replica's log. So does a restart from a recovery that it has not taken part in.
    pub fn first_truncated_commit(&self, message: &Message<&[u8]>, store: &Store) -> Option<Offset> {
        let id = message.partition;
        let (replica, partition) = (self.local_replicas.get(&id)?, store.partition(id)?);
        let shape = partition.shape();
        let diverges_at = match &message.body {
            // The logs diverge among records that a snapshot has replaced here.
            Body::Append(append) if leader_never_had_start(shape.start, append) => Some(append.previous),
            Body::Append(append) => divergence_point(shape, append),
            Body::Restart(restart) => {
                // Every survivor has voted in the recovery, and a new replica has its log from the leader.
                let (end, vote) = (shape.end_position(), partition.vote());
                let has_missed =
                    end.epoch.max(vote.epoch).recovery_generation() < message.epoch.recovery_generation();
                let is_proven = matches!(&replica.role, Role::Follower(following) if following.proven == end);
                let start = PartitionState::decode(&restart.state).ok().and_then(|state| {
                    Some(Position { epoch: state.replication?.log_start_epoch, offset: state.flushed_end })
                });
                (has_missed && !is_proven)
                    .then_some(shape.start)
                    .or(start.filter(|&start| shape.needs(start)))
            }
            _ => None,
        };
        Some(diverges_at?.offset)
            .filter(|&at| message.epoch >= replica.epoch && at < partition.high_watermark())
    }

    /// Returns whether applying this message would drop any records, committed or not.
    pub fn would_lose_records(&self, message: &Message<&[u8]>, store: &Store) -> bool {
        let id = message.partition;
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return false;
        };
        let loses = match &message.body {
            Body::Append(append) => {
                divergence_point(partition.shape(), append).is_some_and(|at| at.offset < partition.end())
            }
            Body::Restart(_) => partition.log_start() < partition.end(),
            _ => false,
        };
        loses && message.epoch >= replica.epoch
    }

    /// Makes this replica a follower of the leader of `epoch`.
    #[inline(always)]
    fn follow(&mut self, now: Mono, peer: Peer, id: PartitionId, epoch: LeaderEpoch, store: &mut Store) {
        if self.local_replicas.get(&id).is_some_and(|replica| replica.follows(peer, epoch)) {
            return;
        }
        self.observe_epoch(now, id, epoch, store);
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        assert!(!matches!(replica.role, Role::Leader(_)), "epoch {epoch} of {id} has two leaders");
        (replica.elections_started, replica.pre_votes_started, replica.doubt) = (0, 0, Doubt::None);
        (replica.heirs, replica.has_restarted) = (None, false);
        replica.note_leader(peer.node, epoch, LeaderEpoch(epoch.get().saturating_sub(1)));
        self.elections.end(id);
        if replica.leader() != Some(peer) {
            // It may have stood again to change the voters, and lost.
            store.step_down(id);
            replica.role = Role::Follower(FollowerState { leader: Some(peer), ..FollowerState::default() });
            self.disarm(id);
            self.note_change(id, Some(peer.node));
            // The new leader has to find out what this replica has.
            self.note_capacity(id, None);
        }
        self.disarm(id);
        self.successions.remove(&id);
    }
}

impl LocalReplica {
    /// Returns the leader, and the durable position to report to it: if that has advanced, or `is_requested` and covers all that was sent.
    #[inline(always)]
    pub(super) fn poll_durable(
        &mut self,
        partition: &Partition,
        is_requested: bool,
    ) -> Option<(NodeId, ReplicaPosition)> {
        let Role::Follower(following) = &mut self.role else { return None };
        let leader = following.leader?;
        let durable = partition.durable().min(following.proven);
        let is_due = durable > following.reported || is_requested && durable == following.proven;
        is_due.then(|| {
            following.reported = durable;
            let (round, position) =
                (following.round, LogPosition { epoch: durable.epoch, offset: durable.offset });
            let (epoch, replica) = (self.epoch, self.me.copy);
            (leader.node, ReplicaPosition { partition: partition.id(), epoch, replica, round, position })
        })
    }
}

/// Applies the leader's high watermark and log start, up to `proven`, where both logs are known to match.
#[inline(always)]
pub(super) fn apply_leader_offsets(
    id: PartitionId,
    append: &Append<&[u8]>,
    proven: Position,
    store: &mut Store,
) {
    store.commit(id, append.high_watermark.min(proven.offset));
    // The metadata log must begin with a snapshot that it has in full, so each node truncates its own.
    if let Some(partition) = store.partition(id).filter(|_| id != PartitionId::METADATA)
        && append.log_start > partition.log_start_logged()
        && append.log_start <= partition.high_watermark()
    {
        // A crash may return it to an older leader whose log diverges from this one before that offset. It then lacks everything sent from
        // there and accepts nothing. The call fails only while the log is closing, and the leader will repeat the log start.
        let _ = store.move_log_start(id, append.log_start, None);
    }
}

/// Returns whether the leader's log never contained this replica's start position, because a newer epoch begins before it. A majority then
/// lost committed but unflushed data, and nothing from the leader could ever be appended here.
fn leader_never_had_start(start: Position, append: &Append<&[u8]>) -> bool {
    let next = append.entries.first();
    append.previous < start && matches!(next, Some(Entry::EpochStart { epoch, .. }) if *epoch > start.epoch)
}

/// Returns where a log diverges from the leader's, if it has the position before these entries but not all of them.
fn divergence_point(shape: LogShape<'_>, append: &Append<&[u8]>) -> Option<Position> {
    let mut at = append.previous;
    if !shape.holds(at) {
        return None;
    }
    for entry in &append.entries {
        let next = match entry {
            Entry::EpochStart { epoch, .. } => Position { epoch: *epoch, ..at },
            Entry::Batch(batch) => Position { offset: BatchHeader::parse(batch).ok()?.next_offset(), ..at },
        };
        if !shape.holds(next) {
            // A log that ends inside a batch of its last epoch, which compaction may have made longer, only lacks the rest.
            let lacks_rest = next.epoch == at.epoch && shape.end_position().epoch == at.epoch;
            return Some(at).filter(|_| !lacks_rest);
        }
        at = next;
    }
    None
}

/// Appends the entries after a position that the log has, truncating any conflicting ones. Returns the position up to which the logs match,
/// and the size of the next batch if there is no capacity for it.
fn take<M>(
    id: PartitionId,
    append: &Append<&[u8]>,
    store: &mut Store,
    effects: &mut Effects<M>,
) -> (Position, Option<usize>) {
    let mut at = append.previous;
    let is_behind = |partition: &Partition| partition.log_start_logged() < append.log_start;
    let has_to_delete = store.partition(id).is_some_and(is_behind);
    for entry in &append.entries {
        if has_to_delete {
            // The leader may have appended this entry after a deletion. A replica that has it can lead next, and must not bring the records
            // back.
            let log_start = append.log_start.min(at.offset);
            apply_leader_offsets(id, &Append { log_start, entries: Entries::new(), ..*append }, at, store);
        }
        match take_next(id, at, entry, store, effects) {
            Some(next) => at = next,
            None => return (at, rejected_bytes(id, entry, store)),
        }
    }
    (at, None)
}

/// Returns the size of an entry if it was not appended for lack of capacity.
fn rejected_bytes(id: PartitionId, entry: &Entry<&[u8]>, store: &Store) -> Option<usize> {
    match entry {
        Entry::Batch(batch) if !store.has_capacity_as_follower(id, batch.len()) => Some(batch.len()),
        Entry::Batch(_) | Entry::EpochStart { .. } => None,
    }
}

/// Appends the entry that follows `at` and returns its end. Returns `None` if it does not follow or there is no capacity.
fn take_next<M>(
    id: PartitionId,
    at: Position,
    entry: &Entry<&[u8]>,
    store: &mut Store,
    effects: &mut Effects<M>,
) -> Option<Position> {
    let shape = store.partition(id)?.shape();
    let end = shape.end_position();
    match entry {
        Entry::EpochStart { epoch, voters } => {
            let next = Position { epoch: *epoch, ..at };
            if next <= at {
                return None;
            }
            if !shape.holds(next) {
                if end != at {
                    store.cut(id, at, effects).ok()?;
                }
                store.begin_epoch(id, *epoch, voters.clone(), false).ok()?;
            }
            Some(next)
        }
        Entry::Batch(batch) => {
            let header = check(batch).ok()?;
            let next = Position { offset: header.next_offset(), ..at };
            if (header.leader_epoch, header.base_offset) != (at.epoch, at.offset) {
                return None;
            }
            if shape.holds(next) {
                return Some(next);
            }
            // A log that ends inside this batch, in its epoch, matches the leader's up to there. Truncating and appending again would
            // temporarily lose acknowledged data.
            if end.epoch == at.epoch
                && let Some(rest) = empty_batch_suffix(&header, end.offset)
            {
                let header = BatchHeader::parse(&rest).ok()?;
                store.append_as_follower(id, &header, &rest).ok()?;
            } else {
                if end != at {
                    store.cut(id, at, effects).ok()?;
                }
                store.append_as_follower(id, &header, batch).ok()?;
            }
            Some(next)
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wal::state::{ReplicaId, Voters};
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{ShardId, TimestampMs};

    use super::*;
    use crate::replica::testing::{ID, follower, replica_on, store};
    use crate::store::ProduceOutcome;

    #[test]
    fn replica_exposes_the_leaders_committed_records_as_far_as_it_has_them() {
        let voters = Voters([1, 2, 3].map(replica_on).to_vec());
        let (mut store, replicas) = follower(Mono(1), &voters, 3);
        let shown = [2, 1].map(|epoch| {
            replicas.handle_committed(ID, LeaderEpoch(epoch), Offset(9), &mut store);
            store.partition(ID).map(Partition::high_watermark)
        });
        assert_eq!(shown, [Some(Offset(0)), Some(Offset(3))], "only of the leader that it follows");
    }

    #[test]
    fn a_new_leader_that_knows_of_nothing_committed_may_have_committed_records() {
        let (id, now) = (PartitionId::METADATA, Mono(1));
        let [me, leader] = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
        let voters = Voters(vec![me, leader]);
        let (mut store, mut replicas) = (store(64 << 20), Replicas::new(me.node, 1));
        store.create_replica(id);
        // Both replicas have a record of the previous epoch, but no longer know that it was committed.
        store.begin_epoch(id, LeaderEpoch(1), voters.clone(), true).unwrap();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(0), None, Some(b"a topic"), &[]);
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(store.produce(id, &header, &batch, None, None), ProduceOutcome::Waiting);
        store.step_down(id);
        replicas.add(now, &store, id, me, voters);
        assert_eq!(replicas.committed_by_leader(id, &store), None, "no leader is heard");

        let mut hear = |previous, entries: Vec<Entry>, high_watermark| {
            let (log_start, forgotten_upto) = (Offset::ZERO, Offset::ZERO);
            let append = Append {
                round: 0,
                previous,
                entries: entries.into(),
                high_watermark,
                log_start,
                forgotten_upto,
            };
            let (epoch, body) = (LeaderEpoch(2), Body::Append(append));
            let message = Message { partition: id, epoch, from: leader, body };
            let peer = Peer { node: leader.node, shard: ShardId(0) };
            replicas.handle_message::<()>(now, peer, &message.as_received(), &mut store, &mut Vec::new());
            replicas.committed_by_leader(id, &store)
        };
        let before = Position { epoch: LeaderEpoch(1), offset: Offset(1) };
        let begun = Entry::EpochStart { epoch: LeaderEpoch(2), voters: Voters::default() };
        assert_eq!(hear(before, vec![begun], Offset::ZERO), Some(Offset(1)));
        let end = Position { epoch: LeaderEpoch(2), offset: Offset(1) };
        assert_eq!(hear(end, Vec::new(), Offset(5)), Some(Offset(5)), "the rest is still to come");
    }
}
