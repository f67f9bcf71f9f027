//! Handles permanently lost replicas. If an operator accepts the consequences, the others continue without their votes. A sole survivor
//! that is damaged or was still being filled continues with what it has, because no other replica can fill it.
//!
//! If several replicas survive but are not a majority, they elect unanimously, including those that were not voters. So two survivors that
//! were both allowed to continue cannot lead at the same time, and the elected one has everything that any other has.

use ringmain_wal::names::partition_directory;
use ringmain_wal::state::{ReplicaId, Vote, Voters};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use tracing::warn;

use crate::partition::Partition;
use crate::partition::epochs::next_generation;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::position::Position;
use super::quorum::{Doubt, Votes};
use super::refill::is_refill_vote;
use super::replica_state::Role;

/// A log within this many epochs of the end of its recovery generation has used it up through elections, and continues in the next.
const RECOVERY_EPOCH_MARGIN: i32 = 1_000;

/// Returns whether the log's newest epoch starts a recovery generation and is not durable yet. After a crash, replicas that had heard of it
/// would be ahead of the one that has all the data.
#[inline]
pub(super) fn has_undurable_recovery_epoch(partition: &Partition) -> bool {
    partition.durable().epoch.recovery_generation() < partition.leader_epoch().recovery_generation()
}

impl Replicas {
    /// Removes the `lost` replicas from the voters. Data that only they had is gone. Call this only when none of them can ever respond
    /// again.
    pub fn remove_lost_voters(&mut self, now: Mono, lost: SortedSet<ReplicaId>, store: &mut Store) {
        for id in self.local_replicas.keys().copied().collect::<Vec<PartitionId>>() {
            self.resign_without(now, id, |voter| lost.contains(voter), store);
        }
        self.lost = lost;
        self.local_replicas
            .iter_mut()
            .for_each(|(_, replica)| (replica.elected_since_loss, replica.heirs) = (false, None));
        for id in self.local_replicas.keys().copied().collect::<Vec<PartitionId>>() {
            self.salvage(id, store);
        }
        self.wake_leaderless_replicas(now);
    }

    /// Steps down if this leader has no majority without the lost voters. That would not happen automatically if their nodes return before
    /// the leader notices their absence.
    pub fn resign_without(
        &mut self,
        now: Mono,
        id: PartitionId,
        is_lost: impl Fn(&ReplicaId) -> bool,
        store: &mut Store,
    ) {
        if !self.is_leader(id) {
            return;
        }
        let Voters(named) = self.configured_voters(id, store);
        if named.iter().filter(|voter| !is_lost(voter)).count() * 2 <= named.len() {
            self.step_down(now, id, store);
        }
    }

    /// Declares `heirs` the only surviving replicas of a partition. If too many voters are lost and there is no leader, the local replica
    /// continues once all survivors vote for it. If none is lost, votes in doubt count from now on. Returns whether that process starts now.
    ///
    /// A replica with an empty log knows of no earlier recovery, and continues no lower than in `epoch_if_empty`.
    pub fn inherit(
        &mut self,
        now: Mono,
        id: PartitionId,
        heirs: Voters,
        epoch_if_empty: LeaderEpoch,
        store: &Store,
    ) -> bool {
        let Voters(named) = self.configured_voters(id, store);
        let left = named.iter().filter(|voter| heirs.0.contains(voter)).count();
        let Some(replica) = self.local_replicas.get_mut(&id) else { return false };
        let has_leader = replica.leader().is_some() || matches!(replica.role, Role::Leader(_));
        // Votes in doubt elect only together with all others, which a lost or damaged voter prevents.
        let needs_all =
            replica.doubt != Doubt::None || store.partition(id).is_some_and(Partition::is_in_doubt);
        let has_quorum = !needs_all && left * 2 > named.len();
        let is_accepted = replica.doubt == Doubt::Accepted && left == named.len();
        if has_leader
            || has_quorum
            || is_accepted
            || !heirs.0.contains(&replica.me)
            || replica.heirs.as_ref() == Some(&heirs)
        {
            return false;
        }
        if needs_all && left == named.len() {
            replica.doubt = Doubt::Accepted;
        } else {
            (replica.heirs, replica.ahead) = (Some(heirs), Position::default());
        }
        let is_empty = store.partition(id).is_some_and(|partition| partition.epochs().last().is_none());
        replica.recovery_epoch_min = if is_empty { epoch_if_empty } else { LeaderEpoch(0) };
        // Discard the votes so far, which were given in an epoch that lost replicas may also have used.
        replica.role = Role::PreCandidate { pre_votes: Votes::default() };
        replica.pre_votes_started = 0;
        self.arm_for_retry(now, id);
        true
    }

    /// Has the leader stand again in an epoch after `used`, which replicas that are lost may have reached.
    ///
    /// With `cut`, which must be a batch boundary, the new epoch begins there if it wins. All replicas then drop the later records,
    /// although those are committed.
    pub fn stand_after(
        &mut self,
        now: Mono,
        id: PartitionId,
        used: LeaderEpoch,
        cut: Option<Offset>,
        store: &mut Store,
    ) {
        let Some(partition) = store.partition(id).filter(|_| self.is_leader(id)) else { return };
        let Some(replica) = self.local_replicas.get_mut(&id).filter(|replica| replica.epoch <= used) else {
            return;
        };
        let position = cut.map(|offset| {
            let epoch = partition.epochs().at(Offset(offset.get() - 1)).unwrap_or_default();
            Position { epoch, offset }.max(partition.shape().start)
        });
        replica.epoch = used;
        self.start_election(now, id, None, store);
        if let Some(Role::Candidate { cut, .. }) =
            self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
        {
            *cut = position;
        }
    }

    /// Notes the log end in another replica's vote request. A survivor that has more than the local replica will not vote for it.
    pub(super) fn note_ahead(
        &mut self,
        id: PartitionId,
        other: ReplicaId,
        position: Position,
        store: &Store,
    ) {
        let (Some(replica), Some(partition)) = (self.local_replicas.get_mut(&id), store.partition(id)) else {
            return;
        };
        let is_heir = replica.heirs.as_ref().is_some_and(|heirs| heirs.0.contains(&other));
        if is_heir && position > replica.ahead.max(partition.shape().end_position()) {
            replica.ahead = position;
            self.ahead.push_back((id, other.node));
        }
    }

    /// Accepts an incomplete replica as it is, if it is the only survivor.
    fn salvage(&mut self, id: PartitionId, store: &mut Store) {
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return;
        };
        let (me, epoch, vote) = (replica.me, replica.epoch, partition.vote());
        let has_leader = replica.leader().is_some() || matches!(replica.role, Role::Leader(_));
        if has_leader || self.voters(id, store).0 != [me] {
            return;
        }
        let is_damaged = partition.is_unproven();
        let was_being_filled = is_refill_vote(vote) || !self.configured_voters(id, store).0.contains(&me);
        // Both fail only while the log is closing. No leader has been elected then, and the next run starts from the same state.
        if is_refill_vote(vote) && store.vote(id, Vote { epoch, candidate: None }).is_err()
            || is_damaged && store.salvage(id).is_err()
        {
            return;
        }
        let Some(partition) = store.partition(id) else { return };
        if is_damaged && !partition.is_damaged() {
            self.damaged_replicas.remove(&id);
        }
        if is_damaged || was_being_filled {
            let why = if is_damaged { "is damaged" } else { "was still being filled" };
            let (start, end) = (partition.log_start(), partition.end());
            let left = if start < end {
                format!("with the records from offset {start} to {}", end.get() - 1)
            } else {
                "without any records".to_owned()
            };
            warn!(
                "the replica of {id} on this node {why}, and all others are lost: it goes on {left}; whatever else there was is lost, too"
            );
        }
        if is_damaged && !partition.segments().strays().is_empty() {
            warn!(
                "files in {} that end in .stray may hold more records of it: copy them before the next start, which removes them",
                partition_directory(id)
            );
        }
        if partition.is_damaged() {
            warn!(
                "files of the replica of {id} on this node are missing, and all others are lost: what is left can be read, and it takes no \
                 records until a start finds them"
            );
        }
    }

    /// Returns the epoch after which this replica stands.
    pub(super) fn epoch_before(&self, id: PartitionId, store: &Store) -> LeaderEpoch {
        let known = self.epoch(id).unwrap_or_default();
        if self.is_recovering(id, store) {
            let lowest = self.local_replicas.get(&id).map_or(known, |replica| replica.recovery_epoch_min);
            return LeaderEpoch(next_generation(known).max(lowest).get() - 1);
        }
        known
    }

    /// Returns whether a replica may stand after the newest epoch that it knows. It may not if it has only heard of a recovery generation:
    /// replicas declared lost form a majority of the voters that they know, and would outvote the one that continued.
    pub(super) fn may_stand_after(&self, id: PartitionId, store: &Store) -> bool {
        let (Some(known), Some(partition)) = (self.epoch(id), store.partition(id)) else { return false };
        let last = partition.shape().end_position().epoch;
        known.recovery_generation()
            <= LeaderEpoch(last.get().saturating_add(RECOVERY_EPOCH_MARGIN)).recovery_generation()
            || self.is_recovering(id, store)
    }

    /// Returns whether a replica may be elected although it lacks committed records, because an operator has accepted that.
    fn is_recovering(&self, id: PartitionId, store: &Store) -> bool {
        self.configured_voters(id, store) != self.voters(id, store)
            || self.local_replicas.get(&id).is_some_and(|replica| replica.doubt == Doubt::Accepted)
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::replica::leading::LeaderState;
    use crate::replica::testing::{ID, follower, replica_on};

    #[test]
    fn a_leader_steps_down_when_most_of_its_voters_are_given_up() {
        let now = Mono(0) + Duration::from_secs(60);
        let local_replicas = [1, 2, 3].map(replica_on);
        for (lost, leads_on) in [(&local_replicas[2..], true), (&local_replicas[1..], false)] {
            let (mut store, mut replicas) = follower(now, &Voters(local_replicas.to_vec()), 1);
            let leading = LeaderState::new(local_replicas[1..].iter().copied(), Position::default(), now);
            replicas.local_replicas.get_mut(&ID).unwrap().role = Role::Leader(leading);
            replicas.remove_lost_voters(now, lost.iter().copied().collect(), &mut store);
            assert_eq!(replicas.is_leader(ID), leads_on, "without {lost:?}");
        }
    }
}
