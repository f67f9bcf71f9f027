//! The metadata record that makes new partitions avoid nodes that are down.
//!
//! Every node computes the placement of a new partition from the log, so the log has to record which nodes were unavailable.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

use crate::catalog::Catalog;
use crate::snapshot_format::fields;

/// The state built from that record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Availability {
    pub(crate) unavailable: Vec<NodeId>,
    /// What the previous release has recorded of its members. It reads that from snapshots too.
    pub(crate) protocols: SortedMap<NodeId, u16>,
}

fields!(Availability { unavailable, protocols });

impl Availability {
    /// Forgets a node that has left. The next node with its id may run a different release.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.protocols.remove(&node);
    }
}

impl Catalog {
    /// Returns the nodes that new partitions avoid.
    pub fn unavailable_nodes(&self) -> &[NodeId] {
        &self.layout.availability.unavailable
    }
}
