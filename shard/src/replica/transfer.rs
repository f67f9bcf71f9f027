//! Leadership transfer: the leader has another replica stand immediately, so that nobody waits for a silence timeout.
//!
//! The leader stops accepting records, waits until a follower has caught up, steps down, and notifies that follower. If it cannot stand or
//! win, the next one is tried. This is used when a node is about to stop and when another replica should lead (`balance`). A leader that
//! cannot write does not wait (`stalls`).
//!
//! If the host keeps state for the partitions that it leads, a transfer first waits until that is stored. Records are accepted meanwhile.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::drain::decline_of;
use super::election::Head;
use super::message::{Body, Message};
use super::replica_state::Role;

/// How long a transfer waits for the host.
const PREPARE_TIMEOUT: Duration = Duration::from_millis(700);
/// How long a departing leader waits for a replica to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a successor has to win before the next one is notified.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_millis(300);

/// A pending leadership transfer.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    /// The target replica, or `None` for any that can lead.
    to: Option<ReplicaId>,
    /// Whether records are held back. Before that, it waits for the host.
    is_held: bool,
    /// The deadline for the host to be ready, or for the target to catch up.
    until: Mono,
}

/// The transfers of leadership from this node to other replicas.
#[derive(Debug, Default)]
pub struct Transfers {
    pending: SortedMap<PartitionId, Transfer>,
    /// Whether those that start from now on wait for [`handle_prepared`](Self::handle_prepared).
    pub wait_for_host: bool,
}

impl Transfers {
    /// Returns whether a partition is being transferred.
    pub fn contains(&self, id: PartitionId) -> bool {
        self.pending.contains_key(&id)
    }

    /// Returns the partitions whose transfers wait for the host.
    pub fn unprepared(&self) -> Vec<PartitionId> {
        self.pending.iter().filter(|(_, it)| !it.is_held).map(|(&id, _)| id).collect()
    }

    /// Lets a transfer go on at the next [`Replicas::check_transfers`].
    pub fn handle_prepared(&mut self, id: PartitionId) {
        self.pending.get_mut(&id).filter(|it| !it.is_held).into_iter().for_each(|it| it.until = Mono(0));
    }

    pub(super) fn count(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn remove(&mut self, id: PartitionId) {
        self.pending.remove(&id);
    }
}

/// The candidates to succeed a leader that has stepped down, in order.
#[derive(Clone, Debug)]
pub(super) struct Succession {
    /// The epoch of that leader. A replica that knows a newer one does not stand, because an earlier candidate may have its vote or already
    /// lead.
    epoch: LeaderEpoch,
    local_replicas: VecDeque<ReplicaId>,
    /// When the next candidate is notified if there is still no leader.
    next_notify_at: Mono,
}

impl Replicas {
    /// Starts a graceful shutdown: transfers all leaderships of this node and takes no new ones. See [`has_left`](Self::has_left).
    pub fn leave(&mut self, now: Mono, store: &mut Store) {
        self.availability.is_leaving = true;
        // Include leaders that are standing again, to change the voters or after a pause, because others still follow them.
        let is_led = |id: &PartitionId| store.partition(*id).is_some_and(Partition::is_led_here);
        for id in self.local_replicas.keys().copied().filter(is_led).collect::<Vec<_>>() {
            self.transfer(now, id, None, store);
        }
    }

    /// Returns whether all leaderships have been handed over, as far as other replicas can take them.
    pub fn has_left(&self) -> bool {
        self.transfers.pending.is_empty() && self.successions.is_empty()
    }

    /// Transfers the leadership of a partition to `to`, or to any replica that is caught up.
    pub(super) fn transfer(&mut self, now: Mono, id: PartitionId, to: Option<ReplicaId>, store: &mut Store) {
        let is_led = store.partition(id).is_some_and(Partition::is_led_here);
        if self.successors(id, store).is_empty() || !is_led {
            return;
        }
        // A transfer that is replaced may already hold back the records.
        let waits =
            self.transfers.wait_for_host && !self.transfers.pending.get(&id).is_some_and(|it| it.is_held);
        let until = if waits { now + PREPARE_TIMEOUT } else { now };
        self.transfers.pending.insert(id, Transfer { to, is_held: false, until });
        self.advance_transfer(now, id, store);
    }

    /// Advances a transfer: steps down if a replica has caught up, or handles the timeout.
    pub(super) fn advance_transfer(&mut self, now: Mono, id: PartitionId, store: &mut Store) {
        let Some(transfer) = self.transfers.pending.get_mut(&id) else { return };
        if !transfer.is_held {
            if now < transfer.until {
                return;
            }
            (transfer.is_held, transfer.until) = (true, now + CATCH_UP_TIMEOUT);
            store.hold(id);
        }
        let Transfer { to, until, .. } = *transfer;
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return;
        };
        let Role::Leader(leading) = &replica.role else {
            // It is standing again. If it is elected, the transfer restarts. If not, it has already notified those that may follow it.
            if !partition.is_led_here() {
                self.transfers.remove(id);
            }
            return;
        };
        let end = partition.end();
        let has_response = partition.high_watermark() == end;
        let mut successors = self.successors(id, store);
        let has_all =
            |replica: &ReplicaId| leading.matched(*replica) == Some(end) && self.is_heard(replica.node);
        let is_wanted = |replica: &ReplicaId| to.is_none_or(|to| to == *replica);
        let ready = successors.iter().position(|replica| has_all(replica) && is_wanted(replica));
        if let Some(ready) = ready.filter(|_| has_response) {
            successors.swap(0, ready);
        } else if now < until {
            return;
        } else if self.availability.is_leaving {
            // The replica with the most data is the most likely to win. Records that no other replica has were never acknowledged.
            successors.make_contiguous().sort_by_key(|replica| core::cmp::Reverse(leading.matched(*replica)));
        } else {
            self.transfers.remove(id);
            if let Some(Role::Leader(leading)) = self.local_replicas.get_mut(&id).map(|it| &mut it.role) {
                leading.since = now;
            }
            return store.resume(id);
        }
        self.resign(now, id, successors, store);
    }

    /// Steps down and asks one of the given replicas to stand.
    pub(super) fn resign(
        &mut self,
        now: Mono,
        id: PartitionId,
        local_replicas: VecDeque<ReplicaId>,
        store: &mut Store,
    ) {
        self.step_down(now, id, store);
        if let Some(epoch) = self.epoch(id).filter(|_| !local_replicas.is_empty()) {
            // Delay this replica's own election, so that it does not compete with the successor.
            self.arm(id, now + 2 * SUCCESSOR_TIMEOUT);
            self.successions.insert(id, Succession { epoch, local_replicas, next_notify_at: now });
            self.notify_successor(now, id);
        }
    }

    /// Handles transfers that have timed out and successors that did not win.
    pub fn check_transfers(&mut self, now: Mono, store: &mut Store) {
        for id in self.transfers.pending.keys().copied().collect::<Vec<_>>() {
            self.advance_transfer(now, id, store);
        }
        let due = self.successions.iter().filter(|(_, succession)| succession.next_notify_at <= now);
        for id in due.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.notify_successor(now, id);
        }
    }

    fn notify_successor(&mut self, now: Mono, id: PartitionId) {
        let (Some(replica), Some(succession)) = (self.local_replicas.get(&id), self.successions.get_mut(&id))
        else {
            self.successions.remove(&id);
            return;
        };
        succession.next_notify_at = now + SUCCESSOR_TIMEOUT;
        succession
            .local_replicas
            .retain(|replica| self.liveness.keys().any(|peer| peer.node == replica.node));
        let Some(&successor) = succession.local_replicas.front() else {
            self.successions.remove(&id);
            return;
        };
        succession.local_replicas.rotate_left(1);
        let (epoch, from) = (succession.epoch, replica.me);
        let message = Message { partition: id, epoch, from, body: Body::TimeoutNow };
        self.outbox.send(successor.node, message);
    }

    /// Handles a departing leader's request that this replica stand immediately.
    pub(super) fn handle_timeout_now(&mut self, now: Mono, (id, epoch, leader): Head, store: &mut Store) {
        let Some(replica) = self.local_replicas.get(&id) else { return };
        if !self.can_lead(id, store) || self.damaged_replicas.contains(&id) {
            let body = Body::Voted { granted: false, is_real: true };
            let message = Message { partition: id, epoch: replica.epoch, from: replica.me, body };
            return self.outbox.send(leader.node, message);
        }
        if epoch >= replica.epoch && matches!(replica.role, Role::Follower(_) | Role::PreCandidate { .. }) {
            self.observe_epoch(now, id, epoch, store);
            self.forget_leader(id);
            self.start_election(now, id, None, store);
        }
    }

    /// Handles a replica's refusal to lead.
    pub(super) fn handle_declined(&mut self, now: Mono, id: PartitionId, by: ReplicaId) {
        // Keep asking it, since it may be able to lead soon. This replica cannot lead, and those that still hear from it do not stand on
        // their own.
        if self.is_stalled {
            return;
        }
        let Some(succession) = self.successions.get_mut(&id) else { return };
        let was_requested = succession.local_replicas.back() == Some(&by);
        succession.local_replicas.retain(|replica| *replica != by);
        if succession.local_replicas.is_empty() {
            self.successions.remove(&id);
        } else if was_requested {
            self.notify_successor(now, id);
        }
    }

    /// Returns the other reachable voters of a partition, in order of succession, with those that decline last.
    pub(super) fn successors(&self, id: PartitionId, store: &Store) -> VecDeque<ReplicaId> {
        let mut others = succession(id, &self.voters(id, store), self.node);
        others.retain(|voter| self.is_heard(voter.node));
        others.make_contiguous().sort_by_key(|voter| decline_of(self, voter.node).is_some());
        others
    }
}

/// Returns the order of succession after `lost`. Every replica computes the same order, and one node's leaderships are spread evenly over
/// the others.
pub(super) fn succession(id: PartitionId, Voters(voters): &Voters, lost: NodeId) -> VecDeque<ReplicaId> {
    let index = voters.iter().position(|voter| voter.node == lost).unwrap_or(0);
    let behind = voters[index..].iter().chain(&voters[..index]);
    let mut others: VecDeque<ReplicaId> = behind.copied().filter(|voter| voter.node != lost).collect();
    // Leaders are assigned round-robin by partition index, so the same node leads every n-th partition.
    let round = id.index.get() as usize / voters.len().max(1);
    let first = round.checked_rem(others.len()).unwrap_or(0);
    others.rotate_left(first);
    others
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TopicId};

    use ringmain_wire::ids::ShardId;
    use ringmain_wire::peer::Peer;

    use super::*;
    use crate::replica::leading::LeaderState;
    use crate::replica::message::AppendResult;
    use crate::replica::position::Position;
    use crate::replica::replica_state::LocalReplica;
    use crate::replica::testing::{ID, replica_on, store};

    #[test]
    fn a_transfer_waits_for_the_host_but_not_for_ever() {
        for is_host_ready in [true, false] {
            let (mut store, mut replicas) = (store(8 << 20), Replicas::new(NodeId(1), 1));
            let (now, epoch, [me, other]) = (Mono(1), LeaderEpoch(1), [1, 2].map(replica_on));
            store.create_replica(ID);
            store.begin_epoch(ID, epoch, Voters(vec![me, other]), true).unwrap();
            let mut replica = LocalReplica::new(me, Voters(vec![me, other]), epoch);
            replica.role = Role::Leader(LeaderState::new([other].into_iter(), Position::default(), now));
            replicas.local_replicas.insert(ID, replica);
            replicas.handle_peer_activity(now, Peer { node: other.node, shard: ShardId(0) });
            let has_all = AppendResult::Durable(store.partition(ID).unwrap().shape().end_position());
            // The connection has begun a new round.
            replicas.handle_response(now, (ID, epoch, other), 1, has_all, &mut store);

            replicas.transfers.wait_for_host = true;
            replicas.leave(now, &mut store);
            replicas.check_transfers(now + PREPARE_TIMEOUT / 2, &mut store);
            assert!(replicas.is_leader(ID) && !replicas.has_left());
            assert_eq!(replicas.transfers.unprepared(), [ID]);
            if is_host_ready {
                replicas.transfers.handle_prepared(ID);
                replicas.check_transfers(now + PREPARE_TIMEOUT / 2, &mut store);
            } else {
                replicas.check_transfers(now + PREPARE_TIMEOUT, &mut store);
            }
            assert!(!replicas.is_leader(ID) && !replicas.transfers.contains(ID));
        }
    }

    #[test]
    fn what_a_lost_node_has_led_falls_to_all_others_alike() {
        let local_replicas = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 7 });
        let mut fallen_to = [0; 4];
        for index in 0..60 {
            let mut voters = local_replicas.to_vec();
            voters.rotate_left(index as usize % 3);
            let id = PartitionId::new(TopicId([1; 16]), PartitionIndex(index));
            let leads = voters[0].node;
            let successors = succession(id, &Voters(voters), leads);
            assert_eq!(successors.len(), 2);
            assert!(successors.iter().all(|successor| successor.node != leads));
            if leads == NodeId(1) {
                fallen_to[successors[0].node.get() as usize] += 1;
            }
        }
        assert_eq!(fallen_to, [0, 0, 10, 10]);
    }

    #[test]
    fn a_replica_without_others_has_no_successor() {
        let alone = Voters(vec![ReplicaId { node: NodeId(1), copy: 7 }]);
        assert!(succession(PartitionId::METADATA, &alone, NodeId(1)).is_empty());
        assert!(succession(PartitionId::METADATA, &Voters::default(), NodeId(1)).is_empty());
    }
}
