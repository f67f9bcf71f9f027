//! Hosts come back with new IP addresses under the same names, as pods do. The run fails if the nodes do not find each other again.

use core::ops::Range;
use std::net::SocketAddr;

use crate::cluster::faults::Ending;
use crate::cluster::wires::find;
use crate::cluster::{NODES, NODES_MAX, World};

/// Counted when all nodes of a cluster that has grown by joining have new addresses.
pub(super) const CHANGED: &str = "all addresses of a joined cluster change";

/// Represents a previous address that refuses connections.
const REFUSING_PORT: u16 = 0;
/// Represents a previous address that drops all packets.
const SILENT_PORT: u16 = 1;

/// Host `n` has the address `10.0.subnet.n`.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    subnets: [u8; NODES_MAX],
}

impl World {
    /// Ends the processes of these nodes, and starts them at new addresses after `time`.
    pub(in crate::cluster) fn change_addresses(&mut self, nodes: Range<usize>, time: u64) {
        if nodes.len() == NODES && self.plan.founders() == 1 && self.is_fully_replicated() {
            self.report(CHANGED, [0; 3]);
        }
        let ending = *self.random.pick(&[Ending::Process, Ending::Power]);
        for node in nodes {
            self.end(node, ending, time);
            let subnet = &mut self.identity.addresses.subnets[node];
            *subnet = subnet.wrapping_add(1);
        }
    }

    /// Returns the socket address of a port at a host's current IP address.
    pub(in crate::cluster) fn address_of(&self, node: usize, port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, self.identity.addresses.subnets[node], node as u8 + 1], port))
    }

    /// Returns the host and port that a node reaches when it dials `address`.
    pub(in crate::cluster) fn route(&self, address: &str) -> Option<(usize, u16)> {
        let (node, port) = find(address)?;
        if address.parse().is_ok_and(|address: SocketAddr| address != self.address_of(node, port)) {
            let is_silent = self.identity.addresses.subnets[node].is_multiple_of(2) == node.is_multiple_of(2);
            return Some((node, if is_silent { SILENT_PORT } else { REFUSING_PORT }));
        }
        Some((node, port))
    }

    /// Returns whether a dial gets no response at all.
    pub(in crate::cluster) fn drops_dial(&self, node: usize, port: u16, is_from_client: bool) -> bool {
        port == SILENT_PORT || is_from_client && self.is_founder_alone(node)
    }
}
