//! Handles a stalled log. A leader that cannot write hands over to other replicas, and follows them once its disk recovers.
//!
//! A leader may step down at any time, and the chosen successor still needs a majority's votes for its log. It only skips the pre-vote,
//! which is not disruptive because a newer leader has at least the epoch that it stands for.

use core::cmp::Reverse;
use core::time::Duration;

use ringmain_wire::ids::PartitionId;

use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::replica_state::{LocalReplica, Role};

/// A log write that takes longer counts as stalled. Busy disks take tens of milliseconds.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

impl Replicas {
    /// Resigns all leaderships while the log is stalled. Followers still receive this node's heartbeats, so they would otherwise wait for
    /// it.
    pub(super) fn check_log_stall(&mut self, now: Mono, store: &mut Store) {
        let hangs = store.writes_since().is_some_and(|since| now.since(since) > STALL_TIMEOUT);
        let hung_before = core::mem::replace(&mut self.is_stalled, hangs);
        if !hangs {
            return;
        }
        if !hung_before {
            // Others may still follow a replica that led until its shard paused and is standing again. Notify them immediately that it
            // cannot lead.
            let stands = |replica: &LocalReplica| {
                matches!(replica.role, Role::PreCandidate { .. } | Role::Candidate { .. })
            };
            let status = self.local_replicas.iter().filter(|(_, replica)| stands(replica));
            for id in status.map(|(&id, _)| id).collect::<Vec<PartitionId>>() {
                self.start_pre_vote(now, id, store);
            }
        }
        let led = self.local_replicas.iter().filter(|(_, replica)| matches!(replica.role, Role::Leader(_)));
        for id in led.map(|(&id, _)| id).collect::<Vec<PartitionId>>() {
            let mut successors = self.successors(id, store);
            let Some(Role::Leader(leading)) = self.local_replicas.get(&id).map(|replica| &replica.role)
            else {
                continue;
            };
            // Anything that a majority has without this node is committed, so the replica with the most data can win.
            successors.make_contiguous().sort_by_key(|replica| Reverse(leading.matched(*replica)));
            if !successors.is_empty() {
                self.resign(now, id, successors, store);
            }
        }
    }
}
