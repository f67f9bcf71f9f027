//! Changes the cluster during faults: nodes join, and an operator moves partitions, cancels moves and decommissions a live or dead node. At
//! the end no move may be in progress, and each partition must be on exactly the nodes that the metadata names.

use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_metadata::catalog::Catalog;
use ringmain_wal::state::Voters;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex};
use ringmain_wire::native::layout::{DecommissionRequest, PartitionMove, ReassignRequest};

use super::clients::TOPIC;
use super::faults::Ending;
use super::joining::EntryMode;
use super::node::Node;
use super::plan::{Fault, Plan};
use super::topics::OPERATOR;
use super::{NODES, NODES_MAX, QUIET, SimEvent, Step, World, evaluation};
use crate::checker::Violation;
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

/// Timeout of the operator's requests.
const REQUEST_PERIOD: Duration = Duration::from_secs(2);
/// The situations that runs must cover.
pub(super) const WANTED: [&str; 8] = [
    super::replacement::REPAIRED,
    "node admitted",
    "move asked for",
    "move taken back",
    "voters changed",
    "copy has left its node",
    "node has left",
    "node dies",
];

/// How the cluster of one run changes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Growth {
    pub(super) founders: usize,
    pub(super) nodes: usize,
    /// Whether every partition always has at least three replicas, so that a disk may be lost.
    pub(super) keeps_three: bool,
    /// Maximum time between two operator actions.
    pub(super) action_gap_max: u64,
    /// Whether faults are also injected right after the voters change or a replica is removed from a node.
    pub(super) aims: bool,
}

/// What the operator has done so far.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The node being decommissioned. There is only one, because clients know only three nodes.
    leaver: Option<usize>,
    /// The time by which the operator's last request has completed or timed out.
    requests_until: u64,
    /// Replicas that nodes have removed from their current disks, with the layout edition at the time.
    removed: BTreeMap<(usize, PartitionId), u64>,
}

impl Changes {
    pub(super) fn forget_disk(&mut self, node: usize) {
        self.removed.retain(|&(of, _), _| of != node);
    }

    /// Checks that a starting node knows why it removed a replica. Otherwise it would mistake an empty replica for the one that has voted.
    pub(super) fn check_start_after_removal(&self, node: usize, catalog: &Catalog) -> Step {
        let known = catalog.layout().edition();
        for (&(of, id), &edition) in &self.removed {
            if of == node && known <= edition && catalog.replicas(id).contains(&id_of(node)) {
                let what = format!(
                    "node {} has removed its copy of {id} at edition {edition}, and starts at {known}, by which it has one",
                    node + 1
                );
                return Err(Violation { invariant: "moves", what });
            }
        }
        Ok(())
    }
}

impl Plan {
    /// Enables cluster changes for this run.
    pub(super) fn let_grow(&mut self, random: &mut Random, aims: bool) {
        let founders = *random.pick(&[1, NODES, NODES]);
        let keeps_three = founders == NODES && random.chance(600);
        let nodes = *random.pick(&[NODES, NODES + 1, NODES + 1, NODES_MAX, NODES_MAX]);
        let action_gap_max = *random.pick(&[200 * MILLISECOND, SECOND, 3 * SECOND]);
        self.growth = Some(Growth { founders, nodes, keeps_three, action_gap_max, aims });
        self.encrypts = false;
        self.active += random.between(1, 6) * SECOND;
        // Otherwise the longest runs, with the most replicas, would spend a third of all time copying bytes.
        if self.value_bytes_max > 1_000 {
            self.action_gap_max = self.action_gap_max.max(60 * MILLISECOND);
        }
        self.in_sync_min = if keeps_three { self.in_sync_min } else { 1 };
        for fault in
            self.faults.iter_mut().filter(|fault| matches!(fault, Fault::LogCorruption | Fault::OlderDisk))
        {
            *fault = Fault::ReplaceDisk;
        }
    }
}

/// Returns the catalog with the newest layout of any node.
pub(super) fn newest(nodes: &[Node]) -> Option<&Catalog> {
    let catalogs =
        nodes.iter().filter_map(|node| node.shards.first()).map(|shard| shard.host.inner().catalog());
    catalogs.max_by_key(|catalog| (catalog.layout().edition(), catalog.by_name(TOPIC).is_some()))
}

pub(super) const fn id_of(node: usize) -> NodeId {
    NodeId(node as u32 + 1)
}

impl World {
    /// Schedules the non-founding nodes to start at random times, mostly before the first fault.
    pub(super) fn begin_growth(&mut self, growth: Growth) {
        for node in growth.founders..growth.nodes {
            self.nodes[node].entry_mode = EntryMode::Unborn;
            let until = if self.random.chance(600) { QUIET } else { QUIET + self.plan.active };
            let at = self.random.between(SECOND, until);
            self.after(at, SimEvent::Birth { node });
        }
        self.after(QUIET, SimEvent::Change);
    }

    pub(super) fn birth(&mut self, node: usize) {
        self.nodes[node].entry_mode = EntryMode::Joiner;
        self.after(0, SimEvent::Boot { node });
    }

    /// Performs an operator action and schedules the next one.
    pub(super) fn change(&mut self) {
        let Some(growth) = self.plan.growth.filter(|_| self.is_active()) else { return };
        match self.random.below(10) {
            0 | 1 => self.send_away(),
            2 => self.reassign(None),
            _ => {
                let mut nodes: Vec<NodeId> = (0..growth.nodes).map(id_of).collect();
                let replicas =
                    self.random.between(if growth.keeps_three { 3 } else { 1 }, growth.nodes as u64);
                let mut draw = |_| nodes.swap_remove(self.random.below(nodes.len() as u64) as usize);
                let target = (0..replicas).map(&mut draw).collect();
                self.reassign(Some(target));
            }
        }
        self.changes.requests_until = self.now + 2 * REQUEST_PERIOD.as_secs() * SECOND;
        self.wake_client(OPERATOR, 0);
        let gap = self.random.between(20 * MILLISECOND, growth.action_gap_max);
        self.after(gap, SimEvent::Change);
    }

    fn reassign(&mut self, nodes: Option<Vec<NodeId>>) {
        let index = self.random.below(u64::from(self.plan.partitions));
        let digits = nodes.iter().flatten().fold(0, |digits, node| digits * 10 + u64::from(node.get()));
        self.report(if nodes.is_some() { "move asked for" } else { "move taken back" }, [index, digits, 0]);
        let moves =
            vec![PartitionMove { topic: TOPIC.to_owned(), index: PartitionIndex(index as u32), nodes }];
        let throttle = self.random.chance(200).then(|| *self.random.pick(&[0, 1 << 20, 8 << 20]));
        let now = Duration::from_nanos(self.now);
        self.clients[OPERATOR].core.reassign(now, ReassignRequest { moves, throttle }, REQUEST_PERIOD);
    }

    /// Decommissions a node, which may first die permanently, or cancels the decommissioning.
    fn send_away(&mut self) {
        let stays = self.changes.leaver.is_some() && self.random.chance(300);
        let drawn = self.random.below(self.nodes.len() as u64) as usize;
        let node = *self.changes.leaver.get_or_insert(drawn);
        if self.random.chance(400) && self.may_lose(node) {
            self.has_lost = true;
            self.report("node dies", [node as u64 + 1, 0, 0]);
            self.end(node, Ending::Power, 0);
            self.nodes[node].is_given_up = true;
        }
        self.report(if stays { "node is to stay" } else { "node is to leave" }, [node as u64 + 1, 0, 0]);
        let request = DecommissionRequest { node: id_of(node), stays, throttle: None };
        self.clients[OPERATOR].core.decommission(Duration::from_nanos(self.now), request, REQUEST_PERIOD);
    }

    /// Handles a replica that a shard removed in its last iteration.
    pub(super) fn handle_replica_removed(&mut self, node: usize, shard: usize, id: PartitionId) {
        self.report("copy has left its node", [node as u64 + 1, 0, 0]);
        // Its records no longer count, and must not mask the progress of other replicas.
        self.copied.most = 0;
        let catalog = self.nodes[node].shards[shard].host.inner().catalog();
        if catalog.is_replicated(id) && !catalog.has_replica(id_of(node), id) {
            self.changes.removed.insert((node, id), catalog.layout().edition());
        }
        if self.takes_aim() {
            let delay = self.random.between(1, 2 * self.plan.disk_latency_max);
            self.after(delay, SimEvent::Aimed { fault: Fault::PowerLoss, node });
        }
    }

    /// May schedule a fault for a leader that has started an epoch with different voters and has not committed it yet.
    pub(super) fn aim_at_voters(&mut self, leader: usize) {
        if self.takes_aim() {
            let fault =
                *self.random.pick(&[Fault::Isolate, Fault::CutBetween, Fault::HangingDisk, Fault::PowerLoss]);
            let drawn = self.random.below(self.nodes.len() as u64) as usize;
            let node = *self.random.pick(&[leader, drawn, drawn]);
            let delay = self.random.between(1, self.plan.delay_max);
            self.after(delay, SimEvent::Aimed { fault, node });
        }
    }

    fn takes_aim(&mut self) -> bool {
        self.plan.growth.is_some_and(|growth| growth.aims) && self.now >= QUIET && self.random.chance(300)
    }

    /// Injects a targeted fault. It is brief, so that moves can progress in between.
    pub(super) fn hit(&mut self, fault: Fault, node: usize) {
        if self.is_active() {
            let nodes = self.nodes.len();
            let other = (node + 1 + self.random.below(nodes as u64 - 1) as usize) % nodes;
            let time = self.random.between(20, 900) * MILLISECOND;
            self.strike(fault, node, other, time);
        }
    }

    /// Returns whether all other nodes are running and each of their partitions has at least three voters.
    pub(super) fn others_suffice(&self, node: usize) -> bool {
        let others = self.nodes.iter().enumerate().filter(|(other, _)| *other != node);
        let mut members = others.filter(|(_, other)| !matches!(other.entry_mode, EntryMode::Unborn));
        let has_enough = |other: &Node| {
            let mut replicas = other.shards.iter().flat_map(|shard| shard.host.inner().store().partitions());
            !other.is_down()
                && replicas.all(|replica| replica.voters().is_some_and(|voters| voters.0.len() >= NODES))
        };
        evaluation::partitions(&self.nodes).is_some() && members.all(|(_, other)| has_enough(other))
    }

    /// Permanently stops a node that has left. A dead node that was not decommissioned is repaired instead.
    pub(super) fn clear_away(&mut self) {
        let Some((node, catalog)) = self.changes.leaver.zip(newest(&self.nodes)) else { return };
        let (id, layout) = (id_of(node), catalog.layout());
        let (has_left, is_leaving) = (layout.former().contains_key(&id), layout.leaving().contains(&id));
        let is_member = catalog.is_member(id);
        if has_left && !is_member {
            self.report("node has left", [node as u64 + 1, 0, 0]);
            self.end(node, Ending::Process, 0);
            self.nodes[node].is_given_up = true;
            self.nodes[node].entry_mode = EntryMode::Unborn;
            self.changes.leaver = None;
        } else if !is_leaving && self.now > self.changes.requests_until && self.nodes[node].is_given_up {
            self.nodes[node].is_given_up = false;
            self.after(0, SimEvent::Boot { node });
        }
    }

    /// Describes what differs from the metadata or is still in progress.
    pub(super) fn describe_pending_changes(&self) -> Option<String> {
        self.plan.growth?;
        let Some(catalog) = newest(&self.nodes) else { return Some("no node runs".to_owned()) };
        let layout = catalog.layout();
        if self.now <= self.changes.requests_until
            || !layout.moving().is_empty()
            || !layout.leaving().is_empty()
        {
            let placements = layout.moving().iter().map(|&id| (id, catalog.settled(id), catalog.target(id)));
            let (placements, leaving) = (placements.collect::<Vec<_>>(), layout.leaving());
            return Some(format!(
                "{leaving:?} are leaving, and these move: {placements:?}; {}",
                self.describe_node_replicas()
            ));
        }
        for id in catalog.partitions().chain([PartitionId::METADATA]) {
            let members = || catalog.members().iter().map(|member| member.node).collect();
            let mut wanted: Vec<NodeId> =
                if id == PartitionId::METADATA { members() } else { catalog.replicas(id) };
            wanted.sort_unstable();
            let found: Vec<NodeId> =
                evaluation::replica_statuses(&self.nodes, id).map(|(node, _)| id_of(node)).collect();
            let is_wanted = |Voters(voters): &Voters| {
                let wanted = catalog.wanted_replicas(id);
                voters.len() == wanted.len() && wanted.iter().all(|replica| voters.contains(replica))
            };
            let is_wrong = evaluation::replica_statuses(&self.nodes, id)
                .any(|(_, replica)| !replica.voters().is_none_or(is_wanted));
            if found != wanted || is_wrong {
                return Some(format!(
                    "{id} is to be on {wanted:?}, and is on {found:?}; {}",
                    self.describe_node_replicas()
                ));
            }
        }
        None
    }

    /// Describes each node's replicas, for debugging a failed run.
    fn describe_node_replicas(&self) -> String {
        let shards = self
            .nodes
            .iter()
            .zip(1..)
            .flat_map(|(node, number)| node.shards.iter().map(move |shard| (shard, number)));
        let replicas = shards.flat_map(|(shard, number)| {
            let edition = shard.host.inner().catalog().layout().edition();
            shard.host.inner().store().partitions().map(move |replica| {
                let voters: Vec<u32> = replica.voters().iter().flat_map(|all| &all.0).map(|voter| voter.node.get()).collect();
                let (id, end, epoch, leads) = (replica.id(), replica.end(), replica.vote().epoch, replica.is_leading());
                format!("\n  node {number} at edition {edition}: {id} ends at {end} in {epoch}, voters {voters:?}, leads: {leads}")
            })
        });
        replicas.collect()
    }
}
