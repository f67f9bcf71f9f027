//! Synced writes to a disk, measured one block size and one depth at a time.

use std::path::Path;
use std::time::Duration;

use super::disk::{Direction, StreamReport, stream};
use super::driver::Driver;
use super::error::LimitError;
use super::probe_file::ProbeFile;

/// Measures synced writes using an unlinked file, which disappears on drop or however the process exits.
pub struct SyncedWrites {
    driver: Driver,
    file: ProbeFile,
}

impl SyncedWrites {
    /// Creates a file of `file_bytes` (whole MiB) on the disk of `directory`.
    ///
    /// # Errors
    /// Fails if the filesystem lacks direct IO or durability, or if a system call fails.
    pub fn prepare(directory: &Path, file_bytes: u64) -> Result<Self, LimitError> {
        Ok(Self { driver: Driver::of_host(), file: ProbeFile::create(directory, file_bytes)? })
    }

    /// Writes sequential blocks with `O_DIRECT` and `RWF_DSYNC`, keeping `depth` in flight. `block_bytes` must be whole pages and no larger
    /// than the file.
    ///
    /// # Errors
    /// Fails if a system call fails.
    pub fn measure(
        &self,
        block_bytes: usize,
        depth: usize,
        duration: Duration,
    ) -> Result<StreamReport, LimitError> {
        stream(self.driver, &self.file, Direction::SyncedWrite, block_bytes, depth, duration)
    }
}
