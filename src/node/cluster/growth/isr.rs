//! Lets every shard of every node know the in-sync replicas (ISR) of all partitions, for Kafka clients.
//!
//! Each shard reports the lagging followers of the partitions that it leads, and its own lagging replicas. A follower is in sync only if
//! neither its leader's shard nor its own reports it. The leader knows best, but its report may be about the follower's previous process, or
//! from before its election. Reports go to the first shard of each node, which passes on those that have changed.

use core::time::Duration;

use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{LaggingReplicas, VERSION};

use super::GrowthMail;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// The number of a node's partitions that a report names. With more, all its replicas count as lagging.
const NAMED_MAX: usize = 4_096;
/// For how long after an election or a change of a link the report is renewed at every check, instead of once a second.
const UNSETTLED_FOR: Duration = Duration::from_secs(1);
/// With more active replicas, that would delay the elections.
const ACTIVE_MAX: usize = 2_048;

/// What one shard knows of the lagging replicas in the whole cluster.
#[derive(Debug, Default)]
pub(crate) struct Isr {
    /// The last report of each shard, including those of this node.
    reports: SortedMap<Peer, LaggingReplicas>,
    unsettled_until: Mono,
    /// A node has connected, and lacks this shard's report.
    is_awaited: bool,
    /// This shard has had the current metadata since its start, and so knows its replicas.
    knows_replicas: bool,
}

impl Isr {
    /// Handles an event after which replicas may enter or leave the ISR.
    pub(crate) fn handle_change(&mut self, now: Mono) {
        self.unsettled_until = now + UNSETTLED_FOR;
    }

    /// Handles a new connection to another node.
    pub(crate) fn handle_connected(&mut self, now: Mono) {
        self.is_awaited = true;
        self.handle_change(now);
    }

    /// Records a shard's report, or that it is no longer valid.
    pub(super) fn note(&mut self, from: Peer, report: Option<LaggingReplicas>) {
        match report {
            Some(report) => self.reports.insert(from, report),
            None => self.reports.remove(&from),
        };
    }
}

impl ShardHost {
    /// Renews this shard's report if it may have changed. With `is_due`, sends it even if it has not, in case one was lost.
    pub(super) fn report_lagging_replicas(&mut self, now: Mono, is_due: bool) {
        let ShardState { cluster: Some(cluster), growth, identity, .. } = &mut self.state else { return };
        let is_unsettled = now < growth.isr.unsettled_until
            && cluster.replicas.active_partitions().nth(ACTIVE_MAX).is_none();
        if !is_due && !is_unsettled {
            return;
        }
        let is_current = cluster.leaders.are_current();
        if is_current && !core::mem::replace(&mut growth.isr.knows_replicas, true) {
            growth.isr.handle_change(now);
        }
        let is_awaited = core::mem::take(&mut growth.isr.is_awaited);
        let here = Peer { node: identity.node, shard: identity.shard };
        let report = self.state.lagging_replicas(here);
        let has_changed = self.share_lag_report(here, Some(&report));
        let Some(links) = self.state.links.as_mut().filter(|_| has_changed || is_due || is_awaited) else {
            return;
        };
        for peer in links.connected() {
            if peer.shard == ShardId(0) && links.version(peer.node) >= VERSION {
                // It is repeated within a second.
                let _ = links.send(peer, encode(Kind::LaggingReplicas, &report, []));
            }
        }
    }

    /// On shard 0: handles the report of a shard of another node.
    pub(crate) fn handle_lag_report(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let report = frame::decode::<LaggingReplicas>(frame.body).ok();
        self.share_lag_report(from, report.as_ref());
    }

    /// Handles the loss of a connection. The node may return with fewer records, so its reports no longer count.
    pub(crate) fn forget_lag_reports(&mut self, now: Mono, node: NodeId) {
        self.state.growth.isr.handle_change(now);
        if self.state.identity.shard == ShardId(0) {
            let reporters = self.state.growth.isr.reports.keys().filter(|peer| peer.node == node);
            for peer in reporters.copied().collect::<Vec<Peer>>() {
                self.share_lag_report(peer, None);
            }
        }
    }

    /// Records a report on all shards of this node. Returns whether it has changed.
    fn share_lag_report(&mut self, from: Peer, report: Option<&LaggingReplicas>) -> bool {
        let has_changed = self.state.growth.isr.reports.get(&from) != report;
        if has_changed {
            self.broadcast_growth_mail(|| GrowthMail::Lagging(from, report.cloned()));
            self.state.growth.isr.note(from, report.cloned());
        }
        has_changed
    }
}

impl ShardState {
    /// Returns whether the replica on `node`, which follows `leader`, lacks only records that are in flight.
    pub fn is_in_sync(&self, id: PartitionId, leader: Option<NodeId>, node: NodeId) -> bool {
        let here = self.identity.node;
        let is_confirmed_by = |reporter: NodeId| {
            let peer = if reporter == here {
                Some(Peer { node: here, shard: self.owner(id) })
            } else {
                self.counterpart(reporter, id)
            };
            match peer.and_then(|peer| self.growth.isr.reports.get(&peer)) {
                Some(report) => !report.contains(id, node),
                // The previous release sends no reports.
                None => {
                    reporter != here && self.links.as_ref().is_some_and(|it| it.version(reporter) < VERSION)
                }
            }
        };
        // The connections to a node that hangs stay open.
        let is_heard = node == here || self.cluster.as_ref().is_some_and(|it| it.replicas.is_heard(node));
        is_heard && is_confirmed_by(node) && leader.is_none_or(is_confirmed_by)
    }

    /// Builds the report of this shard, which is `here`.
    fn lagging_replicas(&self, here: Peer) -> LaggingReplicas {
        let Some(cluster) = &self.cluster else { return LaggingReplicas::default() };
        let (replicas, isr) = (&cluster.replicas, &self.growth.isr);
        // A follower that has yet to respond to the first leader of a new topic lacks nothing.
        let may_lack = |&(id, node): &(PartitionId, NodeId)| {
            !replicas.is_heard(node) || self.store.partition(id).is_some_and(|it| it.end().get() > 0)
        };
        // Without a leader, a replica neither catches up nor falls behind.
        let has_lagged = |id| isr.reports.get(&here).is_none_or(|before| before.contains(id, here.node));
        let own = replicas.incomplete_replicas(&self.store, has_lagged).map(|id| (id, here.node));
        let mut nodes: SortedMap<NodeId, Vec<PartitionId>> = SortedMap::new();
        for (id, node) in replicas.lagging(&self.store).filter(may_lack).chain(own) {
            nodes.entry(node).or_default().push(id);
        }
        let is_unknown = !isr.knows_replicas || cluster.is_given_up;
        if is_unknown {
            nodes.entry(here.node).or_default();
        }
        let entry = |(node, mut partitions): (NodeId, Vec<PartitionId>)| {
            partitions.sort_unstable();
            let is_all = partitions.len() > NAMED_MAX || is_unknown && node == here.node;
            (node, (!is_all).then_some(partitions))
        };
        LaggingReplicas { nodes: nodes.into_iter().map(entry).collect() }
    }
}
