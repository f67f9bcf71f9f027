//! Leader balancing: each partition has a preferred replica, which gets the leadership back once it has caught up.
//!
//! Each leader does this on its own. All replicas know which one is preferred, so no node has to count leaderships.

use core::time::Duration;

use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, PartitionId};

use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::drain::decline_of;
use super::refill::LEADER_WARM_UP;
use super::replica_state::Role;

/// The interval at which a leader checks whether another replica should lead.
const BALANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the other node must have been reachable, and this replica leader, before a transfer. A flapping node thus causes none.
const STABLE_TIME_MIN: Duration = Duration::from_secs(10);
/// The maximum lag of the new leader, so that the transfer does not wait long for it to catch up.
pub(super) const TRANSFER_LAG_MAX: Duration = Duration::from_millis(200);
/// The maximum number of leadership transfers that a shard starts at a time.
pub(super) const TRANSFERS_MAX: usize = 128;

impl Replicas {
    /// Records whether this leader should hand over to another replica.
    pub(super) fn note_leading(&mut self, id: PartitionId) {
        let first = self.local_replicas.get(&id).and_then(|replica| replica.wanted.0.first());
        // It does not matter which node is the controller.
        let is_first = first.is_none_or(|first| first.node == self.node);
        if id != PartitionId::METADATA
            && (!is_first || self.damaged_replicas.contains(&id))
            && self.is_leader(id)
        {
            self.non_preferred.insert(id);
        } else {
            self.non_preferred.remove(&id);
        }
    }

    /// Transfers leadership back to the preferred replicas that are ready.
    pub(super) fn check_preferred_leaders(&mut self, now: Mono, store: &mut Store) {
        if self.non_preferred.is_empty()
            || now < self.balanced_at + BALANCE_INTERVAL
            || self.availability.is_leaving
        {
            return;
        }
        self.balanced_at = now;
        let ready =
            self.non_preferred.iter().filter_map(|&id| Some((id, self.preferred_if_ready(now, id, store)?)));
        for (id, next) in ready.take(TRANSFERS_MAX).collect::<Vec<_>>() {
            self.hand_over(now, id, next, store);
        }
    }

    /// Transfers leadership to the preferred replica now, if it is caught up.
    pub fn transfer_to_preferred(&mut self, now: Mono, id: PartitionId, store: &mut Store) {
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            return;
        };
        let (Role::Leader(leading), Some(&first)) = (&replica.role, replica.wanted.0.first()) else { return };
        if leading.is_confirmed
            && !self.transfers.contains(id)
            && self.successors(id, store).contains(&first)
            && leading.keeps_up(first, now, partition.end(), TRANSFER_LAG_MAX)
            && !replica.knows_damaged(now, first)
            && !self.has_full_disk(now, first.node)
            && decline_of(self, first.node).is_none()
        {
            self.hand_over(now, id, first, store);
        }
    }

    /// Transfers leadership to `next`.
    pub(super) fn hand_over(&mut self, now: Mono, id: PartitionId, next: ReplicaId, store: &mut Store) {
        if let Some(Role::Leader(leading)) = self.local_replicas.get_mut(&id).map(|replica| &mut replica.role)
        {
            // If the transfer fails, it is retried after the same waiting time.
            leading.since = now;
        }
        self.transfer(now, id, Some(next), store);
    }

    /// Returns the preferred replica if it is ready to lead. If the local replica is damaged, returns any that is caught up, because no
    /// replica can be refilled from this one.
    fn preferred_if_ready(&self, now: Mono, id: PartitionId, store: &Store) -> Option<ReplicaId> {
        let replica = self.local_replicas.get(&id)?;
        let Role::Leader(leading) = &replica.role else { return None };
        let first = replica.wanted.0.first();
        let is_damaged = id == PartitionId::METADATA || self.damaged_replicas.contains(&id);
        let is_due = match first {
            _ if is_damaged => now >= leading.since + LEADER_WARM_UP,
            Some(first) => {
                now >= leading.since + STABLE_TIME_MIN
                    && self.is_stable(now, first.node)
                    && !self.has_full_disk(now, first.node)
                    && decline_of(self, first.node).is_none()
            }
            None => false,
        };
        if !is_due || !leading.is_confirmed {
            return None;
        }
        let end = store.partition(id)?.end();
        // A damaged replica would decline, leaving no leader until this one stands again.
        let can_lead = |next: &ReplicaId| {
            (is_damaged || Some(next) == first)
                && leading.keeps_up(*next, now, end, TRANSFER_LAG_MAX)
                && !replica.knows_damaged(now, *next)
        };
        self.successors(id, store).into_iter().find(can_lead)
    }

    /// Whether a node was heard all the time for a while.
    fn is_stable(&self, now: Mono, node: NodeId) -> bool {
        let since =
            self.liveness.iter().filter(|(peer, _)| peer.node == node).map(|(_, liveness)| liveness.since);
        since.max().is_some_and(|since| now >= since + STABLE_TIME_MIN)
    }
}
