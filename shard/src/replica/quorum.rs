//! Decides which votes elect a leader.
//!
//! With `flush.*`, a replica acknowledges records before it has synced them. After a crash it cannot tell whether the power failed, so it is
//! *in doubt*: its log may be shorter than what it acknowledged, and its vote does not prove that the candidate has all committed records.
//! Such a vote counts only if all voters vote, because one of the others then has those records. So replicas that all crashed elect the
//! longest log once they are all back.
//!
//! The doubt ends when the replica has what its leader knows to be committed, or is elected. `models/elections.rs` checks these rules.

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::PartitionId;

use crate::partition::Partition;
use crate::store::Store;

use super::Replicas;
use super::replica_state::{LocalReplica, Role};

/// Whether votes in doubt stand in the way of a replica's election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Doubt {
    None,
    /// It has got such a vote.
    Met,
    /// Some voter cannot vote, and an operator has accepted the loss. They count like others, and the leader begins a recovery generation.
    Accepted,
}

/// The votes or pre-votes for a candidate.
#[derive(Debug, Default)]
pub(super) struct Votes {
    granted: SortedSet<ReplicaId>,
    in_doubt: SortedSet<ReplicaId>,
}

impl Votes {
    pub(super) fn insert(&mut self, voter: ReplicaId, is_in_doubt: bool) {
        self.granted.insert(voter);
        if is_in_doubt {
            self.in_doubt.insert(voter);
        }
    }

    /// Returns whether these are the votes of all voters, or of a majority that is not in doubt. If most voters are lost, it takes those of
    /// all survivors, the `heirs`.
    pub(super) fn are_quorum(&self, heirs: Option<&Voters>, Voters(voters): &Voters) -> bool {
        let are_unanimous = |all: &[ReplicaId]| all.iter().all(|voter| self.granted.contains(voter));
        if let Some(Voters(heirs)) = heirs {
            return are_unanimous(heirs);
        }
        let counts = |voter: &&ReplicaId| self.granted.contains(*voter) && !self.in_doubt.contains(*voter);
        voters.iter().filter(counts).count() * 2 > voters.len() || !voters.is_empty() && are_unanimous(voters)
    }
}

impl LocalReplica {
    /// Returns whether a vote in doubt counts for this replica like any other. It does if this run has led the last epoch of its log: it then
    /// has whatever its voters have lost, because the start of an epoch is synced before any record of it is acknowledged.
    pub(super) fn counts_doubt(&self, partition: &Partition) -> bool {
        self.doubt == Doubt::Accepted
            || self
                .led_epochs
                .as_ref()
                .is_some_and(|led| *led.end() == partition.shape().end_position().epoch)
    }
}

impl Replicas {
    /// Ends a follower's doubt once it has the start of its leader's epoch and all that is committed. The leader has discarded its later
    /// acknowledgements when its node reconnected.
    pub(super) fn resolve_doubt_if_caught_up(&self, id: PartitionId, store: &mut Store) {
        if let Some(replica) = self.local_replicas.get(&id)
            && let Role::Follower(following) = &replica.role
            && following.proven.epoch == replica.epoch
            && following.committed.is_some_and(|committed| committed <= following.proven.offset)
        {
            store.resolve_doubt(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::testing::replica_on;

    #[test]
    fn a_vote_in_doubt_counts_only_if_all_vote() {
        let elect = |voters: u32, doubts: &[bool]| {
            let mut votes = Votes::default();
            (1..).zip(doubts).for_each(|(node, &is_in_doubt)| votes.insert(replica_on(node), is_in_doubt));
            votes.are_quorum(None, &Voters((1..=voters).map(replica_on).collect()))
        };
        assert!(elect(3, &[false, false]) && elect(5, &[false, true, false, false]));
        assert!(!elect(3, &[false, true]) && !elect(5, &[false, true, true, false]));
        assert!(elect(3, &[true; 3]) && elect(1, &[true]));
        assert!(!elect(0, &[]));
    }
}
