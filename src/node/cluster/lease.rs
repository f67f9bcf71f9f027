//! The metadata lease: how long this node may serve clients from its local metadata.
//!
//! A *revocation* is a metadata change after which old metadata gives wrong results: a deleted topic, or a change of users, ACLs or the
//! authentication mode. The controller [grants](super::grants) a lease only to a node that has applied all revocations, and acknowledges a
//! revocation only when every node has applied it or can no longer hold a lease. So a node with a lease knows every acknowledged
//! revocation. A node has applied one once all its shards have: a busy shard may read a client's request before its messages.
//!
//! A lease outlasts a controller election, so clients do not notice one. A node that reaches other nodes but not the controller gets the
//! remainder of their leases. Shard 0 renews the lease and publishes it to the other shards, after the changes that it covers.

use core::time::Duration;

use ringmain_access::login::Demand;
use ringmain_peer::{Kind, LinkEvent, Loss, Peer, PeerFrame, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::replica::HEARTBEAT_EVERY;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{LeaseGrant, LeaseRequest};

use super::Cluster;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::metadata::messages::MetadataMessage;

/// How long a lease lasts, from the moment at which it was requested.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(2);
/// Time between two requests. The rest of the lease covers the detection of a lost controller and the election of the next.
const RENEW_INTERVAL: Duration = Duration::from_millis(400);
/// How long a majority has to be down before a node without a lease serves what it has: nodes that start together get this much time.
const ALONE_AFTER: Duration = Duration::from_secs(10);

/// What shard 0 publishes to the other shards of its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseStatus {
    /// When the lease ends. `None` until this process has had one.
    until: Option<Mono>,
    /// There is no lease, and the nodes that could decide anything without this one are known to be down.
    is_alone: bool,
    /// The authentication mode that this node enforces.
    demand: Demand,
    /// Another node has fewer [broken links](super::connectivity).
    pub(super) is_worse_connected: bool,
}

/// The lease of this node, as one shard sees it.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    now: Mono,
    pub(super) status: LeaseStatus,
    /// The node runs alone until its cluster is founded, and has all metadata up to that moment.
    pub(crate) starts_valid: bool,
    /// Used on shard 0 only.
    renewal: Renewal,
}

#[derive(Debug, Default)]
struct Renewal {
    due: Mono,
    /// The controller, the last revocation and whether the node had caught up, as of the last request. Any change triggers a new request
    /// immediately.
    basis: (Option<NodeId>, Offset, bool),
    /// The end offset of the revocation that the last barrier followed.
    barrier: Offset,
    /// The controller has not granted the last request.
    is_pending: bool,
    /// See [`LeaseRequest::confirmed`].
    confirmed: Option<Offset>,
    /// The node whose grant has last extended the lease, unless that is the controller.
    relay: Option<NodeId>,
    /// Nodes whose hosts refuse connections: no broker runs there.
    stopped: SortedSet<NodeId>,
    majority_down_since: Option<Mono>,
    published: LeaseStatus,
}

impl Lease {
    /// Sets the current time.
    pub(crate) fn handle_time(&mut self, now: Mono) {
        self.now = now;
    }

    /// Handles a change in the state of the link to another node.
    pub(super) fn handle_link_event(&mut self, event: &LinkEvent) {
        let (LinkEvent::Up { peer, .. } | LinkEvent::Lost { peer, .. }) = event;
        if peer.shard != ShardId(0) {
            return;
        }
        if matches!(event, LinkEvent::Lost { loss: Loss::Refused, .. }) {
            self.renewal.stopped.insert(peer.node);
        } else {
            self.renewal.stopped.remove(&peer.node);
        }
    }

    /// Extends the lease to at least `until`.
    pub(super) fn extend(&mut self, until: Mono) {
        self.status.until = self.status.until.max(Some(until));
    }

    pub(super) fn accept_grant(
        &mut self,
        from: NodeId,
        LeaseGrant { request, valid_ms, is_from_controller }: LeaseGrant,
    ) {
        let until = Some(Mono(request.sent_ns) + Duration::from_millis(valid_ms.into()));
        if until > self.status.until {
            (self.status.until, self.renewal.relay) = (until, (!is_from_controller).then_some(from));
        }
        if is_from_controller {
            self.renewal.is_pending = false;
            self.renewal.confirmed = self.renewal.confirmed.max(Some(request.applied));
        }
    }

    /// Returns the remaining time of the lease, if it is valid.
    pub(super) fn remaining(&self) -> Option<Duration> {
        self.status.until.filter(|&until| self.now < until).map(|until| until.since(self.now))
    }

    /// On shard 0: returns the node that has relayed the valid lease. Its own lasts longer, so relays form a path to the controller.
    pub(super) fn relay(&self) -> Option<NodeId> {
        self.remaining().and(self.renewal.relay)
    }

    /// Whether this process has ever had a lease.
    pub(super) const fn was_held(&self) -> bool {
        self.status.until.is_some()
    }

    /// Whether the node has no lease, and no majority is left that could grant one or revoke anything.
    pub(super) const fn is_alone(&self) -> bool {
        self.status.is_alone
    }
}

impl ShardHost {
    /// Keeps the lease alive. Runs in every iteration, after the committed metadata has been applied.
    pub(super) fn poll_lease(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.lease.handle_time(now);
        if self.state.identity.shard != ShardId(0) {
            return;
        }
        let controller = cluster.leaders.of(PartitionId::METADATA);
        let basis = (controller, cluster.grants.revoked, cluster.leaders.are_current());
        let renewal = &mut cluster.lease.renewal;
        // One barrier at a time, so that a series of revocations cannot keep the node from reporting progress.
        if renewal.barrier != cluster.grants.revoked && cluster.grants.pending_barriers == 0 {
            renewal.barrier = cluster.grants.revoked;
            for shard in 1..self.state.identity.shards {
                self.peers.metadata_outbox.push(ShardId(shard), MetadataMessage::Barrier);
                cluster.grants.pending_barriers += 1;
            }
        }
        if now >= renewal.due || basis != renewal.basis {
            let pause = if cluster.lease.remaining().is_some() { RENEW_INTERVAL } else { HEARTBEAT_EVERY };
            (cluster.lease.renewal.due, cluster.lease.renewal.basis) = (now + pause, basis);
            self.poll_auth(effects);
            self.state.renew_lease(now, controller);
            self.update_is_alone(now, controller);
        }
        self.poll_grants(now, effects);
        self.publish_lease();
    }

    fn update_is_alone(&mut self, now: Mono, controller: Option<NodeId>) {
        // An operator who bypasses authentication has taken charge of this node, and may need to get records out of it.
        let is_down = controller.is_none()
            && (self.access.login_manager.logins.is_bypassed || self.state.is_majority_down());
        let Some(Lease { status, renewal, .. }) =
            self.state.cluster.as_mut().map(|cluster| &mut cluster.lease)
        else {
            return;
        };
        renewal.majority_down_since = is_down.then(|| renewal.majority_down_since.unwrap_or(now));
        status.is_alone = renewal.majority_down_since.is_some_and(|since| now >= since + ALONE_AFTER);
    }

    fn publish_lease(&mut self) {
        let Some(cluster) = self.state.cluster.as_mut().filter(|_| self.life.is_serving()) else { return };
        let status = LeaseStatus { demand: self.access.login_manager.logins.demand, ..cluster.lease.status };
        if core::mem::replace(&mut cluster.lease.renewal.published, status) != status {
            for shard in 1..self.state.identity.shards {
                self.peers.metadata_outbox.push(ShardId(shard), MetadataMessage::Lease(status));
            }
        }
    }

    /// Applies the lease status that shard 0 has published.
    pub(crate) fn handle_lease_status(&mut self, status: LeaseStatus, effects: &mut Effects<Mail>) {
        self.enforce_auth_mode(status.demand, effects);
        if let Some(Lease { status: own, .. }) = self.state.cluster.as_mut().map(|cluster| &mut cluster.lease)
        {
            *own = LeaseStatus { until: own.until.max(status.until), ..status };
        }
    }
}

impl ShardState {
    /// Whether this shard knows every revocation that was acknowledged. A node without a cluster always does.
    pub(crate) fn has_lease(&self) -> bool {
        let Some(cluster) = &self.cluster else { return true };
        !cluster.is_given_up && cluster.lease.remaining().is_some()
    }

    fn renew_lease(&mut self, now: Mono, controller: Option<NodeId>) {
        let is_self_sufficient = controller.is_none() && self.has_all_metadata();
        let Some(cluster) = self.cluster.as_mut().filter(|cluster| !cluster.is_given_up) else { return };
        if is_self_sufficient {
            return cluster.lease.extend(now + LEASE_DURATION);
        }
        // Offsets are comparable only once this log is known to be a prefix of the controller's.
        if !cluster.lease.was_held() && !cluster.leaders.have_caught_up() {
            return;
        }
        // The controller waits for its own shards before it acknowledges anything.
        let is_controller = controller == Some(self.identity.node);
        let applied = if is_controller { Some(cluster.applied) } else { applied_by_all_shards(cluster) };
        let Some(applied) = applied else { return };
        let renewal = &mut cluster.lease.renewal;
        let (start, confirmed) = (self.identity.seed, renewal.confirmed);
        let request = LeaseRequest { start, sent_ns: now.0, applied, confirmed };
        let sends_to_all = core::mem::replace(&mut renewal.is_pending, true) && confirmed.is_some();
        if is_controller {
            return cluster.grants.handle_request(self.identity.node, request);
        }
        let Some(links) = &mut self.links else { return };
        for peer in links.connected() {
            if peer.shard == ShardId(0) && (sends_to_all || controller == Some(peer.node)) {
                // If this request is lost, another follows soon.
                let _ = links.send(peer, encode(Kind::LeaseRequest, &request, []));
            }
        }
    }

    /// Whether nothing can have been decided that this node has not applied: it has run alone so far, or no majority exists without it.
    fn has_all_metadata(&self) -> bool {
        let Some((cluster, log)) = self.cluster.as_ref().zip(self.store.partition(PartitionId::METADATA))
        else {
            return false;
        };
        if !log.is_replicated() {
            return self.is_outside_cluster() && log.end() > Offset::ZERO;
        }
        let is_needed =
            log.voters().is_some_and(|voters| voters.0.len() <= 2 && voters.0.contains(&cluster.me));
        is_needed && cluster.lease.was_held() && log.end() == cluster.applied
    }

    /// Whether the other voters that may be running with their data are too few for a majority. A silent node may be running: the network
    /// may be at fault.
    fn is_majority_down(&self) -> bool {
        let Some(cluster) = &self.cluster else { return false };
        let logged = self.store.partition(PartitionId::METADATA).and_then(|log| log.voters());
        let voters = logged.map_or_else(|| self.catalog.voters().collect(), |voters| voters.0.clone());
        let (stopped, replaced) = (&cluster.lease.renewal.stopped, self.replaced_members());
        let may_run = |node: &NodeId| {
            *node != self.identity.node && !stopped.contains(node) && !replaced.contains(node)
        };
        !voters.is_empty()
            && voters.iter().map(|voter| voter.node).filter(may_run).count() * 2 <= voters.len()
    }

    /// On shard 0: handles that another shard has applied a revocation.
    pub(crate) fn handle_barrier_ack(&mut self, now: Mono) {
        let Some(cluster) = &mut self.cluster else { return };
        cluster.grants.pending_barriers -= 1;
        if cluster.grants.pending_barriers == 0 {
            let controller = cluster.leaders.of(PartitionId::METADATA);
            self.renew_lease(now, controller);
        }
    }

    /// Handles another node's grant of a lease request.
    pub(super) fn handle_lease_grant(&mut self, from: NodeId, frame: &PeerFrame<'_>) {
        if let (Some(cluster), Ok(grant)) = (&mut self.cluster, frame::decode::<LeaseGrant>(frame.body))
            && grant.request.start == self.identity.seed
        {
            cluster.lease.accept_grant(from, grant);
        }
    }
}

/// Returns an offset below which every shard has applied all revocations, or `None` while a barrier is in flight.
fn applied_by_all_shards(Cluster { grants, lease, applied, .. }: &Cluster) -> Option<Offset> {
    let barrier = lease.renewal.barrier;
    (grants.pending_barriers == 0).then_some(if barrier < grants.revoked { barrier } else { *applied })
}

/// Returns the first shard of a node, which handles leases.
pub(super) const fn first_shard(node: NodeId) -> Peer {
    Peer { node, shard: ShardId(0) }
}

#[cfg(test)]
mod tests;
