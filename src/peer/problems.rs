//! Tracks connection problems between nodes for logging: one line when a problem begins to matter, then repeats at a limited rate.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

/// Minimum interval between two identical lines about one node.
const REPEAT_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between two different lines about one node.
const CHANGE_LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Nodes that are started together find each other within this time, so transient problems are not reported earlier.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// A node that is refused retries at least this often.
const UNKNOWN_NODE_RETRY_WINDOW: Duration = Duration::from_secs(5);

/// The current problem of each party.
#[derive(Debug, Default)]
pub(super) struct Problems {
    current: SortedMap<Party, Problem>,
}

/// The other end of a connection with a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Party {
    /// A peer.
    Node(NodeId),
    /// A node that connects and is refused.
    UnknownNode,
    /// A connection that uses another protocol, such as a client on the wrong port. Not a problem of the cluster.
    Client,
    /// A second instance of a running peer. It is kept out, so nothing is wrong with the cluster.
    Duplicate,
}

#[derive(Debug)]
struct Problem {
    description: String,
    since: Mono,
    /// When it last occurred.
    last_seen: Mono,
    reported: Option<(Mono, String)>,
}

/// When to report a problem, depending on whether it can resolve itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportWhen {
    /// Only if it persists: it is normal while nodes start.
    IfPersistent,
    /// Immediately: only an operator can fix it.
    Immediately,
}

impl Problems {
    /// Records a new or continuing problem. Returns whether to report it now.
    pub(super) fn handle(
        &mut self,
        now: Mono,
        party: Party,
        description: &str,
        report_when: ReportWhen,
    ) -> bool {
        let problem = self.current.entry(party).or_insert_with(|| Problem {
            description: String::new(),
            since: now,
            last_seen: now,
            reported: None,
        });
        problem.last_seen = now;
        if problem.description != description {
            description.clone_into(&mut problem.description);
        }
        let is_due = match &problem.reported {
            None => {
                report_when == ReportWhen::Immediately || now.since(problem.since) >= STARTUP_GRACE_PERIOD
            }
            Some((at, reported)) => {
                now.since(*at)
                    >= if reported == description { REPEAT_LOG_INTERVAL } else { CHANGE_LOG_INTERVAL }
            }
        };
        if is_due {
            problem.reported = Some((now, description.to_owned()));
        }
        is_due
    }

    /// Clears a node's problem. Returns whether it had been reported.
    pub(super) fn handle_resolved(&mut self, node: NodeId) -> bool {
        self.current.remove(&Party::Node(node)).is_some_and(|problem| problem.reported.is_some())
    }

    /// Returns the problem of an unknown node that was refused recently. Nothing signals its end, but the node retries soon while it lasts.
    pub(super) fn of_unknown_node(&self, now: Mono) -> Option<&str> {
        let problem = self
            .current
            .get(&Party::UnknownNode)
            .filter(|problem| now.since(problem.last_seen) < UNKNOWN_NODE_RETRY_WINDOW);
        problem.map(|problem| problem.description.as_str())
    }

    /// Returns a node's current problem.
    pub(super) fn of(&self, node: NodeId) -> Option<&str> {
        self.current.get(&Party::Node(node)).map(|problem| problem.description.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Mono = Mono(7_000_000_000);
    const NODE: Party = Party::Node(NodeId(2));

    #[test]
    fn what_passes_by_itself_is_reported_only_when_it_lasts() {
        let mut problems = Problems::default();
        assert!(!problems.handle(START, NODE, "refused", ReportWhen::IfPersistent));
        assert_eq!(problems.of(NodeId(2)), Some("refused"));
        assert!(!problems.handle_resolved(NodeId(2)), "nobody heard of it");
        assert!(!problems.handle(START, NODE, "refused", ReportWhen::IfPersistent));
        assert!(problems.handle(START + STARTUP_GRACE_PERIOD, NODE, "refused", ReportWhen::IfPersistent));
        assert!(problems.handle_resolved(NodeId(2)));
        assert_eq!(problems.of(NodeId(2)), None);
    }

    #[test]
    fn the_same_is_repeated_seldom_and_what_changes_is_reported_sooner() {
        let mut problems = Problems::default();
        assert!(problems.handle(START, NODE, "another cluster", ReportWhen::Immediately));
        for somebody_else in [Party::UnknownNode, Party::Client] {
            assert!(problems.handle(START, somebody_else, "another cluster", ReportWhen::Immediately));
        }
        let unknown_client = |after| problems.of_unknown_node(START + after);
        assert_eq!(
            [unknown_client(Duration::ZERO), unknown_client(UNKNOWN_NODE_RETRY_WINDOW)],
            [Some("another cluster"), None]
        );
        assert!(!problems.handle(
            START + REPEAT_LOG_INTERVAL / 2,
            NODE,
            "another cluster",
            ReportWhen::Immediately
        ));
        assert!(problems.handle(
            START + REPEAT_LOG_INTERVAL,
            NODE,
            "another cluster",
            ReportWhen::Immediately
        ));
        let later = START + REPEAT_LOG_INTERVAL;
        assert!(!problems.handle(later + CHANGE_LOG_INTERVAL / 2, NODE, "refused", ReportWhen::IfPersistent));
        assert!(problems.handle(later + CHANGE_LOG_INTERVAL, NODE, "refused", ReportWhen::IfPersistent));
    }
}
