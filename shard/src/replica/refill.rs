//! Refills a damaged replica from its leader, provided that the others form a majority without it.
//!
//! The replica keeps voting and following as far as it can until its leader lets it restart. One whose own log is damaged does neither,
//! because it may have lost votes. After the restart it lacks data that it had acknowledged, so it does not vote: it has durably voted in
//! an epoch that never occurs. Once it has the start of its leader's epoch and everything that this leader knows to be committed, it again
//! has everything that it helped to commit, and it votes.
//!
//! This relies on three things. First, its acknowledgements for its previous log count for no later commit, and what its leader had already
//! counted is below the high watermark that it must reach. Second, it never again follows an older leader, whose high watermark would let
//! it vote too early. Third, while it helps to commit in this epoch, no replica leads or wins a newer epoch with a vote that it has
//! forgotten. A replica that got such a vote knew that epoch before requesting it. So the restart happens only after all other voters have
//! responded to the leader, in the leader's epoch, since the damaged replica connected. A majority is not enough, because it could still
//! elect one of the rest together with the lost vote. The voters are queried again on each new connection, because a new process may have
//! forgotten more.
//!
//! Two other cases need none of this. A replica that only lacks the start of the log keeps its vote, and drops nothing that it has
//! acknowledged and that its leader still has. A replica on an empty disk has a new id and has promised nothing. Its predecessor counts as
//! a silent voter until the voters change.

use core::time::Duration;

use ringmain_wal::state::{ReplicaId, Vote, Voters};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{LeaderEpoch, PartitionId};

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::election::Head;
use super::leading::LeaderState;
use super::message::{AppendResult, Body, Message};
use super::replica_state::{LocalReplica, Role};

/// Epochs above this one never occur.
const EPOCH_MAX: LeaderEpoch = LeaderEpoch(i32::MAX / 2);

/// Returns the vote of a replica that the leader of `epoch` is refilling. It also encodes that epoch, which must survive a crash.
pub(super) const fn refill_vote(epoch: LeaderEpoch) -> Vote {
    Vote { epoch: LeaderEpoch(i32::MAX - epoch.get()), candidate: None }
}

/// Returns whether this vote marks a replica that is being refilled and does not vote.
pub(super) fn is_refill_vote(vote: Vote) -> bool {
    vote.epoch > EPOCH_MAX
}

/// Returns the epoch below which a replica with this vote neither votes nor follows.
pub(super) fn epoch_of(vote: Vote) -> LeaderEpoch {
    if is_refill_vote(vote) { LeaderEpoch(i32::MAX - vote.epoch.get()) } else { vote.epoch }
}

/// Returns whether a replica can lead and take part in elections.
pub(super) fn is_healthy(partition: &Partition) -> bool {
    !partition.is_damaged() && has_vote(partition)
}

/// Returns whether a replica knows its past votes and may vote.
pub(super) fn has_vote(partition: &Partition) -> bool {
    !partition.is_unproven() && !is_refill_vote(partition.vote())
}

/// The interval at which a damaged replica reports its damage.
const DAMAGE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A replica that has not reported damage for this long counts as repaired.
const REPAIRED_AFTER: Duration = DAMAGE_REPORT_INTERVAL.saturating_mul(3);
/// The time after which a new leader knows which followers are in sync.
pub(super) const LEADER_WARM_UP: Duration = Duration::from_secs(1);
/// The maximum lag of the replicas that form a majority without a damaged one.
const REFILL_QUORUM_LAG_MAX: Duration = Duration::from_millis(200);

impl LocalReplica {
    /// Returns whether another replica recently reported damage, in which case it declines to lead.
    pub(super) fn knows_damaged(&self, now: Mono, other: ReplicaId) -> bool {
        self.damaged.get(&other).is_some_and(|reported_at| now.since(*reported_at) <= REPAIRED_AFTER)
    }
}

impl LeaderState {
    /// Handles a damage report. On a replica's first report, queries the other voters to confirm that they follow this leader, and returns
    /// `true`.
    fn probe_other_voters(&mut self, damaged: ReplicaId, Voters(voters): &Voters) -> bool {
        if self.unheard.contains_key(&damaged) {
            return false;
        }
        let others = self.followers.iter_mut();
        let others = others.filter(|other| other.id != damaged && voters.contains(&other.id));
        // Start a new round, so that responses already in flight do not count.
        let requested = others.map(|other| {
            other.go_back(other.sent_before());
            other.id
        });
        self.unheard.insert(damaged, requested.collect());
        true
    }
}

impl Replicas {
    /// Handles the discovery of damage in a partition's stored data.
    pub(crate) fn handle_damage(&mut self, id: PartitionId) {
        // This also makes an idle replica active.
        let exists = self.local_replicas.get_mut(&id).is_some();
        // The metadata is not refilled, because a node without it does not know what it has. Its leader only gives way.
        if id != PartitionId::METADATA && exists {
            self.damaged_replicas.insert(id);
            // A leader first hands over its leadership.
            self.note_leading(id);
        } else if self.is_leader(id) {
            self.non_preferred.insert(id);
        }
    }

    /// Reports the damage of local replicas to their leaders.
    pub(super) fn report_damage_to_leaders(&mut self, now: Mono) {
        if self.damaged_replicas.is_empty() || now < self.damage_reported_at + DAMAGE_REPORT_INTERVAL {
            return;
        }
        self.damage_reported_at = now;
        for &id in &self.damaged_replicas {
            if let Some(replica) = self.local_replicas.get(&id)
                && let Role::Follower(following) = &replica.role
                && let Some(leader) = following.leader
            {
                let body = Body::Appended { round: following.round, response: AppendResult::Damaged };
                let message = Message { partition: id, epoch: replica.epoch, from: replica.me, body };
                self.outbox.send(leader.node, message);
            }
        }
    }

    /// Handles a follower's damage report. The follower restarts if the others form a majority without it.
    pub(super) fn handle_damaged(&mut self, now: Mono, id: PartitionId, from: ReplicaId, store: &Store) {
        let voters = self.voters(id, store);
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        replica.damaged.insert(from, now);
        if let Role::Leader(leading) = &mut replica.role
            && leading.probe_other_voters(from, &voters)
        {
            self.due.insert(id);
        }
        self.refill_if_safe(now, id, from, store);
    }

    fn refill_if_safe(&mut self, now: Mono, id: PartitionId, damaged: ReplicaId, store: &Store) {
        if self.has_quorum_without(now, id, damaged, store)
            && let Some(Role::Leader(leading)) =
                self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
        {
            leading.replace(damaged);
            self.due.insert(id);
        }
    }

    /// Records a response in `epoch`. A response to the newest round proves that the replica followed this leader when it was queried or
    /// later, which damaged replicas may be waiting for.
    pub(super) fn note_follows(&mut self, now: Mono, (id, epoch, from): Head, round: u32, store: &Store) {
        let Some(replica) = self.local_replicas.get_mut(&id).filter(|replica| replica.epoch == epoch) else {
            return;
        };
        let Role::Leader(leading) = &mut replica.role else { return };
        if leading.unheard.is_empty()
            || !leading.followers.iter().any(|follower| follower.id == from && follower.round == round)
        {
            return;
        }
        let waiting = leading.unheard.iter_mut();
        let waiting = waiting.filter_map(|(&damaged, others)| others.remove(&from).then_some(damaged));
        let mut waiting: Vec<ReplicaId> = waiting.collect();
        waiting.retain(|damaged| replica.knows_damaged(now, *damaged));
        for damaged in waiting {
            self.refill_if_safe(now, id, damaged, store);
        }
    }

    /// Cancels pending refills if the other replicas no longer form a majority. A refill can be pending while its restart position is read
    /// from a segment.
    pub(super) fn cancel_unsafe_refills(&mut self, now: Mono, id: PartitionId, store: &Store) {
        let Some(Role::Leader(leading)) = self.local_replicas.get(&id).map(|replica| &replica.role) else {
            return;
        };
        let waiting = leading.followers.iter().filter(|follower| follower.awaits_restart_message());
        for replica in waiting.map(|follower| follower.id).collect::<Vec<ReplicaId>>() {
            if !self.has_quorum_without(now, id, replica, store)
                && let Some(Role::Leader(leading)) =
                    self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
            {
                leading.keep(replica);
            }
        }
    }

    /// Returns whether a partition led here has a majority without `damaged`, and no replica leads with a vote that `damaged` has
    /// forgotten.
    fn has_quorum_without(&self, now: Mono, id: PartitionId, damaged: ReplicaId, store: &Store) -> bool {
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return false;
        };
        let Role::Leader(leading) = &replica.role else { return false };
        let voters = self.voters(id, store);
        let keeps_up = |voter: &&ReplicaId| {
            voter.node != damaged.node
                && (**voter == replica.me
                    || self.is_heard(voter.node)
                        && leading.keeps_up(**voter, now, partition.end(), REFILL_QUORUM_LAG_MAX))
        };
        leading.is_confirmed
            && now >= leading.since + LEADER_WARM_UP
            && leading.unheard.get(&damaged).is_some_and(SortedSet::is_empty)
            && voters.0.iter().filter(keeps_up).count() * 2 > voters.0.len()
    }

    /// Restores the vote of a refilled replica once it has caught up.
    #[inline(always)]
    pub(super) fn restore_vote_if_refilled(&mut self, id: PartitionId, store: &mut Store) {
        let Some(partition) = store.partition(id).filter(|it| is_refill_vote(it.vote())) else { return };
        let Some(replica) = self.local_replicas.get(&id) else { return };
        let Role::Follower(following) = &replica.role else { return };
        let durable = partition.durable();
        if durable.epoch == replica.epoch
            && following.committed.is_some_and(|committed| durable.offset >= committed)
        {
            self.refilled.push_back(id);
            // This fails only while the log is closing. The next run continues from here.
            let _ = store.vote(id, Vote { epoch: replica.epoch, candidate: None });
        }
    }
}
