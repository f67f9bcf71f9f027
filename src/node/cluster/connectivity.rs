//! Moves leaders away from a broken link between two running nodes. Replicas hold no election over it, because a majority has a leader.
//! But a node that cannot reach a leader falls behind and cannot forward requests, and without the controller it gets no metadata.

use ringmain_metadata::catalog::Catalog;
use ringmain_peer::{Kind, Links, PeerFrame, encode};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::NodeId;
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

    /// On shard 0, once a second: sends this node's list, and decides whether the node should leave leadership to others.
    pub(super) fn check_connectivity(&mut self, now: Mono, catalog: &Catalog, links: &mut Links) {
        let others = catalog.members().iter().map(|member| member.node).filter(|&node| node != self.me.node);
        let is_reachable = |node| links.is_fully_connected(node) && self.replicas.is_heard(node);
        let unreachable: Vec<NodeId> = others.clone().filter(|&node| !is_reachable(node)).collect();
        for node in others {
            // A lost report expires like any other.
            let _ = links.send(first_shard(node), encode(Kind::Unreachable, &unreachable, []));
        }
        self.watch.connectivity.handle_report(now, self.me.node, unreachable);
        self.lease.status.is_worse_connected = self.watch.connectivity.is_worse_connected(now, self.me.node);
    }
}
