//! The first node of a joined cluster loses its disk, and a supervisor keeps restarting it with its old command line. Once the cluster has
//! claimed it, it must never serve alone. After some refused starts the operator has it join.
//!
//! Before the claim it is indistinguishable from a new single node, so clients are kept away from it.

use ringmain_server::boot::{Booted, Claim};

use crate::MILLISECOND;
use crate::checker::Violation;
use crate::cluster::faults::Ending;
use crate::cluster::joining::EntryMode;
use crate::cluster::{SimEvent, Step, World, stuck};
use crate::directory::SimDirectory;
use crate::disk::Disk;

/// Counted for each start that is refused.
pub(super) const REFUSED: &str = "claimed node refuses to start";

const FOUNDER: usize = 0;
/// The supervisor's pause before a restart.
const RESTART_AFTER: u64 = 200 * MILLISECOND;
/// The operator steps in after this many refused starts.
const REFUSALS: u32 = 3;

/// The state while the founder runs on a new disk.
#[derive(Debug, Default)]
pub(super) struct LostDisk {
    is_claimed: bool,
    refusals: u32,
}

impl World {
    /// Restarts the founder on an empty disk after `time`.
    pub(in crate::cluster) fn lose_founders_disk(&mut self, time: u64) {
        if self.plan.founders() > 1
            || self.has_lost
            || self.identity.copies.is_some()
            || !self.is_fully_replicated()
        {
            return;
        }
        self.has_lost = true;
        self.identity.founder = Some(LostDisk::default());
        self.wipe_founder(time);
    }

    /// Removes the new directory and starts the node with `--join`, as an operator would.
    pub(super) fn rejoin_founder(&mut self) {
        if self.identity.founder.take().is_some() {
            self.wipe_founder(0);
            self.nodes[FOUNDER].entry_mode = EntryMode::Joiner;
            self.after(0, SimEvent::Boot { node: FOUNDER });
        }
    }

    fn wipe_founder(&mut self, time: u64) {
        self.end(FOUNDER, Ending::Process, time);
        self.report("comes back empty", [FOUNDER as u64 + 1, 0, 0]);
        self.nodes[FOUNDER].disk = Disk::default();
        self.changes.forget_disk(FOUNDER);
    }

    pub(in crate::cluster) fn is_founder_alone(&self, node: usize) -> bool {
        node == FOUNDER && self.identity.founder.is_some()
    }

    /// Decides, as `serve` does, whether a node that has read its disk may start. Returns `None` if it is refused, and otherwise whether a
    /// claim stops it.
    pub(in crate::cluster) fn check_claim(
        &mut self,
        node: usize,
        booted: &Booted,
    ) -> Result<Option<bool>, Violation> {
        let Some(lost) = self.identity.founder.as_mut().filter(|_| node == FOUNDER) else {
            return Ok(Some(false));
        };
        let mut directory = SimDirectory::new(&mut self.nodes[node].disk, &mut self.random, None, 0);
        match Claim::of(&mut directory, booted).map_err(|error| stuck(error.to_string()))? {
            Claim::Recorded(_) => lost.refusals += 1,
            _ if lost.is_claimed => {
                let what = "node 1 serves alone again after its cluster has claimed it".to_owned();
                return Err(Violation { invariant: "one cluster", what });
            }
            claim => return Ok(Some(claim == Claim::Fatal)),
        }
        if lost.refusals < REFUSALS {
            self.after(RESTART_AFTER, SimEvent::Boot { node });
        } else {
            self.rejoin_founder();
        }
        self.report(REFUSED, [node as u64 + 1, 0, 0]);
        Ok(None)
    }

    /// Handles a shard that stopped because the member at `address` claimed its node.
    pub(in crate::cluster) fn stop_claimed(&mut self, node: usize, address: &str) -> Step {
        let Some(lost) = self.identity.founder.as_mut().filter(|_| node == FOUNDER) else {
            return Err(stuck(format!("node {} stops for a claim, and has lost no disk", node + 1)));
        };
        let mut directory = SimDirectory::new(&mut self.nodes[node].disk, &mut self.random, None, 0);
        // A full disk cannot store the claim.
        lost.is_claimed |= Claim::record(&mut directory, address).is_ok();
        let ending = *self.random.pick(&[Ending::Process, Ending::Power]);
        self.end(node, ending, RESTART_AFTER);
        Ok(())
    }
}
