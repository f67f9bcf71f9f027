//! Determines whether any one node may be stopped now, which is what `/readyz?in_sync=true` reports.
//!
//! A shard knows only the partitions that it has replicas of. So once a second, each reports to the first shard of every other node whether
//! all of them are in sync. A node counts as in sync only while all its shards have recently reported that.

use core::time::Duration;

use ringmain_metadata::health::{DISK_SPACE_PREFIX, ROLLOUT_PREFIX};
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::partition::Partition;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::native::messages::Counter;
use ringmain_wire::peer::SyncReport;

use crate::host::ShardHost;

/// How long a report is valid: long enough for one late report, but not two.
const VALID_FOR: Duration = Duration::from_millis(2_500);

/// On shard 0: the shards of other nodes whose last report was positive, and when it arrived.
#[derive(Debug, Default)]
pub(super) struct SyncReports(SortedMap<Peer, Mono>);

impl SyncReports {
    /// Handles a report from a shard of another node.
    pub(super) fn handle_report(&mut self, now: Mono, from: Peer, frame: &PeerFrame<'_>) {
        self.0.retain(|peer, at| *peer != from && now.since(*at) < VALID_FOR);
        if let Ok(SyncReport { is_in_sync: true }) = frame::decode(frame.body) {
            self.0.insert(from, now);
        }
    }

    /// Discards all reports because a node has reconnected, perhaps with an empty disk. They were about its previous process.
    pub(super) fn handle_connected(&mut self) {
        self.0.clear();
    }

    fn is_in_sync(&self, now: Mono, node: NodeId, shards: u16) -> bool {
        let reported = |shard| self.0.get(&Peer { node, shard: ShardId(shard) });
        (0..shards).all(|shard| reported(shard).is_some_and(|at| now.since(*at) < VALID_FOR))
    }
}

/// Sends this shard's report to the other nodes. See [`is_in_sync`] for `unhealthy`.
pub(super) fn send_report(host: &mut ShardHost, unhealthy: u64) {
    let report = SyncReport { is_in_sync: is_in_sync(host, unhealthy) };
    let Some(links) = &mut host.state.links else { return };
    for peer in links.connected() {
        if peer.shard == ShardId(0) {
            // A lost report counts as a negative one.
            let _ = links.send(peer, encode(Kind::SyncReport, &report, []));
        }
    }
}

/// Returns a counter for each node that a rollout must wait for: this one if this shard is not in sync, and on shard 0 the others. Shard 0
/// also has one for each other node that has disk space.
pub(crate) fn counters(host: &ShardHost) -> Vec<Counter> {
    let counter = |node| Counter { name: format!("{ROLLOUT_PREFIX}{node}"), value: 1 };
    let Some((cluster, links)) = host.state.cluster.as_ref().zip(host.state.links.as_ref()) else {
        // A node that runs alone while a cluster expects it is missing from that cluster.
        return host
            .state
            .growth
            .reported_claimant
            .is_some()
            .then(|| counter(host.state.identity.node))
            .into_iter()
            .collect();
    };
    let others = links.status().filter(|status| {
        let has_reported = cluster.watch.reports.is_in_sync(cluster.now, status.node, status.shards);
        host.state.identity.shard == ShardId(0)
            && host.state.catalog.is_member(status.node)
            && !(host.state.is_reachable(status) && has_reported)
    });
    let unhealthy = host.state.leaderless() + host.state.under_replicated();
    let nodes = others
        .map(|status| status.node)
        .chain((!is_in_sync(host, unhealthy)).then_some(host.state.identity.node));
    let full = cluster.replicas.full_disks();
    // Only shard 0 hears from all shards of the other nodes.
    let with_space = links.status().filter(|status| {
        host.state.identity.shard == ShardId(0)
            && host.state.catalog.is_member(status.node)
            && host.state.is_reachable(status)
            && !full.contains(&status.node)
    });
    let with_space =
        with_space.map(|status| Counter { name: format!("{DISK_SPACE_PREFIX}{}", status.node), value: 1 });
    nodes.map(counter).chain(with_space).collect()
}

/// Whether this shard can accept records, its replicas have caught up and vote, and so do those of the partitions that it leads.
/// `unhealthy` is the number of its partitions that are leaderless or under-replicated.
fn is_in_sync(host: &ShardHost, unhealthy: u64) -> bool {
    let mut active = host.state.cluster.iter().flat_map(|cluster| cluster.replicas.active_partitions());
    host.life.is_serving()
        && !host.state.is_given_up()
        && !host.state.may_lack_topics()
        && !host.state.store.lacks_disk_space()
        && !active.any(|id| host.state.store.partition(id).is_some_and(Partition::is_damaged))
        && unhealthy == 0
        && host.state.catching_up() == 0
}
