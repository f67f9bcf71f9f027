//! The election timer of each replica.

use core::time::Duration;

use ringmain_wire::ids::PartitionId;

use super::replica_state::LocalReplica;
use super::{ELECTION_RETRY_DELAY, Replicas};
use crate::time::Mono;

impl Replicas {
    pub(super) fn arm(&mut self, id: PartitionId, due: Mono) {
        self.disarm(id);
        if let Some(replica) = self.local_replicas.get_mut(&id) {
            replica.election_at = Some(due);
            self.timers.insert((due, id));
        }
    }

    pub(super) const fn next_random(&mut self) -> u64 {
        // Xorshift (Marsaglia, 2003).
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }

    /// Arms the election timer with a randomized backoff.
    pub(super) fn arm_for_retry(&mut self, now: Mono, id: PartitionId) {
        let more_ns = self.next_random() % u64::try_from(ELECTION_RETRY_DELAY.as_nanos()).unwrap_or(1);
        // Back off, because votes may take longer than that to become durable on a slow disk.
        let elections_started = |replica: &LocalReplica| {
            replica
                .elections_started
                .saturating_sub(1)
                .max(replica.pre_votes_started.saturating_sub(2))
                .min(5)
        };
        let elections_started = self.local_replicas.get(&id).map_or(0, elections_started);
        self.arm(id, now + ELECTION_RETRY_DELAY * (1 << elections_started) + Duration::from_nanos(more_ns));
    }

    pub(super) fn disarm(&mut self, id: PartitionId) {
        if let Some(due) = self.local_replicas.get_mut(&id).and_then(|replica| replica.election_at.take()) {
            self.timers.remove(&(due, id));
        }
    }
}
