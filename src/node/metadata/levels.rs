//! Works out the metadata level that every member of the cluster can read.

use ringmain_metadata::level::{HELD_BACK, Level};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::messages::Counter;

use crate::host::components::ShardState;

impl ShardState {
    /// What every member reads now, and so may be written.
    pub(crate) fn metadata_level(&self) -> Level {
        let read = self.members_read().map(|(_, level)| level).min().unwrap_or(Level::NEWEST);
        read.max(self.catalog.level())
    }

    /// The nodes that have not said that they read a level.
    pub(crate) fn nodes_below(&self, level: Level) -> Vec<NodeId> {
        self.members_read().filter(|(_, read)| *read < level).map(|(node, _)| node).collect()
    }

    /// No node is talked to that could not read what the metadata log has already.
    pub(crate) fn ask_for_level(&mut self) {
        if let Some(links) = &mut self.links {
            links.set_version_min(self.catalog.level().protocol());
        }
    }

    /// Each other node, with the level that it has said it reads: to this process or, if that has not heard it, to a controller before.
    fn members_read(&self) -> impl Iterator<Item = (NodeId, Level)> {
        let others =
            self.links.iter().flat_map(|links| links.others().map(|node| (node, links.version(node))));
        // What is written only concerns those that a founded cluster has.
        let others =
            others.filter(|(node, _)| self.catalog.cluster().is_none() || self.catalog.is_member(*node));
        others.map(|(node, heard)| {
            (node, Level::read_by(if heard == 0 { self.catalog.recorded_protocol(node) } else { heard }))
        })
    }

    /// The nodes that hold a higher level back, with what they read: as numbers that this shard tells of itself.
    pub(crate) fn level_held_back(&self) -> Vec<Counter> {
        let is_newest = self.metadata_level() == Level::NEWEST;
        let behind = self.members_read().filter(|(_, level)| !is_newest && *level < Level::NEWEST);
        let counter = |(node, level): (_, Level)| Counter {
            name: format!("{HELD_BACK}{node}"),
            value: level.get().into(),
        };
        behind.map(counter).collect()
    }
}
