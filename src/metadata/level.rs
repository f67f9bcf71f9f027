//! What the metadata log may say. Nodes of several releases read it while a cluster is upgraded, so a new kind of record is written only
//! when every member has said that it reads it.
//!
//! Each kind belongs to a level, and who reads a level reads all below it. A node says in its greeting which version of the protocol between
//! nodes it speaks, and with that which level it reads. Once the log has a record of a level no member may read less: it would lack
//! something for good.

use ringmain_wire::peer::{
    LAYOUT_VERSION, METADATA_KINDS_VERSION, QUOTAS_VERSION, SAFEGUARDS_VERSION, TRANSACTIONS_VERSION,
    USERS_VERSION, VERSION_MIN,
};

/// A level of the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u8);

/// By level, the first version of the protocol between nodes that reads it.
const SINCE: [u16; 7] = [
    VERSION_MIN,
    METADATA_KINDS_VERSION,
    USERS_VERSION,
    QUOTAS_VERSION,
    LAYOUT_VERSION,
    TRANSACTIONS_VERSION,
    SAFEGUARDS_VERSION,
];

impl Level {
    /// What every release reads.
    pub const FIRST: Self = Self(0);
    /// Settings of single consumer groups have records of their own.
    pub const GROUPS: Self = Self(1);
    /// There are users.
    pub const USERS: Self = Self(2);
    /// There are quotas.
    pub const QUOTAS: Self = Self(3);
    /// Nodes join and leave, and partitions move.
    pub const LAYOUT: Self = Self(4);
    /// There are transactions.
    pub const TRANSACTIONS: Self = Self(5);
    /// The cluster records what guards it against a misconfigured node, such as whether logins are required.
    pub const SAFEGUARDS: Self = Self(6);
    /// What this release reads.
    pub const NEWEST: Self = Self::SAFEGUARDS;

    /// Why there are none yet.
    pub const TRANSACTIONS_TOO_EARLY: &str =
        "not every node has said that it has transactions; start all nodes, with a release that has them";

    /// The level that a node reads which speaks this version of the protocol, as far as this release knows.
    pub fn read_by(protocol: u16) -> Self {
        let newest = SINCE.iter().zip(0..).take_while(|(since, _)| **since <= protocol).last();
        newest.map_or(Self::FIRST, |(_, level)| Self(level))
    }

    /// The first version of the protocol whose speakers read it.
    pub fn protocol(self) -> u16 {
        SINCE[usize::from(self.0)]
    }

    /// For people and counters.
    pub const fn get(self) -> u8 {
        self.0
    }
}

/// What the names of the numbers begin with that tell of such nodes; the node follows.
pub const HELD_BACK: &str = "metadata_level_held_back_by_node_";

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
        assert_eq!(SINCE.len(), usize::from(Level::NEWEST.get()) + 1);
    }
}
