//! Membership changes: which nodes have a replica and which replicas vote. Voters change one at a time, and learners become voters only
//! once they have caught up.
//!
//! The voters are recorded in the start of an epoch, so a leader that changes them stands again: the old voters elect it, and the new ones
//! commit. A move has four steps: learn, vote, hand over, leave. Only a replica whose node already has another one leaves first.

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{Offset, PartitionId};

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::balance::TRANSFER_LAG_MAX;
use super::leading::LeaderState;
use super::moves::VoterChangePolicy;
use super::refill::LEADER_WARM_UP;
use super::replica_state::{LocalReplica, Role};

/// The number of records that a learner may lack when it becomes a voter. Lacking only the most recent records also qualifies. Commits then
/// wait for it at most that long.
const LEARNER_LAG_MAX: i64 = 1_000;

/// The next step from a partition's current voters towards the desired ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MembershipChange {
    /// Change to these voters, which differ by one.
    Voters(Voters),
    /// Transfer leadership to this replica, so that the local one can be removed.
    Leader(ReplicaId),
}

impl LocalReplica {
    /// Returns the other replicas that the leader replicates to, given these voters.
    pub(super) fn others(&self, Voters(voters): &Voters) -> SortedSet<ReplicaId> {
        let all = voters.iter().chain(&self.wanted.0).chain(self.mandate.learners());
        all.copied().filter(|other| *other != self.me).collect()
    }

    /// Returns whether these are the desired voters, in any order.
    pub(super) fn has_desired_voters(&self, Voters(voters): &Voters) -> bool {
        let Voters(wanted) = &self.wanted;
        wanted.is_empty() || voters.len() == wanted.len() && voters.iter().all(|voter| wanted.contains(voter))
    }
}

impl Replicas {
    /// Sets the desired replicas of a partition that is on the nodes that have always had it.
    pub fn want(&mut self, now: Mono, id: PartitionId, wanted: Voters, store: &Store) {
        self.set_desired_voters(now, id, wanted, VoterChangePolicy::SameNodes, store);
    }

    /// Sets the desired voters of a partition, and what its leader may do to reach them.
    pub fn set_desired_voters(
        &mut self,
        now: Mono,
        id: PartitionId,
        wanted: Voters,
        mandate: VoterChangePolicy,
        store: &Store,
    ) {
        let voters = self.voters(id, store);
        let Some(replica) = self.local_replicas.get_mut(&id) else { return };
        (replica.wanted, replica.mandate) = (wanted, mandate);
        let others = replica.others(&voters);
        if let Role::Leader(leading) = &mut replica.role
            && let Some(partition) = store.partition(id)
        {
            leading.set_followers(&others, partition.shape().end_position(), now);
            self.due.insert(id);
            self.changing.insert(id);
            self.note_leading(id);
        }
    }

    /// Returns the id of this shard's replica of a partition.
    pub fn local_replica_id(&self, id: PartitionId) -> Option<ReplicaId> {
        self.local_replicas.get(&id).map(|replica| replica.me)
    }

    /// Returns whether the local replica is the leader.
    pub(super) fn is_leader(&self, id: PartitionId) -> bool {
        matches!(self.local_replicas.get(&id).map(|replica| &replica.role), Some(Role::Leader(_)))
    }

    /// Makes one membership change in each partition led here whose voters differ from the desired ones.
    pub(super) fn check_membership_changes(&mut self, now: Mono, store: &mut Store) {
        for id in core::mem::take(&mut self.changing) {
            let Some(replica) = self.local_replicas.get(&id) else { continue };
            let Role::Leader(leading) = &replica.role else { continue };
            if replica.has_desired_voters(&self.voters(id, store)) && !replica.mandate.is_moving() {
                continue;
            }
            self.changing.insert(id);
            let next = if leading.is_confirmed { self.next(id, store) } else { None };
            match next {
                Some(MembershipChange::Voters(voters)) if replica.may_change_voters() => {
                    self.start_election(now, id, Some(voters), store);
                }
                Some(MembershipChange::Leader(next)) if now >= leading.since + LEADER_WARM_UP => {
                    self.hand_over(now, id, next, store);
                }
                _ => {}
            }
        }
    }

    /// Returns the next membership change, if one is needed and possible now.
    pub(super) fn next(&self, id: PartitionId, store: &Store) -> Option<MembershipChange> {
        let (replica, partition) = (self.local_replicas.get(&id)?, store.partition(id)?);
        let Role::Leader(leading) = &replica.role else { return None };
        let voters = partition.voters().unwrap_or(&replica.initial);
        if replica.has_desired_voters(voters) || self.transfers.contains(id) {
            return None;
        }
        let view = LeaderView { replicas: self, replica, leading, partition, voters: &voters.0 };
        let is_wanted_node =
            |voter: &ReplicaId| replica.wanted.0.iter().any(|wanted| wanted.node == voter.node);
        if replica.mandate == VoterChangePolicy::SameNodes && !voters.0.iter().all(is_wanted_node) {
            // The partition has moved, and this node has not learned that yet.
            return None;
        }
        // A vote names a node, so it must never count for a later replica on that node.
        if let Some(lost) = view.unwanted().find(|voter| *voter != replica.me && is_wanted_node(voter)) {
            return Some(view.without(lost));
        }
        if view.joining().next().is_some() { view.add() } else { view.remove() }
    }
}

/// The replicas of a partition as its leader sees them.
struct LeaderView<'a> {
    replicas: &'a Replicas,
    replica: &'a LocalReplica,
    leading: &'a LeaderState,
    partition: &'a Partition,
    voters: &'a [ReplicaId],
}

impl LeaderView<'_> {
    fn joining(&self) -> impl Iterator<Item = ReplicaId> {
        self.replica.wanted.0.iter().copied().filter(|wanted| !self.voters.contains(wanted))
    }

    fn unwanted(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.iter().copied().filter(|voter| !self.replica.wanted.0.contains(voter))
    }

    fn without(&self, gone: ReplicaId) -> MembershipChange {
        MembershipChange::Voters(Voters(self.voters.iter().copied().filter(|voter| *voter != gone).collect()))
    }

    /// Returns whether a replica is reachable and lacks nothing but what is in flight.
    fn is_whole(&self, id: ReplicaId) -> bool {
        let (now, end) = (self.replicas.checked_at, self.partition.end());
        id == self.replica.me
            || self.replicas.is_heard(id.node)
                && self.leading.is_whole(id, now, end)
                && !self.replica.knows_damaged(now, id)
    }

    /// Returns whether a replica's lag is so small that waiting for it is unnoticeable.
    fn keeps_up(&self, id: ReplicaId) -> bool {
        self.is_whole(id)
            && self.leading.keeps_up(id, self.replicas.checked_at, self.partition.end(), TRANSFER_LAG_MAX)
    }

    /// Promotes a learner that has caught up to a voter.
    fn add(&self) -> Option<MembershipChange> {
        let end = self.partition.end();
        let is_repair = |id: &ReplicaId| {
            !matches!(self.replica.mandate, VoterChangePolicy::Learners(_))
                && !self.replica.is_move_target(*id, self.voters)
        };
        let is_ready = |id: &ReplicaId| {
            if !is_repair(id) {
                // This is not a repair, so there is no hurry.
                return self.keeps_up(*id);
            }
            // With fast producers, more than that is always in flight, even to a learner that keeps up.
            self.leading.matched(*id).is_some_and(|matched| matched >= Offset(end.get() - LEARNER_LAG_MAX))
                || self.leading.is_whole(*id, self.replicas.checked_at, end)
        };
        let ready: Vec<ReplicaId> = self.joining().filter(is_ready).collect();
        // Two voters depend on each other, so a sole voter adds the first learner only when the second can follow immediately.
        let is_lacking = ready.iter().any(is_repair);
        let needed = if self.voters.len() == 1 && !is_lacking { self.joining().count().min(2) } else { 1 };
        let come = ready.first().filter(|_| ready.len() >= needed)?;
        Some(MembershipChange::Voters(Voters(self.voters.iter().chain([come]).copied().collect())))
    }

    /// Removes one unwanted voter, once all desired replicas are voters.
    fn remove(&self) -> Option<MembershipChange> {
        let Voters(wanted) = &self.replica.wanted;
        if !wanted.contains(&self.replica.me) {
            return wanted.iter().copied().find(|next| self.keeps_up(*next)).map(MembershipChange::Leader);
        }
        if let Some(gone) = self.unwanted().find(|voter| !self.replicas.is_heard(voter.node)) {
            return Some(self.without(gone));
        }
        // A voter that has the records is removed only when all remaining ones have them.
        let gone = self.unwanted().next().filter(|_| wanted.iter().all(|stays| self.is_whole(*stays)))?;
        Some(self.without(gone))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    use crate::replica::position::Position;
    use crate::replica::testing::{ID, follower, replica_on};

    #[test]
    fn a_learner_that_keeps_up_becomes_a_voter_however_much_is_always_under_way() {
        let now = Mono(0) + Duration::from_secs(60);
        let local_replicas = [1, 2, 3].map(replica_on);
        let [me, other, learner] = local_replicas;
        let (store, mut replicas) = follower(now, &Voters(vec![me, other]), 9_000);

        // This replica has since become leader. The learner has 4,000 records, and reported that when the log ended at `end`.
        replicas.checked_at = now;
        let mut next_voters = |end| {
            let mut leading = LeaderState::new([other, learner].into_iter(), Position::default(), now);
            let follower = leading.followers.last_mut().unwrap();
            follower.matched = Some(Offset(4_000));
            follower.said.get_or_insert_default().handle_matched(now, Offset(4_000), Offset(end));
            let replica = replicas.local_replicas.get_mut(&ID).unwrap();
            replica.wanted = Voters(local_replicas.to_vec());
            replica.role = Role::Leader(leading);
            replicas.next(ID, &store)
        };
        assert_eq!(next_voters(9_000), None, "it never had everything");
        assert_eq!(
            next_voters(4_000),
            Some(MembershipChange::Voters(Voters(local_replicas.to_vec()))),
            "the rest is under way"
        );
    }
}
