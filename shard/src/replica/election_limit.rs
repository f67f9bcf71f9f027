//! Limits the number of concurrent elections. When a node that led thousands of partitions is lost, the others would be flooded with votes.
//!
//! The limit and a replica's rank determine when it stands, but not whom it votes for. Each replica has its own timer, and slow elections
//! free their slots, so no replica waits forever.

use core::time::Duration;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;

use crate::time::Mono;

use super::Replicas;
use super::replica_state::{LocalReplica, Role};

/// The maximum number of concurrent elections in which a shard is a candidate. Others start as these end.
pub(super) const ELECTIONS_MAX: usize = 512;
/// An election that takes longer frees its slot.
const ELECTION_SLOT_TIMEOUT: Duration = Duration::from_millis(400);

/// The partitions for which a local replica is in a pre-vote or an election, and since when.
#[derive(Debug, Default)]
pub(super) struct Elections(SortedMap<PartitionId, Mono>);

impl Elections {
    /// Returns whether the partition has an election that still holds a slot.
    pub(super) fn has(&self, id: PartitionId) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns whether the partition's replica may start a pre-vote now.
    pub(super) fn has_capacity_for(&self, id: PartitionId) -> bool {
        self.0.len() < ELECTIONS_MAX || self.has(id)
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.len() >= ELECTIONS_MAX
    }

    pub(super) fn begin(&mut self, now: Mono, id: PartitionId) {
        self.0.entry(id).or_insert(now);
    }

    pub(super) fn end(&mut self, id: PartitionId) {
        self.0.remove(&id);
    }

    fn make_room(&mut self, now: Mono) {
        self.0.retain(|_, since| now.since(*since) <= ELECTION_SLOT_TIMEOUT);
    }
}

impl Replicas {
    /// Frees the slots of elections that take too long.
    pub(super) fn expire_slow_elections(&mut self, now: Mono) {
        self.elections.make_room(now);
    }

    /// Resets the backoff of leaderless replicas when a peer becomes reachable, since they may have been waiting for it.
    pub(super) fn wake_leaderless_replicas(&mut self, now: Mono) {
        let is_orphan =
            |replica: &LocalReplica| !matches!(replica.role, Role::Leader(_)) && replica.leader().is_none();
        let waiting = self
            .local_replicas
            .iter_mut()
            .filter(|(_, replica)| replica.pre_votes_started > 0 && is_orphan(replica));
        let waiting = waiting.map(|(&id, replica)| {
            replica.pre_votes_started = 0;
            id
        });
        for id in waiting.collect::<Vec<_>>() {
            self.arm_for_retry(now, id);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wal::state::{ReplicaId, Voters};
    use ringmain_wire::ids::{NodeId, PartitionIndex, ShardId, TopicId};
    use ringmain_wire::peer::Peer;

    use super::*;
    use crate::replica::testing::store;

    #[test]
    fn elections_wait_for_others_to_end_but_not_for_ever() {
        let id = |index: usize| PartitionId::new(TopicId([1; 16]), PartitionIndex(index as u32));
        let mut elections = Elections::default();
        (0..ELECTIONS_MAX).for_each(|index| elections.begin(Mono(0), id(index)));
        assert!(elections.is_full() && elections.has_capacity_for(id(0)));
        assert!(!elections.has_capacity_for(id(ELECTIONS_MAX)));
        elections.end(id(3));
        assert!(elections.has_capacity_for(id(ELECTIONS_MAX)));
        elections.begin(Mono(0) + ELECTION_SLOT_TIMEOUT, id(ELECTIONS_MAX));
        elections.make_room(Mono(1) + ELECTION_SLOT_TIMEOUT);
        assert_eq!(elections.0.len(), 1);
    }

    #[test]
    fn partitions_without_a_majority_keep_no_others_waiting() {
        let (mut store, mut replicas) = (store(64 << 20), Replicas::new(NodeId(1), 1));
        let [me, lost, other] = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
        let id = |index: usize| PartitionId::new(TopicId([1; 16]), PartitionIndex(index as u32));
        for index in 0..=ELECTIONS_MAX {
            let voters = vec![me, if index < ELECTIONS_MAX { lost } else { other }];
            store.create_replica(id(index));
            replicas.add(Mono(1), &store, id(index), me, Voters(voters));
        }
        replicas.handle_peer_activity(Mono(1), Peer { node: other.node, shard: ShardId(0) });
        replicas.poll_timers(Mono(2), &mut store);
        let last = &replicas.local_replicas[&id(ELECTIONS_MAX)];
        assert!(matches!(last.role, Role::PreCandidate { .. }), "{last:?}");
    }
}
