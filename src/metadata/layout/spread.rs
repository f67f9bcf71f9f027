//! Chooses nodes for replicas and voters, spreading them over racks first, then over hosts, and then over nodes.
//!
//! Every node independently computes the placement of a new topic and the voters of the metadata log, and recomputes them at each start. So
//! `rows`, `even_out` and `voters` are part of the metadata log's format, and their results must never change.

use core::ops::Range;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

/// The maximum number of lists per leader that [`even_out`] returns. Further partitions repeat them.
const ROWS_PER_LEADER_MAX: usize = 12;

/// A node and its failure domains. A node without a rack or a host counts as one of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location<'a> {
    /// The node.
    pub node: NodeId,
    /// Its rack.
    pub rack: Option<&'a str>,
    /// Its host.
    pub host: Option<&'a str>,
}

/// Returns how many of `chosen` share a rack with a node, and how many a host, and so would fail together with it.
pub fn sharing(Location { rack, host, .. }: Location<'_>, chosen: &[Location<'_>]) -> (usize, usize) {
    (
        chosen.iter().filter(|other| rack.is_some() && other.rack == rack).count(),
        chosen.iter().filter(|other| host.is_some() && other.host == host).count(),
    )
}

/// Nodes that new replicas avoid.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Avoided<'a> {
    pub(super) nodes: &'a [NodeId],
    /// The number of replicas that a partition needs to accept records. That many avoid these nodes even if they end up in one rack. For
    /// the others, rack spread takes priority, because an outage ends but the placement stays.
    pub(super) replicas_needed: usize,
}

/// Chooses `count` nodes, each from a least-used rack and host. Ties go to a node that is not avoided, then to the earliest one.
fn choose<'a>(nodes: impl Iterator<Item = Location<'a>>, count: usize, avoided: Avoided<'_>) -> Vec<NodeId> {
    let (mut left, mut chosen): (Vec<_>, Vec<_>) = (nodes.collect(), Vec::new());
    let cost = |location: Location<'_>, chosen: &[Location<'_>]| {
        let is_avoided = avoided.nodes.contains(&location.node);
        (is_avoided && chosen.len() < avoided.replicas_needed, sharing(location, chosen), is_avoided)
    };
    while chosen.len() < count
        && let Some(best) = (0..left.len()).min_by_key(|&index| cost(left[index], &chosen))
    {
        chosen.push(left.remove(best));
    }
    chosen.into_iter().map(|location| location.node).collect()
}

/// Orders by the first node of each failure domain, then the second, and so on, so that neighbours are in different ones.
fn interleave<'a>(
    nodes: &[Location<'a>],
    domain: impl Fn(&Location<'a>) -> Option<&'a str>,
) -> Vec<Location<'a>> {
    let mut counted: SortedMap<&str, usize> = SortedMap::new();
    let mut rank = |name| {
        let count = counted.entry(name).or_default();
        *count += 1;
        *count - 1
    };
    let mut ranked: Vec<_> =
        nodes.iter().map(|location| (domain(location).map_or(0, &mut rank), *location)).collect();
    ranked.sort_unstable_by_key(|(rank, location)| (*rank, domain(location), location.node));
    ranked.into_iter().map(|(_, location)| location).collect()
}

/// Returns a list of `width` nodes for each possible leader. Partitions use the lists by index, rotated so that partition `first` gets list
/// number `turn`. `nodes` are in the order of their ids.
pub(super) fn rows(
    nodes: &[Location<'_>],
    width: usize,
    (first, turn): (u32, u64),
    avoided: Avoided<'_>,
) -> Vec<Vec<NodeId>> {
    let ring = interleave(&interleave(nodes, |it| it.host), |it| it.rack.or(it.host));
    let from = |first: usize| ring.iter().copied().cycle().skip(first).take(ring.len());
    let mut leaders: Vec<usize> =
        (0..ring.len()).filter(|&at| !avoided.nodes.contains(&ring[at].node)).collect();
    if leaders.is_empty() {
        leaders.extend(0..ring.len());
    }
    let count = leaders.len().max(1) as u64;
    leaders.rotate_left(((turn + u64::from(first) * (count - 1)) % count) as usize);
    leaders.into_iter().map(|leader| choose(from(leader), width, avoided)).collect()
}

/// Returns `rows` if they give the nodes of each rack equally many replicas. Otherwise returns lists for `partitions` with the same leaders,
/// whose followers take turns. `followers` carries the turns from topic to topic: the node that has waited longest comes first.
pub(super) fn even_out(
    rows: Vec<Vec<NodeId>>,
    nodes: &[Location<'_>],
    partitions: Range<u32>,
    avoided: Avoided<'_>,
    followers: &mut Vec<NodeId>,
) -> Vec<Vec<NodeId>> {
    let mut by_rack = SortedMap::new();
    let is_even = nodes.iter().filter(|it| !avoided.nodes.contains(&it.node)).all(|location| {
        let replicas = rows.iter().filter(|row| row.contains(&location.node)).count();
        *by_rack.entry(location.rack).or_insert(replicas) == replicas
    });
    if is_even {
        return rows;
    }
    let mut queue = nodes.to_vec();
    queue.sort_by_key(|location| followers.iter().position(|node| *node == location.node));
    let first = partitions.start as usize;
    let mut even = Vec::new();
    for index in partitions.take(ROWS_PER_LEADER_MAX * rows.len()) {
        let row = &rows[index as usize % rows.len()];
        let (leader, others): (Vec<Location<'_>>, Vec<_>) = queue.iter().partition(|it| it.node == row[0]);
        let row = choose(leader.into_iter().chain(others), row.len(), avoided);
        queue.sort_by_key(|location| row[1..].iter().position(|node| *node == location.node));
        even.push(row);
    }
    *followers = queue.iter().map(|location| location.node).collect();
    let shift = first % even.len();
    even.rotate_right(shift);
    even
}

/// Chooses the voters of the metadata log: five of five or more nodes, otherwise three. Of two nodes, both vote only if they did before,
/// because each would depend on the other. Three are also chosen if five would give one rack, or else one host, a majority and three would
/// not. Previous voters are kept as far as racks and hosts allow.
pub(super) fn voters(nodes: &[Location<'_>], before: &[NodeId]) -> Vec<NodeId> {
    let (old, new): (Vec<Location<'_>>, Vec<_>) = nodes.iter().partition(|it| before.contains(&it.node));
    let count = match nodes.len() {
        5.. => 5,
        3.. => 3,
        _ => before.len().clamp(1, 2),
    };
    let chosen = |count| choose(old.iter().chain(&new).copied(), count, Avoided::default());
    // Whether a majority survives the loss of any rack, and of any host.
    let survives = |voters: &[NodeId]| {
        let voters: Vec<Location<'_>> =
            nodes.iter().copied().filter(|it| voters.contains(&it.node)).collect();
        let (shared, minority) = (|| voters.iter().map(|&voter| sharing(voter, &voters)), voters.len() / 2);
        (shared().all(|(rack, _)| rack <= minority), shared().all(|(_, host)| host <= minority))
    };
    let mut voters = chosen(count);
    if count == 5 && survives(&chosen(3)) > survives(&voters) {
        voters = chosen(3);
    }
    voters.sort_unstable();
    voters
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_rack_has_a_majority_of_the_voters_where_there_are_three_racks() {
        let count = |racks: &[&'static str]| voters(&racked(racks), &[]).len();
        assert_eq!(count(&["a", "a", "a", "b", "c"]), 3);
        assert_eq!(count(&["a", "a", "b", "b", "c"]), 5);
        assert_eq!(count(&["a", "a", "a", "b", "b"]), 5, "nothing would be gained");
    }

    fn racked(racks: &[&'static str]) -> Vec<Location<'static>> {
        let location = |(node, rack): (u32, &&'static str)| Location {
            node: NodeId(node),
            rack: Some(*rack).filter(|rack| !rack.is_empty()),
            host: None,
        };
        (1..).zip(racks).map(location).collect()
    }

    /// Returns a node for each letter of the longer text.
    fn located(racks: &'static str, hosts: &'static str) -> Vec<Location<'static>> {
        let location = |at: usize| Location {
            node: NodeId(at as u32 + 1),
            rack: racks.get(at..=at),
            host: hosts.get(at..=at),
        };
        (0..racks.len().max(hosts.len())).map(location).collect()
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

    #[test]
    fn no_host_has_a_majority_of_the_voters_where_there_are_three_hosts() {
        let voters = |racks, hosts| numbers(&voters(&located(racks, hosts), &[]));
        assert_eq!(voters("", "xxxyyyzzz"), [1, 2, 4, 5, 7]);
        assert_eq!(voters("", "xxxxyz"), [1, 5, 6]);
        assert_eq!(voters("aaaaab", "xxxxyz"), [1, 5, 6], "two racks cannot help, but three hosts can");
    }

    /// Returns the nodes of each partition of topics of these sizes, which are created one after the other.
    fn place(nodes: &[Location<'_>], width: usize, topics: &[u32]) -> Vec<Vec<u32>> {
        let (mut all, mut followers, avoided) = (Vec::new(), Vec::new(), Avoided::default());
        for &partitions in topics {
            let rows = rows(nodes, width, (0, all.len() as u64), avoided);
            let rows = even_out(rows, nodes, 0..partitions, avoided, &mut followers);
            all.extend(rows.iter().cycle().take(partitions as usize).map(|row| numbers(row)));
        }
        all
    }

    #[test]
    fn replicas_use_as_many_racks_and_hosts_as_they_can() {
        for (racks, hosts) in
            [("", "xxyyzz"), ("", "xxxxyz"), ("aaaabb", "xxyyzz"), ("aaaaaa", "xyzxxy"), ("aaabbc", "vvwxxy")]
        {
            let nodes = located(racks, hosts);
            for row in place(&nodes, 3, &[1, 7, 100]) {
                let distinct = |names: &str| {
                    let used = row.iter().filter_map(|&node| names.chars().nth(node as usize - 1));
                    (used.collect::<BTreeSet<_>>().len(), names.chars().collect::<BTreeSet<_>>().len().min(3))
                };
                assert!(
                    [racks, hosts].map(distinct).iter().all(|(used, all)| used == all),
                    "{racks} {hosts}: {row:?}"
                );
            }
        }
    }

    #[test]
    fn nodes_of_a_rack_get_equally_many_replicas_of_large_topics_and_of_many_small_ones() {
        for topics in [&[120][..], &[1; 120]] {
            let replicas = |racks, hosts| {
                let nodes = located(racks, hosts);
                let all = place(&nodes, 3, topics);
                let led = |node| all.iter().filter(|row| row[0] == node).count();
                assert!((1..).take(nodes.len()).all(|node| led(node) == 120 / nodes.len()));
                nodes
                    .iter()
                    .map(|it| all.iter().filter(|row| row.contains(&it.node.get())).count())
                    .collect::<Vec<_>>()
            };
            assert_eq!(replicas("aaabc", ""), [40, 40, 40, 120, 120]);
            assert_eq!(replicas("aaabbc", ""), [40, 40, 40, 60, 60, 120]);
            assert_eq!(replicas("aabbccdd", ""), [45; 8]);
            assert_eq!(replicas("", "xxxyyz"), [40, 40, 40, 60, 60, 120]);
        }
    }

    /// These results are part of the metadata log's format.
    #[test]
    fn uneven_racks_keep_their_rows_with_and_without_evening_out() {
        let (nodes, avoided) = (located("aaabc", ""), Avoided::default());
        let all = |rows: &[Vec<NodeId>]| rows.iter().map(|row| numbers(row)).collect::<Vec<_>>();
        assert_eq!(
            all(&rows(&nodes, 3, (0, 0), avoided)),
            [[1, 4, 5], [4, 5, 2], [5, 2, 4], [2, 4, 5], [3, 4, 5]]
        );
        assert_eq!(place(&nodes, 3, &[5]), [[1, 4, 5], [4, 1, 5], [5, 2, 4], [2, 5, 4], [3, 5, 4]]);
        // Partition 4 uses the second of three lists.
        let added = even_out(rows(&nodes, 3, (4, 0), avoided), &nodes, 4..7, avoided, &mut Vec::new());
        assert_eq!(all(&added), [[5, 2, 4], [1, 4, 5], [4, 1, 5]]);
    }

    #[test]
    fn avoided_nodes_take_no_turn() {
        let (nodes, avoided) = (located("aaaabc", ""), Avoided { nodes: &[NodeId(2)], replicas_needed: 2 });
        let even = even_out(rows(&nodes, 3, (0, 0), avoided), &nodes, 0..30, avoided, &mut Vec::new());
        let replicas = [1, 2, 3, 4].map(|node| even.iter().filter(|row| row.contains(&NodeId(node))).count());
        assert_eq!(replicas, [10, 0, 10, 10]);
    }
}
