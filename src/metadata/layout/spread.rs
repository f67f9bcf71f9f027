//! Chooses nodes for replicas and voters, spreading them over racks first and then over nodes.
//!
//! Every node independently computes the placement of a new topic and the voters of the metadata log, and recomputes them at each start. So
//! `rows` and `voters` are part of the metadata log's format, and their results must never change.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

/// A node and its rack. A node without a rack counts as a rack of its own.
pub type NodeRack<'a> = (NodeId, Option<&'a str>);

/// Returns how many of `chosen` share a rack with a node, and so would fail together with it.
pub fn sharing((_, rack): NodeRack<'_>, chosen: &[NodeRack<'_>]) -> usize {
    chosen.iter().filter(|(_, other)| rack.is_some() && *other == rack).count()
}

/// Nodes that new replicas avoid.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Avoided<'a> {
    pub(super) nodes: &'a [NodeId],
    /// The number of replicas that a partition needs to accept records. That many avoid these nodes even if they end up in one rack. For
    /// the others, rack spread takes priority, because an outage ends but the placement stays.
    pub(super) replicas_needed: usize,
}

/// Chooses `count` nodes, each from a least-used rack. Ties go to a node that is not avoided, then to the earliest one.
fn choose<'a>(nodes: impl Iterator<Item = NodeRack<'a>>, count: usize, avoided: Avoided<'_>) -> Vec<NodeId> {
    let (mut left, mut chosen): (Vec<_>, Vec<_>) = (nodes.collect(), Vec::new());
    let cost = |node: NodeRack<'_>, chosen: &[NodeRack<'_>]| {
        let is_avoided = avoided.nodes.contains(&node.0);
        (is_avoided && chosen.len() < avoided.replicas_needed, sharing(node, chosen), is_avoided)
    };
    while chosen.len() < count
        && let Some(best) = (0..left.len()).min_by_key(|&index| cost(left[index], &chosen))
    {
        chosen.push(left.remove(best));
    }
    chosen.into_iter().map(|(node, _)| node).collect()
}

/// Returns a list of `width` nodes for each possible leader. Partitions use the lists by index, rotated so that partition `first` gets list
/// number `turn`.
pub(super) fn rows(
    nodes: &[NodeRack<'_>],
    width: usize,
    (first, turn): (u32, u64),
    avoided: Avoided<'_>,
) -> Vec<Vec<NodeId>> {
    // Order by the first node of each rack, then the second, and so on, so that neighbours are in different racks.
    let mut counted: SortedMap<&str, usize> = SortedMap::new();
    let mut rank = |rack| {
        let count = counted.entry(rack).or_default();
        *count += 1;
        *count - 1
    };
    let mut ring: Vec<_> =
        nodes.iter().map(|&(node, rack)| (rack.map_or(0, &mut rank), rack, node)).collect();
    ring.sort_unstable();
    let from =
        |first: usize| ring.iter().cycle().skip(first).take(ring.len()).map(|&(_, rack, node)| (node, rack));
    let mut leaders: Vec<usize> =
        (0..ring.len()).filter(|&at| !avoided.nodes.contains(&ring[at].2)).collect();
    if leaders.is_empty() {
        leaders.extend(0..ring.len());
    }
    let count = leaders.len().max(1) as u64;
    leaders.rotate_left(((turn + u64::from(first) * (count - 1)) % count) as usize);
    leaders.into_iter().map(|leader| choose(from(leader), width, avoided)).collect()
}

/// Chooses the voters of the metadata log: five of five or more nodes, otherwise three. Of two nodes, both vote only if they did before,
/// because each would depend on the other. Three are also chosen if five would give one rack a majority and three would not. Previous
/// voters are kept as far as racks allow.
pub(super) fn voters(nodes: &[NodeRack<'_>], before: &[NodeId]) -> Vec<NodeId> {
    let (old, new): (Vec<NodeRack<'_>>, Vec<_>) = nodes.iter().partition(|(node, _)| before.contains(node));
    let count = match nodes.len() {
        5.. => 5,
        3.. => 3,
        _ => before.len().clamp(1, 2),
    };
    let chosen = |count| choose(old.iter().chain(&new).copied(), count, Avoided::default());
    let is_spread = |voters: &[NodeId]| {
        let voters: Vec<NodeRack<'_>> =
            nodes.iter().copied().filter(|(node, _)| voters.contains(node)).collect();
        voters.iter().all(|&voter| sharing(voter, &voters) <= voters.len() / 2)
    };
    let mut voters = chosen(count);
    if count == 5 && !is_spread(&voters) && is_spread(&chosen(3)) {
        voters = chosen(3);
    }
    voters.sort_unstable();
    voters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_rack_has_a_majority_of_the_voters_where_there_are_three_racks() {
        let count = |racks: &[&'static str]| voters(&racked(racks), &[]).len();
        assert_eq!(count(&["a", "a", "a", "b", "c"]), 3);
        assert_eq!(count(&["a", "a", "b", "b", "c"]), 5);
        assert_eq!(count(&["a", "a", "a", "b", "b"]), 5, "nothing would be gained");
    }

    fn racked(racks: &[&'static str]) -> Vec<NodeRack<'static>> {
        (1..).map(NodeId).zip(racks.iter().map(|rack| Some(*rack).filter(|rack| !rack.is_empty()))).collect()
    }

    fn numbers(nodes: &[NodeId]) -> Vec<u32> {
        nodes.iter().map(|node| node.get()).collect()
    }

    #[test]
    fn replicas_go_round_the_nodes_and_never_share_a_rack_where_there_are_enough() {
        let rows = |racks, turn| {
            let rows = rows(&racked(racks), 3, (0, turn), Avoided::default());
            rows.iter().map(|row| numbers(row)).collect::<Vec<_>>()
        };
        assert_eq!(rows(&["", "", "", ""], 6), [[3, 4, 1], [4, 1, 2], [1, 2, 3], [2, 3, 4]]);
        let stretched = rows(&["a", "a", "b", "b", "c", "c"], 0);
        assert_eq!(stretched, [[1, 3, 5], [3, 5, 2], [5, 2, 4], [2, 4, 6], [4, 6, 1], [6, 1, 3]]);
        for row in rows(&["a", "a", "a", "b", "c"], 0) {
            assert!(row.contains(&4) && row.contains(&5), "{row:?}");
        }
    }

    #[test]
    fn avoided_nodes_lead_nothing_and_get_replicas_only_for_want_of_nodes_or_racks() {
        let rows = |racks, width, avoided: &[u32], replicas_needed| {
            let nodes: Vec<NodeId> = avoided.iter().copied().map(NodeId).collect();
            let rows = rows(&racked(racks), width, (0, 0), Avoided { nodes: &nodes, replicas_needed });
            rows.iter().map(|row| numbers(row)).collect::<Vec<_>>()
        };
        assert_eq!(rows(&["", "", ""], 1, &[1], 1), [[2], [3]]);
        assert_eq!(rows(&["", "", ""], 1, &[1, 2, 3], 1), [[1], [2], [3]]);
        assert_eq!(rows(&["", "", "", ""], 3, &[2], 2), [[1, 3, 4], [3, 4, 1], [4, 1, 3]]);
        assert_eq!(rows(&["", "", "", ""], 3, &[2, 3], 2), [[1, 4, 2], [4, 1, 2]]);
        assert_eq!(rows(&["a", "a", "b"], 2, &[3], 2), [[1, 2], [2, 1]], "two replicas need each other");
        let racks = &["a", "a", "b", "c"];
        assert_eq!(rows(racks, 3, &[4], 2), [[1, 3, 4], [3, 2, 4], [2, 3, 4]]);
        assert_eq!(rows(racks, 3, &[4], 3), [[1, 3, 2], [3, 2, 1], [2, 3, 1]]);
    }

    #[test]
    fn three_or_five_vote_and_no_rack_has_a_majority_that_need_not() {
        let voters = |racks, before: &[u32]| {
            numbers(&voters(&racked(racks), &before.iter().copied().map(NodeId).collect::<Vec<_>>()))
        };
        assert_eq!(voters(&["", ""], &[1]), [1], "two would need each other");
        assert_eq!(voters(&["", ""], &[1, 2, 3]), [1, 2], "no disk is the only one with the metadata");
        assert_eq!(voters(&["", "", "", ""], &[2, 3, 4]), [2, 3, 4]);
        assert_eq!(voters(&["a", "a", "b", "c"], &[1, 2, 3]), [1, 3, 4]);
        assert_eq!(voters(&["a", "a", "a", "b", "b", "c", "c"], &[1, 2, 3, 4, 6]), [1, 2, 4, 5, 6]);
    }
}
