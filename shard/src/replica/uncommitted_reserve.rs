//! Lets idle partitions use the reserve of the budget for uncommitted batches. Many partitions with unresponsive replicas can fill that
//! budget, and the remainder is reserved for partitions whose replicas respond. An idle partition's replicas have had nothing to respond
//! to, so it is judged by how their nodes respond for other partitions.

use core::time::Duration;

use ringmain_wal::state::Voters;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId};

use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::replica_state::Role;

/// A node is considered unresponsive if its replicas lag for this long while a majority is waiting for it.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(1);

impl Replicas {
    /// While the budget is nearly full, grants the reserve to idle partitions that have a majority of replicas on responsive nodes.
    pub(super) fn grant_uncommitted_reserve(&self, now: Mono, store: &mut Store) {
        if !store.is_congested() {
            return;
        }
        let (mut silent, mut idle) = (SortedSet::<NodeId>::new(), Vec::<PartitionId>::new());
        for (&id, replica) in self.local_replicas.iter() {
            let (Role::Leader(leading), Some(partition)) = (&replica.role, store.partition(id)) else {
                continue;
            };
            let end = partition.end();
            if partition.high_watermark() == end {
                idle.push(id);
                continue;
            }
            let others = leading.followers.iter().map(|follower| follower.id);
            let lagging = others.filter(|other| !leading.keeps_up(*other, now, end, UNRESPONSIVE_AFTER));
            silent.extend(lagging.map(|other| other.node));
        }
        silent.retain(|node| self.is_heard(*node));
        if silent.is_empty() {
            // It is too early to tell which nodes are unresponsive, or the data is merely in flight.
            return;
        }
        for id in idle {
            let Voters(voters) = self.voters(id, store);
            let responsive = voters.iter().filter(|voter| {
                voter.node == self.node || self.is_heard(voter.node) && !silent.contains(&voter.node)
            });
            if responsive.count() * 2 > voters.len() {
                store.note_replicas_responsive(id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::reason::Reason;
    use ringmain_wal::state::ReplicaId;
    use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec};
    use ringmain_wire::ids::{LeaderEpoch, PartitionIndex, ShardId, TimestampMs, TopicId};
    use ringmain_wire::peer::Peer;

    use super::*;
    use crate::replica::leading::LeaderState;
    use crate::replica::position::Position;
    use crate::replica::replica_state::LocalReplica;
    use crate::replica::testing::store;
    use crate::store::ProduceOutcome;

    #[test]
    fn an_idle_partition_finds_room_beside_very_many_whose_replicas_are_on_a_silent_node() {
        let (mut store, mut replicas) = (store(8 << 20), Replicas::new(NodeId(1), 1));
        let [me, silent, other] = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
        let id = |index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index));
        for index in 0..100 {
            let follower = if index == 0 { other } else { silent };
            let voters = Voters(vec![me, follower]);
            store.create_replica(id(index));
            store.begin_epoch(id(index), LeaderEpoch(1), voters.clone(), true).unwrap();
            let mut replica = LocalReplica::new(me, voters, LeaderEpoch(1));
            replica.role =
                Role::Leader(LeaderState::new([follower].into_iter(), Position::default(), Mono(1)));
            replicas.local_replicas.insert(id(index), replica);
        }
        for node in [silent.node, other.node] {
            replicas.handle_peer_activity(Mono(1), Peer { node, shard: ShardId(0) });
        }
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(1), None, Some(&vec![7; 100_000]), &[]);
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        let produce = |store: &mut Store, index| store.produce(id(index), &header, &batch, None, None);
        let refused = ProduceOutcome::Refused(Reason::OverBudget);
        let taken = (1..99).take_while(|&index| produce(&mut store, index) != refused).count();
        assert!((30..50).contains(&taken), "{taken}");
        assert_eq!(produce(&mut store, 0), refused, "nobody knows that its copies answer");
        replicas.grant_uncommitted_reserve(Mono(1) + 2 * UNRESPONSIVE_AFTER, &mut store);
        assert_eq!(produce(&mut store, 99), refused);
        assert_eq!(produce(&mut store, 0), ProduceOutcome::Waiting);
    }
}
