//! Partitions that move to other nodes: what their leaders may do for that, and what they tell of it.
//!
//! A node may hear of the metadata late, and a copy that has left deletes its records. So the leader of a partition that has ever moved
//! changes its voters only with a permit: a record of the metadata that names an epoch of its own reign. Who has that has all that was
//! decided before it was elected, and cannot take a move back that is over.
//!
//! Repair comes before moves. A replica that makes up for a replaced disk is not part of the move: the throttle does not apply to it, and
//! the partition counts as under-replicated until it votes.

use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};

use crate::partition::Partition;
use crate::store::Store;

use super::Replicas;
use super::copy::{Copy, Role};
use super::membership::Next;

/// What a leader may do to bring about the voters that are wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Mandate {
    /// The partition has never moved: it takes in the copies of disks that were replaced.
    #[default]
    SameNodes,
    /// Anything; these further copies get all records and no vote. For the metadata, of which its leader always knows the newest.
    Learners(Vec<ReplicaId>),
    /// What its permit allows.
    Permit {
        /// Tells this wish from earlier ones.
        serial: u64,
        /// While the partition moves: the replicas that it moves from, on the disks that their nodes have now.
        moving_from: Option<Vec<ReplicaId>>,
        /// The leader of this epoch may change the voters, for as long as no other one leads.
        epoch: Option<LeaderEpoch>,
    },
}

impl Mandate {
    pub(super) fn learners(&self) -> &[ReplicaId] {
        if let Self::Learners(learners) = self { learners } else { &[] }
    }

    pub(super) const fn is_moving(&self) -> bool {
        matches!(self, Self::Permit { moving_from: Some(_), .. })
    }

    /// Whether a move is under way that gives the partition this replica.
    pub(super) fn adds(&self, replica: ReplicaId) -> bool {
        matches!(self, Self::Permit { moving_from: Some(from), .. } if !from.contains(&replica))
    }
}

/// How far a move is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Copies are being filled, or something else takes a moment.
    Working,
    /// The voters can be changed, with a permit.
    NeedsPermit,
    /// It is committed that those vote who are wanted.
    Done,
}

/// What a leader tells of a partition whose voters are to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveStatus {
    /// The partition.
    pub partition: PartitionId,
    /// That of its [`Mandate::Permit`].
    pub serial: u64,
    /// In which it leads.
    pub epoch: LeaderEpoch,
    /// How far it is.
    pub stage: Stage,
    /// Nodes with a copy that is wanted, of which nothing is heard or whose disks are full.
    pub waits_for: Vec<NodeId>,
}

impl Copy {
    /// Whether it may change the voters, if it leads.
    pub(super) fn may_change_voters(&self) -> bool {
        match self.mandate {
            Mandate::SameNodes | Mandate::Learners(_) => true,
            Mandate::Permit { epoch, .. } => {
                epoch.zip(self.reign.as_ref()).is_some_and(|(epoch, reign)| reign.contains(&epoch))
            }
        }
    }

    /// It has been elected, and the epoch before in its log is `before`.
    pub(super) fn note_elected(&mut self, before: LeaderEpoch) {
        let goes_on = self.reign.as_ref().filter(|reign| *reign.end() == before);
        self.reign = Some(goes_on.map_or(self.epoch, |reign| *reign.start())..=self.epoch);
    }

    /// On the leader: whether a replica is being filled only for a move, so that the partition has its full redundancy without it.
    pub(super) fn is_arriving(&self, other: ReplicaId, voters: &[ReplicaId]) -> bool {
        let Mandate::Permit { moving_from: Some(from), .. } = &self.mandate else { return false };
        // A new disk on a node that the partition leaves is not filled: the replicas that the move adds are the repair.
        let has_lost_one = from.iter().any(|old| !voters.contains(old) && !self.wanted.0.contains(old));
        !voters.contains(&other) && !from.contains(&other) && !has_lost_one
    }

    /// On the leader: the replicas that lack a vote and are needed for the partition's full redundancy.
    pub(super) fn under_repair(&self, voters: &[ReplicaId]) -> impl Iterator<Item = ReplicaId> {
        let wanted = self.wanted.0.iter().copied();
        wanted.filter(move |wanted| !voters.contains(wanted) && !self.is_arriving(*wanted, voters))
    }
}

impl Replicas {
    /// Partitions that are led here and whose voters change by permits.
    pub fn moves<'a>(&'a self, store: &'a Store) -> impl Iterator<Item = MoveStatus> {
        let full_disks = self.full_disks();
        self.changing.iter().filter_map(move |&id| {
            let copy = self.copies.get(&id).filter(|_| self.leads(id))?;
            let Mandate::Permit { serial, .. } = copy.mandate else { return None };
            let stage = if copy.has_wanted(store.partition(id)?.voters()?) {
                Stage::Done
            } else if !copy.may_change_voters() && matches!(self.next(id, store), Some(Next::Voters(_))) {
                Stage::NeedsPermit
            } else {
                Stage::Working
            };
            let others = copy.wanted.0.iter().map(|wanted| wanted.node).filter(|node| *node != self.node);
            let waits_for =
                others.filter(|node| !self.is_heard(*node) || full_disks.contains(node)).collect();
            Some(MoveStatus { partition: id, serial, epoch: copy.epoch, stage, waits_for })
        })
    }

    /// Bytes that the new copies of a partition lack, all together, taking its records to be equally large.
    pub fn bytes_to_move(&self, partition: &Partition) -> u64 {
        let Some(copy) = self.copies.get(&partition.id()) else { return 0 };
        let Role::Leader(leading) = &copy.role else { return 0 };
        let (start, end) = (partition.log_start(), partition.end());
        let voters = partition.voters().unwrap_or(&copy.initial);
        let coming = copy.wanted.0.iter().filter(|wanted| !voters.0.contains(wanted));
        let coming = coming.filter(|wanted| copy.mandate.adds(**wanted));
        let lacks =
            |other: &ReplicaId| end.get() - leading.reached(*other).unwrap_or(start).clamp(start, end).get();
        let records: u128 = coming.map(|other| u128::from(lacks(other).cast_unsigned())).sum();
        let unsettled: usize = partition.unsettled().map(|batch| batch.bytes.len()).sum();
        let bytes = u128::from(partition.segments().bytes() + unsettled as u64);
        let all = u128::from((end.get() - start.get()).max(1).cast_unsigned());
        u64::try_from(bytes * records / all).unwrap_or(u64::MAX)
    }
}
