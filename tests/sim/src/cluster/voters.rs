//! Checks that a leader changes the voters only after the start of its epoch, which names the previous voters, is durable on a majority of
//! them.
//!
//! A leader that does not wait loses records only if many other faults coincide, so the rule is checked directly.

use std::collections::BTreeMap;

use ringmain_shard::partition::Partition;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{LeaderEpoch, PartitionId};

use super::Step;
use super::agreement::Met;
use crate::checker::Violation;

/// The observations of all replicas so far, by node.
#[derive(Debug, Default)]
pub(super) struct VoterChanges {
    /// The newest epoch whose start was ever durable on the node's disk.
    durable: BTreeMap<(usize, PartitionId), LeaderEpoch>,
    status: BTreeMap<(usize, PartitionId), LeaderStatus>,
}

/// The state of a leader at the moment it became a candidate again.
#[derive(Debug)]
struct LeaderStatus {
    epoch: LeaderEpoch,
    voters: Voters,
    is_committed: bool,
}

impl VoterChanges {
    /// Checks a replica after its shard's iteration.
    pub(super) fn watch(&mut self, node: usize, replica: &Partition, met: &mut Vec<Met>) -> Step {
        let (id, led, voted) = (replica.id(), replica.leader_epoch(), replica.vote().epoch);
        let durable = self.durable.entry((node, id)).or_default();
        *durable = replica.durable().epoch.max(*durable);
        let Some(voters) = replica.voters().filter(|_| replica.is_led_here()) else { return Ok(()) };
        if self.status.get(&(node, id)).is_some_and(|status| status.epoch == led)
            && let Some(before) = self.status.remove(&(node, id))
            && before.voters != *voters
        {
            met.push(Met::OtherVoters);
            if !before.is_committed {
                let what = format!(
                    "node {}, {id}: changes the voters in {led}, and stood for that before its last epoch was committed",
                    node + 1
                );
                return Err(Violation { invariant: "voters", what });
            }
        }
        if voted > led && self.status.get(&(node, id)).is_none_or(|status| status.epoch != voted) {
            let has_start = |voter: &&ReplicaId| {
                self.durable.get(&(voter.node.get() as usize - 1, id)).is_some_and(|&epoch| epoch >= led)
            };
            let is_committed = voters.0.iter().filter(has_start).count() * 2 > voters.0.len();
            self.status
                .insert((node, id), LeaderStatus { epoch: voted, voters: voters.clone(), is_committed });
        }
        Ok(())
    }
}
