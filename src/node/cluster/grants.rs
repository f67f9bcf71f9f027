//! Grants [metadata leases](super::lease), and delays the acknowledgement of a revocation while a node may hold a lease without having
//! applied it.
//!
//! Runs on shard 0. The controller grants a request once a majority has confirmed that it still leads. Any other node passes on the
//! remainder of its own lease, but only to a node whose progress a controller has confirmed, so the controller always knows which nodes may
//! hold one.

use core::time::Duration;

use ringmain_metadata::catalog::Record;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::runtime_settings::Update;
use ringmain_metadata::storage::StorageChange;
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, Offset, PartitionId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{LeaseGrant, LeaseRequest};

use super::leader_confirmation::{AwaitingConfirmation, Released};
use super::lease::{LEASE_DURATION, first_shard};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// After this time every lease has expired, even on a clock that runs 10% slower.
const EXPIRED_AFTER: Duration = LEASE_DURATION.saturating_add(Duration::from_millis(300));

/// Lease requests, and what the controller knows about lease holders.
#[derive(Debug, Default)]
pub(super) struct LeaseGrants {
    /// Every revocation that this node has applied lies below this offset of the metadata log.
    pub(super) revoked: Offset,
    /// The number of other shards that have yet to acknowledge the barrier after a revocation.
    pub(super) pending_barriers: usize,
    /// The newest request of each node in this iteration.
    requests: SortedMap<NodeId, LeaseRequest>,
    /// The end offset of the last revocation by another controller, and when all earlier leases have expired.
    inherited: (Offset, Mono),
    /// Requests that wait until a majority confirms the controller.
    unconfirmed: AwaitingConfirmation<(NodeId, LeaseRequest)>,
    term: Term,
    /// The end offset of the unacknowledged revocation, and when all earlier leases have expired.
    unacknowledged: Option<(Offset, Mono)>,
}

/// What the controller has learned since its election. It is void once another node may have granted leases.
#[derive(Debug, Default)]
struct Term {
    /// How far each node has applied the metadata log, according to its requests.
    applied: SortedMap<NodeId, Offset>,
    /// The end offset of the last revocation of this term. Every lease that covers it was granted in this term, so `applied` has its holder.
    revoked: Offset,
    /// A node that has applied less than this holds no lease: the controller has already waited out its expiry once.
    expired: Offset,
}

impl LeaseGrants {
    pub(super) fn handle_request(&mut self, from: NodeId, request: LeaseRequest) {
        self.requests.insert(from, request);
    }

    /// Records that this node applied a revocation, ending at `end`, that another controller or an earlier process logged.
    pub(super) fn inherit(&mut self, end: Offset, now: Mono) {
        (self.revoked, self.inherited) = (end, (end, now + EXPIRED_AFTER));
    }

    /// Records that this node's controller committed a revocation that ends at `end`.
    fn revoke(&mut self, end: Offset, now: Mono) {
        (self.revoked, self.term.revoked) = (self.revoked.max(end), end);
        self.unacknowledged = Some((end, now + EXPIRED_AFTER));
    }

    /// Ends the wait for the unacknowledged revocation.
    fn acknowledge(&mut self, now: Mono) {
        if self.unacknowledged.take().is_some_and(|(_, expired_at)| now >= expired_at) {
            self.term.expired = self.term.revoked;
        }
    }

    /// Returns until when a new controller must not decide. It would immediately acknowledge the retry of an inherited revocation, which
    /// changes nothing, while one of `holders`, or one of its own shards, may still hold a lease from before it.
    fn pause(&self, now: Mono, mut holders: impl Iterator<Item = NodeId>) -> Option<Mono> {
        let (end, expired_at) = self.inherited;
        let must_wait = now < expired_at
            && (self.pending_barriers > 0 || holders.any(|node| self.may_hold_stale_lease(node, end)));
        must_wait.then_some(expired_at)
    }

    /// Whether a node may hold a lease although it has not applied the metadata log up to `end`.
    fn may_hold_stale_lease(&self, node: NodeId, end: Offset) -> bool {
        (self.term.expired..end).contains(&self.term.applied.get(&node).copied().unwrap_or_default())
    }
}

/// Whether a node that lacks this change would serve a deleted topic, a resuming partition or a client that has lost a right, or start a
/// share group at the wrong offset.
pub(super) fn is_revocation(change: &Record) -> bool {
    matches!(
        change,
        Record::DeleteTopic { .. }
            | Record::SetUser { .. }
            | Record::DeleteUser(_)
            | Record::AlterAcls(_)
            | Record::Auth(_)
            | Record::ClientCertificates(_)
            | Record::Storage(StorageChange::Trash { .. })
            | Record::Restore(RestoreChange::BeginResume { .. } | RestoreChange::ReplaceDisk { .. } | RestoreChange::SetAdopted(_))
    ) || change.alters_groups()
        || change.may_add_originals()
        || change.may_change_mirrored_rights()
        // A leader with the earlier settings would ignore conditions.
        || matches!(change, Record::AlterTopic { configs, .. } if ringmain_metadata::config::keyed::are_in(configs))
        || matches!(change, Record::Settings(updates) if updates.iter().any(Update::changes_rights))
}

/// Returns the other members that may hold a lease.
fn lease_holders(host: &ShardHost) -> impl Iterator<Item = NodeId> {
    let members = host.state.catalog.members().iter().map(|member| member.node);
    members.filter(move |&node| node != host.state.identity.node)
}

impl ShardHost {
    /// Responds to lease requests, and acknowledges a revocation when that is safe. All committed metadata must have been applied.
    pub(super) fn poll_grants(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let Some(cluster) = &mut self.state.cluster else { return };
        let leads = cluster.replicas.leads(PartitionId::METADATA);
        if !leads {
            cluster.grants.term = Term::default();
        }
        let requests = core::mem::take(&mut cluster.grants.requests);
        if leads {
            self.state.grant_as_controller(now, requests);
        } else {
            self.state.relay_lease(requests);
        }
        let grants = self.state.cluster.as_ref().map(|cluster| &cluster.grants);
        let pause = grants.and_then(|grants| grants.pause(now, lease_holders(self)));
        if let Some(controller) = &mut self.state.controller {
            controller.set_paused(pause);
            // A former controller hears of no leases, so its pause lasts as long as its successor keeps revoking.
            if pause.is_some() && !leads {
                let message = "the controller has changed, and nothing was done; try again";
                for (origin, refusal) in controller.refuse_queued(Reason::NotLeader, message) {
                    self.send_decision(origin, refusal, effects);
                }
            }
        }
        self.acknowledge_revocation(now, effects);
    }

    fn acknowledge_revocation(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let Some(grants) = self.state.cluster.as_ref().map(|cluster| &cluster.grants) else { return };
        let Some((end, expired_at)) = grants.unacknowledged else { return };
        if now < expired_at && lease_holders(self).any(|node| grants.may_hold_stale_lease(node, end)) {
            return;
        }
        self.state.cluster.iter_mut().for_each(|cluster| cluster.grants.acknowledge(now));
        self.finish_change(effects);
    }
}

impl ShardState {
    /// Handles another node's lease request.
    pub(super) fn handle_lease_request(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        if let (Some(cluster), Ok(request)) = (&mut self.cluster, frame::decode(frame.body)) {
            cluster.grants.handle_request(from.node, request);
        }
    }

    /// Records that this node's controller has committed and applied a change that ends at `end`.
    pub(crate) fn note_applied(&mut self, change: &Record, end: Offset) {
        let Some(cluster) = &mut self.cluster else { return };
        cluster.applied = cluster.applied.max(end);
        if is_revocation(change) {
            cluster.grants.revoke(end, cluster.now);
        }
    }

    /// Whether the controller's current change must not be acknowledged yet.
    pub(crate) fn awaits_leases(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.grants.unacknowledged.is_some())
    }

    fn grant_as_controller(&mut self, now: Mono, requests: SortedMap<NodeId, LeaseRequest>) {
        let Some(cluster) = &mut self.cluster else { return };
        let mut unconfirmed = core::mem::take(&mut cluster.grants.unconfirmed);
        let mut released = unconfirmed.release(now, Some(cluster), &self.store, false);
        for (node, request) in requests {
            let applied = cluster.grants.term.applied.entry(node).or_default();
            *applied = request.applied.max(*applied);
            // A revocation during the leadership confirmation waits for this node, so it need not void the request.
            if request.applied < cluster.grants.revoked {
                continue;
            }
            let held = (node, request);
            released.extend(unconfirmed.hold(now, Some(cluster), &self.store, PartitionId::METADATA, held));
        }
        cluster.grants.unconfirmed = unconfirmed;
        let (inherited, _) = cluster.grants.inherited;
        for Released { response: (node, request), holds } in released {
            if holds && request.applied >= inherited {
                self.grant(node, request, LEASE_DURATION, true);
            }
        }
    }

    fn relay_lease(&mut self, requests: SortedMap<NodeId, LeaseRequest>) {
        let Some(cluster) = self.cluster.as_ref().filter(|cluster| !cluster.is_given_up) else { return };
        let (Some(remaining), revoked) = (cluster.lease.remaining(), cluster.grants.revoked) else { return };
        for (node, request) in requests {
            if request.confirmed >= Some(revoked) {
                self.grant(node, request, remaining, false);
            }
        }
    }

    fn grant(&mut self, node: NodeId, request: LeaseRequest, valid: Duration, is_from_controller: bool) {
        let valid_ms = u32::try_from(valid.min(LEASE_DURATION).as_millis()).expect("a lease lasts seconds");
        let grant = LeaseGrant { request, valid_ms, is_from_controller };
        if node == self.identity.node {
            self.cluster.iter_mut().for_each(|cluster| cluster.lease.accept_grant(node, grant));
        } else if let Some(links) = &mut self.links {
            // The node sends another request soon.
            let _ = links.send(first_shard(node), encode(Kind::LeaseGrant, &grant, []));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::follower;

    #[test]
    fn a_new_controller_waits_for_the_leases_from_before_an_inherited_revocation() {
        let (mut grants, applied_at) = (LeaseGrants::default(), Mono(7));
        let pause = |grants: &LeaseGrants, now| grants.pause(now, [NodeId(2)].into_iter());
        assert_eq!(pause(&grants, applied_at), None);
        grants.inherit(Offset(5), applied_at);
        assert_eq!(pause(&grants, applied_at + LEASE_DURATION), Some(applied_at + EXPIRED_AFTER));
        assert_eq!(pause(&grants, applied_at + EXPIRED_AFTER), None);
        grants.term.applied.insert(NodeId(2), Offset(5));
        assert_eq!(pause(&grants, applied_at), None, "node 2 has applied it");
        grants.pending_barriers = 1;
        assert_eq!(pause(&grants, applied_at), Some(applied_at + EXPIRED_AFTER), "a local shard has not");
    }

    #[test]
    fn a_wait_that_spans_an_election_exempts_no_node_from_the_next() {
        let (mut node, _) = follower();
        let now = node.now.mono;
        node.shard_mut(0).state.cluster.as_mut().unwrap().grants.revoke(Offset(5), now);
        // This node is deposed, so it does not hear that node 2 applies the revocation and renews its lease.
        node.pass(LEASE_DURATION);
        // The wait ends once it is elected again.
        let grants = &mut node.shard_mut(0).state.cluster.as_mut().unwrap().grants;
        assert!(grants.unacknowledged.is_some());
        grants.acknowledge(now + EXPIRED_AFTER);
        assert!(grants.may_hold_stale_lease(NodeId(2), Offset(6)));
    }

    #[test]
    fn a_node_that_has_missed_a_revocation_is_waited_for_once() {
        let mut grants = LeaseGrants::default();
        grants.term.applied.extend([(NodeId(2), Offset(5)), (NodeId(3), Offset(4))]);
        let lacking = |grants: &LeaseGrants, end| {
            [2, 3, 4].map(|node| grants.may_hold_stale_lease(NodeId(node), Offset(end)))
        };
        assert_eq!(
            lacking(&grants, 5),
            [false, true, true],
            "node 4 may have a lease of an earlier controller"
        );
        grants.revoke(Offset(5), Mono(7));
        grants.acknowledge(Mono(7) + EXPIRED_AFTER);
        assert_eq!(lacking(&grants, 6), [true, false, false]);
        grants.term.applied.insert(NodeId(3), Offset(5));
        assert_eq!(lacking(&grants, 6), [true, true, false], "node 3 is back");
    }
}
