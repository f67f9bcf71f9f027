//! Handles full disks. A leader that can store no more records hands over to a replica that can, and leads again when `balance` returns the
//! partition.
//!
//! This happens only if the replicas with free space form a majority. Otherwise the next leader would accept records that are never
//! committed. A disk that was full counts as full for a few more seconds, so that leadership does not circulate when all disks are nearly
//! full, and for longer before a partition is returned.
//!
//! If followers' full disks leave no majority among the reachable nodes, requests fail quickly instead of waiting.

use core::cmp::Reverse;
use core::time::Duration;

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::peer::Peer;

use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::balance::TRANSFER_LAG_MAX;
use super::replica_state::Role;

/// How long a disk counts as full after its node's last report, while a replica with free space can lead.
const DISK_FULL_TTL: Duration = Duration::from_secs(60);
/// The shorter period used when the leader's own disk is full, because nothing is accepted in the meantime.
const DISK_FULL_SHORT_TTL: Duration = Duration::from_secs(5);
/// The maximum age of a report that a node repeats continuously.
pub(super) const REPORT_AGE_MAX: Duration = Duration::from_secs(1);
/// A replica on a full disk that lags for this long is assumed to have no space for the records.
const FULL_DISK_LAG_MAX: Duration = Duration::from_secs(1);

impl Replicas {
    /// Handles a peer's report that its disk has no space for records. The peer repeats it while the disk is full.
    pub fn handle_disk_full(&mut self, now: Mono, peer: Peer) {
        if let Some(liveness) = self.liveness.get_mut(&peer) {
            liveness.disk_full_at = Some(now);
        }
    }

    /// Returns the other nodes that currently report a full disk.
    pub fn full_disks(&self) -> SortedSet<NodeId> {
        let says = |at: Mono| self.checked_at < at + REPORT_AGE_MAX;
        let full = self.liveness.iter().filter(|(_, liveness)| liveness.disk_full_at.is_some_and(says));
        full.map(|(peer, _)| peer.node).collect()
    }

    /// Returns whether another node's disk is full, or was recently.
    pub(super) fn has_full_disk(&self, now: Mono, node: NodeId) -> bool {
        self.reported_full_within(DISK_FULL_TTL, now, node)
    }

    fn reported_full_within(&self, time: Duration, now: Mono, node: NodeId) -> bool {
        let shards = self.liveness.iter().filter(|(peer, _)| peer.node == node);
        shards.filter_map(|(_, liveness)| liveness.disk_full_at).any(|at| now < at + time)
    }

    /// Returns whether other nodes' full disks leave no majority for appends to a partition led here.
    #[inline(always)]
    pub fn is_stuck(&self, id: PartitionId) -> bool {
        self.stuck.contains(&id)
    }

    /// Returns whether any partition is stuck because of full disks.
    pub fn has_stuck(&self) -> bool {
        !self.stuck.is_empty()
    }

    /// Times out the requests that wait for a majority that full disks make impossible. The metadata is exempt: it has reserved space, and
    /// nothing can be decided until the outcome of its last change is known.
    pub(super) fn check_stuck_partitions(&mut self, now: Mono, store: &mut Store) {
        self.stuck.clear();
        let full = self.full_disks();
        if full.is_empty() {
            return;
        }
        let mut stuck = SortedSet::new();
        for (&id, replica) in self.local_replicas.iter().filter(|(id, _)| **id != PartitionId::METADATA) {
            let (Role::Leader(leading), Some(partition)) = (&replica.role, store.partition(id)) else {
                continue;
            };
            let end = partition.end();
            // A newly elected leader does not know its followers' progress yet.
            if partition.high_watermark() == end || now < leading.since + FULL_DISK_LAG_MAX {
                continue;
            }
            let Voters(voters) = self.voters(id, store);
            let lacks = |voter: &&ReplicaId| {
                let is_gone = voter.node != self.node && !self.is_heard(voter.node);
                (is_gone || full.contains(&voter.node))
                    && !leading.keeps_up(**voter, now, end, FULL_DISK_LAG_MAX)
            };
            let lacking: Vec<&ReplicaId> = voters.iter().filter(lacks).collect();
            if lacking.len() * 2 >= voters.len() && lacking.iter().any(|voter| full.contains(&voter.node)) {
                stuck.insert(id);
            }
        }
        stuck.iter().for_each(|&id| store.time_out_majority_waiters(id));
        self.stuck = stuck;
    }

    /// Hands over the partitions led here while the local disk has no space for records.
    pub(super) fn transfer_if_disk_full(&mut self, now: Mono, store: &mut Store) {
        if !store.lacks_disk_space() || self.availability.is_leaving {
            return;
        }
        let liveness: SortedSet<NodeId> = self.liveness.keys().map(|peer| peer.node).collect();
        let with_space: SortedSet<NodeId> = liveness
            .into_iter()
            .filter(|node| !self.reported_full_within(DISK_FULL_SHORT_TTL, now, *node))
            .collect();
        if with_space.len() < 2 {
            // A single other replica cannot form a majority without this one.
            return;
        }
        let is_held_up = store.is_log_stalled();
        let led = self.local_replicas.iter().filter(|(_, replica)| matches!(replica.role, Role::Leader(_)));
        for id in led.map(|(&id, _)| id).collect::<Vec<PartitionId>>() {
            let mut others = self.successors(id, store);
            others.retain(|other| with_space.contains(&other.node));
            let is_majority = others.len() * 2 > self.voters(id, store).0.len();
            if !is_majority || self.transfers.contains(id) && !is_held_up {
                continue;
            }
            let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
                continue;
            };
            let Role::Leader(leading) = &replica.role else { continue };
            if is_held_up {
                // Followers are not sent what does not fit in the local log, so none will ever catch up completely.
                others.make_contiguous().sort_by_key(|other| Reverse(leading.matched(*other)));
                self.resign(now, id, others, store);
                continue;
            }
            let end = partition.end();
            let can_lead = |other: &ReplicaId| {
                leading.keeps_up(*other, now, end, TRANSFER_LAG_MAX) && !replica.knows_damaged(now, *other)
            };
            let next = others.into_iter().find(can_lead);
            if let Some(next) = next {
                self.transfer(now, id, Some(next), store);
            }
        }
    }
}
