//! Levels of stored data. Each kind of metadata record belongs to a level, and a release that reads a level also reads all lower ones.
//!
//! Every release reads one level more than its predecessor. Whatever needs that level is written only once the [upgrade](crate::upgrade) is
//! final, which [`Catalog::allows`](crate::catalog::Catalog::allows) tells. The levels below it only describe what a log contains.

use crate::snapshot_format::stored_as;

/// A level of stored data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u8);

stored_as!(Level, u8, |it| it.0, |it| Some(Level(it)).filter(|&it| it <= Level::NEWEST));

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
    /// Adds manual replica assignments.
    pub const ASSIGNMENTS: Self = Self(10);
    /// Adds topics that inherit ACLs, the gaps of restores, further options of mirrors, snapshots, and the hosts of nodes.
    pub const COPIES: Self = Self(11);
    /// Adds the record that makes an upgrade final, and the log starts of partitions.
    pub const UPGRADES: Self = Self(12);
    /// The highest level that the previous release reads. It may always be written.
    pub const PREVIOUS: Self = Self::COPIES;
    /// The highest level that this release reads.
    pub const NEWEST: Self = Self::UPGRADES;

    /// Returns the level as a number, for messages and counters.
    pub const fn get(self) -> u8 {
        self.0
    }
}
