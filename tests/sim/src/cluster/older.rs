//! Rolls a node's disk back to an earlier state, as with a VM rollback or a restored backup. The node must detect this, and then gets an
//! empty disk.
//!
//! Detection relies on what the other nodes remember, so the fault is injected only when they must notice: both have been up since the copy
//! was taken, and have learned of later changes.

use super::faults::Ending;
use super::{NODES, SimEvent, Step, World};
use crate::checker::Violation;
use crate::disk::Disk;
use crate::{MILLISECOND, SECOND};

/// The delay before checking whether the disk has changed since the copy, and the time that the other nodes get to learn of that. Lost
/// messages are resent after a while.
const CHANGED_WITHIN: u64 = 500 * MILLISECOND;
const REPORTED_WITHIN: u64 = 3 * SECOND / 2;

/// A copy of a disk, and the state at the time it was taken.
#[derive(Debug)]
pub(super) struct OlderCopy {
    node: usize,
    disk: Disk,
    taken: u64,
    logged: u64,
    starts: [u64; NODES],
    /// Whether the disk has changed since the copy.
    has_changed: bool,
}

impl World {
    /// Copies a node's disk as it would be after a power loss. The copy replaces the disk later.
    pub(super) fn copy_disk(&mut self, node: usize, time: u64) {
        if self.older.is_some() || self.nodes[node].is_down() || !self.may_lose(node) {
            return;
        }
        let mut disk = self.nodes[node].disk.clone();
        disk.handle_power_loss(&mut self.random);
        let (taken, logged, has_changed) = (self.now, self.logged(node), false);
        let starts = core::array::from_fn(|node| self.nodes[node].start);
        self.older = Some(OlderCopy { node, disk, taken, logged, starts, has_changed });
        self.after(CHANGED_WITHIN, SimEvent::PutBack);
        self.after(CHANGED_WITHIN + REPORTED_WITHIN + time, SimEvent::PutBack);
    }

    /// Returns the number of durable commit groups in all logs of the node's current run.
    fn logged(&self, node: usize) -> u64 {
        self.nodes[node].shards.iter().map(|shard| shard.host.inner().store().durable_upto().0).sum()
    }

    /// Checks the copy, or puts it in place of the disk, whichever is due.
    pub(super) fn put_back_if_noticed(&mut self) {
        let Some(older) = &self.older else { return };
        let (node, taken) = (older.node, older.taken);
        if self.now < taken + CHANGED_WITHIN + REPORTED_WITHIN {
            let has_changed =
                self.nodes[node].start == older.starts[node] && self.logged(node) > older.logged;
            self.older.iter_mut().for_each(|older| older.has_changed = has_changed);
            return;
        }
        let are_there = (0..NODES).filter(|other| *other != node).all(|other| {
            let found = &self.nodes[other];
            let has_run = found.shards.iter().all(|shard| shard.paused_until <= taken);
            found.start == older.starts[other] && !found.is_down() && found.paused_until <= taken && has_run
        });
        let were_heard = self.severed.values().all(|&until| until <= taken);
        if older.has_changed && are_there && were_heard && self.is_active() && self.may_lose(node) {
            self.put_back(MILLISECOND);
        }
        self.older = None;
    }

    /// Restarts the node on the older copy after `time`.
    pub(super) fn put_back(&mut self, time: u64) {
        let Some(OlderCopy { node, disk, .. }) = self.older.take() else { return };
        self.has_lost = true;
        self.report("older copy put back", [node as u64 + 1, 0, 0]);
        self.end(node, Ending::Process, time);
        self.nodes[node].disk = disk;
        self.nodes[node].is_on_older_copy = true;
    }

    /// Returns whether a node runs on an older copy without having detected it. No other fault is injected meanwhile.
    pub(super) fn has_undetected_rollback(&self) -> bool {
        self.nodes.iter().any(|node| node.is_on_older_copy)
    }

    /// Gives an empty disk to a node that has rejected its own, as an operator would. A node may reject its disk only after a rollback.
    pub(super) fn replace_refused(&mut self, node: usize) -> Step {
        let found = &self.nodes[node];
        let refusing = found.shards.iter().filter(|shard| shard.host.inner().is_on_older_copy()).count();
        if refusing > 0 && !found.is_on_older_copy {
            let what = format!("node {} takes its own disk for an older copy", node + 1);
            return Err(Violation { invariant: "older copies", what });
        }
        if refusing > 0 && refusing == found.shards.len() {
            self.report("older copy refused", [node as u64 + 1, 0, 0]);
            self.end(node, Ending::Process, MILLISECOND);
            self.nodes[node].disk = Disk::default();
            self.nodes[node].is_on_older_copy = false;
        }
        Ok(())
    }
}
