//! The part of `cluster info` that says whether the previous release can still run the cluster.

use ringmain_metadata::upgrade::{Obstacle, UpgradeStatus};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::messages::StatsResponse;
use serde::Serialize;

/// Fields may only be added: programs read them.
#[derive(Debug, Serialize)]
pub(super) struct UpgradeDocument {
    state: State,
    /// Empty once the upgrade is final.
    held_back_by: Vec<Holder>,
    /// The nodes that run with `--hold-upgrade` although the upgrade is final.
    held_too_late_by: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    /// A node holds the upgrade back.
    Reversible,
    /// No node does, but the controller has not recorded that yet.
    Pending,
    Final,
    /// The responding node cannot tell.
    Unknown,
}

#[derive(Debug, Serialize)]
struct Holder {
    node: u32,
    reason: &'static str,
    #[serde(skip)]
    line: String,
}

impl Holder {
    fn new((node, obstacle): (NodeId, Obstacle)) -> Self {
        let holds = |why| format!("node {node} holds the upgrade back: {why}");
        let (reason, line) = match obstacle {
            Obstacle::PreviousRelease => ("previous_release", holds("it runs the previous release")),
            Obstacle::Held => ("hold_upgrade", holds("it runs with --hold-upgrade")),
            Obstacle::Unreachable => ("unreachable", holds("it cannot be reached")),
            Obstacle::Behind => unreachable!("it makes the state unknown"),
        };
        Self { node: node.get(), reason, line }
    }
}

impl UpgradeDocument {
    pub(super) fn new(stats: &StatsResponse) -> Self {
        let mut document =
            Self { state: State::Unknown, held_back_by: Vec::new(), held_too_late_by: Vec::new() };
        let status = stats.shards.first().and_then(|shard| UpgradeStatus::from_counters(&shard.counters));
        let Some(UpgradeStatus { is_final, mut obstacles }) = status else { return document };
        obstacles.sort_by_key(|&(node, _)| node);
        if is_final {
            document.state = State::Final;
            document.held_too_late_by = obstacles.into_iter().map(|(node, _)| node.get()).collect();
        } else if obstacles.iter().all(|&(_, obstacle)| obstacle != Obstacle::Behind) {
            document.state = if obstacles.is_empty() { State::Pending } else { State::Reversible };
            document.held_back_by = obstacles.into_iter().map(Holder::new).collect();
        }
        document
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let state = match self.state {
            State::Reversible => "not final; a rollback to the previous release is possible",
            State::Pending => "no node holds it back; it becomes final as soon as anything is stored",
            State::Final => "final; a rollback to the previous release is not possible",
            State::Unknown => "unknown; ask a node that runs this release and reaches the controller",
        };
        let holders = self.held_back_by.iter().map(|holder| holder.line.clone());
        let late =
            self.held_too_late_by.iter().map(|node| format!("--hold-upgrade has no effect on node {node}"));
        [format!("upgrade: {state}")].into_iter().chain(holders).chain(late)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::messages::ShardStats;

    use super::*;

    fn document(is_final: bool, obstacles: &[(u32, Obstacle)]) -> UpgradeDocument {
        let obstacles = obstacles.iter().map(|&(node, obstacle)| (NodeId(node), obstacle)).collect();
        let counters = UpgradeStatus { is_final, obstacles }.into_counters().collect();
        let shards = vec![ShardStats { counters, ..ShardStats::default() }];
        UpgradeDocument::new(&StatsResponse { shards, ..StatsResponse::default() })
    }

    #[test]
    fn the_nodes_that_hold_the_upgrade_back_are_named_with_their_reasons() {
        let held = document(
            false,
            &[(2, Obstacle::Held), (1, Obstacle::PreviousRelease), (3, Obstacle::Unreachable)],
        );
        assert_eq!(
            Vec::from_iter(held.lines()),
            [
                "upgrade: not final; a rollback to the previous release is possible",
                "node 1 holds the upgrade back: it runs the previous release",
                "node 2 holds the upgrade back: it runs with --hold-upgrade",
                "node 3 holds the upgrade back: it cannot be reached",
            ]
        );
        assert_eq!(
            serde_json::to_string(&document(false, &[(2, Obstacle::Held)])).unwrap(),
            r#"{"state":"reversible","held_back_by":[{"node":2,"reason":"hold_upgrade"}],"held_too_late_by":[]}"#
        );
    }

    #[test]
    fn no_rollback_is_promised_unless_it_is_certain() {
        let late = document(true, &[(2, Obstacle::Held)]);
        assert_eq!((late.state, late.held_back_by.len(), late.held_too_late_by), (State::Final, 0, vec![2]));
        assert_eq!(document(false, &[]).state, State::Pending);
        assert_eq!(
            document(false, &[(1, Obstacle::Behind), (2, Obstacle::Unreachable)]).state,
            State::Unknown
        );
        assert_eq!(UpgradeDocument::new(&StatsResponse::default()).state, State::Unknown);
    }
}
