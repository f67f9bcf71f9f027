//! What a follower does with its leader's log: takes what follows, and cuts what conflicts.

use ringmain_wal::state::{PartitionState, Vote};
use ringmain_wire::batch::{BatchHeader, check};
use ringmain_wire::ids::{LeaderEpoch, PartitionId};
use ringmain_wire::peer::Peer;

use crate::effect::Effects;
use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::catching_up::appended_to;
use super::copy::{Following, Role};
use super::election::Head;
use super::emptied::rest_of;
use super::message::{Answer, Append, Body, Entry, Message, Restart};
use super::position::{LogShape, Position};
use super::refill::{gives_none, no_vote};

impl Replicas {
    /// A leader tells what stands in its log.
    pub(super) fn handle_append<M>(
        &mut self,
        now: Mono,
        peer: Peer,
        (id, epoch, leader): Head,
        append: Append,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let Some(copy) = self.copies.get(&id) else { return };
        let (me, known) = (copy.me, copy.epoch);
        let answer = |epoch, answer| {
            let body = Body::Appended { round: append.round, answer };
            Message { partition: id, epoch, from: me, body }
        };
        if epoch < known {
            return self.outbox.send(leader.node, answer(known, Answer::Outdated));
        }
        self.follow(now, peer, id, epoch, store);
        if store.partition(id).is_none_or(Partition::is_damaged) {
            // It says so by itself, and that it has heard this.
            if let Some(Role::Follower(following)) = self.copies.get_mut(&id).map(|copy| &mut copy.role) {
                following.round = following.round.max(append.round);
            }
            return;
        }
        // The first append of a leader begins with the start of its epoch, whatever this copy has: a leader that stood in vain has left
        // out epochs that nobody has led.
        if let Some(Entry::EpochStart { epoch: begun, .. }) = append.entries.first()
            && *begun == epoch
            && let Some(copy) = self.copies.get_mut(&id)
        {
            copy.note_leader(peer.node, epoch, append.previous.epoch);
        }
        if let Some(refusal) = self.refusal(id, epoch, &append, store) {
            let is_told_later = matches!(refusal, Answer::Lacks(_)) && self.waits_for_room(id, store);
            if !is_told_later || self.hear_without_room(id, &append, store) {
                self.outbox.send(leader.node, answer(epoch, refusal));
            } else {
                self.answer_new_round(id, append.round, store);
            }
            return;
        }
        let appended_before = appended_to(store);
        let (proven, lacking) = take(id, &append, store, effects);
        self.note_room(id, lacking);
        self.catching_up.handle_copied(appended_to(store) - appended_before);
        note_marks(id, &append, proven, store);
        // Who stood still first reads what was said before that.
        let is_current = !self.has_just_woken();
        if let Some(copy) = self.copies.get_mut(&id)
            && let Role::Follower(following) = &mut copy.role
        {
            following.proven = following.proven.max(proven);
            // What comes late was said before this copy began anew, perhaps, and more may be committed since.
            if append.round >= following.round {
                (following.round, following.committed) = (append.round, Some(append.high_watermark));
                if let Some(partition) = store.partition(id).filter(|_| is_current) {
                    following.pace.handle_matched(now, partition.end(), append.high_watermark);
                }
            }
        }
        self.acknowledge(id, true, store);
        self.look_for_votes(id, store);
    }

    /// Why this copy cannot go on with what the leader of `epoch` sends; none where it can.
    fn refusal(
        &mut self,
        id: PartitionId,
        epoch: LeaderEpoch,
        append: &Append,
        store: &mut Store,
    ) -> Option<Answer> {
        let shape = store.partition(id)?.shape();
        if never_had(shape.start, append) {
            return Some(Answer::Damaged);
        }
        if !shape.holds(append.previous) {
            // Its log start may lie within a batch, and nothing could follow there: it has all of that batch, and more.
            let asked = if append.previous < shape.start { shape.end_position() } else { append.previous };
            return Some(Answer::Lacks(shape.at_most(asked)));
        }
        let hears = self.hears_of_deletions(id, epoch, append.forgotten_upto, store);
        (!hears).then_some(Answer::Damaged)
    }

    /// The leader's log no longer has what this copy needs next: it begins anew where that log starts, unless it has that position.
    pub(super) fn handle_restart<M>(
        &mut self,
        now: Mono,
        peer: Peer,
        (id, epoch, leader): Head,
        restart: &Restart,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let Some(copy) = self.copies.get(&id) else { return };
        let (me, known) = (copy.me, copy.epoch);
        if epoch < known {
            let body = Body::Appended { round: restart.round, answer: Answer::Outdated };
            return self.outbox.send(leader.node, Message { partition: id, epoch: known, from: me, body });
        }
        let Ok(mut state) = PartitionState::decode(&restart.state) else { return };
        let Some(replication) = &mut state.replication else { return };
        self.follow(now, peer, id, epoch, store);
        let Some(partition) = store.partition(id) else { return };
        if partition.is_unproven() && !restart.replaces {
            // Its log may have lost a newer vote, and it would give another one. It says that it is damaged, and begins anew where the
            // others are enough without it.
            return;
        }
        let position = Position { epoch: replication.log_start_epoch, offset: state.settled_end };
        let (shape, vote) = (partition.shape(), partition.vote());
        // It waits for its disk there already, for longer than its leader does for an answer: begun again, it would never come to one.
        let has_begun = vote == no_vote(epoch)
            && !partition.is_damaged()
            && [shape.start, shape.end_position()] == [position; 2];
        if restart.replaces && restart.round <= self.newest_round(id) {
            // It has come late: something else was sent since.
            return;
        }
        if restart.replaces || shape.needs(position) {
            // Not to be taken back by a crash: an older leader's log may part from this one before its start.
            replication.vote = if vote.epoch < epoch { Vote { epoch, candidate: None } } else { vote };
            if restart.replaces || gives_none(vote) {
                replication.vote = no_vote(epoch);
            }
            if !has_begun && store.restart(id, state, effects).is_err() {
                return;
            }
            self.unsound.remove(&id);
            if let Some(copy) = self.copies.get_mut(&id) {
                copy.heard_from = Some((peer.node, epoch));
            }
        }
        if let Some(copy) = self.copies.get_mut(&id)
            && let Role::Follower(following) = &mut copy.role
        {
            (following.round, following.proven) = (restart.round.max(following.round), position);
            (following.told, following.committed) = (Position::default(), None);
        }
        self.acknowledge(id, true, store);
    }

    /// The newest round that this copy has heard of from the leader that it follows.
    fn newest_round(&self, id: PartitionId) -> u32 {
        match self.copies.get(&id).map(|copy| &copy.role) {
            Some(Role::Follower(following)) => following.round,
            _ => 0,
        }
    }

    /// Tells the leader how far its log is durable here, if that is more than it knows. After an append, also if not, unless the
    /// rest of it is on its way.
    pub(super) fn acknowledge(&mut self, id: PartitionId, is_asked: bool, store: &Store) {
        let Some(partition) = store.partition(id) else { return };
        let Some(copy) = self.copies.get_mut(&id) else { return };
        let Role::Follower(following) = &mut copy.role else { return };
        let Some(leader) = following.leader else { return };
        let durable = partition.durable().min(following.proven);
        if durable > following.told || is_asked && durable == following.proven {
            following.told = durable;
            let body = Body::Appended { round: following.round, answer: Answer::Durable(durable) };
            let message = Message { partition: id, epoch: copy.epoch, from: copy.me, body };
            self.outbox.send(leader.node, message);
        }
    }

    /// Whether this copy would have to cut what it knows to be committed to follow the leader that says this: the others have gone on
    /// without it, from what another copy had.
    pub fn would_cut_committed(&self, message: &Message, store: &Store) -> bool {
        let Body::Append(append) = &message.body else { return false };
        let id = message.partition;
        let (Some(copy), Some(partition)) = (self.copies.get(&id), store.partition(id)) else { return false };
        let parts_at = parting(partition.shape(), append);
        message.epoch >= copy.epoch && parts_at.is_some_and(|at| at.offset < partition.high_watermark())
    }

    /// Whether this copy would lose records, committed or not, if it did what the leader says.
    pub fn would_lose_records(&self, message: &Message, store: &Store) -> bool {
        let id = message.partition;
        let (Some(copy), Some(partition)) = (self.copies.get(&id), store.partition(id)) else { return false };
        let loses = match &message.body {
            Body::Append(append) => {
                parting(partition.shape(), append).is_some_and(|at| at.offset < partition.end())
            }
            Body::Restart(_) => partition.log_start() < partition.end(),
            _ => false,
        };
        loses && message.epoch >= copy.epoch
    }

    /// Follows the leader of `epoch` from now on.
    fn follow(&mut self, now: Mono, peer: Peer, id: PartitionId, epoch: LeaderEpoch, store: &mut Store) {
        self.observe(now, id, epoch, store);
        let Some(copy) = self.copies.get_mut(&id) else { return };
        assert!(!matches!(copy.role, Role::Leader(_)), "epoch {epoch} of {id} has two leaders");
        (copy.tries, copy.canvassed) = (0, 0);
        copy.heirs = None;
        copy.note_leader(peer.node, epoch, LeaderEpoch(epoch.get().saturating_sub(1)));
        self.elections.end(id);
        if copy.leader() != Some(peer) {
            // It may have stood again to change the voters, and lost.
            store.step_down(id);
            copy.role = Role::Follower(Following { leader: Some(peer), ..Following::default() });
            self.disarm(id);
            self.note_change(id, Some(peer.node));
            // It has to find out what is here.
            self.note_room(id, None);
        }
        self.disarm(id);
        self.successions.remove(&id);
    }
}

/// Takes over what the leader says to be committed, and what may go, as far as both logs are equal: up to `proven`.
pub(super) fn note_marks(id: PartitionId, append: &Append, proven: Position, store: &mut Store) {
    store.commit(id, append.high_watermark.min(proven.offset));
    if let Some(partition) = store.partition(id)
        && append.log_start > partition.log_start_logged()
        && append.log_start <= partition.high_watermark()
    {
        // A crash may take it back to an older leader, whose log parts from this one before that: then it lacks all that is sent
        // from there, and takes nothing.
        // Refused only when the log is being closed: the leader says it again.
        let _ = store.move_log_start(id, append.log_start, None);
    }
}

/// Whether the leader's log never had the position at which this copy's starts: a newer epoch begins there before that. A majority has
/// lost what was committed and not flushed, and nothing that the leader has would ever follow here.
fn never_had(start: Position, append: &Append) -> bool {
    let next = append.entries.first();
    append.previous < start && matches!(next, Some(Entry::EpochStart { epoch, .. }) if *epoch > start.epoch)
}

/// Where a log parts from its leader's, if it has the position before these entries and not all of them.
fn parting(shape: LogShape<'_>, append: &Append) -> Option<Position> {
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
            return Some(at);
        }
        at = next;
    }
    None
}

/// Takes entries behind a position that the log has; what conflicts with them is cut. Gives up to where the logs are equal, and the
/// bytes of the next batch where there is no room for it.
fn take<M>(
    id: PartitionId,
    append: &Append,
    store: &mut Store,
    effects: &mut Effects<M>,
) -> (Position, Option<usize>) {
    let mut at = append.previous;
    let is_behind = |partition: &Partition| partition.log_start_logged() < append.log_start;
    let has_to_delete = store.partition(id).is_some_and(is_behind);
    for entry in &append.entries {
        if has_to_delete {
            // A leader may have appended this behind a deletion. Whoever has it can lead next, and must not bring the records back.
            let log_start = append.log_start.min(at.offset);
            note_marks(id, &Append { log_start, entries: Vec::new(), ..*append }, at, store);
        }
        match take_next(id, at, entry, store, effects) {
            Some(next) => at = next,
            None => return (at, lacking(id, entry, store)),
        }
    }
    (at, None)
}

/// The bytes of an entry that was not taken because there is no room for it.
fn lacking(id: PartitionId, entry: &Entry, store: &Store) -> Option<usize> {
    match entry {
        Entry::Batch(batch) if !store.has_room_for_copy(id, batch.len()) => Some(batch.len()),
        Entry::Batch(_) | Entry::EpochStart { .. } => None,
    }
}

/// Takes the entry that follows `at`, and gives where that ends; none where it does not follow, or there is no room.
fn take_next<M>(
    id: PartitionId,
    at: Position,
    entry: &Entry,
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
            // A log that ends within the batch, and in its epoch, is the leader's up to there. Cut and appended anew, what this copy has
            // acknowledged would be gone in between.
            if end.epoch == at.epoch
                && let Some(rest) = rest_of(&header, end.offset)
            {
                let header = BatchHeader::parse(&rest).ok()?;
                store.append_copy(id, &header, &rest).ok()?;
            } else {
                if end != at {
                    store.cut(id, at, effects).ok()?;
                }
                store.append_copy(id, &header, batch).ok()?;
            }
            Some(next)
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wal::state::{ReplicaId, Voters};
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{NodeId, Offset, ShardId, TimestampMs};

    use super::*;
    use crate::replica::testing::{ID, copy_on, follower, store};
    use crate::store::ProduceOutcome;

    #[test]
    fn a_copy_shows_what_its_leader_says_to_be_committed_as_far_as_it_has_that() {
        let voters = Voters([1, 2, 3].map(copy_on).to_vec());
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
        // Both have a record of the epoch before, and have lost that it was committed.
        store.begin_epoch(id, LeaderEpoch(1), voters.clone(), true).unwrap();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(0), None, Some(b"a topic"), &[]);
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(store.produce(id, &header, &batch, None, None), ProduceOutcome::Waiting);
        store.step_down(id);
        replicas.add(now, &store, id, me, voters);
        assert_eq!(replicas.committed_by_leader(id, &store), None, "no leader is heard");

        let mut hear = |previous, entries, high_watermark| {
            let (log_start, forgotten_upto) = (Offset::ZERO, Offset::ZERO);
            let append = Append { round: 0, previous, entries, high_watermark, log_start, forgotten_upto };
            let (epoch, body) = (LeaderEpoch(2), Body::Append(append));
            let message = Message { partition: id, epoch, from: leader, body };
            let peer = Peer { node: leader.node, shard: ShardId(0) };
            replicas.handle_message::<()>(now, peer, message, &mut store, &mut Vec::new());
            replicas.committed_by_leader(id, &store)
        };
        let before = Position { epoch: LeaderEpoch(1), offset: Offset(1) };
        let begun = Entry::EpochStart { epoch: LeaderEpoch(2), voters: Voters::default() };
        assert_eq!(hear(before, vec![begun], Offset::ZERO), Some(Offset(1)));
        let end = Position { epoch: LeaderEpoch(2), offset: Offset(1) };
        assert_eq!(hear(end, Vec::new(), Offset(5)), Some(Offset(5)), "the rest is still to come");
    }
}
