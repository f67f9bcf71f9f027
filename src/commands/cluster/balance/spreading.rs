//! Computes a balanced placement by local search, first for replicas and then for leaders.
//!
//! There are three goals, and no step gives up an earlier one for a later one:
//!
//! 1. A partition's replicas are in different racks, and on different hosts.
//! 2. The nodes have equally many replicas, and leaders, of each topic.
//! 3. The nodes have equal totals of partitions, stored bytes and load. The measure is the sum of the squares of these totals, so many
//!    empty partitions do not make up for a large one.
//!
//! Every step is a strict improvement, so the search ends, and it finds no step in its own result.

use core::array;
use core::cmp::Reverse;
use core::ops::Range;
use std::collections::{BTreeMap, VecDeque};

use ringmain_metadata::layout::spread::Location;
use ringmain_wire::ids::NodeId;

/// With fewer bytes than this per node, stored bytes count proportionally less.
pub(super) const BYTES_MIN: u64 = 1 << 20;
/// With fewer measured records than this per node, load counts proportionally less.
pub(super) const LOAD_MIN: u64 = 100;

/// A count, stored bytes and load, each scaled so that the average node has [`AVERAGE`].
type Weight = [i128; 3];
const AVERAGE: i128 = 1 << 32;
/// Differences in bytes or load below this start no search.
const START_TOLERANCE: i128 = AVERAGE / 10;
/// A search continues down to this difference, so that slightly different measurements do not start another.
const END_TOLERANCE: i128 = AVERAGE / 50;

/// A partition's placement, size and load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partition {
    /// Identifies its topic. The partitions of a topic are adjacent.
    pub(super) topic: usize,
    /// The preferred leader comes first.
    pub(super) nodes: Vec<NodeId>,
    /// The size of one replica.
    pub(super) bytes: u64,
    /// The records that it received while it was measured.
    pub(super) load: u64,
}

/// Returns the partitions spread over `nodes`. A partition with a replica on any other node is unchanged, because its move would wait for
/// a node that is down.
pub(super) fn spread(nodes: &[Location<'_>], mut partitions: Vec<Partition>) -> Vec<Partition> {
    let position = |id: &NodeId| nodes.iter().position(|it| it.node == *id).unwrap_or(nodes.len());
    let mut placement: Vec<Vec<usize>> =
        partitions.iter().map(|partition| partition.nodes.iter().map(position).collect()).collect();
    let mut topics: Vec<Range<usize>> = Vec::new();
    for topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
        let start = topics.last().map_or(0, |last| last.end);
        topics.push(start..start + topic.len());
    }
    for role in [Role::Replica, Role::Leader] {
        let mut search = Search::new(role, nodes, &partitions, &mut placement);
        while search.pass(&topics) {
            search.tolerance = END_TOLERANCE;
        }
    }
    for (partition, placed) in partitions.iter_mut().zip(placement) {
        if !placed.is_empty() && !placed.contains(&nodes.len()) {
            let mut after: Vec<NodeId> = placed.into_iter().map(|node| nodes[node].node).collect();
            // Followers keep their order, so that steps which cancel out leave no move.
            after[1..]
                .sort_by_key(|node| partition.nodes.iter().position(|old| old == node).unwrap_or(usize::MAX));
            partition.nodes = after;
        }
    }
    partitions
}

/// A node's role for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Replica,
    Leader,
}

impl Role {
    /// Returns those of a partition's nodes that have this role.
    fn of<T>(self, nodes: &[T]) -> &[T] {
        if self == Self::Replica { nodes } else { &nodes[..nodes.len().min(1)] }
    }
}

/// The search for one role. Nodes are numbered by position; the number after the last stands for all unusable ones.
struct Search<'a> {
    role: Role,
    /// For each usable node, the first node of its rack and that of its host.
    domains: Vec<[usize; 2]>,
    /// The nodes of each partition.
    placement: &'a mut [Vec<usize>],
    /// The weight of each partition.
    weights: Vec<Weight>,
    /// The total weight on each node.
    totals: Vec<Weight>,
    /// How many partitions of the current topic each node has.
    counts: Vec<i64>,
    tolerance: i128,
    has_changed: bool,
}

fn difference(a: Weight, b: Weight) -> Weight {
    array::from_fn(|part| a[part] - b[part])
}

fn sum(a: Weight, b: Weight) -> Weight {
    array::from_fn(|part| a[part] + b[part])
}

impl<'a> Search<'a> {
    fn new(
        role: Role,
        nodes: &[Location<'_>],
        partitions: &[Partition],
        placement: &'a mut [Vec<usize>],
    ) -> Self {
        // Leading a partition takes no disk space.
        let raw = |partition: &Partition| {
            [1, if role == Role::Replica { partition.bytes } else { 0 }, partition.load].map(i128::from)
        };
        let all = partitions
            .iter()
            .flat_map(|partition| role.of(&partition.nodes).iter().map(|_| raw(partition)))
            .fold([0; 3], sum);
        let count = nodes.len().max(1) as i128;
        let least = [1, count * i128::from(BYTES_MIN), count * i128::from(LOAD_MIN)];
        let scale =
            |raw: Weight| array::from_fn(|part| raw[part] * count * AVERAGE / all[part].max(least[part]));
        let weights: Vec<Weight> = partitions.iter().map(raw).map(scale).collect();
        let mut totals = vec![[0; 3]; nodes.len() + 1];
        for (placed, &weight) in placement.iter().zip(&weights) {
            role.of(placed).iter().for_each(|&node| totals[node] = sum(totals[node], weight));
        }
        let domains = |(index, own): (usize, &Location<'_>)| {
            let rack = nodes.iter().position(|other| other.rack.is_some() && other.rack == own.rack);
            let host = nodes.iter().position(|other| other.host.is_some() && other.host == own.host);
            [rack, host].map(|first| first.unwrap_or(index))
        };
        let (domains, counts) = (nodes.iter().enumerate().map(domains).collect(), vec![0; nodes.len() + 1]);
        Self {
            role,
            domains,
            placement,
            weights,
            totals,
            counts,
            tolerance: START_TOLERANCE,
            has_changed: false,
        }
    }

    /// Tries each kind of step on all topics, and stops after the first kind that changes something. Returns whether one did.
    fn pass(&mut self, topics: &[Range<usize>]) -> bool {
        [Self::move_surplus, Self::move_any, Self::pass_leaders_along, Self::exchange].into_iter().any(
            |step| {
                for topic in topics {
                    self.counts.fill(0);
                    for &node in self.placement[topic.clone()].iter().flat_map(|nodes| self.role.of(nodes)) {
                        self.counts[node] += 1;
                    }
                    let movable: Vec<usize> = topic
                        .clone()
                        .filter(|&index| !self.placement[index].contains(&self.domains.len()))
                        .collect();
                    step(self, &movable);
                }
                core::mem::take(&mut self.has_changed)
            },
        )
    }

    /// Returns how many fewer replicas share a rack, and a host, after a move, or `None` if the move is impossible or makes that worse.
    /// Racks take priority.
    fn domain_gain(&self, index: usize, from: usize, to: usize) -> Option<[isize; 2]> {
        let nodes = &self.placement[index];
        if self.role == Role::Leader {
            return (nodes[0] == from && nodes[1..].contains(&to)).then_some([0, 0]);
        }
        if !nodes.contains(&from) || nodes.contains(&to) {
            return None;
        }
        let sharing = |node: usize, level: usize| {
            let others = nodes.iter().filter(|&&other| other != from);
            others
                .filter(|&&other| self.domains[other][level] == self.domains[node][level])
                .count()
                .cast_signed()
        };
        Some([0, 1].map(|level| sharing(from, level) - sharing(to, level))).filter(|gain| *gain >= [0, 0])
    }

    /// Returns half the decrease in the sum of squares if `weight` moves, less the part that is within the tolerance.
    fn weight_gain(&self, weight: Weight, from: usize, to: usize) -> i128 {
        let gap = difference(self.totals[from], self.totals[to]);
        let gain: i128 = weight.iter().zip(gap).map(|(weight, gap)| weight * (gap - weight)).sum();
        gain - self.tolerance * (weight[1].abs() + weight[2].abs())
    }

    /// Moves only from nodes above the topic's average to nodes below it, so that no node gives up what it must get back later.
    fn move_surplus(&mut self, partitions: &[usize]) {
        let usable = &self.counts[..self.domains.len()];
        let (total, nodes) = usable.iter().fold((0, 0), |(total, nodes), count| (total + count, nodes + 1));
        self.move_singly(partitions, |from, to| from * nodes > total && to * nodes < total);
    }

    fn move_any(&mut self, partitions: &[usize]) {
        self.move_singly(partitions, |_, _| true);
    }

    /// Makes the best move of each partition, if it is an improvement. `allows` gets the counts of its source and destination.
    fn move_singly(&mut self, partitions: &[usize], allows: impl Fn(i64, i64) -> bool) {
        for &index in partitions {
            let sources = self.role.of(&self.placement[index]).iter();
            let pairs = sources.flat_map(|&from| (0..self.domains.len()).map(move |to| (from, to)));
            let pairs = pairs.filter(|&(from, to)| allows(self.counts[from], self.counts[to]));
            let gains = pairs.filter_map(|(from, to)| {
                let (domains, topic) =
                    (self.domain_gain(index, from, to)?, self.counts[from] - self.counts[to] - 1);
                Some(((domains, topic, self.weight_gain(self.weights[index], from, to)), from, to))
            });
            if let Some((_, from, to)) = gains.max().filter(|&(gain, ..)| gain > ([0, 0], 0, 0)) {
                self.shift(index, from, to);
            }
        }
    }

    /// Evens out a topic's leaders between nodes that have no partition in common, by a breadth-first search for a chain of transfers.
    fn pass_leaders_along(&mut self, partitions: &[usize]) {
        if self.role != Role::Leader {
            return;
        }
        let led = self.by_node(partitions);
        for &start in led.keys() {
            let (mut reached_by, mut queue) = (BTreeMap::new(), VecDeque::from([start]));
            while let Some(mut node) = queue.pop_front() {
                if self.counts[node] + 1 < self.counts[start] {
                    while let Some(&(index, from)) = reached_by.get(&node) {
                        self.shift(index, from, node);
                        node = from;
                    }
                    break;
                }
                for &index in
                    led.get(&node).into_iter().flatten().filter(|&&index| self.placement[index][0] == node)
                {
                    for &next in self.placement[index].iter().filter(|&&next| next != start) {
                        reached_by.entry(next).or_insert_with(|| {
                            queue.push_back(next);
                            (index, node)
                        });
                    }
                }
            }
        }
    }

    /// Exchanges heavy partitions for light ones of the same topic, which changes no count.
    fn exchange(&mut self, partitions: &[usize]) {
        let size = |weight: Weight| weight[1] + weight[2];
        let mut held = self.by_node(partitions);
        held.values_mut().for_each(|list| list.sort_by_key(|&index| Reverse(size(self.weights[index]))));
        for ((&from, heavy), (&to, light)) in held.iter().flat_map(|a| held.iter().map(move |b| (a, b))) {
            if difference(self.totals[from], self.totals[to])[1..].iter().all(|&gap| gap <= self.tolerance) {
                continue;
            }
            let mut light: Vec<usize> =
                light.iter().copied().filter(|&index| self.domain_gain(index, to, from).is_some()).collect();
            for &index in heavy {
                // The ideal partner makes the two nodes equal.
                let ideal =
                    size(self.weights[index]) - size(difference(self.totals[from], self.totals[to])) / 2;
                let near = light.partition_point(|&other| size(self.weights[other]) > ideal);
                let gain = |position: usize| {
                    self.weight_gain(difference(self.weights[index], self.weights[light[position]]), from, to)
                };
                let best = (near.saturating_sub(1)..light.len().min(near + 1))
                    .map(|position| (gain(position), position))
                    .max();
                if let Some((1.., position)) = best
                    && self.domain_gain(index, from, to).is_some()
                {
                    self.shift(index, from, to);
                    self.shift(light.remove(position), to, from);
                }
            }
        }
    }

    fn by_node(&self, partitions: &[usize]) -> BTreeMap<usize, Vec<usize>> {
        let mut held: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for &index in partitions {
            self.role
                .of(&self.placement[index])
                .iter()
                .for_each(|&node| held.entry(node).or_default().push(index));
        }
        held
    }

    fn shift(&mut self, index: usize, from: usize, to: usize) {
        for node in &mut self.placement[index] {
            if *node == from {
                *node = to;
            } else if *node == to {
                *node = from;
            }
        }
        self.totals[from] = difference(self.totals[from], self.weights[index]);
        self.totals[to] = sum(self.totals[to], self.weights[index]);
        self.counts[from] -= 1;
        self.counts[to] += 1;
        self.has_changed = true;
    }
}

#[cfg(test)]
mod tests;
