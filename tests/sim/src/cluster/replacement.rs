//! The fault [`Fault::ReplaceWhileMoving`]: a partition starts a move that is throttled too hard to finish, and one of its nodes gets an
//! empty disk. Until the records are on three disks again, some node must report a problem. The throttle is lifted only then, so a repair
//! that waits for the move leaves the run stuck.

use core::time::Duration;

use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::layout::Rate;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::layout::{PartitionMove, ReassignRequest};

use super::clients::TOPIC;
use super::growth::{id_of, newest};
use super::outage::counter;
use super::plan::{Fault, Plan};
use super::topics::OPERATOR;
use super::{NODES, SimEvent, Step, World, evaluation};
use crate::checker::Violation;
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

/// Coverage label for a repair that completed under the throttle.
pub(super) const REPAIRED: &str = "replica repaired during a throttled move";
/// The throttle rate, in bytes per second.
const THROTTLE: u64 = 1;
/// The counters with which `cluster health` reports that no other disk may be replaced.
const PROBLEMS: [&str; 5] = [
    "partitions_under_replicated",
    "partitions_catching_up",
    "partitions_without_leader",
    "outside_cluster",
    "nodes_unreachable",
];

/// The state of the disk replacement. A run has at most one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replacement {
    node: usize,
    partition: PartitionId,
    /// The partition's high watermark when the disk was lost.
    committed: Offset,
    is_repaired: bool,
    /// The request to lift the throttle is not repeated before this time.
    next_request_at: u64,
}

impl Plan {
    /// Adds this fault to some of the runs that have a node to move to and spare replicas.
    pub(super) fn draw_replacement(&mut self, random: &mut Random) {
        if self.growth.is_some_and(|growth| growth.keeps_three && growth.nodes > NODES) && random.chance(500)
        {
            self.faults.push(Fault::ReplaceWhileMoving);
        }
    }
}

impl World {
    /// Injects the fault. The node is down for `time`, and the move either keeps or removes its replica.
    pub(super) fn replace_while_moving(&mut self, node: usize, time: u64) {
        let Some(catalog) = newest(&self.nodes).filter(|_| self.may_lose(node)) else { return };
        let fits = |id: &PartitionId| {
            catalog.replicas(*id).len() == NODES && catalog.settled(*id).contains(&id_of(node))
        };
        let Some(partition) = evaluation::partitions(&self.nodes).into_iter().flatten().find(fits) else {
            return;
        };
        let mut nodes = catalog.replicas(partition);
        let Some(spare) = catalog.staying().find(|spare| !nodes.contains(spare)) else { return };
        let replicas = evaluation::replica_statuses(&self.nodes, partition);
        let committed = replicas.map(|(_, replica)| replica.high_watermark()).max().unwrap_or_default();
        nodes[self.random.below(NODES as u64) as usize] = spare;
        let moves =
            vec![PartitionMove { topic: TOPIC.to_owned(), index: partition.index, nodes: Some(nodes) }];
        self.request_moves(moves, THROTTLE);
        self.strike(Fault::ReplaceDisk, node, node, time);
        self.replacement =
            Some(Replacement { node, partition, committed, is_repaired: false, next_request_at: 0 });
        self.after(0, SimEvent::Replacement);
    }

    /// Checks health until the repair is complete, and then lifts the throttle. A late request may set it again, so this repeats for the
    /// rest of the run.
    pub(super) fn follow_replacement(&mut self) -> Step {
        self.after(50 * MILLISECOND, SimEvent::Replacement);
        let Some((mut replacement, catalog)) = self.replacement.zip(newest(&self.nodes)) else {
            return Ok(());
        };
        let Replacement { node, partition, committed, .. } = replacement;
        let is_throttled = catalog.layout().ceiling(id_of(node), Rate::Sent) == Some(THROTTLE);
        if !replacement.is_repaired {
            replacement.is_repaired = self.is_repaired(catalog, replacement);
            if !replacement.is_repaired && self.are_all_healthy(catalog) {
                let what = format!(
                    "all nodes are healthy, and {partition} still lacks the replica up to {committed} that node {} has lost",
                    node + 1
                );
                return Err(Violation { invariant: "health", what });
            }
            if replacement.is_repaired && is_throttled {
                self.report(REPAIRED, [node as u64 + 1, 0, 0]);
            }
        } else if is_throttled && self.now >= replacement.next_request_at {
            replacement.next_request_at = self.now + SECOND;
            self.request_moves(Vec::new(), 0);
        }
        self.replacement = Some(replacement);
        Ok(())
    }

    fn request_moves(&mut self, moves: Vec<PartitionMove>, throttle: u64) {
        let request = ReassignRequest { moves, throttle: Some(throttle) };
        self.clients[OPERATOR].core.reassign(Duration::from_nanos(self.now), request, Duration::from_secs(2));
        self.wake_client(OPERATOR, 0);
    }

    /// Returns whether the new disk has the records or, if the partition is leaving that node, three other disks do.
    fn is_repaired(
        &self,
        catalog: &Catalog,
        Replacement { node, partition, committed, .. }: Replacement,
    ) -> bool {
        let replicas = evaluation::replica_statuses(&self.nodes, partition);
        let mut complete = replicas.filter(|(_, replica)| replica.end() >= committed).map(|(node, _)| node);
        let stays = [catalog.settled(partition), catalog.target(partition)]
            .iter()
            .all(|on| on.contains(&id_of(node)));
        if stays { complete.any(|other| other == node) } else { complete.count() >= NODES }
    }

    fn are_all_healthy(&self, catalog: &Catalog) -> bool {
        let mut members = catalog.members().iter().map(|member| &self.nodes[member.node.get() as usize - 1]);
        // A node that has only begun to read the metadata knows too few members.
        catalog.members().len() >= NODES
            && members
                .all(|node| self.is_running(node) && PROBLEMS.iter().all(|name| counter(node, name) == 0))
    }
}

#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
pub(super) mod checks {
    use super::*;
    use crate::cluster::finish;

    pub fn a_replaced_disk_is_repaired_whatever_throttle_a_move_has_and_is_reported_until_then() {
        let worlds = (0..).map(|seed| (seed, World::of_kind(seed, None, true)));
        let suitable = worlds.filter(|(_, world)| {
            world.plan.growth.is_some_and(|growth| growth.keeps_three && growth.nodes > NODES && !growth.aims)
        });
        let mut repaired = 0;
        for (seed, mut world) in suitable.take(4) {
            (world.plan.faults, world.plan.fault_gap_max) =
                (vec![Fault::ReplaceWhileMoving], 300 * MILLISECOND);
            (world.plan.action_gap_max, world.plan.value_bytes_max) = (60 * MILLISECOND, 8);
            // Keep the operator from interfering with the move.
            world.plan.growth.iter_mut().for_each(|growth| growth.action_gap_max = 3_600 * SECOND);
            let outcome = finish(world);
            assert_eq!(outcome.failure, None, "seed {seed}");
            repaired += usize::from(outcome.met.contains_key(REPAIRED));
        }
        assert!(repaired >= 2, "only {repaired} runs had a repair under the throttle");
    }
}
