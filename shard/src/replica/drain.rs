//! Draining: a node that is going to be stopped, or cannot serve clients, hands over its leaderships, and other leaders hand none to it.
//!
//! Unlike a node that is shutting down, such a node still stands in elections. If it has the only complete log, it leads until another
//! replica has caught up, so a drain never makes a partition unavailable.

use core::time::Duration;

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::peer::Peer;

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::balance::{TRANSFER_LAG_MAX, TRANSFERS_MAX};
use super::full_disk::REPORT_AGE_MAX;
use super::replica_state::Role;
use super::status::LagReason;

/// How long a drained node leads a partition before it tries a transfer, also after one that has failed.
const TRANSFER_BACKOFF: Duration = Duration::from_secs(1);
/// How long a node is degraded before it hands anything over. If all leases expire, the other nodes have reported that by then.
const DEGRADED_GRACE: Duration = Duration::from_secs(1);

/// Why a node leads only what no other replica can. It hands over only to nodes with a lesser reason, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Decline {
    /// It has no metadata lease, or more broken links than another node.
    Degraded,
    /// It is going to be stopped.
    Drained,
}

/// Whether this node wants to lead partitions.
#[derive(Debug, Default)]
pub struct Availability {
    /// An operator has drained it.
    pub is_drained: bool,
    /// It is about to stop and no longer leads anything.
    pub(super) is_leaving: bool,
    degraded_since: Option<Mono>,
}

impl Availability {
    /// Records whether this node is [degraded](Decline::Degraded).
    pub fn set_degraded(&mut self, now: Mono, is_degraded: bool) {
        self.degraded_since = is_degraded.then(|| self.degraded_since.unwrap_or(now));
    }

    /// Returns why this node declines leadership, if it does. It counts as drained while it shuts down.
    pub fn decline(&self) -> Option<Decline> {
        let drained = (self.is_drained || self.is_leaving).then_some(Decline::Drained);
        drained.or(self.degraded_since.map(|_| Decline::Degraded))
    }

    fn hands_over(&self, now: Mono) -> bool {
        !self.is_leaving
            && (self.is_drained || self.degraded_since.is_some_and(|since| now >= since + DEGRADED_GRACE))
    }
}

/// Handles a peer's report that it declines leadership. The peer repeats it while that is so.
pub fn handle_decline(replicas: &mut Replicas, now: Mono, peer: Peer, decline: Decline) {
    if let Some(liveness) = replicas.liveness.get_mut(&peer) {
        liveness.declined = Some((now, decline));
    }
}

/// Returns why a node, which may be this one, declines leadership, if it does.
pub fn decline_of(replicas: &Replicas, node: NodeId) -> Option<Decline> {
    if node == replicas.node {
        return replicas.availability.decline();
    }
    let shards = replicas.liveness.iter().filter(|(peer, _)| peer.node == node);
    let reports = shards.filter_map(|(_, liveness)| liveness.declined);
    reports.filter(|&(at, _)| replicas.checked_at < at + REPORT_AGE_MAX).map(|(_, decline)| decline).max()
}

/// Returns whether a node, which may be this one, is drained.
pub fn is_drained(replicas: &Replicas, node: NodeId) -> bool {
    decline_of(replicas, node) == Some(Decline::Drained)
}

/// Returns the nodes of a partition's voters and, if it is led here, those of them that lack only what is in flight.
pub fn voters(replicas: &Replicas, store: &Store, partition: &Partition) -> (Vec<NodeId>, SortedSet<NodeId>) {
    let Voters(voters) = replicas.voters(partition.id(), store);
    let mut caught_up = SortedSet::new();
    if let Some(replica) = replicas.local_replicas.get(&partition.id())
        && let Role::Leader(leading) = &replica.role
    {
        let is_caught_up = |voter: &&ReplicaId| {
            **voter == replica.me
                || replicas.is_heard(voter.node)
                    && leading.is_whole(**voter, replicas.checked_at, partition.end())
                    && !replica.knows_damaged(replicas.checked_at, **voter)
                    && replicas.lag_reason(voter.node) == LagReason::Copying
        };
        caught_up.extend(voters.iter().filter(is_caught_up).map(|voter| voter.node));
    }
    (voters.iter().map(|voter| voter.node).collect(), caught_up)
}

/// On a drained or degraded node: hands over the partitions that another replica is ready to lead.
pub(super) fn transfer_leaderships(replicas: &mut Replicas, now: Mono, store: &mut Store) {
    if !replicas.availability.hands_over(now) {
        return;
    }
    let ready =
        replicas.local_replicas.keys().filter_map(|&id| Some((id, successor(replicas, now, id, store)?)));
    let room = TRANSFERS_MAX.saturating_sub(replicas.transfers.count() + replicas.successions.len());
    for (id, next) in ready.take(room).collect::<Vec<_>>() {
        replicas.hand_over(now, id, next, store);
    }
}

/// Returns the replica that should take over a partition led here, if one is ready and no transfer is in progress.
fn successor(replicas: &Replicas, now: Mono, id: PartitionId, store: &Store) -> Option<ReplicaId> {
    let replica = replicas.local_replicas.get(&id)?;
    let Role::Leader(leading) = &replica.role else { return None };
    if !leading.is_confirmed || now < leading.since + TRANSFER_BACKOFF || replicas.transfers.contains(id) {
        return None;
    }
    let end = store.partition(id)?.end();
    replicas.successors(id, store).into_iter().find(|next| {
        leading.keeps_up(*next, now, end, TRANSFER_LAG_MAX)
            && !replica.knows_damaged(now, *next)
            && !replicas.has_full_disk(now, next.node)
            && decline_of(replicas, next.node) < replicas.availability.decline()
    })
}
