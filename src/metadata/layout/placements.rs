//! The placement of one topic's partitions: their initial nodes, and the current nodes of those that have moved since.

use ringmain_base::replicas::VoterChangePolicy;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionIndex};

use super::Step;
use crate::snapshot_format::fields;

/// The placement of one topic's partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placements {
    /// The initial placements, each with the first partition index it applies to. Empty on a node that has never had a peer.
    first: Vec<(u32, ReplicaLists)>,
    moved: SortedMap<PartitionIndex, Placed>,
}

/// Replica lists that are assigned to partitions round-robin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReplicaLists {
    width: usize,
    replicas: Vec<ReplicaId>,
}

/// A partition that has moved, or is moving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    settled: Vec<ReplicaAssignment>,
    moving: Option<Moving>,
    /// The partition's sole replica when it first moved, if it had only one.
    sole_replica: Option<ReplicaId>,
    /// The layout edition that last set the partition's target.
    serial: u64,
    /// The layout edition that last changed anything about the partition.
    edition: u64,
    /// The leader of this epoch may change the voters to reach the target.
    permit: Option<LeaderEpoch>,
    /// The newest epoch that ever had a permit. Reports from earlier leaders are stale.
    fence: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Moving {
    target: Vec<ReplicaAssignment>,
    /// The targets of earlier, superseded moves. They may be voters.
    superseded: Vec<ReplicaAssignment>,
    was_permitted: bool,
}

/// A replica's assignment to a node. A replica that returns to a node is a new one, because the previous one has lost its votes and
/// records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReplicaAssignment {
    node: NodeId,
    /// The layout edition that assigned the replica, or 0 for the initial placement.
    since: u64,
}

fields!(Placements { first, moved });
fields!(ReplicaLists { width, replicas });
fields!(Placed { settled, moving, sole_replica, serial, edition, permit, fence });
fields!(Moving { target, superseded, was_permitted });
fields!(ReplicaAssignment { node, since });

fn nodes_of<'a>(assignments: impl IntoIterator<Item = &'a ReplicaAssignment>) -> Vec<NodeId> {
    assignments.into_iter().map(|slot| slot.node).collect()
}

impl ReplicaLists {
    /// Creates rows from replica lists of equal length.
    pub(super) fn of(rows: impl Iterator<Item = Vec<ReplicaId>>) -> Self {
        let mut all = Self::default();
        for row in rows {
            all.width = row.len();
            all.replicas.extend(row);
        }
        all
    }

    /// Creates one row of `width` consecutive nodes for each starting position in `ring`.
    pub(super) fn round(ring: &[ReplicaId], width: usize) -> Self {
        let width = width.min(ring.len());
        Self::of((0..ring.len()).map(|first| ring.iter().cycle().skip(first).take(width).copied().collect()))
    }

    #[inline]
    fn row(&self, index: u32) -> &[ReplicaId] {
        let Some(rows) = self.replicas.len().checked_div(self.width) else { return &[] };
        let begin = index as usize % rows * self.width;
        &self.replicas[begin..begin + self.width]
    }
}

impl Placements {
    /// Returns whether there is no placement, as on a node that has never had a peer.
    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// Sets the initial placement of the partitions from index `first` on.
    pub(super) fn begin(&mut self, first: u32, rows: ReplicaLists) {
        if !rows.replicas.is_empty() && self.first.last().is_none_or(|(_, last)| *last != rows) {
            self.first.push((first, rows));
        }
    }

    /// Returns the initial placement of the first partitions, with their nodes' current disks.
    pub(super) fn initial_placement(&self, current: impl Fn(ReplicaId) -> ReplicaId) -> ReplicaLists {
        let Some((_, ReplicaLists { width, replicas })) = self.first.first() else {
            return ReplicaLists::default();
        };
        ReplicaLists { width: *width, replicas: replicas.iter().copied().map(current).collect() }
    }

    #[inline]
    pub(super) fn row(&self, index: PartitionIndex) -> &[ReplicaId] {
        let rows = self.first.iter().rfind(|(first, _)| *first <= index.get());
        rows.map_or(&[], |(_, rows)| rows.row(index.get()))
    }

    fn initial_nodes(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.row(index).iter().map(|replica| replica.node).collect()
    }

    #[inline]
    pub(super) fn placed(&self, index: PartitionIndex) -> Option<&Placed> {
        self.moved.get(&index)
    }

    pub(super) fn placed_mut(&mut self, index: PartitionIndex) -> Option<&mut Placed> {
        self.moved.get_mut(&index)
    }

    /// Returns a partition's target nodes, followed by the other nodes that have a replica.
    pub(crate) fn replicas(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.placed(index).map_or_else(|| self.initial_nodes(index), |placed| nodes_of(placed.assignments()))
    }

    pub fn target(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.placed(index).map_or_else(|| self.initial_nodes(index), |placed| nodes_of(placed.target()))
    }

    pub fn settled(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.placed(index).map_or_else(|| self.initial_nodes(index), |placed| nodes_of(&placed.settled))
    }

    #[inline]
    pub(crate) fn is_first_voter(&self, node: NodeId, index: PartitionIndex) -> bool {
        let row = self.row(index);
        row.len() > 1 && row.iter().any(|replica| replica.node == node) && self.placed(index).is_none()
    }

    pub fn is_replicated(&self, index: PartitionIndex) -> bool {
        self.row(index).len() > 1 || self.moved.contains_key(&index)
    }

    pub(super) fn first_voters(&self, index: PartitionIndex) -> Vec<ReplicaId> {
        let sole_replica = self.placed(index).and_then(|placed| placed.sole_replica);
        sole_replica.map_or_else(|| self.row(index).to_vec(), |sole_replica| vec![sole_replica])
    }

    /// Sets a partition's target nodes as of layout `edition`. Returns whether the partition is then moving.
    pub(super) fn send(
        &mut self,
        index: PartitionIndex,
        nodes: &[NodeId],
        edition: u64,
        current: impl Fn(ReplicaId) -> ReplicaId,
    ) -> bool {
        let first = self.row(index).to_vec();
        let placed = self.moved.entry(index).or_insert_with(|| Placed {
            settled: first.iter().map(|replica| ReplicaAssignment { node: replica.node, since: 0 }).collect(),
            moving: None,
            // A sole replica has started afresh with each new disk of its node.
            sole_replica: if let [sole_replica] = first[..] { Some(current(sole_replica)) } else { None },
            serial: edition,
            edition,
            permit: None,
            fence: LeaderEpoch(0),
        });
        placed.send(nodes, edition);
        placed.moving.is_some()
    }
}

impl Placed {
    /// Returns the nodes that have the partition until its move, if any, has ended.
    pub(super) fn nodes_before_move(&self) -> Vec<NodeId> {
        self.settled.iter().map(|it| it.node).collect()
    }

    /// Returns the layout edition that last changed anything about the partition.
    pub const fn edition(&self) -> u64 {
        self.edition
    }

    /// Returns the layout edition that last set the partition's target.
    pub const fn serial(&self) -> u64 {
        self.serial
    }

    pub const fn is_moving(&self) -> bool {
        self.moving.is_some()
    }

    fn target(&self) -> &[ReplicaAssignment] {
        self.moving.as_ref().map_or(&self.settled, |moving| &moving.target)
    }

    fn assignments(&self) -> impl Iterator<Item = &ReplicaAssignment> {
        let others = self.settled.iter().chain(self.moving.iter().flat_map(|moving| &moving.superseded));
        self.target().iter().chain(others.filter(|slot| !self.target().contains(slot)))
    }

    pub(super) fn replica_on(&self, disk: ReplicaId) -> ReplicaId {
        let since = self.assignments().find(|slot| slot.node == disk.node).map_or(0, |slot| slot.since);
        ReplicaId { copy: disk.copy.wrapping_add(since), ..disk }
    }

    /// Returns what the partition's leader may do. `settled` returns the replicas from before the move.
    pub(super) fn mandate(&self, settled: impl FnOnce() -> Vec<ReplicaId>) -> VoterChangePolicy {
        VoterChangePolicy::Permit {
            serial: self.serial,
            moving_from: self.is_moving().then(settled),
            epoch: self.permit,
        }
    }

    fn send(&mut self, nodes: &[NodeId], edition: u64) {
        let assignments: Vec<ReplicaAssignment> = self.assignments().copied().collect();
        let slot_on = |&node: &NodeId| {
            assignments
                .iter()
                .copied()
                .find(|slot| slot.node == node)
                .unwrap_or(ReplicaAssignment { node, since: edition })
        };
        let target: Vec<ReplicaAssignment> = nodes.iter().map(slot_on).collect();
        let was_permitted = self.moving.take().is_some_and(|moving| moving.was_permitted);
        (self.serial, self.edition, self.permit) = (edition, edition, None);
        let is_same =
            target.len() == self.settled.len() && target.iter().all(|slot| self.settled.contains(slot));
        if is_same && !was_permitted {
            // The voters are unchanged, so there is nothing to do.
            self.settled = target;
            return;
        }
        let is_passed = |slot: &ReplicaAssignment| {
            was_permitted && !self.settled.contains(slot) && !target.contains(slot)
        };
        let superseded = assignments.into_iter().filter(is_passed).collect();
        self.moving = Some(Moving { target, superseded, was_permitted });
    }

    /// Returns whether a leader's report refers to the current target and no later leader has had a permit.
    fn is_current(&self, step: &Step) -> bool {
        step.serial == self.serial && step.epoch >= self.fence
    }

    /// Returns whether the reporting leader still needs a permit to change the voters.
    pub fn lacks_permit(&self, step: &Step) -> bool {
        self.is_current(step) && self.permit != Some(step.epoch)
    }

    /// Returns whether this report from a leader completes the move.
    pub fn ends_with(&self, step: &Step) -> bool {
        self.is_current(step) && self.is_moving()
    }

    pub(super) fn permit(&mut self, epoch: LeaderEpoch, edition: u64) {
        (self.permit, self.fence, self.edition) = (Some(epoch), epoch, edition);
        self.moving.iter_mut().for_each(|moving| moving.was_permitted = true);
    }

    pub(super) fn settle(&mut self, edition: u64) {
        if let Some(moving) = self.moving.take() {
            (self.settled, self.edition) = (moving.target, edition);
        }
    }
}
