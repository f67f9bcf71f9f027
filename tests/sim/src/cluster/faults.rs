//! Injects faults into the cluster, and heals them.

use super::plan::Fault;
use super::{HEALED_WITHIN, NODES, NODES_MAX, OUTDATED_FOR, Phase, SimEvent, World};
use crate::disk::Disk;
use crate::history::Value;
use crate::log_image::{LogImage, oldest_needed_generation};
use crate::{MILLISECOND, SECOND};

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The process dies, and its host stays up.
    Process,
    /// The host loses power too.
    Power,
}

impl World {
    /// Injects a fault and schedules the next one.
    pub(super) fn fault(&mut self) {
        if !self.is_active() {
            return;
        }
        let fault = *self.random.pick(&self.plan.faults);
        let nodes = self.cluster_size();
        let node = self.random.below(nodes as u64) as usize;
        let other = (node + 1 + self.random.below(nodes as u64 - 1) as usize) % nodes;
        let time = self.random.between(20, 3_000) * MILLISECOND;
        if self.may_inject_fault_now() {
            self.strike(fault, node, other, time);
        }
        let gap = self.random.between(50 * MILLISECOND, self.plan.fault_gap_max);
        self.after(gap, SimEvent::Fault);
    }

    /// Returns whether faults are active and no earlier fault needs a quiet period to be checked.
    pub(super) fn may_inject_fault_now(&self) -> bool {
        self.is_active()
            && !self.spares_tier()
            && !self.is_in_outage()
            && !self.has_undetected_rollback()
            && !self.awaits_refusal()
    }

    /// Injects a fault into `node`, or between `node` and `other`, for `time`.
    pub(super) fn strike(&mut self, fault: Fault, node: usize, other: usize, time: u64) {
        self.report(fault.name(), [node as u64 + 1, other as u64 + 1, time / MILLISECOND]);
        let (until, nodes) = (self.now + time, self.cluster_size());
        match fault {
            Fault::Kill => self.end(node, Ending::Process, time),
            Fault::KillAll => (0..nodes).for_each(|node| self.end(node, Ending::Process, time)),
            Fault::PowerLoss => self.end(node, self.power_failure_of(node), time),
            Fault::PowerLossEverywhere => (0..nodes).for_each(|node| self.end(node, Ending::Power, time)),
            Fault::Stop => self.stop(node, time),
            Fault::ReplaceDisk => self.replace_disk(node, time),
            Fault::CreateWhileDown => self.begin_outage(node),
            Fault::ReplaceWhileMoving => self.replace_while_moving(node, time),
            Fault::NewAddress => self.change_addresses(node..node + 1, time),
            Fault::NewAddresses => self.change_addresses(0..nodes, time),
            Fault::SecondInstance => self.start_copies(node),
            Fault::FounderLosesDisk => self.lose_founders_disk(time),
            Fault::LogCorruption => self.corrupt_log_of_node(node, time),
            Fault::OlderDisk => self.copy_disk(node, time),
            Fault::Freeze => self.nodes[node].paused_until = until,
            Fault::FreezeShard => {
                let shards = self.nodes[node].shards.len() as u64;
                if shards > 0 {
                    let shard = self.random.below(shards) as usize;
                    self.nodes[node].shards[shard].paused_until = until;
                }
            }
            Fault::Isolate => {
                (0..nodes).filter(|other| *other != node).for_each(|other| self.sever(node, other, until));
            }
            Fault::CutOneWay => {
                self.severed.insert((node, other), until);
            }
            Fault::CutBetween => self.sever(node, other, until),
            Fault::CutFromClients => {
                (NODES_MAX..NODES_MAX + self.clients.len())
                    .for_each(|client| self.sever(node, client, until));
            }
            Fault::BreakConnection => {
                let wires: Vec<u64> = self.wires.keys().copied().collect();
                if !wires.is_empty() {
                    let wire = *self.random.pick(&wires);
                    self.cut(wire);
                }
            }
            Fault::SlowDisk => self.nodes[node].trouble.slow_until = until,
            Fault::HangingDisk => self.nodes[node].trouble.hangs_until = until,
            Fault::FullDisk => self.nodes[node].trouble.full_until = until,
            Fault::FailingDisk => self.nodes[node].trouble.fails_until = until,
            Fault::FullLog => self.restart_with_full_log(node, other, time),
            Fault::DeleteBehindCut => self.delete_behind_cut(node, other, time),
            Fault::DeleteUserWhileAway => self.delete_user_while_away(node, other, time),
            Fault::StartEmptyAndCutOff => self.start_empty_and_cut_off(node),
            Fault::StartWithoutAuth => self.start_without_auth(node, time),
            Fault::WallClockJump => {
                self.nodes[node].wall_offset = self.random.below(7_200_000) as i64 - 3_600_000;
            }
        }
    }

    fn sever(&mut self, one: usize, other: usize, until: u64) {
        self.severed.insert((one, other), until);
        self.severed.insert((other, one), until);
    }

    /// Returns whether a node's disk may lose data. That is allowed at most once per run, and only while the other nodes are voters and so
    /// hold everything acknowledged.
    pub(super) fn may_lose(&self, node: usize) -> bool {
        if self.plan.growth.is_some() {
            return !self.has_lost && self.plan.keeps_three() && self.others_suffice(node);
        }
        let mut others = (0..NODES).filter(|other| *other != node);
        !self.has_lost && others.all(|other| self.nodes[other].has_voters(NODES))
    }

    /// Flips a bit in a commit group that a later group shows to be durable; damage to the last groups would look like a torn write. The
    /// next start detects it.
    fn corrupt_log_of_node(&mut self, node: usize, time: u64) {
        if self.nodes[node].is_down() || !self.may_lose(node) {
            return;
        }
        let found = &mut self.nodes[node];
        let image = LogImage::of(&found.disk, found.salt);
        let groups = image.proven_durable_ranges(oldest_needed_generation(&found.disk));
        if groups.is_empty() {
            return;
        }
        let (path, bytes) = self.random.pick(&groups);
        let Some(inode) = found.disk.find(path) else { return };
        found.disk.flip_within(inode, bytes, &mut self.random);
        found.is_corrupt = true;
        self.has_lost = true;
        self.report("bits flip", [node as u64 + 1, 0, 0]);
        self.end(node, Ending::Process, time);
    }

    /// Restarts the node with an empty disk.
    fn replace_disk(&mut self, node: usize, time: u64) {
        if !self.may_lose(node) {
            return;
        }
        self.has_lost = true;
        self.end(node, Ending::Process, time);
        self.report("comes back empty", [node as u64 + 1, 0, 0]);
        self.nodes[node].disk = Disk::default();
        self.changes.forget_disk(node);
    }

    /// Ends all faults. Writers continue until each partition has accepted a record.
    pub(super) fn heal(&mut self) {
        self.report("faults end", [0; 3]);
        self.end_identity_faults();
        self.phase = Phase::Healing { until: self.now + HEALED_WITHIN };
        let was_cut = self.severed.values().any(|&until| until + OUTDATED_FOR > self.now);
        self.queries_ends_from = self.now + if was_cut { OUTDATED_FOR } else { 0 };
        self.severed.clear();
        self.healed_from = Value(self.history.sent());
        for node in 0..self.nodes.len() {
            let found = &mut self.nodes[node];
            found.paused_until = self.now;
            found.shards.iter_mut().for_each(|shard| shard.paused_until = 0);
            found.trouble.end();
            if found.is_down() {
                self.after(0, SimEvent::Boot { node });
            }
        }
        self.wake_all();
        self.after(SECOND, SimEvent::Look);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_who_was_cut_off_just_now_is_asked_where_partitions_end() {
        for (until, waits) in [(0, 0), (9 * SECOND, 0), (10 * SECOND, SECOND), (12 * SECOND, SECOND)] {
            let mut world = World::new(0, None);
            world.now = 10 * SECOND;
            world.severed.insert((0, 1), until);
            world.heal();
            assert_eq!(world.queries_ends_from, world.now + waits, "cut until {until}");
        }
    }
}
