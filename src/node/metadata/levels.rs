//! Works out the metadata level that every member of the cluster can read.

use ringmain_metadata::level::{HELD_BACK_PREFIX, Level};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::messages::Counter;

use crate::host::components::ShardState;

impl ShardState {
    /// Returns the level that every member currently reads, and that may therefore be written.
    pub fn metadata_level(&self) -> Level {
        let read = self.member_levels().map(|(_, level)| level).min().unwrap_or(Level::NEWEST);
        read.max(self.catalog.level())
    }

    /// Returns the nodes that have not reported that they read `level`.
    pub(crate) fn nodes_below(&self, level: Level) -> Vec<NodeId> {
        self.member_levels().filter(|(_, read)| *read < level).map(|(node, _)| node).collect()
    }

    /// Raises the minimum protocol version of links, to exclude nodes that cannot read what the metadata log already contains.
    pub(crate) fn require_catalog_level(&mut self) {
        if let Some(links) = &mut self.links {
            links.set_version_min(self.catalog.level().protocol());
        }
    }

    /// Returns each other node with the level it has reported: to this process or, failing that, to an earlier controller.
    fn member_levels(&self) -> impl Iterator<Item = (NodeId, Level)> {
        let others =
            self.links.iter().flat_map(|links| links.others().map(|node| (node, links.version(node))));
        // Once the cluster is founded, only its members need to read what is written.
        let others =
            others.filter(|(node, _)| self.catalog.cluster().is_none() || self.catalog.is_member(*node));
        others.map(|(node, heard)| {
            (node, Level::read_by(if heard == 0 { self.catalog.recorded_protocol(node) } else { heard }))
        })
    }

    /// Returns a counter for each node that holds the level back, with the level that the node reads.
    pub(crate) fn lagging_level_counters(&self) -> Vec<Counter> {
        let is_newest = self.metadata_level() == Level::NEWEST;
        let behind = self.member_levels().filter(|(_, level)| !is_newest && *level < Level::NEWEST);
        let counter = |(node, level): (_, Level)| Counter {
            name: format!("{HELD_BACK_PREFIX}{node}"),
            value: level.get().into(),
        };
        behind.map(counter).collect()
    }
}
