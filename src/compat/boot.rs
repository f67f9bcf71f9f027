//! Recovers a data directory.

use std::collections::BTreeSet;

use ringmain_shard::partition::Partition;
use ringmain_wal::checkpoint::LogExtent;
use ringmain_wal::superblock::Superblock;
use ringmain_wire::ids::{LeaderEpoch, PartitionId};

pub use ringmain_server::boot::{
    BootError, BootOptions, BootReport, Entropy, LogName, is_new, name_disk, owner,
};

use super::host::FormerLogs;
use super::metadata::catalog::Catalog;

/// A data directory, as a boot uses it.
pub mod directory {
    pub use ringmain_server::boot::directory::{Directory, DirectoryError, ReadDirectory};
}

/// A data directory on a real disk.
pub mod disk {
    pub use ringmain_server::boot::disk::{DataDirectory, LockError, StoppedDirectory};
}

/// Checks a data directory without writing to it.
pub mod verify {
    pub use ringmain_server::boot::verify::{Finding, FindingKind, Stopped, Summary, verify};
}

/// The state of a booted node, ready to be handed to its shards.
#[derive(Debug)]
pub struct Booted {
    /// The directory's superblock, with the new generation.
    pub superblock: Superblock,
    /// The topics.
    pub catalog: Catalog,
    /// Partitions by shard; the metadata log is among shard 0's.
    pub partitions: Vec<Vec<Partition>>,
    /// The partitions that were found damaged.
    pub damaged: BTreeSet<PartitionId>,
    /// The findings to report.
    pub report: BootReport,
    /// Logs of previous runs, which can be removed once no partition depends on them.
    pub former_logs: FormerLogs,
    /// The ends of the intact logs of previous runs.
    pub former_ends: Vec<LogExtent>,
}

impl Booted {
    /// Returns the epoch under which this run leads its partitions. The generation increases durably with every boot.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        ringmain_server::boot::leader_epoch(&self.superblock)
    }
}

/// Boots a node from `directory`, initializing the directory if it is empty.
///
/// `tell` receives the findings before anything based on them is persisted. An interrupted boot may already have fixed where a log ends,
/// and the next boot would then not report it again.
///
/// # Errors
/// Returns an error if the directory belongs to another node, is from a newer version, is too damaged to serve, or fails.
pub fn boot(
    directory: &mut dyn directory::Directory,
    options: BootOptions,
    tell: &mut dyn FnMut(&BootReport),
) -> Result<Booted, BootError> {
    let ringmain_server::boot::Booted {
        superblock,
        catalog,
        partitions,
        damaged,
        report,
        former_logs,
        former_ends,
    } = ringmain_server::boot::boot(directory, options, tell)?;
    Ok(Booted {
        superblock,
        catalog: Catalog(catalog),
        partitions,
        damaged,
        report,
        former_logs,
        former_ends,
    })
}
