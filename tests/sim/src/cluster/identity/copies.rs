//! Starts copies of running nodes' disks on spare hosts. No node of the cluster may ever mistake a copy for its original.
//!
//! In a restore drill, two copies get `--peers` that name only each other, and any fault may hit the cluster meanwhile. A stray copy has
//! the command line of its original. An unreachable node looks as if it had moved, so other faults pause until that copy has been refused.
//! Afterwards it must stay out even while its original is down.

use super::{Flags, name_of, peer};
use crate::SECOND;
use crate::checker::Violation;
use crate::cluster::faults::Ending;
use crate::cluster::joining::EntryMode;
use crate::cluster::node::Node;
use crate::cluster::{NODES, NODES_MAX, SimEvent, Step, World};

/// Counted when both other nodes have refused a stray copy.
pub(super) const REFUSED: &str = "second instance refused";
/// Counted when a drill begins.
pub(super) const DRILL: &str = "restore drill";

/// After a network partition or a pause, nodes reconnect within this time.
const RECONNECTED_WITHIN: u64 = 2 * SECOND;

/// The running copies.
#[derive(Debug)]
pub(super) struct Copies {
    /// The first spare host has a copy of this node, and in a drill the second one has a copy of the next node.
    first: usize,
    is_drill: bool,
    is_refused: bool,
}

impl World {
    /// Starts a copy of `node`, or a drill. They run until all faults end.
    pub(in crate::cluster) fn start_copies(&mut self, node: usize) {
        if self.identity.copies.is_some() || self.identity.founder.is_some() || !self.is_fully_replicated() {
            return;
        }
        let is_drill = !self.is_undisturbed() || self.random.chance(300);
        self.report(if is_drill { DRILL } else { "stray copy starts" }, [node as u64 + 1, 0, 0]);
        self.identity.copies = Some(Copies { first: node, is_drill, is_refused: false });
        for host in NODES..if is_drill { NODES_MAX } else { NODES + 1 } {
            let mut disk = self.nodes[self.original_of(host)].disk.clone();
            disk.handle_power_loss(&mut self.random);
            let spare = &mut self.nodes[host];
            (spare.disk, spare.entry_mode, spare.is_given_up) = (disk, EntryMode::Founder, false);
            self.after(0, SimEvent::Boot { node: host });
        }
    }

    pub(super) fn stop_copies(&mut self) {
        if self.identity.copies.take().is_some() {
            for host in NODES..NODES_MAX {
                self.end(host, Ending::Process, 0);
                self.nodes[host].is_given_up = true;
            }
        }
    }

    /// Returns whether other faults have to wait because a stray copy has not been refused yet.
    pub(in crate::cluster) fn awaits_refusal(&self) -> bool {
        self.identity.copies.as_ref().is_some_and(|copies| !copies.is_drill && !copies.is_refused)
    }

    /// Returns the node whose disk, or a copy of it, is on a host.
    pub(in crate::cluster) fn original_of(&self, host: usize) -> usize {
        let copies = self.identity.copies.as_ref().filter(|_| host >= NODES);
        copies.map_or(host, |copies| (copies.first + host - NODES) % NODES)
    }

    /// Returns the command line of a copy in a drill. The third node is listed at a port where nothing listens.
    pub(super) fn drill_flags(&self, host: usize) -> Option<Flags> {
        let copies = self.identity.copies.as_ref().filter(|copies| copies.is_drill && host >= NODES)?;
        let mut absent = peer((copies.first + 2) % NODES, NODES);
        absent.port += 1;
        let peers =
            (NODES..NODES_MAX).map(|host| peer(self.original_of(host), host)).chain([absent]).collect();
        Some(Flags { peers, host: Some(name_of(host)), ..Flags::default() })
    }

    /// Checks a shard after its iteration.
    pub(in crate::cluster) fn watch_replicas(&mut self, host: usize, shard: usize) -> Step {
        if self.identity.copies.is_none() {
            return Ok(());
        }
        let links =
            |host: usize| self.nodes[host].shards.iter().filter_map(|shard| shard.host.inner().links());
        if host >= NODES {
            let problems = links(host).flat_map(|links| links.status()).map(|status| status.problem);
            let is_refused =
                problems.map(Option::unwrap_or_default).all(|it| it.contains("a second instance"));
            if self.awaits_refusal() && is_refused {
                self.report(REFUSED, [self.original_of(host) as u64 + 1, 0, 0]);
                self.identity.copies.iter_mut().for_each(|copies| copies.is_refused = true);
            }
            return Ok(());
        }
        for copy in (NODES..NODES_MAX).filter_map(|spare| links(spare).next()) {
            let node = copy.introduction().node;
            if node.get() as usize != host + 1
                && links(host)
                    .nth(shard)
                    .is_some_and(|links| links.instance_of(node) == copy.instance_of(node))
            {
                let what = format!("node {} takes a copy of node {node} for the original", host + 1);
                return Err(Violation { invariant: "one instance", what });
            }
        }
        Ok(())
    }

    /// Returns whether all nodes are running and can reach each other, and no earlier fault can still change that.
    fn is_undisturbed(&self) -> bool {
        let is_over = |until: u64| until + RECONNECTED_WITHIN < self.now;
        let is_well = |node: &Node| {
            let is_connected =
                node.shards.iter().filter_map(|shard| shard.host.inner().links()).all(|links| {
                    links.others().count() == NODES - 1 && links.others().all(|other| links.reaches(other))
                });
            is_connected
                && node.stopping.is_none()
                && is_over(node.paused_until.max(node.trouble.fails_until))
                && node.shards.iter().all(|shard| is_over(shard.paused_until))
        };
        self.plan.cuts == 0
            && self.severed.values().all(|&until| is_over(until))
            && self.nodes[..NODES].iter().all(is_well)
    }
}
