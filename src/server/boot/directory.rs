//! The data directory operations that boot needs. They block, because nothing is served yet.

use core::fmt;

use ringmain_wal::block::BLOCK_BYTES;

/// Returns whether a filesystem keeps an entry of this name in its root: ext4's for fsck, or the snapshots of NetApp and other filers,
/// Snapper and ZFS. Any directory may be the mount point of its own disk.
pub(crate) fn belongs_to_filesystem(name: &str) -> bool {
    matches!(name, "lost+found" | ".snapshot" | ".snapshots" | ".zfs")
}

/// Read access to a data directory. Paths are relative to it.
pub trait ReadDirectory {
    /// Returns the names of the files and directories in `path`, in any order. The list is empty if `path` does not exist.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read.
    fn list(&mut self, path: &str) -> Result<Vec<String>, DirectoryError>;

    /// Returns the names of only the regular files in `path`.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read.
    fn list_files(&mut self, path: &str) -> Result<Vec<String>, DirectoryError> {
        self.list(path)
    }

    /// Returns the size of a file, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the size cannot be determined.
    fn file_bytes(&mut self, path: &str) -> Result<Option<u64>, DirectoryError>;

    /// Reads from `position` until `buffer` is full or the file ends, and returns the number of bytes read.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    fn read(&mut self, path: &str, position: u64, buffer: &mut [u8]) -> Result<usize, DirectoryError>;
}

/// Read and write access to a data directory.
pub trait Directory: ReadDirectory {
    /// Durably creates the directory `path` and its parents, if they are missing.
    ///
    /// # Errors
    /// Returns an error if a directory cannot be created.
    fn create_directory(&mut self, path: &str) -> Result<(), DirectoryError>;

    /// Durably writes whole blocks at a block-aligned position, durably creating the file if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the write fails. The contents of these blocks are then unknown.
    fn write(&mut self, path: &str, position: u64, bytes: &[u8]) -> Result<(), DirectoryError>;

    /// Writes whole blocks at a block-aligned position, creating the file if it does not exist. A crash may undo some or all of it: the
    /// data is durable after [`sync`](Self::sync), a new directory entry after [`sync_directory`](Self::sync_directory).
    ///
    /// # Errors
    /// Returns an error if the write fails. The contents of these blocks are then unknown.
    fn write_deferred(&mut self, path: &str, position: u64, bytes: &[u8]) -> Result<(), DirectoryError>;

    /// Makes all earlier writes to a file durable.
    ///
    /// # Errors
    /// Returns an error if the sync fails.
    fn sync(&mut self, path: &str) -> Result<(), DirectoryError>;

    /// Makes the entries created and removed in directory `path` durable. An empty path means the root.
    ///
    /// # Errors
    /// Returns an error if the sync fails.
    fn sync_directory(&mut self, path: &str) -> Result<(), DirectoryError>;

    /// Durably truncates a file to `bytes`.
    ///
    /// # Errors
    /// Returns an error if the truncation fails.
    fn truncate(&mut self, path: &str, bytes: u64) -> Result<(), DirectoryError>;

    /// Durably creates a hard link to `path` in the same directory. Succeeds if that name already exists.
    ///
    /// # Errors
    /// Returns an error if the link cannot be created.
    fn link(&mut self, path: &str, second: &str) -> Result<(), DirectoryError>;

    /// Durably removes the file `path`, if it exists.
    ///
    /// # Errors
    /// Returns an error if the removal fails.
    fn remove(&mut self, path: &str) -> Result<(), DirectoryError>;

    /// Removes the file `path`, if it exists. A crash may undo the removal.
    ///
    /// # Errors
    /// Returns an error if the removal fails.
    fn remove_deferred(&mut self, path: &str) -> Result<(), DirectoryError> {
        self.remove(path)
    }

    /// Durably removes the empty directory `path`, if it exists.
    ///
    /// # Errors
    /// Returns an error if the removal fails or the directory is not empty.
    fn remove_directory(&mut self, path: &str) -> Result<(), DirectoryError>;
}

/// An operation on a data directory failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryError {
    /// The file or directory.
    pub path: String,
    /// The operation that failed.
    pub operation: &'static str,
    /// The operating system's error message.
    pub reason: String,
    /// The error number, or 0 if there is none.
    pub errno: i32,
}

impl DirectoryError {
    /// Returns whether the disk is full or a disk quota is exhausted (`ENOSPC`, `EDQUOT`).
    pub(crate) const fn is_out_of_space(&self) -> bool {
        const ENOSPC: i32 = 28;
        const EDQUOT: i32 = 122;
        matches!(self.errno, ENOSPC | EDQUOT)
    }

    /// Returns whether the device failed to return the stored data (`EIO`).
    pub(super) const fn is_device_error(&self) -> bool {
        const EIO: i32 = 5;
        self.errno == EIO
    }
}

/// Reads one of two redundant copies into `buffer`, up to the end of the file. Unreadable blocks are filled with a pattern that no valid
/// copy has, so that the other copy is used.
pub(super) fn read_copy(
    directory: &mut dyn ReadDirectory,
    path: &str,
    position: u64,
    buffer: &mut [u8],
) -> Result<(), DirectoryError> {
    match directory.read(path, position, buffer) {
        Err(error) if error.is_device_error() => {}
        read => return read.map(drop),
    }
    for (number, block) in buffer.chunks_mut(BLOCK_BYTES).enumerate() {
        match directory.read(path, position + (number * BLOCK_BYTES) as u64, block) {
            Err(error) if error.is_device_error() => block.fill(0xff),
            read => {
                read?;
            }
        }
    }
    Ok(())
}

impl fmt::Display for DirectoryError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "cannot {} {}: {}", self.operation, self.path, self.reason)
    }
}

impl core::error::Error for DirectoryError {}
