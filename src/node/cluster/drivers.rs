//! Exchanges each node's IO driver between nodes, so that it can be reported to operators.

use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::cluster::{DriversResponse, NodeDriver};
use ringmain_wire::native::frame;
use ringmain_wire::peer::RunsOn;

use crate::host::ShardHost;
use crate::host::components::ShardState;

/// This node's driver, and the drivers that other nodes have reported.
#[derive(Debug, Default)]
pub(crate) struct Drivers {
    here: RunsOn,
    others: SortedMap<NodeId, RunsOn>,
}

impl Drivers {
    /// Whether this node runs without io_uring.
    pub(crate) fn is_without_uring(&self) -> bool {
        !self.here.reason.is_empty()
    }
}

impl ShardHost {
    /// Sets the driver that this shard reports.
    pub fn set_driver(&mut self, runs_on: RunsOn) {
        self.state.drivers = Drivers { here: runs_on, others: SortedMap::new() };
    }
}

impl ShardState {
    /// On shard 0: returns the known drivers of all nodes.
    pub(crate) fn describe_drivers(&self) -> DriversResponse {
        let Drivers { here, others } = &self.drivers;
        let all = others.iter().map(|(&node, runs_on)| (node, runs_on)).chain([(self.identity.node, here)]);
        let mut nodes: Vec<NodeDriver> = all
            .map(|(node, RunsOn { driver, reason })| NodeDriver {
                node,
                driver: driver.clone(),
                reason: reason.clone(),
            })
            .collect();
        nodes.sort_by_key(|driver| driver.node);
        DriversResponse { nodes }
    }

    /// Sends this node's driver to another node's first shard, which serves the query for all nodes.
    pub(super) fn send_driver_report(&mut self, peer: Peer) {
        let are_first = [peer.shard, self.identity.shard] == [ShardId(0); 2];
        if let Some(links) = self.links.as_mut().filter(|_| are_first) {
            // If this connection is lost, the next one resends it.
            let _ = links.send(peer, encode(Kind::RunsOn, &self.drivers.here, []));
        }
    }

    /// Handles another node's report of its driver.
    pub(super) fn handle_driver_report(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        if let Ok(runs_on) = frame::decode(frame.body) {
            self.drivers.others.insert(from.node, runs_on);
        }
    }
}
