//! Leader election. A candidate first runs a pre-vote, then makes its own vote durable and requests the votes of the others.

use core::time::Duration;

use ringmain_wal::state::{ReplicaId, Vote, Voters};
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};
use ringmain_wire::peer::Peer;

use crate::effect::Effects;
use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::leading::LeaderState;
use super::message::{Body, Message};
use super::position::Position;
use super::quorum::{Doubt, Votes};
use super::refill::{has_vote, is_healthy};
use super::replica_state::{FollowerState, Role};
use super::{ELECTION_RETRY_DELAY, ELECTION_STAGGER, Replicas};

/// Partition, epoch and sender of a message.
pub(super) type Head = (PartitionId, LeaderEpoch, ReplicaId);

impl Replicas {
    /// Starts a pre-vote, so that a replica that is partitioned or behind does not disrupt the others.
    ///
    /// A replica that cannot lead sends the request as if its log were empty, so that others stand. It may have been the leader before its
    /// node restarted or its shard paused, and its followers would otherwise wait for it as long as the node is reachable.
    pub(super) fn start_pre_vote(&mut self, now: Mono, id: PartitionId, store: &mut Store) {
        if self.is_leader(id) {
            return;
        }
        let Some(partition) = store.partition(id) else { return };
        let (end, has_led) = (partition.shape().end_position(), partition.is_led_here());
        let is_in_doubt = partition.is_in_doubt();
        if has_led && self.may_lead() && self.is_follower(id) {
            // It was the leader until its shard paused. Skip the pre-vote, so that requests waiting for a majority keep waiting.
            return self.start_election(now, id, None, store);
        }
        store.step_down(id);
        if has_led {
            // It stood again, to change the voters or after a pause, and got no response.
            self.note_change(id, None);
        }
        let (can_lead, voters) = (self.can_lead(id, store), self.voters(id, store));
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        let (me, epoch) = (replica.me, next(replica.epoch));
        let mut pre_votes = Votes::default();
        pre_votes.insert(me, is_in_doubt && replica.doubt != Doubt::Accepted);
        let is_enough = can_lead && pre_votes.are_quorum(replica.heirs.as_ref(), &voters);
        if can_lead {
            replica.role = Role::PreCandidate { pre_votes };
        }
        replica.pre_votes_started += 1;
        // An election without a reachable majority takes no slot.
        let is_reachable = |voter: &&ReplicaId| voter.node == me.node || self.is_heard(voter.node);
        if voters.0.iter().filter(is_reachable).count() * 2 > voters.0.len() {
            self.elections.begin(now, id);
        }
        self.arm_for_retry(now, id);
        if is_enough {
            return self.start_election(now, id, None, store);
        }
        let position = if can_lead { end } else { Position::default() };
        for voter in voters.0.iter().filter(|voter| voter.node != me.node) {
            let body = Body::RequestVote { position, is_real: false };
            self.outbox.send(voter.node, Message { partition: id, epoch, from: me, body });
        }
    }

    /// Returns whether local replicas may lead: the log accepts their votes, and the node is not about to stop.
    pub(super) fn may_lead(&self) -> bool {
        !self.is_stalled && !self.availability.is_leaving
    }

    /// Returns whether this replica can lead, which also requires that it is a voter and its log is intact. A sole voter may lead with
    /// missing files, because no replica has more and the rest can be read. It then accepts no records.
    pub(super) fn can_lead(&self, id: PartitionId, store: &Store) -> bool {
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return false;
        };
        let Voters(voters) = self.voters(id, store);
        let is_only_one = voters.len() == 1 && has_vote(partition);
        self.may_lead()
            && voters.contains(&replica.me)
            && (is_healthy(partition) || is_only_one)
            && self.may_stand_after(id, store)
    }

    fn is_follower(&self, id: PartitionId) -> bool {
        matches!(self.local_replicas.get(&id).map(|replica| &replica.role), Some(Role::Follower(_)))
    }

    /// Handles a vote or pre-vote request from another replica.
    pub(super) fn handle_request(
        &mut self,
        now: Mono,
        peer: Peer,
        head: Head,
        position: Position,
        is_real: bool,
        store: &mut Store,
    ) {
        let (id, epoch, candidate) = head;
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return;
        };
        let (me, known) = (replica.me, replica.epoch);
        let (own, vote, is_healthy) =
            (partition.shape().end_position(), partition.vote(), is_healthy(partition));
        let is_its_leader = replica.leader().is_some_and(|leader| leader.node == peer.node);
        let has_leader = match &replica.role {
            Role::Leader(_) => true,
            Role::Follower(FollowerState { leader: Some(leader), .. }) => {
                !is_its_leader && self.liveness.contains_key(leader)
            }
            _ => false,
        };
        let is_behind = position < own;
        let was_given = vote == Vote { epoch, candidate: Some(candidate.node) };
        // An epoch that already has a leader needs no other.
        let lacks_leader = epoch > known || epoch == known && replica.leader().is_none();
        let granted = match is_real {
            false => !has_leader && epoch > known && !is_behind && is_healthy,
            true => was_given || lacks_leader && vote.epoch < epoch && !is_behind && is_healthy,
        };
        // The request shows that this replica's leader has stepped down. That node may be unable to receive responses, although it can
        // send.
        let is_left_alone = is_its_leader && !is_real && epoch > known;
        // If votes are slow to become durable, a replica with less data retries before this one's vote is. Let the current election
        // continue.
        let is_candidate =
            !is_real && matches!(replica.role, Role::Candidate { .. }) && self.elections.has(id);
        // This replica has the newer log. If it could not lead, it would only send a request back and get another.
        let is_better = is_behind && !has_leader && !is_candidate && self.can_lead(id, store);
        if self.is_leader(id) {
            self.handle_vote_request_as_leader(now, head, is_real, store);
        } else if is_left_alone || is_better {
            self.schedule_election(now, id, candidate, is_better, store);
        }
        if is_real && granted {
            return self.grant_vote(now, head, was_given, store);
        }
        let epoch = if granted { epoch } else { known };
        let body = if granted { granted_vote(id, is_real, store) } else { Body::Voted { granted, is_real } };
        self.outbox.send(candidate.node, Message { partition: id, epoch, from: me, body });
    }

    /// Handles a vote request on the leader, which means that the candidate is not receiving its messages.
    fn handle_vote_request_as_leader(
        &mut self,
        now: Mono,
        (id, epoch, candidate): Head,
        is_real: bool,
        store: &mut Store,
    ) {
        if is_real {
            // A majority would vote for the candidate in a newer epoch, so it does not receive from this leader, even if the leader
            // receives from all.
            self.observe_epoch(now, id, epoch, store);
        }
        if let Some(Role::Leader(leading)) = self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
        {
            leading.schedule_follower_probe(candidate.node);
            self.due.insert(id);
        }
    }

    /// Prompts `leader` to resend messages that the local replica ignored and now accepts. A leader that gets a vote request immediately
    /// probes what is missing here. Otherwise it does so only after a delay.
    pub fn prompt_leader_resend(&mut self, id: PartitionId, leader: NodeId) {
        let Some(replica) = self.local_replicas.get(&id) else { return };
        let body = Body::RequestVote { position: Position::default(), is_real: false };
        let message = Message { partition: id, epoch: next(replica.epoch), from: replica.me, body };
        self.outbox.send(leader, message);
    }

    /// Schedules an election after another replica's vote request has shown that there is no leader. This replica stands unless the other
    /// does so first, or immediately if it is the better candidate.
    fn schedule_election(
        &mut self,
        now: Mono,
        id: PartitionId,
        candidate: ReplicaId,
        is_better: bool,
        store: &Store,
    ) {
        if self.is_follower(id) {
            // The first candidate to stand gets this replica's vote.
            self.forget_leader(id);
        }
        // Stagger by rank, because others may have received the request at the same time and would split the vote.
        let after = if is_better { Duration::ZERO } else { ELECTION_RETRY_DELAY };
        let rank = self.succession_rank(store, id, candidate.node);
        self.arm(id, now + after + ELECTION_STAGGER * rank);
    }

    /// Votes for another replica. The response is sent once the vote is durable.
    fn grant_vote(&mut self, now: Mono, (id, epoch, candidate): Head, was_given: bool, store: &mut Store) {
        if !was_given {
            self.observe_epoch(now, id, epoch, store);
            if store.vote(id, Vote { epoch, candidate: Some(candidate.node) }).is_err() {
                return;
            }
            // Abandon any pre-vote. A late grant would make this replica stand against the candidate that it voted for.
            self.forget_leader(id);
            self.arm_for_retry(now, id);
        }
        let Some(me) = self.local_replicas.get(&id).map(|replica| replica.me) else { return };
        let message = Message { partition: id, epoch, from: me, body: granted_vote(id, true, store) };
        self.outbox.send_after(store.logged_upto(), candidate.node, message);
    }

    /// Handles a response to a vote or pre-vote request.
    pub(super) fn handle_vote_response<B, M>(
        &mut self,
        now: Mono,
        message: &Message<B>,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let &Message { partition: id, epoch, from: voter, ref body } = message;
        let (granted, is_real, is_in_doubt) = match *body {
            Body::Voted { granted, is_real } => (granted, is_real, false),
            Body::VotedInDoubt { is_real } => (true, is_real, true),
            _ => return,
        };
        let voters = self.voters(id, store);
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        if !granted {
            if epoch > replica.epoch {
                self.observe_epoch(now, id, epoch, store);
            }
            if is_real {
                self.handle_declined(now, id, voter);
            }
            return;
        }
        let is_in_doubt = is_in_doubt && !store.partition(id).is_some_and(|it| replica.counts_doubt(it));
        match &mut replica.role {
            Role::PreCandidate { pre_votes } if !is_real && epoch == next(replica.epoch) => {
                pre_votes.insert(voter, is_in_doubt);
                if is_in_doubt {
                    replica.doubt = Doubt::Met;
                }
                if pre_votes.are_quorum(replica.heirs.as_ref(), &voters) {
                    self.start_election(now, id, None, store);
                }
            }
            Role::Candidate { votes, voters: wanted, cut } if is_real && epoch == replica.epoch => {
                votes.insert(voter, is_in_doubt);
                if votes.are_quorum(replica.heirs.as_ref(), &voters) {
                    let voters = wanted.take().unwrap_or(voters);
                    if cut.is_none_or(|position| store.cut(id, position, effects).is_ok()) {
                        self.become_leader(now, id, voters, store);
                    }
                }
            }
            _ => {}
        }
    }

    /// Steps down if `epoch`, which has begun or has a candidate, is newer than the known one.
    pub(super) fn observe_epoch(
        &mut self,
        now: Mono,
        id: PartitionId,
        epoch: LeaderEpoch,
        store: &mut Store,
    ) {
        if let Some(replica) = self.local_replicas.get_mut(&id)
            && epoch > replica.epoch
        {
            replica.epoch = epoch;
            self.step_down(now, id, store);
        }
    }

    /// Stops leading or standing, and waits for another replica to lead.
    pub(super) fn step_down(&mut self, now: Mono, id: PartitionId, store: &mut Store) {
        // A leader that stands again, to change the voters or after a pause, still counts as the leader until now.
        let has_led = store.partition(id).is_some_and(Partition::is_led_here);
        let is_candidate = !self.is_leader(id) && !self.is_follower(id);
        store.step_down(id);
        self.due.remove(&id);
        self.open.remove(&id);
        self.transfers.remove(id);
        self.non_preferred.remove(&id);
        self.forget_leader(id);
        if has_led && is_candidate {
            self.note_change(id, None);
        }
        self.arm_for_retry(now, id);
    }

    /// Becomes a follower without a leader.
    pub(super) fn forget_leader(&mut self, id: PartitionId) {
        if let Some(replica) = self.local_replicas.get_mut(&id) {
            let was_known = replica.leader().is_some() || matches!(replica.role, Role::Leader(_));
            replica.role = Role::Follower(FollowerState::default());
            self.elections.end(id);
            if was_known {
                self.note_change(id, None);
            }
        }
    }

    /// Starts an election by voting for itself in a new epoch. Votes are requested once that vote and everything before it are durable. The
    /// current voters elect, and `wanted` replace them when the epoch starts.
    pub(super) fn start_election(
        &mut self,
        now: Mono,
        id: PartitionId,
        wanted: Option<Voters>,
        store: &mut Store,
    ) {
        let voters = self.voters(id, store);
        let Some(partition) = store.partition(id) else { return };
        let position = partition.shape().end_position();
        let before = self.epoch_before(id, store).get().saturating_add(self.epochs_to_skip(id, &voters));
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        let (me, epoch) = (replica.me, next(LeaderEpoch(before)));
        if store.vote(id, Vote { epoch, candidate: Some(me.node) }).is_err() {
            return;
        }
        replica.epoch = epoch;
        replica.elections_started += 1;
        replica.note_in_sync(now, position.offset);
        replica.role = Role::Candidate { votes: Votes::default(), voters: wanted, cut: None };
        self.elections.begin(now, id);
        self.arm_for_retry(now, id);
        let sequence = store.logged_upto();
        let message = |body| Message { partition: id, epoch, from: me, body };
        self.outbox.send_to_self_after(sequence, message(granted_vote(id, true, store)));
        for voter in voters.0.iter().filter(|voter| **voter != me) {
            let body = Body::RequestVote { position, is_real: true };
            self.outbox.send_after(sequence, voter.node, message(body));
        }
    }

    /// Becomes the leader after a majority has voted for this replica.
    fn become_leader(&mut self, now: Mono, id: PartitionId, mut voters: Voters, store: &mut Store) {
        let Some(partition) = store.partition(id) else { return };
        let before = partition.shape().end_position();
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        if !replica.elected_since_loss {
            // It may have been about to change other voters when these were declared lost.
            voters.0.retain(|voter| !self.lost.contains(voter));
        }
        if replica.heirs.take().is_some() {
            // The others lack records that it has, and must catch up before they become voters.
            voters = Voters(vec![replica.me]);
        }
        let leading = LeaderState::new(replica.others(&voters).into_iter(), before, now);
        if store.begin_epoch(id, replica.epoch, voters, true).is_err() {
            return;
        }
        store.resolve_doubt(id);
        (replica.elections_started, replica.pre_votes_started, replica.doubt) = (0, 0, Doubt::None);
        replica.elected_since_loss = true;
        replica.note_elected(before.epoch);
        replica.role = Role::Leader(leading);
        self.elections.end(id);
        self.disarm(id);
        self.due.insert(id);
        self.successions.remove(&id);
        self.divergences.remove(id);
        self.changing.insert(id);
        self.note_leading(id);
        if self.availability.is_leaving {
            self.transfer(now, id, None, store);
        }
    }
}

/// Returns the message in which the local replica grants its vote or pre-vote.
fn granted_vote(id: PartitionId, is_real: bool, store: &Store) -> Body {
    if store.partition(id).is_some_and(Partition::is_in_doubt) {
        Body::VotedInDoubt { is_real }
    } else {
        Body::Voted { granted: true, is_real }
    }
}

fn next(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.get().saturating_add(1))
}
