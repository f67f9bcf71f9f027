//! Where the partitions of one topic are: where they came into being, and of those that have moved since, where they went.

use std::collections::BTreeMap;

use ringmain_shard::replica::moves::Mandate;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionIndex};

use super::Step;

/// Of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Places {
    /// Where partitions came into being, from each of these on; nothing on a node that never had a peer.
    first: Vec<(u32, Rows)>,
    moved: BTreeMap<PartitionIndex, Placed>,
}

/// Lists of copies that partitions take in turns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Rows {
    width: usize,
    copies: Vec<ReplicaId>,
}

/// A partition that has moved, or is moving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    settled: Vec<Seat>,
    moving: Option<Moving>,
    /// Its only copy when it first moved, if it had no other.
    alone: Option<ReplicaId>,
    /// The edition of the layout that has last said where it is to be,
    serial: u64,
    /// and the one that has last said anything of it.
    edition: u64,
    /// The leader of this epoch may change the voters for that.
    permit: Option<LeaderEpoch>,
    /// The newest that ever had a permit: what leaders before it say is outdated.
    fence: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Moving {
    target: Vec<Seat>,
    /// Those that it was going to before it was sent elsewhere: they may vote.
    passed: Vec<Seat>,
    was_permitted: bool,
}

/// A copy on a node. One that comes back to a node is another one: the one before has forgotten its votes and records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seat {
    node: NodeId,
    /// The edition of the layout that has put it there; 0 where it came into being.
    since: u64,
}

fn nodes_of<'a>(seats: impl IntoIterator<Item = &'a Seat>) -> Vec<NodeId> {
    seats.into_iter().map(|seat| seat.node).collect()
}

impl Rows {
    /// Lists that are equally long.
    pub(super) fn of(rows: impl Iterator<Item = Vec<ReplicaId>>) -> Self {
        let mut all = Self::default();
        for row in rows {
            all.width = row.len();
            all.copies.extend(row);
        }
        all
    }

    /// So many of these each, going round.
    pub(super) fn round(ring: &[ReplicaId], width: usize) -> Self {
        let width = width.min(ring.len());
        Self::of((0..ring.len()).map(|first| ring.iter().cycle().skip(first).take(width).copied().collect()))
    }

    fn row(&self, index: u32) -> &[ReplicaId] {
        let Some(rows) = self.copies.len().checked_div(self.width) else { return &[] };
        let begin = index as usize % rows * self.width;
        &self.copies[begin..begin + self.width]
    }
}

impl Places {
    /// Whether it is on a node that never had a peer.
    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// Partitions from `first` on come into being there.
    pub(super) fn begin(&mut self, first: u32, rows: Rows) {
        if !rows.copies.is_empty() && self.first.last().is_none_or(|(_, last)| *last != rows) {
            self.first.push((first, rows));
        }
    }

    /// Where the first partitions came into being, with the disks that these nodes have now.
    pub(super) fn as_first(&self, current: impl Fn(ReplicaId) -> ReplicaId) -> Rows {
        let Some((_, Rows { width, copies })) = self.first.first() else { return Rows::default() };
        Rows { width: *width, copies: copies.iter().copied().map(current).collect() }
    }

    fn row(&self, index: PartitionIndex) -> &[ReplicaId] {
        let rows = self.first.iter().rfind(|(first, _)| *first <= index.get());
        rows.map_or(&[], |(_, rows)| rows.row(index.get()))
    }

    fn first_nodes(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.row(index).iter().map(|copy| copy.node).collect()
    }

    pub(super) fn placed(&self, index: PartitionIndex) -> Option<&Placed> {
        self.moved.get(&index)
    }

    pub(super) fn placed_mut(&mut self, index: PartitionIndex) -> Option<&mut Placed> {
        self.moved.get_mut(&index)
    }

    /// Where a partition is to be, then the other nodes that have a copy.
    pub(crate) fn copies(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.placed(index).map_or_else(|| self.first_nodes(index), |placed| nodes_of(placed.seats()))
    }

    pub fn target(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.placed(index).map_or_else(|| self.first_nodes(index), |placed| nodes_of(placed.target()))
    }

    pub fn settled(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.placed(index).map_or_else(|| self.first_nodes(index), |placed| nodes_of(&placed.settled))
    }

    pub fn is_replicated(&self, index: PartitionIndex) -> bool {
        self.row(index).len() > 1 || self.moved.contains_key(&index)
    }

    pub(super) fn first_voters(&self, index: PartitionIndex) -> Vec<ReplicaId> {
        let alone = self.placed(index).and_then(|placed| placed.alone);
        alone.map_or_else(|| self.row(index).to_vec(), |alone| vec![alone])
    }

    /// This edition sends a partition to these nodes. Says whether it is on its way then.
    pub(super) fn send(
        &mut self,
        index: PartitionIndex,
        nodes: &[NodeId],
        edition: u64,
        current: impl Fn(ReplicaId) -> ReplicaId,
    ) -> bool {
        let first = self.row(index).to_vec();
        let placed = self.moved.entry(index).or_insert_with(|| Placed {
            settled: first.iter().map(|copy| Seat { node: copy.node, since: 0 }).collect(),
            moving: None,
            // It has begun anew with each disk that its node has had.
            alone: if let [alone] = first[..] { Some(current(alone)) } else { None },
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
    /// The edition of the layout that has last said anything of it.
    pub const fn edition(&self) -> u64 {
        self.edition
    }

    /// The one that has last said where it is to be.
    pub const fn serial(&self) -> u64 {
        self.serial
    }

    pub const fn is_moving(&self) -> bool {
        self.moving.is_some()
    }

    fn target(&self) -> &[Seat] {
        self.moving.as_ref().map_or(&self.settled, |moving| &moving.target)
    }

    fn seats(&self) -> impl Iterator<Item = &Seat> {
        let others = self.settled.iter().chain(self.moving.iter().flat_map(|moving| &moving.passed));
        self.target().iter().chain(others.filter(|seat| !self.target().contains(seat)))
    }

    pub(super) fn copy_on(&self, disk: ReplicaId) -> ReplicaId {
        let since = self.seats().find(|seat| seat.node == disk.node).map_or(0, |seat| seat.since);
        ReplicaId { copy: disk.copy.wrapping_add(since), ..disk }
    }

    /// What its leader may do; `settled` gives the replicas that it had before its move.
    pub(super) fn mandate(&self, settled: impl FnOnce() -> Vec<ReplicaId>) -> Mandate {
        Mandate::Permit {
            serial: self.serial,
            moving_from: self.is_moving().then(settled),
            epoch: self.permit,
        }
    }

    fn send(&mut self, nodes: &[NodeId], edition: u64) {
        let seats: Vec<Seat> = self.seats().copied().collect();
        let seat_on = |&node: &NodeId| {
            seats.iter().copied().find(|seat| seat.node == node).unwrap_or(Seat { node, since: edition })
        };
        let target: Vec<Seat> = nodes.iter().map(seat_on).collect();
        let was_permitted = self.moving.take().is_some_and(|moving| moving.was_permitted);
        (self.serial, self.edition, self.permit) = (edition, edition, None);
        let is_same =
            target.len() == self.settled.len() && target.iter().all(|seat| self.settled.contains(seat));
        if is_same && !was_permitted {
            // The voters are those of before: nobody has to do anything.
            self.settled = target;
            return;
        }
        let is_passed = |seat: &Seat| was_permitted && !self.settled.contains(seat) && !target.contains(seat);
        let passed = seats.into_iter().filter(is_passed).collect();
        self.moving = Some(Moving { target, passed, was_permitted });
    }

    /// Whether a leader speaks of what is wanted now, and no later one has had a permit.
    fn is_current(&self, step: &Step) -> bool {
        step.serial == self.serial && step.epoch >= self.fence
    }

    /// Whether that leader is yet to be permitted to change the voters.
    pub fn lacks_permit(&self, step: &Step) -> bool {
        self.is_current(step) && self.permit != Some(step.epoch)
    }

    /// Whether the move is over if that leader says so.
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
