//! Tracks which members each node cannot reach, to tell a broken link between two nodes from a failed node.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

/// How long a report must stay the same before it counts. By then, all nodes have reported a node's failure or return.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// How long a report is valid. Nodes repeat theirs every second.
const VALID_FOR: Duration = Duration::from_millis(1_500);

/// The latest report of each node, including this one. Owned by a node's first shard.
#[derive(Debug, Default)]
pub struct Connectivity(SortedMap<NodeId, Report>);

#[derive(Debug)]
struct Report {
    unreachable: Vec<NodeId>,
    since: Mono,
    repeated_at: Mono,
}

impl Connectivity {
    /// Records which members a node cannot reach.
    pub fn handle_report(&mut self, now: Mono, from: NodeId, unreachable: Vec<NodeId>) {
        self.0.retain(|_, report| now < report.repeated_at + VALID_FOR);
        let since = self.0.get(&from).filter(|it| it.unreachable == unreachable).map_or(now, |it| it.since);
        self.0.insert(from, Report { unreachable, since, repeated_at: now });
    }

    /// Returns the pairs of nodes that `this` reaches, and of which the first cannot reach the second.
    pub fn broken_links(&self, this: NodeId) -> Vec<(NodeId, NodeId)> {
        let Some(own) = self.unreachable_from(this) else { return Vec::new() };
        let pairs = self.0.keys().flat_map(|&from| {
            self.unreachable_from(from).unwrap_or_default().iter().map(move |&to| (from, to))
        });
        pairs
            .filter(|(from, to)| !own.contains(from) && !own.contains(to) && self.0.contains_key(to))
            .collect()
    }

    /// Returns the nodes that reach more members than `this` does.
    pub fn better_connected(&self, this: NodeId) -> impl Iterator<Item = NodeId> {
        let own = self.unreachable_from(this).map_or(0, <[_]>::len);
        self.0
            .keys()
            .copied()
            .filter(move |&node| self.unreachable_from(node).is_some_and(|it| it.len() < own))
    }

    fn unreachable_from(&self, node: NodeId) -> Option<&[NodeId]> {
        let report = self.0.get(&node).filter(|report| report.repeated_at >= report.since + STABLE_AFTER)?;
        Some(&report.unreachable)
    }
}

#[cfg(test)]
mod tests {
    use core::ops::Range;

    use super::*;

    fn report(connectivity: &mut Connectivity, seconds: Range<u64>, reports: &[(u32, &[u32])]) {
        for now in seconds.map(|second| Mono(0) + Duration::from_secs(second)) {
            for &(from, unreachable) in reports {
                connectivity.handle_report(
                    now,
                    NodeId(from),
                    unreachable.iter().copied().map(NodeId).collect(),
                );
            }
        }
    }

    fn findings(connectivity: &Connectivity, this: u32) -> (Vec<NodeId>, Vec<(NodeId, NodeId)>) {
        (connectivity.better_connected(NodeId(this)).collect(), connectivity.broken_links(NodeId(this)))
    }

    #[test]
    fn a_broken_link_counts_once_it_has_lasted_and_while_it_is_reported() {
        let mut connectivity = Connectivity::default();
        report(&mut connectivity, 0..3, &[(1, &[3]), (2, &[]), (3, &[1, 4])]);
        assert_eq!(findings(&connectivity, 1), (vec![], vec![]));
        report(&mut connectivity, 3..4, &[(1, &[3]), (2, &[]), (3, &[1, 4])]);
        assert_eq!(findings(&connectivity, 1), (vec![NodeId(2)], vec![]));
        assert_eq!(
            findings(&connectivity, 2),
            (vec![], vec![(NodeId(1), NodeId(3)), (NodeId(3), NodeId(1))])
        );
        report(&mut connectivity, 4..6, &[(1, &[3])]);
        assert_eq!(findings(&connectivity, 1), (vec![], vec![]));
    }

    #[test]
    fn a_node_that_fails_and_returns_breaks_no_link() {
        let mut connectivity = Connectivity::default();
        for second in 0..20 {
            let down = |during: Range<u64>| if during.contains(&second) { &[3][..] } else { &[] };
            report(&mut connectivity, second..second + 1, &[(1, down(5..12)), (2, down(7..14))]);
            for this in [1, 2] {
                assert_eq!(findings(&connectivity, this), (vec![], vec![]), "node {this} after {second} s");
            }
        }
    }
}
