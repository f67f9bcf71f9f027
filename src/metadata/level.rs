//! Feature levels of the metadata log. During an upgrade, nodes of several releases read the log, so a new kind of record is written only
//! once every member has reported that it can read it.
//!
//! Each kind belongs to a level, and a node that reads a level also reads all lower ones. In its greeting a node states its version of the
//! inter-node protocol, which implies its level. Once the log has a record of some level, no member may have a lower one, because it would
//! permanently miss changes.

use ringmain_wire::peer::{
    LAYOUT_VERSION, METADATA_KINDS_VERSION, QUEUES_VERSION, QUOTAS_VERSION, RESTORES_VERSION,
    SAFEGUARDS_VERSION, SECURITY_VERSION, SETTINGS_VERSION, STORAGE_VERSION, TRANSACTIONS_VERSION,
    USERS_VERSION, VERSION_MIN,
};

use crate::snapshot_format::stored_as;

/// A level of the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u8);

stored_as!(Level, u8, |it| it.0, |it| Some(Level(it)).filter(|&it| it <= Level::NEWEST));

/// For each level, the first version of the inter-node protocol that reads it.
const FIRST_PROTOCOL_VERSIONS: [u16; 12] = [
    VERSION_MIN,
    METADATA_KINDS_VERSION,
    USERS_VERSION,
    QUOTAS_VERSION,
    LAYOUT_VERSION,
    TRANSACTIONS_VERSION,
    SAFEGUARDS_VERSION,
    STORAGE_VERSION,
    SECURITY_VERSION,
    QUEUES_VERSION,
    SETTINGS_VERSION,
    RESTORES_VERSION,
];

impl Level {
    /// The level that every release reads.
    pub const FIRST: Self = Self(0);
    /// Per-group settings have their own record kind.
    pub const GROUPS: Self = Self(1);
    /// Adds users.
    pub const USERS: Self = Self(2);
    /// Adds quotas.
    pub const QUOTAS: Self = Self(3);
    /// Adds joining and leaving nodes and partition reassignment.
    pub const LAYOUT: Self = Self(4);
    /// Adds transactions.
    pub const TRANSACTIONS: Self = Self(5);
    /// Adds records that guard the cluster against a misconfigured node, such as whether authentication is required.
    pub const SAFEGUARDS: Self = Self(6);
    /// Adds the trash, the tier and restores.
    pub const STORAGE: Self = Self(7);
    /// Adds the members of roles, and encrypted topics.
    pub const SECURITY: Self = Self(8);
    /// Adds share groups.
    pub const QUEUES: Self = Self(9);
    /// Adds manual replica assignments.
    pub const ASSIGNMENTS: Self = Self(10);
    /// Adds broker settings that change at runtime.
    pub const SETTINGS: Self = Self(10);
    /// Adds the gaps and the retention holds of restored topics, and partitions that resume from the bucket.
    pub const RESTORES: Self = Self(11);
    /// Adds topics that inherit ACLs, the settings that apply only to the whole cluster, and further options of mirrors.
    pub const COPIES: Self = Self(11);
    /// Adds snapshots of the metadata.
    pub const SNAPSHOTS: Self = Self(11);
    /// Adds the hosts of nodes, and even placement within racks.
    pub const HOSTS: Self = Self(11);
    /// Adds conditional appends, key indexes, schedules and schemas.
    pub const KEYS: Self = Self(11);
    /// The highest level that this release reads.
    pub const NEWEST: Self = Self::RESTORES;

    /// The error message for transactions while the level is too low.
    pub const TRANSACTIONS_TOO_EARLY: &str =
        "not every node has reported that it supports transactions; start all nodes with a release that does";

    /// Returns the highest level known to this release that a node with this protocol version reads.
    pub fn read_by(protocol: u16) -> Self {
        let newest =
            FIRST_PROTOCOL_VERSIONS.iter().zip(0..).take_while(|(since, _)| **since <= protocol).last();
        newest.map_or(Self::FIRST, |(_, level)| Self(level))
    }

    /// Returns the first protocol version that reads this level.
    pub fn protocol(self) -> u16 {
        FIRST_PROTOCOL_VERSIONS[usize::from(self.0)]
    }

    /// Returns the level as a number, for messages and counters.
    pub const fn get(self) -> u8 {
        self.0
    }
}

/// The name prefix of the counters for nodes that hold the level back. The node id follows.
pub const HELD_BACK_PREFIX: &str = "metadata_level_held_back_by_node_";

#[cfg(test)]
mod tests {
    use ringmain_wire::peer::VERSION;

    use super::*;

    #[test]
    fn the_protocol_that_a_node_speaks_says_what_it_reads() {
        assert_eq!(Level::read_by(0), Level::FIRST, "one that was never heard");
        assert_eq!(Level::read_by(METADATA_KINDS_VERSION - 1), Level::FIRST);
        assert_eq!([VERSION, VERSION + 1].map(Level::read_by), [Level::NEWEST; 2]);
        for level in [Level::FIRST, Level::GROUPS, Level::USERS, Level::QUOTAS, Level::LAYOUT] {
            assert_eq!(Level::read_by(level.protocol()), level);
        }
        assert_eq!(FIRST_PROTOCOL_VERSIONS.len(), usize::from(Level::NEWEST.get()) + 1);
    }
}
