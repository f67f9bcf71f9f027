//! Tracks which members each node cannot reach, to tell a broken link between two nodes from a failed node.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

/// How long a report must stay the same before it counts. By then, all nodes have reported a node's failure or return.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// How long a report is valid. Nodes repeat theirs every second.
const VALID_FOR: Duration = Duration::from_millis(1_500);
/// How long a verdict outlasts its reports. A late report has to become stable again meanwhile.
const HOLD_FOR: Duration = Duration::from_secs(6);

/// The latest report of each node, including this one. Owned by a node's first shard.
#[derive(Debug, Default)]
pub struct Connectivity {
    reports: SortedMap<NodeId, Report>,
    worse_until: Mono,
}

#[derive(Debug)]
struct Report {
    unreachable: Vec<NodeId>,
    since: Mono,
    repeated_at: Mono,
}

impl Connectivity {
    /// Records which members a node cannot reach.
    pub fn handle_report(&mut self, now: Mono, from: NodeId, unreachable: Vec<NodeId>) {
        self.reports.retain(|_, report| now < report.repeated_at + VALID_FOR);
        let since =
            self.reports.get(&from).filter(|it| it.unreachable == unreachable).map_or(now, |it| it.since);
        self.reports.insert(from, Report { unreachable, since, repeated_at: now });
    }

    /// Returns the pairs of nodes that `this` reaches, and of which the first cannot reach the second.
    pub fn broken_links(&self, this: NodeId) -> Vec<(NodeId, NodeId)> {
        let Some(own) = self.unreachable_from(this) else { return Vec::new() };
        let pairs = self.reports.keys().flat_map(|&from| {
            self.unreachable_from(from).unwrap_or_default().iter().map(move |&to| (from, to))
        });
        pairs
            .filter(|(from, to)| !own.contains(from) && !own.contains(to) && self.reports.contains_key(to))
            .collect()
    }

    /// Returns whether another node reaches one that `this` cannot.
    pub fn has_broken_link(&self, this: NodeId) -> bool {
        let own = self.unreachable_from(this).unwrap_or_default();
        let mut reports = self.reports.keys().filter_map(|&node| self.unreachable_from(node));
        reports.any(|theirs| own.iter().any(|node| !theirs.contains(node)))
    }

    /// Returns whether another node has fewer broken links than `this`, or had until recently.
    pub fn is_worse_connected(&mut self, now: Mono, this: NodeId) -> bool {
        let fewest = self.reports.keys().filter_map(|&node| self.missing_links(node)).min();
        if self.missing_links(this) > fewest {
            self.worse_until = now + HOLD_FOR;
        }
        now < self.worse_until
    }

    /// Returns the number of nodes that a node cannot reach, or that cannot reach it.
    fn missing_links(&self, node: NodeId) -> Option<usize> {
        let own = self.unreachable_from(node)?;
        let others = self.reports.keys().filter(|other| !own.contains(other));
        Some(
            own.len()
                + others
                    .filter(|&&other| self.unreachable_from(other).is_some_and(|it| it.contains(&node)))
                    .count(),
        )
    }

    fn unreachable_from(&self, node: NodeId) -> Option<&[NodeId]> {
        let report =
            self.reports.get(&node).filter(|report| report.repeated_at >= report.since + STABLE_AFTER)?;
        Some(&report.unreachable)
    }
}

#[cfg(test)]
mod tests {
    use core::ops::Range;

    use super::*;

    /// Repeats the reports every second. Returns whether `this` is then worse connected, and the broken links that it sees.
    fn report(
        connectivity: &mut Connectivity,
        this: u32,
        seconds: Range<u64>,
        reports: &[(u32, &[u32])],
    ) -> (bool, Vec<(u32, u32)>) {
        let mut is_worse = false;
        for now in seconds.map(|second| Mono(0) + Duration::from_secs(second)) {
            for &(from, unreachable) in reports {
                connectivity.handle_report(
                    now,
                    NodeId(from),
                    unreachable.iter().copied().map(NodeId).collect(),
                );
            }
            is_worse = connectivity.is_worse_connected(now, NodeId(this));
        }
        (
            is_worse,
            connectivity.broken_links(NodeId(this)).iter().map(|(from, to)| (from.get(), to.get())).collect(),
        )
    }

    #[test]
    fn a_broken_link_counts_once_it_has_lasted_and_outlasts_a_late_report() {
        let connectivity = &mut Connectivity::default();
        let both: &[(u32, &[u32])] = &[(1, &[3]), (2, &[])];
        let own = &both[..1];
        for (seconds, reports, is_worse) in [
            (0..3, both, false),
            (3..4, both, true),
            (4..6, own, true),
            (6..9, both, true),
            (9..20, own, false),
        ] {
            assert_eq!(report(connectivity, 1, seconds.clone(), reports), (is_worse, vec![]), "{seconds:?}");
        }
    }

    #[test]
    fn a_link_that_works_one_way_counts_for_both_ends_and_is_seen_by_others() {
        // Node 4 is no longer a member.
        let seen_by =
            |this| report(&mut Connectivity::default(), this, 0..4, &[(1, &[]), (2, &[]), (3, &[1, 4])]);
        assert_eq!([1, 2, 3].map(seen_by), [(true, vec![(3, 1)]), (false, vec![(3, 1)]), (true, vec![])]);
    }

    #[test]
    fn a_node_that_fails_and_returns_breaks_no_link() {
        for this in [1, 2] {
            let connectivity = &mut Connectivity::default();
            for second in 0..20 {
                let down = |during: Range<u64>| if during.contains(&second) { &[3][..] } else { &[] };
                let found =
                    report(connectivity, this, second..second + 1, &[(1, down(5..12)), (2, down(7..14))]);
                assert_eq!(found, (false, vec![]), "node {this} after {second} s");
            }
        }
    }
}
