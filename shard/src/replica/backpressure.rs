//! Backpressure on followers whose memory, log or disk cannot take what they are sent. They request the rest as soon as they have capacity.

use ringmain_wire::ids::PartitionId;

use crate::store::Store;

use super::Replicas;
use super::following::apply_leader_offsets;
use super::message::{Append, AppendResult, Body, Message};
use super::replica_state::Role;

impl Replicas {
    /// Records the size of a batch that a replica could not append for lack of capacity, or `None` if it appended everything.
    #[inline]
    pub(super) fn note_capacity(&mut self, id: PartitionId, lacking: Option<usize>) {
        match lacking {
            Some(bytes) => drop(self.awaiting_capacity.insert(id, bytes)),
            None => drop(self.awaiting_capacity.remove(&id)),
        }
    }

    /// Returns whether there is still no capacity. Reporting the missing entries would then only make the leader resend them.
    pub(super) fn is_awaiting_capacity(&self, id: PartitionId, store: &mut Store) -> bool {
        self.awaiting_capacity.get(&id).is_some_and(|&bytes| !store.request_capacity_as_follower(id, bytes))
    }

    /// Applies the leader's offsets while waiting for capacity, because they may free some: only committed data is flushed, and old records
    /// are deleted when the leader says so. Returns whether the leader has deleted the missing entries, in which case it must be notified
    /// and this replica restarts.
    pub(super) fn apply_offsets_while_full(
        &self,
        id: PartitionId,
        append: &Append<&[u8]>,
        store: &mut Store,
    ) -> bool {
        if let Some(Role::Follower(following)) = self.local_replicas.get(&id).map(|replica| &replica.role) {
            apply_leader_offsets(id, append, following.proven, store);
        }
        store.partition(id).is_some_and(|partition| partition.end() < append.log_start)
    }

    /// Responds once per round while waiting for capacity. The leader may need to confirm that it is followed, and the later report of free
    /// capacity only counts in the newest round.
    pub(super) fn acknowledge_new_round(&mut self, id: PartitionId, round: u32, store: &Store) {
        if let Some(Role::Follower(following)) =
            self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
            && round > following.round
        {
            following.round = round;
            self.acknowledge(id, store);
        }
    }

    /// Reports the missing entries to the leaders of partitions that now have capacity.
    pub(super) fn report_freed_capacity(&mut self, store: &Store) {
        let found = self
            .awaiting_capacity
            .extract_if(.., |&id, &mut bytes| store.has_capacity_as_follower(id, bytes));
        for id in found.map(|(id, _)| id).collect::<Vec<_>>() {
            let Some(partition) = store.partition(id).filter(|partition| !partition.is_damaged()) else {
                continue;
            };
            let Some(replica) = self.local_replicas.get(&id) else { continue };
            let Role::Follower(following) = &replica.role else { continue };
            let Some(leader) = following.leader else { continue };
            let response = AppendResult::Lacks(partition.shape().end_position());
            let body = Body::Appended { round: following.round, response };
            self.outbox
                .send(leader.node, Message { partition: id, epoch: replica.epoch, from: replica.me, body });
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wal::state::{ReplicaId, Voters};
    use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, ShardId};
    use ringmain_wire::peer::Peer;

    use super::*;
    use crate::replica::message::Entry;
    use crate::replica::position::Position;
    use crate::replica::replica_state::{FollowerState, LocalReplica};
    use crate::replica::testing::{ID, follower, replica_on, store};
    use crate::time::Mono;

    /// The size of a batch that never fits: more than the log holds.
    const TOO_MANY_BYTES: usize = 2 << 30;

    /// A position in the first epoch.
    fn at(offset: i64) -> Position {
        Position { epoch: LeaderEpoch(1), offset: Offset(offset) }
    }

    /// Builds a leader's append of the entries after `previous`.
    fn append(previous: Position, entries: Vec<Entry>, [high_watermark, log_start]: [i64; 2]) -> Body {
        let (high_watermark, log_start) = (Offset(high_watermark), Offset(log_start));
        let forgotten_upto = Offset::ZERO;
        Body::Append(Append {
            round: 0,
            previous,
            entries: entries.into(),
            high_watermark,
            log_start,
            forgotten_upto,
        })
    }

    /// Delivers a message from `node` in `epoch` and returns the replica's response.
    fn hear(
        (store, replicas): &mut (Store, Replicas),
        (node, epoch): (u32, i32),
        body: Body,
    ) -> Option<Body> {
        let message = Message { partition: ID, epoch: LeaderEpoch(epoch), from: replica_on(node), body };
        let peer = Peer { node: NodeId(node), shard: ShardId(0) };
        replicas.handle_message::<()>(Mono(1), peer, &message.as_received(), store, &mut Vec::new());
        replicas.poll_message(store).map(|(_, message)| message.body)
    }

    /// Creates a replica on node 1 that has 9 records from node 2 and no capacity for the next.
    fn awaiting_capacity() -> (Store, Replicas) {
        let mut replica = follower(Mono(1), &Voters([1, 2, 3].map(replica_on).to_vec()), 9);
        assert_eq!(replica.1.poll_message(&replica.0), None, "nothing is durable");
        replica.1.note_capacity(ID, Some(TOO_MANY_BYTES));
        replica
    }

    #[test]
    fn full_replica_accepts_messages_that_may_free_capacity() {
        let mut replica = awaiting_capacity();
        assert_eq!(
            hear(&mut replica, (2, 1), append(at(20), Vec::new(), [20, 5])),
            None,
            "there is still none"
        );
        let partition = replica.0.partition(ID).unwrap();
        assert_eq!((partition.high_watermark(), partition.log_start_logged()), (Offset(9), Offset(5)));
        let lacks = Body::Appended { round: 0, response: AppendResult::Lacks(at(9)) };
        let response = hear(&mut replica, (2, 1), append(at(40), Vec::new(), [40, 30]));
        assert_eq!(response, Some(lacks), "what it needs next is gone");
    }

    #[test]
    fn full_replica_responds_once_per_round() {
        let mut replica = follower(Mono(1), &Voters([1, 2, 3].map(replica_on).to_vec()), 9);
        replica.1.note_capacity(ID, Some(TOO_MANY_BYTES));
        let Role::Follower(following) = &mut replica.1.local_replicas.get_mut(&ID).unwrap().role else {
            panic!("it follows")
        };
        // Ensures that no write to the disk is pending.
        following.proven = Position::default();
        let Body::Append(requested) = append(at(20), Vec::new(), [0, 0]) else { unreachable!() };
        let requested = Body::Append(Append { round: 1, ..requested });
        let has = Body::Appended { round: 1, response: AppendResult::Durable(Position::default()) };
        assert_eq!([(); 2].map(|()| hear(&mut replica, (2, 1), requested.clone())), [Some(has), None]);
    }

    #[test]
    fn new_leader_learns_what_a_full_replica_has() {
        let mut replica = awaiting_capacity();
        let vote = Body::RequestVote { position: at(20), is_real: true };
        assert_eq!(hear(&mut replica, (3, 2), vote), None, "it is not durable");
        assert_eq!(replica.1.epoch(ID), Some(LeaderEpoch(2)), "it has voted");
        let lacks = Body::Appended { round: 0, response: AppendResult::Lacks(at(9)) };
        assert_eq!(hear(&mut replica, (3, 2), append(at(20), Vec::new(), [0, 0])), Some(lacks));
    }

    #[test]
    fn full_replica_reports_what_it_lacks_once_it_has_capacity() {
        let (mut store, mut replicas) = (store(1 << 20), Replicas::new(NodeId(1), 1));
        let [me, other] = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
        let id = PartitionId::default();
        store.create_replica(id);
        let mut replica = LocalReplica::new(me, Voters(vec![me, other]), LeaderEpoch(1));
        let leader = Some(Peer { node: other.node, shard: ShardId(0) });
        replica.role = Role::Follower(FollowerState { leader, round: 7, ..FollowerState::default() });
        replicas.local_replicas.insert(id, replica);

        replicas.note_capacity(id, Some(TOO_MANY_BYTES));
        replicas.handle_store(Mono(1), &mut store, &mut (), &mut crate::effect::Effects::<()>::new());
        assert!(replicas.is_awaiting_capacity(id, &mut store) && replicas.poll_message(&store).is_none());
        replicas.note_capacity(id, Some(1_000));
        assert!(!replicas.is_awaiting_capacity(id, &mut store));
        replicas.handle_store(Mono(1), &mut store, &mut (), &mut crate::effect::Effects::<()>::new());
        let (to, message) = replicas.poll_message(&store).expect("it says so");
        let Body::Appended { round: 7, response: AppendResult::Lacks(_) } = message.body else {
            panic!("{message:?}")
        };
        assert_eq!(to, other.node);
        replicas.handle_store(Mono(1), &mut store, &mut (), &mut crate::effect::Effects::<()>::new());
        assert!(replicas.poll_message(&store).is_none(), "once is enough");
    }
}
