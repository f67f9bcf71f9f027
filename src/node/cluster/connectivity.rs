//! Keeps the controller on a node that reaches as many members as any. One that it cannot reach gets no metadata and no producer ids, and
//! after a restart no lease. The metadata's replicas hold no election over that, because a majority has a leader.

use ringmain_metadata::catalog::Catalog;
use ringmain_peer::{Kind, Links, PeerFrame, encode};
use ringmain_shard::store::Store;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::native::frame;

use super::Cluster;
use super::lease::first_shard;

impl Cluster {
    /// Handles another node's list of the members that it cannot reach.
    pub(super) fn handle_unreachable(&mut self, from: NodeId, frame: &PeerFrame<'_>) {
        if let Ok(unreachable) = frame::decode(frame.body) {
            self.watch.connectivity.handle_report(self.now, from, unreachable);
        }
    }

    /// On shard 0, once a second: sends this node's list, and hands the metadata to a better connected voter if it is led here.
    pub(super) fn check_connectivity(&mut self, catalog: &Catalog, links: &mut Links, store: &mut Store) {
        let others = catalog.members().iter().map(|member| member.node).filter(|&node| node != self.me.node);
        let (reachable, unreachable): (Vec<NodeId>, Vec<NodeId>) =
            others.partition(|&node| links.is_first_shard_up(node) && self.replicas.is_heard(node));
        for node in reachable {
            if links.version(node) >= Kind::Unreachable.since() {
                // A lost report expires like any other.
                let _ = links.send(first_shard(node), encode(Kind::Unreachable, &unreachable, []));
            }
        }
        self.watch.connectivity.handle_report(self.now, self.me.node, unreachable);
        for node in self.watch.connectivity.better_connected(self.me.node) {
            self.replicas.try_transfer(self.now, PartitionId::METADATA, Some(node), store);
        }
    }
}
