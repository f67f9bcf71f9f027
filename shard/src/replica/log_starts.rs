//! Ensures that deleted records stay deleted, whichever replica leads next.
//!
//! A log start is not an entry of a partition's log, so it does not affect elections: a replica that has not received it may lead next,
//! even if a majority has. But every append names the leader's log start, and a replica applies that before any entry appended after it
//! (`take`). So a deletion is acknowledged once such an entry is committed, because the next leader then has the entry and with it the log
//! start. If no record arrives, the leader stands again, which appends the start of a new epoch. A deletion from before a leader's election
//! needs only the start of its epoch. That matters because programs repeat deletions, as Kafka Streams does every 30 s.

use core::time::Duration;

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::PartitionId;

use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::position::Position;
use super::replica_state::Role;

/// How long a deletion request waits for a majority.
const DELETION_TIMEOUT: Duration = Duration::from_secs(10);

impl Replicas {
    /// Ensures that an entry is committed after each deletion that a request is waiting for.
    pub(super) fn check_pending_deletions(&mut self, now: Mono, store: &mut Store) {
        while let Some(id) = store.poll_deleting() {
            self.deleting.entry(id).or_insert((Position::default(), now));
        }
        for (id, (seen, since)) in core::mem::take(&mut self.deleting) {
            let Some(end) = store.deletion_waits_behind(id) else { continue };
            let since = if end == seen { since } else { now };
            if now >= since + DELETION_TIMEOUT {
                store.time_out_deletions(id);
                continue;
            }
            self.deleting.insert(id, (end, since));
            // Wait one check first, because a record may arrive by then.
            if end == seen && self.needs_epoch_after(now, id, end, store) {
                self.start_election(now, id, None, store);
            }
        }
    }

    /// Returns whether a log led here still ends at `end`, and a majority has all of it and would vote for this replica again.
    fn needs_epoch_after(&self, now: Mono, id: PartitionId, end: Position, store: &Store) -> bool {
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return false;
        };
        let Role::Leader(leading) = &replica.role else { return false };
        let Voters(voters) = partition.voters().unwrap_or(&replica.initial);
        let would_vote = |voter: &&ReplicaId| {
            **voter == replica.me
                || self.is_heard(voter.node)
                    && leading.matched(**voter) == Some(end.offset)
                    && !replica.knows_damaged(now, **voter)
        };
        end == Position { epoch: partition.leader_epoch(), offset: partition.end() }
            && leading.is_confirmed
            && self.may_lead()
            && self.elections.has_capacity_for(id)
            // During a transfer another replica is about to lead, and the client will retry there.
            && !self.transfers.contains(id)
            && !self.damaged_replicas.contains(&id)
            && voters.iter().filter(would_vote).count() * 2 > voters.len()
    }
}
