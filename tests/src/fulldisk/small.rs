//! A small disk that other tests can run a broker on, fill up and free again.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::full::{DISK_BYTES, fill};
use super::image::{Filesystem, Mounted};
use super::ledger::{Ledger, PARTITIONS};
use super::run_directory;
use crate::crash::session::Session;
use crate::siege::client::create_topic;
use crate::siege::error::SiegeError;

/// Free space left on a full disk: less than any log file.
const LEFT_BYTES: u64 = 1 << 20;

/// An initially empty ext4 filesystem for one test.
#[derive(Debug)]
pub(crate) struct SmallDisk {
    disk: Mounted,
    directory: PathBuf,
}

impl SmallDisk {
    /// Creates and mounts the disk.
    pub(crate) fn new() -> Result<Self, SiegeError> {
        let directory = run_directory()?;
        let image = directory.join("small.img");
        Filesystem::Ext4.make(&image, DISK_BYTES)?;
        let disk = Mounted::image(&image, directory.join("small"), Filesystem::Ext4)?;
        Ok(Self { disk, directory })
    }

    /// Returns the mount point.
    pub(crate) fn path(&self) -> &Path {
        self.disk.path()
    }

    /// Uses up the free space, then sends records until the broker rejects them for lack of space.
    pub(crate) fn fill(&self, broker: SocketAddr) -> Result<(), SiegeError> {
        let mut session = Session::connect(broker)?.0;
        let topic = create_topic(&mut session, "ballast", PARTITIONS)?;
        self.disk.leave(LEFT_BYTES)?;
        fill(&mut session, &mut Ledger::default(), topic)
    }

    /// Frees the space again.
    pub(crate) fn clear(&self) -> Result<(), SiegeError> {
        self.disk.clear()
    }

    /// Removes the disk. If it is only dropped, its image file remains for debugging.
    pub(crate) fn remove(self) -> Result<(), SiegeError> {
        drop(self.disk);
        fs::remove_dir_all(&self.directory).map_err(SiegeError::io("removing a disk"))
    }
}
