//! Metadata records that make new partitions avoid nodes that are down.
//!
//! Every node computes the placement of a new partition from the log, so the log has to record which nodes were unavailable. Older releases
//! would compute a different placement, so that record requires every member to read level 6. A node that is down cannot report its level,
//! so a second record stores the last known protocol version of each member. Older releases skip that one.
//!
//! Both are a [`Change::AlterTopic`] with an id that no topic can have, because [`Change`] is public and cannot gain variants.

use std::collections::BTreeMap;

use ringmain_wire::ids::{NodeId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Change};

/// The reserved id of the record of unavailable nodes, which has one entry per node.
pub(crate) const UNAVAILABLE: TopicId = TopicId([0xfd; 16]);
/// The reserved id of the record of the members' protocol versions.
const PROTOCOLS: TopicId = TopicId([0xfc; 16]);

/// The state built from the two records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Availability {
    unavailable: Vec<NodeId>,
    protocols: BTreeMap<NodeId, u16>,
}

impl Availability {
    /// Forgets a node that has left. The next node with its id may run a different release.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.protocols.remove(&node);
    }
}

/// Returns the record that makes subsequently created partitions avoid these nodes.
pub fn unavailable(nodes: &[NodeId]) -> Change {
    let entry = |node: &NodeId| ConfigEntry { key: node.get().to_string(), value: String::new() };
    Change::AlterTopic { id: UNAVAILABLE, configs: nodes.iter().map(entry).collect() }
}

/// Returns the record of these members' peer protocol versions.
pub fn protocols(versions: &[(NodeId, u16)]) -> Change {
    let entry = |(node, version): &(NodeId, u16)| ConfigEntry {
        key: node.get().to_string(),
        value: version.to_string(),
    };
    Change::AlterTopic { id: PROTOCOLS, configs: versions.iter().map(entry).collect() }
}

impl Catalog {
    /// Returns the nodes that new partitions avoid.
    #[doc(hidden)]
    pub fn unavailable_nodes(&self) -> &[NodeId] {
        &self.layout.availability.unavailable
    }

    /// Returns a member's protocol version as last seen by a controller, or 0 if none is recorded.
    #[doc(hidden)]
    pub fn recorded_protocol(&self, node: NodeId) -> u16 {
        self.layout.availability.protocols.get(&node).copied().unwrap_or(0)
    }

    /// Applies one of the two records. Any other id is ignored.
    pub(crate) fn apply_availability(&mut self, id: TopicId, entries: &[ConfigEntry]) {
        let availability = &mut self.layout.availability;
        let node = |entry: &ConfigEntry| entry.key.parse().ok().map(NodeId);
        if id == UNAVAILABLE {
            availability.unavailable = entries.iter().filter_map(node).collect();
        } else if id == PROTOCOLS {
            let version = |entry: &ConfigEntry| node(entry).zip(entry.value.parse::<u16>().ok());
            availability.protocols.extend(entries.iter().filter_map(version));
        }
    }
}
