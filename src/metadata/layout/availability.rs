//! What the metadata log records so that new partitions avoid nodes that are down.
//!
//! Every node computes the placement of a new partition from the log, so the log has to say which nodes were unavailable. Older releases
//! would compute another placement, so that record needs every member to read level 6. A node that is down cannot say what
//! it reads: a second record keeps the protocol version that each member last spoke. Older releases skip that one.
//!
//! Both are [`Change::AlterTopic`] of an id that no topic can have, because [`Change`] is public and cannot gain variants.

use std::collections::BTreeMap;

use ringmain_wire::ids::{NodeId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Change};

/// The record of unavailable nodes, with one entry for each.
pub(crate) const UNAVAILABLE: TopicId = TopicId([0xfd; 16]);
/// The record of the protocol versions of members.
const PROTOCOLS: TopicId = TopicId([0xfc; 16]);

/// What these records say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Availability {
    unavailable: Vec<NodeId>,
    protocols: BTreeMap<NodeId, u16>,
}

impl Availability {
    /// A node has left. The next one with its id may run another release.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.protocols.remove(&node);
    }
}

/// The record that makes partitions created behind it avoid these nodes.
pub fn unavailable(nodes: &[NodeId]) -> Change {
    let entry = |node: &NodeId| ConfigEntry { key: node.get().to_string(), value: String::new() };
    Change::AlterTopic { id: UNAVAILABLE, configs: nodes.iter().map(entry).collect() }
}

/// The record that these members speak these versions of the peer protocol.
pub fn protocols(versions: &[(NodeId, u16)]) -> Change {
    let entry = |(node, version): &(NodeId, u16)| ConfigEntry {
        key: node.get().to_string(),
        value: version.to_string(),
    };
    Change::AlterTopic { id: PROTOCOLS, configs: versions.iter().map(entry).collect() }
}

impl Catalog {
    /// The nodes that new partitions avoid.
    pub fn unavailable_nodes(&self) -> &[NodeId] {
        &self.layout.availability.unavailable
    }

    /// The protocol version that a member spoke when a controller last heard it; 0 if none is recorded.
    pub fn recorded_protocol(&self, node: NodeId) -> u16 {
        self.layout.availability.protocols.get(&node).copied().unwrap_or(0)
    }

    /// Applies one of the two records; settings of any other id mean nothing here.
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
