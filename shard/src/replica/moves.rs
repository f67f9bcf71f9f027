//! Partition moves between nodes: what a leader may do for a move, and how it reports progress.
//!
//! A node may receive metadata late, and a removed replica deletes its records. So the leader of a partition that has ever moved changes
//! its voters only with a permit: a metadata record that names an epoch of its own uninterrupted leadership. A leader with that record has
//! everything decided before its election, and cannot undo a completed move.
//!
//! Repair comes before moves. A replica that makes up for a replaced disk is not part of the move: the throttle does not apply to it, and
//! the partition counts as under-replicated until it votes.

pub use ringmain_base::replicas::VoterChangePolicy;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};

use crate::partition::Partition;
use crate::store::Store;

use super::Replicas;
use super::membership::MembershipChange;
use super::replica_state::{LocalReplica, Role};

/// The stage of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Replicas are being filled, or another step is in progress.
    Working,
    /// The voters can be changed once there is a permit.
    NeedsPermit,
    /// The desired voter set is committed.
    Done,
}

/// A leader's report on a partition whose voters are to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveStatus {
    /// The partition.
    pub partition: PartitionId,
    /// The serial number of its [`VoterChangePolicy::Permit`].
    pub serial: u64,
    /// The epoch in which the reporting replica leads.
    pub epoch: LeaderEpoch,
    /// The stage of the move.
    pub stage: Stage,
    /// The nodes of desired replicas that are unreachable or whose disks are full.
    pub waits_for: Vec<NodeId>,
}

impl LocalReplica {
    /// Returns whether this replica may change the voters if it leads.
    pub(super) fn may_change_voters(&self) -> bool {
        match self.mandate {
            VoterChangePolicy::SameNodes | VoterChangePolicy::Learners(_) => true,
            VoterChangePolicy::Permit { epoch, .. } => epoch
                .zip(self.led_epochs.as_ref())
                .is_some_and(|(epoch, led_epochs)| led_epochs.contains(&epoch)),
        }
    }

    /// Records that this replica was elected. `before` is the previous epoch in its log.
    pub(super) fn note_elected(&mut self, before: LeaderEpoch) {
        let continued = self.led_epochs.as_ref().filter(|led_epochs| *led_epochs.end() == before);
        self.led_epochs = Some(continued.map_or(self.epoch, |led_epochs| *led_epochs.start())..=self.epoch);
    }

    /// On the leader: whether a replica is being filled only for a move, so that the partition has its full redundancy without it.
    pub(super) fn is_move_target(&self, other: ReplicaId, voters: &[ReplicaId]) -> bool {
        let VoterChangePolicy::Permit { moving_from: Some(from), .. } = &self.mandate else { return false };
        // A new disk on a node that the partition leaves is not filled: the replicas that the move adds are the repair.
        let has_lost_one = from.iter().any(|old| !voters.contains(old) && !self.wanted.0.contains(old));
        !voters.contains(&other) && !from.contains(&other) && !has_lost_one
    }

    /// On the leader: the replicas that lack a vote and are needed for the partition's full redundancy.
    pub(super) fn under_repair(&self, voters: &[ReplicaId]) -> impl Iterator<Item = ReplicaId> {
        let wanted = self.wanted.0.iter().copied();
        wanted.filter(move |wanted| !voters.contains(wanted) && !self.is_move_target(*wanted, voters))
    }
}

impl Replicas {
    /// Returns the status of the partitions led here whose voters change by permit.
    pub fn moves<'a>(&'a self, store: &'a Store) -> impl Iterator<Item = MoveStatus> {
        let full_disks = self.full_disks();
        self.changing.iter().filter_map(move |&id| {
            let replica = self.local_replicas.get(&id).filter(|_| self.leads(id))?;
            let VoterChangePolicy::Permit { serial, .. } = replica.mandate else { return None };
            let stage = if replica.has_desired_voters(store.partition(id)?.voters()?) {
                Stage::Done
            } else if !replica.may_change_voters()
                && matches!(self.next(id, store), Some(MembershipChange::Voters(_)))
            {
                Stage::NeedsPermit
            } else {
                Stage::Working
            };
            let others = replica.wanted.0.iter().map(|wanted| wanted.node).filter(|node| *node != self.node);
            let waits_for =
                others.filter(|node| !self.is_heard(*node) || full_disks.contains(node)).collect();
            Some(MoveStatus { partition: id, serial, epoch: replica.epoch, stage, waits_for })
        })
    }

    /// Estimates the total bytes that a partition's new replicas lack, assuming that its records are equally large.
    pub fn bytes_to_move(&self, partition: &Partition) -> u64 {
        let Some(replica) = self.local_replicas.get(&partition.id()) else { return 0 };
        let Role::Leader(leading) = &replica.role else { return 0 };
        let (start, end) = (partition.log_start(), partition.end());
        let voters = partition.voters().unwrap_or(&replica.initial);
        let coming = replica.wanted.0.iter().filter(|wanted| !voters.0.contains(wanted));
        let coming = coming.filter(|wanted| replica.mandate.adds(**wanted));
        let lacks =
            |other: &ReplicaId| end.get() - leading.reached(*other).unwrap_or(start).clamp(start, end).get();
        let records: u128 = coming.map(|other| u128::from(lacks(other).cast_unsigned())).sum();
        let unsettled: usize = partition.unsettled().map(|batch| batch.bytes.len()).sum();
        let bytes = u128::from(partition.segments().bytes() + unsettled as u64);
        let all = u128::from((end.get() - start.get()).max(1).cast_unsigned());
        u64::try_from(bytes * records / all).unwrap_or(u64::MAX)
    }
}
