//! Computes a placement that balances racks and nodes with few moves.

use std::collections::BTreeMap;

use ringmain_metadata::layout::spread::{NodeRack, sharing};
use ringmain_wire::ids::NodeId;

/// The base weight of a partition. The same total again is divided among all partitions by their load.
const WEIGHT: u64 = 1_000;

/// A partition's placement and load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partition {
    /// The preferred leader comes first.
    pub(super) nodes: Vec<NodeId>,
    /// The load, in any unit.
    pub(super) load: u64,
}

/// Returns the partitions spread over `nodes`: replicas over racks, then over nodes, then leaders among their replicas. A partition with a
/// replica on any other node is unchanged, because its move would wait for a node that is down.
pub(super) fn spread(nodes: &[NodeRack<'_>], partitions: Vec<Partition>) -> Vec<Partition> {
    let all: u128 = partitions.iter().map(|partition| u128::from(partition.load)).sum();
    let divided = u128::from(WEIGHT) * partitions.len() as u128;
    let weight = |partition: &Partition| {
        WEIGHT + (divided * u128::from(partition.load)).checked_div(all).unwrap_or(0) as u64
    };
    let is_usable = |node: &NodeId| nodes.iter().any(|(other, _)| other == node);
    let movable =
        (0..partitions.len()).filter(|&index| partitions[index].nodes.iter().all(is_usable)).collect();
    let mut cluster =
        Cluster { nodes, weights: partitions.iter().map(weight).collect(), movable, partitions };
    cluster.spread_over_racks();
    cluster.even_out(Role::Copy);
    cluster.even_out(Role::Lead);
    cluster.partitions
}

/// A node's role for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Copy,
    Lead,
}

impl Role {
    fn nodes_in_role(self, partition: &Partition) -> &[NodeId] {
        if self == Self::Copy { &partition.nodes } else { &partition.nodes[..partition.nodes.len().min(1)] }
    }
}

struct Cluster<'a> {
    nodes: &'a [NodeRack<'a>],
    partitions: Vec<Partition>,
    weights: Vec<u64>,
    /// The indexes of the partitions that may be changed.
    movable: Vec<usize>,
}

impl Cluster<'_> {
    /// Returns each node's total weight in this role.
    fn node_weights(&self, role: Role) -> BTreeMap<NodeId, u64> {
        let mut node_weights: BTreeMap<NodeId, u64> = self.nodes.iter().map(|&(node, _)| (node, 0)).collect();
        for (partition, weight) in self.partitions.iter().zip(&self.weights) {
            for node in role.nodes_in_role(partition) {
                node_weights.entry(*node).and_modify(|sum| *sum += weight);
            }
        }
        node_weights
    }

    /// Returns how many other replicas of a partition would fail together with one on `node`, if it replaced the one on `from`.
    fn shared_failure_count(&self, partition: &Partition, from: NodeId, node: NodeId) -> usize {
        let racked = |node: &NodeId| self.nodes.iter().copied().find(|(other, _)| other == node);
        let Some(node) = racked(&node).filter(|(_, rack)| rack.is_some()) else { return 0 };
        sharing(
            node,
            &partition.nodes.iter().filter(|other| **other != from).filter_map(racked).collect::<Vec<_>>(),
        )
    }

    /// Moves replicas that share a rack to a rack with fewer of them.
    fn spread_over_racks(&mut self) {
        let mut node_weights = self.node_weights(Role::Copy);
        for index in self.movable.clone() {
            for from in self.partitions[index].nodes.clone().into_iter().rev() {
                let partition = &self.partitions[index];
                let free = node_weights.iter().filter(|(node, _)| !partition.nodes.contains(node));
                let best = free
                    .map(|(&node, &sum)| (self.shared_failure_count(partition, from, node), sum, node))
                    .min();
                if let Some((_, _, to)) = best.filter(|(shared_failure_count, ..)| {
                    *shared_failure_count < self.shared_failure_count(partition, from, from)
                }) {
                    self.shift(Role::Copy, index, (from, to), &mut node_weights);
                }
            }
        }
    }

    /// Shifts weight from heavily to lightly loaded nodes while that narrows the gap between them.
    fn even_out(&mut self, role: Role) {
        let mut node_weights = self.node_weights(role);
        // Start with the heaviest partitions, so that fewer moves are needed.
        let mut order = self.movable.clone();
        order.sort_by_key(|&index| core::cmp::Reverse(self.weights[index]));
        let mut has_shifted = true;
        while core::mem::take(&mut has_shifted) {
            for &index in &order {
                if let Some(shift_pair) = self.best_move(role, index, &node_weights) {
                    self.shift(role, index, shift_pair, &mut node_weights);
                    has_shifted = true;
                }
            }
        }
    }

    /// Returns the best source and target node for a partition. Ignores gains that the next measurement may reverse.
    fn best_move(
        &self,
        role: Role,
        index: usize,
        node_weights: &BTreeMap<NodeId, u64>,
    ) -> Option<(NodeId, NodeId)> {
        let (partition, weight) = (&self.partitions[index], self.weights[index]);
        let pairs = role
            .nodes_in_role(partition)
            .iter()
            .flat_map(|&from| node_weights.keys().map(move |&to| (from, to)));
        let gaps = pairs.filter_map(|(from, to)| {
            Some((node_weights.get(&from)?.checked_sub(node_weights[&to])?, (from, to)))
        });
        let is_possible = |&(_, (from, to)): &(u64, (NodeId, NodeId))| match role {
            Role::Copy => {
                !partition.nodes.contains(&to)
                    && self.shared_failure_count(partition, from, to)
                        <= self.shared_failure_count(partition, from, from)
            }
            Role::Lead => partition.nodes.contains(&to),
        };
        gaps.filter(|(gap, _)| *gap >= weight + WEIGHT / 2)
            .filter(is_possible)
            .max()
            .map(|(_, shift_pair)| shift_pair)
    }

    fn shift(
        &mut self,
        role: Role,
        index: usize,
        (from, to): (NodeId, NodeId),
        node_weights: &mut BTreeMap<NodeId, u64>,
    ) {
        for node in &mut self.partitions[index].nodes {
            if *node == from {
                *node = to;
            } else if *node == to && role == Role::Lead {
                *node = from;
            }
        }
        node_weights.entry(from).and_modify(|sum| *sum -= self.weights[index]);
        node_weights.entry(to).and_modify(|sum| *sum += self.weights[index]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(nodes: &[u32], load: u64) -> Partition {
        Partition { nodes: nodes.iter().copied().map(NodeId).collect(), load }
    }

    fn racks(racks: &[&'static str]) -> Vec<NodeRack<'static>> {
        (1..).map(NodeId).zip(racks.iter().map(|rack| Some(*rack).filter(|rack| !rack.is_empty()))).collect()
    }

    fn counts(partitions: &[Partition], role: Role, nodes: u32) -> Vec<usize> {
        let count = |node| {
            partitions
                .iter()
                .filter(|partition| role.nodes_in_role(partition).contains(&NodeId(node)))
                .count()
        };
        (1..=nodes).map(count).collect()
    }

    #[test]
    fn a_new_node_gets_its_part_and_what_is_even_stays() {
        let nodes = racks(&["", "", "", ""]);
        let after = spread(&nodes, vec![on(&[1, 2, 3], 0); 12]);
        assert_eq!((counts(&after, Role::Copy, 4), counts(&after, Role::Lead, 4)), (vec![9; 4], vec![3; 4]));
        assert_eq!(spread(&nodes, after.clone()), after);
    }

    #[test]
    fn partitions_with_a_replica_on_a_node_that_is_down_stay_and_count() {
        let before = [vec![on(&[1, 4], 0); 2], vec![on(&[1, 2], 0); 2]].concat();
        let after = spread(&racks(&["", "", ""]), before.clone());
        assert_eq!(after[..2], before[..2]);
        assert_eq!(counts(&after, Role::Copy, 4), [2; 4]);
    }

    #[test]
    fn partitions_with_all_the_load_do_not_stay_on_one_node() {
        let before = [vec![on(&[1], 500); 2], vec![on(&[2], 0); 2]].concat();
        let after = spread(&racks(&["", ""]), before);
        assert_ne!(after[0].nodes, after[1].nodes);
        assert_eq!(counts(&after, Role::Copy, 2), [2, 2]);
    }

    #[test]
    fn copies_leave_a_rack_that_has_two_and_never_join_one() {
        let after = spread(&racks(&["a", "a", "b", "b", "c", "c"]), vec![on(&[1, 2, 3], 0); 6]);
        for Partition { nodes, .. } in &after {
            let mut racks: Vec<u32> = nodes.iter().map(|node| node.get().div_ceil(2)).collect();
            racks.sort_unstable();
            assert_eq!(racks, [1, 2, 3]);
        }
        assert_eq!(counts(&after, Role::Copy, 6), [3; 6]);
    }
}
