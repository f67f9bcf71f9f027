//! Metadata records that make new partitions avoid nodes that are down.
//!
//! Every node computes the placement of a new partition from the log, so the log has to record which nodes were unavailable. Older releases
//! would compute a different placement, so that record requires every member to read level 6. A node that is down cannot report its level,
//! so a second record stores the last known protocol version of each member. Older releases skip that one.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

use crate::catalog::Catalog;
use crate::snapshot_format::fields;

/// The state built from the two records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Availability {
    pub(crate) unavailable: Vec<NodeId>,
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

    /// Returns a member's protocol version as last seen by a controller, or 0 if none is recorded.
    pub fn recorded_protocol(&self, node: NodeId) -> u16 {
        self.layout.availability.protocols.get(&node).copied().unwrap_or(0)
    }
}
