//! Who leads: candidates ask whether they would be voted for, then make their own vote durable and ask for others.

use core::time::Duration;
use std::collections::BTreeSet;

use ringmain_wal::state::{ReplicaId, Vote, Voters};
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};
use ringmain_wire::peer::Peer;

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::copy::{Following, Role, are_enough};
use super::leading::Leading;
use super::message::{Body, Message};
use super::position::Position;
use super::refill::{has_vote, is_sound};
use super::{RANK_STEP, RETRY_AFTER, Replicas};

/// Partition, epoch and sender of a message.
pub(super) type Head = (PartitionId, LeaderEpoch, ReplicaId);

impl Replicas {
    /// Asks the others whether they would vote for this copy: one that was cut off, or is behind, disturbs nobody that way.
    ///
    /// One that cannot lead asks as if its log were empty, so that others stand. It may have led before its node restarted, or its shard stood
    /// still: those that still follow it would wait for it as long as the node is there.
    pub(super) fn canvass(&mut self, now: Mono, id: PartitionId, store: &mut Store) {
        if self.is_leader(id) {
            return;
        }
        let Some(partition) = store.partition(id) else { return };
        let (end, has_led) = (partition.shape().end_position(), partition.is_led_here());
        if has_led && self.may_lead() && self.is_follower(id) {
            // It led until its shard stood still. The others are not asked first, and who waits for a majority waits on.
            return self.stand(now, id, None, store);
        }
        store.step_down(id);
        if has_led {
            // It stood again, to change the voters or after a pause, and got no answer.
            self.note_change(id, None);
        }
        let (can_lead, voters) = (self.can_lead(id, store), self.voters(id, store));
        let Some(copy) = self.copies.get_mut(&id) else { return };
        let (me, epoch) = (copy.me, next(copy.epoch));
        let willing = BTreeSet::from([me]);
        let is_enough = can_lead && are_enough(copy.heirs.as_ref(), &voters, &willing);
        if can_lead {
            copy.role = Role::Canvassing { willing };
        }
        copy.canvassed += 1;
        // One that nobody can decide keeps no others waiting.
        let is_there = |voter: &&ReplicaId| voter.node == me.node || self.is_heard(voter.node);
        if voters.0.iter().filter(is_there).count() * 2 > voters.0.len() {
            self.elections.begin(now, id);
        }
        self.arm_for_retry(now, id);
        if is_enough {
            return self.stand(now, id, None, store);
        }
        let position = if can_lead { end } else { Position::default() };
        for voter in voters.0.iter().filter(|voter| voter.node != me.node) {
            let body = Body::AskVote { position, is_real: false };
            self.outbox.send(voter.node, Message { partition: id, epoch, from: me, body });
        }
    }

    /// Whether copies here can lead: the log takes their votes, and the node is not about to stop.
    pub(super) fn may_lead(&self) -> bool {
        !self.is_stalled && !self.is_leaving
    }

    /// Whether this copy can: it also has a vote, and its log is whole. Of the only voter, files may be missing: no other has more, and
    /// what is there can be read. It takes no records then.
    pub(super) fn can_lead(&self, id: PartitionId, store: &Store) -> bool {
        let (Some(copy), Some(partition)) = (self.copies.get(&id), store.partition(id)) else { return false };
        let Voters(voters) = self.voters(id, store);
        let is_only_one = voters.len() == 1 && has_vote(partition);
        self.may_lead()
            && voters.contains(&copy.me)
            && (is_sound(partition) || is_only_one)
            && self.may_stand_after(id, store)
    }

    fn is_follower(&self, id: PartitionId) -> bool {
        matches!(self.copies.get(&id).map(|copy| &copy.role), Some(Role::Follower(_)))
    }

    /// Another copy asks for a vote, or whether it would get one.
    pub(super) fn handle_asked(
        &mut self,
        now: Mono,
        peer: Peer,
        head: Head,
        position: Position,
        is_real: bool,
        store: &mut Store,
    ) {
        let (id, epoch, candidate) = head;
        let (Some(copy), Some(partition)) = (self.copies.get(&id), store.partition(id)) else { return };
        let (me, known) = (copy.me, copy.epoch);
        let (own, vote, is_sound) = (partition.shape().end_position(), partition.vote(), is_sound(partition));
        let is_its_leader = copy.leader().is_some_and(|leader| leader.node == peer.node);
        let has_leader = match &copy.role {
            Role::Leader(_) => true,
            Role::Follower(Following { leader: Some(leader), .. }) => {
                !is_its_leader && self.heard.contains_key(leader)
            }
            _ => false,
        };
        let is_behind = position < own;
        let was_given = vote == Vote { epoch, candidate: Some(candidate.node) };
        // An epoch that has a leader needs no other.
        let lacks_leader = epoch > known || epoch == known && copy.leader().is_none();
        let granted = match is_real {
            false => !has_leader && epoch > known && !is_behind && is_sound,
            true => was_given || lacks_leader && vote.epoch < epoch && !is_behind && is_sound,
        };
        // Its leader leads no longer, or it would not ask, and may hear no answer although it is heard.
        let is_left_alone = is_its_leader && !is_real && epoch > known;
        // Where votes take long to be durable, who has less asks again before its own is: the election that is under way goes on.
        let is_standing = !is_real && matches!(copy.role, Role::Candidate { .. }) && self.elections.has(id);
        // The newer log is here. One that cannot lead would only ask back, and be asked again.
        let is_better = is_behind && !has_leader && !is_standing && self.can_lead(id, store);
        if self.is_leader(id) {
            self.handle_unheard(now, head, is_real, store);
        } else if is_left_alone || is_better {
            self.stand_soon(now, id, candidate, is_better, store);
        }
        if is_real && granted {
            return self.give_vote(now, head, was_given, store);
        }
        let epoch = if granted { epoch } else { known };
        let body = Body::Voted { granted, is_real };
        self.outbox.send(candidate.node, Message { partition: id, epoch, from: me, body });
    }

    /// This copy leads, and another one that asks for votes does not hear it.
    fn handle_unheard(&mut self, now: Mono, (id, epoch, candidate): Head, is_real: bool, store: &mut Store) {
        if is_real {
            // In a newer epoch a majority would vote for that one: it does not hear this leader, which may hear all of them.
            self.observe(now, id, epoch, store);
        }
        if let Some(Role::Leader(leading)) = self.copies.get_mut(&id).map(|copy| &mut copy.role) {
            leading.ask_anew(candidate.node);
            self.due.insert(id);
        }
    }

    /// The copy here has passed over what its leader on that node said, and takes it now. A leader that is asked for a vote finds out at
    /// once what is lacking here; by itself it does so only after a while.
    pub fn ask_again(&mut self, id: PartitionId, leader: NodeId) {
        let Some(copy) = self.copies.get(&id) else { return };
        let body = Body::AskVote { position: Position::default(), is_real: false };
        let message = Message { partition: id, epoch: next(copy.epoch), from: copy.me, body };
        self.outbox.send(leader, message);
    }

    /// This copy has no leader any more, as another one that asks for votes lets it know. It stands if that one does not do so first, or at
    /// once where it is the better candidate.
    fn stand_soon(
        &mut self,
        now: Mono,
        id: PartitionId,
        candidate: ReplicaId,
        is_better: bool,
        store: &Store,
    ) {
        if self.is_follower(id) {
            // Whoever stands first has this copy's vote.
            self.forget_leader(id);
        }
        // Others may have been asked at the same moment, and would take each other's votes.
        let after = if is_better { Duration::ZERO } else { RETRY_AFTER };
        let rank = self.rank_behind(store, id, candidate.node);
        self.arm(id, now + after + RANK_STEP * rank);
    }

    /// Votes for another copy, which hears of it when that is durable.
    fn give_vote(&mut self, now: Mono, (id, epoch, candidate): Head, was_given: bool, store: &mut Store) {
        if !was_given {
            self.observe(now, id, epoch, store);
            if store.vote(id, Vote { epoch, candidate: Some(candidate.node) }).is_err() {
                return;
            }
            // Whoever it asked for the next epoch may still say yes, and would have it stand against the one that it votes for.
            self.forget_leader(id);
            self.arm_for_retry(now, id);
        }
        let Some(me) = self.copies.get(&id).map(|copy| copy.me) else { return };
        let body = Body::Voted { granted: true, is_real: true };
        let message = Message { partition: id, epoch, from: me, body };
        self.outbox.send_after(store.logged_upto(), candidate.node, message);
    }

    /// A vote, or the word that there would be one.
    pub(super) fn handle_voted(
        &mut self,
        now: Mono,
        (id, epoch, voter): Head,
        granted: bool,
        is_real: bool,
        store: &mut Store,
    ) {
        let voters = self.voters(id, store);
        let Some(copy) = self.copies.get_mut(&id) else { return };
        if !granted {
            if epoch > copy.epoch {
                self.observe(now, id, epoch, store);
            }
            if is_real {
                self.handle_declined(now, id, voter);
            }
            return;
        }
        match &mut copy.role {
            Role::Canvassing { willing } if !is_real && epoch == next(copy.epoch) => {
                willing.insert(voter);
                if are_enough(copy.heirs.as_ref(), &voters, willing) {
                    self.stand(now, id, None, store);
                }
            }
            Role::Candidate { votes, voters: wanted } if is_real && epoch == copy.epoch => {
                votes.insert(voter);
                if are_enough(copy.heirs.as_ref(), &voters, votes) {
                    let voters = wanted.take().unwrap_or(voters);
                    self.win(now, id, voters, store);
                }
            }
            _ => {}
        }
    }

    /// A newer epoch has begun, or somebody stands for it.
    pub(super) fn observe(&mut self, now: Mono, id: PartitionId, epoch: LeaderEpoch, store: &mut Store) {
        if let Some(copy) = self.copies.get_mut(&id)
            && epoch > copy.epoch
        {
            copy.epoch = epoch;
            self.step_down(now, id, store);
        }
    }

    /// Neither leads nor stands any longer, and waits for another one to lead.
    pub(super) fn step_down(&mut self, now: Mono, id: PartitionId, store: &mut Store) {
        // A leader that stands again, to change the voters or after a pause, counts as leader until then.
        let has_led = store.partition(id).is_some_and(Partition::is_led_here);
        let is_standing = !self.is_leader(id) && !self.is_follower(id);
        store.step_down(id);
        self.due.remove(&id);
        self.open.remove(&id);
        self.transfers.remove(&id);
        self.lent.remove(&id);
        self.forget_leader(id);
        if has_led && is_standing {
            self.note_change(id, None);
        }
        self.arm_for_retry(now, id);
    }

    /// Follows nobody any more.
    pub(super) fn forget_leader(&mut self, id: PartitionId) {
        if let Some(copy) = self.copies.get_mut(&id) {
            let was_known = copy.leader().is_some() || matches!(copy.role, Role::Leader(_));
            copy.role = Role::Follower(Following::default());
            self.elections.end(id);
            if was_known {
                self.note_change(id, None);
            }
        }
    }

    /// Votes for itself in a new epoch; the others are asked when that is durable, with all that stands before it. The voters of
    /// before elect; `wanted` take their place with the epoch.
    pub(super) fn stand(&mut self, now: Mono, id: PartitionId, wanted: Option<Voters>, store: &mut Store) {
        let voters = self.voters(id, store);
        let Some(partition) = store.partition(id) else { return };
        let position = partition.shape().end_position();
        let before = self.epoch_before(id, store);
        let Some(copy) = self.copies.get_mut(&id) else { return };
        let (me, epoch) = (copy.me, next(before));
        if store.vote(id, Vote { epoch, candidate: Some(me.node) }).is_err() {
            return;
        }
        copy.epoch = epoch;
        copy.tries += 1;
        copy.note_in_sync(now, position.offset);
        copy.role = Role::Candidate { votes: BTreeSet::new(), voters: wanted };
        self.elections.begin(now, id);
        self.arm_for_retry(now, id);
        let sequence = store.logged_upto();
        let message = |body| Message { partition: id, epoch, from: me, body };
        self.outbox.tell_own_after(sequence, message(Body::Voted { granted: true, is_real: true }));
        for voter in voters.0.iter().filter(|voter| **voter != me) {
            let body = Body::AskVote { position, is_real: true };
            self.outbox.send_after(sequence, voter.node, message(body));
        }
    }

    /// A majority has voted for this copy.
    fn win(&mut self, now: Mono, id: PartitionId, mut voters: Voters, store: &mut Store) {
        let Some(partition) = store.partition(id) else { return };
        let before = partition.shape().end_position();
        let Some(copy) = self.copies.get_mut(&id) else { return };
        if !copy.has_gone_on {
            // It may have been about to change others when these were given up.
            voters.0.retain(|voter| !self.lost.contains(voter));
        }
        if copy.heirs.take().is_some() {
            // The others lack what it has, and learn that before they vote.
            voters = Voters(vec![copy.me]);
        }
        let leading = Leading::new(copy.others(&voters).into_iter(), before, now);
        if store.begin_epoch(id, copy.epoch, voters, true).is_err() {
            return;
        }
        (copy.tries, copy.canvassed) = (0, 0);
        copy.has_gone_on = true;
        copy.note_elected(before.epoch);
        copy.role = Role::Leader(leading);
        self.elections.end(id);
        self.disarm(id);
        self.due.insert(id);
        self.successions.remove(&id);
        self.changing.insert(id);
        self.note_leading(id);
        if self.is_leaving {
            self.transfer(now, id, None, store);
        }
    }
}

fn next(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.get().saturating_add(1))
}
