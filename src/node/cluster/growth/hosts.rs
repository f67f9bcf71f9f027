//! Collects the hosts that nodes were started with, so that the controller can record them in the metadata.

use ringmain_metadata::layout::deciding::check_host;
use ringmain_peer::PeerFrame;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::frame;

/// The hosts of nodes, as failure domains. Only shard 0 hears of other nodes.
#[derive(Debug, Default)]
pub struct Hosts {
    /// The host of this node.
    pub own: Option<String>,
    reported: SortedMap<NodeId, Option<String>>,
}

impl Hosts {
    /// Handles a peer's report of its host.
    pub(in crate::cluster) fn handle_report(&mut self, from: NodeId, frame: &PeerFrame<'_>) {
        if let Ok(host) = frame::decode::<Option<String>>(frame.body)
            && host.as_deref().is_none_or(|host| check_host(host).is_ok())
        {
            self.reported.insert(from, host);
        }
    }

    /// Forgets a node that has left.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.reported.remove(&node);
    }

    /// Returns the nodes that have reported, and this one, which is `here`.
    pub(super) fn all(&self, here: NodeId) -> impl Iterator<Item = (NodeId, Option<&str>)> {
        self.reported.iter().map(|(&node, host)| (node, host.as_deref())).chain([(here, self.own.as_deref())])
    }
}
