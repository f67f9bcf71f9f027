//! The file that the probes write: preallocated, zero-filled, opened with O_DIRECT, and unlinked right after creation.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, ReadWriteFlags};

use super::aligned::AlignedBuffer;
use super::error::LimitError;
use crate::host::Mount;

const ZERO_BYTES: usize = 1024 * 1024;
/// Prefix of the file's name until it is unlinked.
pub(super) const NAME_PREFIX: &str = ".ringmain-limit-";
/// Counter that distinguishes the files of one process.
static FILES: AtomicU32 = AtomicU32::new(0);
/// In-memory filesystems, which accept writes and syncs but persist nothing.
const VOLATILE_FILESYSTEMS: [&str; 2] = ["tmpfs", "ramfs"];

/// A zero-filled file that is overwritten like the broker's log. It disappears when the process exits.
#[derive(Debug)]
pub(super) struct ProbeFile {
    file: Arc<OwnedFd>,
    directory: PathBuf,
    length: u64,
}

impl ProbeFile {
    /// Creates an unlinked file in `directory`, fills it with `length` zero bytes and syncs it.
    pub(super) fn create(directory: &Path, length: u64) -> Result<Self, LimitError> {
        let filesystem = Mount::of(directory).map_or_else(|_| "unknown".to_owned(), |mount| mount.filesystem);
        if VOLATILE_FILESYSTEMS.contains(&filesystem.as_str()) {
            return Err(LimitError::NotDurable { directory: directory.to_owned(), filesystem });
        }
        let file = open_unlinked(directory).map_err(|errno| match errno {
            Errno::INVAL => LimitError::NoDirectIo { directory: directory.to_owned(), filesystem },
            errno => file_error("creating the probe file", directory)(errno.into()),
        })?;
        zero_write(&file, length).map_err(file_error("preparing the probe file", directory))?;
        Ok(Self { file: Arc::new(file), directory: directory.to_owned(), length })
    }

    pub(super) fn descriptor(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    /// Returns a shared descriptor for a thread that may outlive this value.
    pub(super) fn shared(&self) -> Arc<OwnedFd> {
        Arc::clone(&self.file)
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Returns the offset for the next sequential transfer of `length` bytes: `position`, or 0 if the transfer would pass the end of the
    /// file.
    pub(super) fn position(&self, position: u64, length: usize) -> u64 {
        if position + length as u64 > self.length { 0 } else { position }
    }

    /// Returns a function that adds the operation and directory to an IO error.
    pub(super) fn error(&self, during: &'static str) -> impl FnOnce(io::Error) -> LimitError {
        file_error(during, &self.directory)
    }

    /// Another handle to the same file, for another thread.
    pub(super) fn try_clone(&self) -> Result<Self, LimitError> {
        let file = self.file.try_clone().map_err(self.error("sharing the probe file"))?;
        Ok(Self { file: Arc::new(file), directory: self.directory.clone(), length: self.length })
    }
}

fn open_unlinked(directory: &Path) -> Result<OwnedFd, Errno> {
    let number = FILES.fetch_add(1, Ordering::Relaxed);
    let path = directory.join(format!("{NAME_PREFIX}{}-{number}", std::process::id()));
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::DIRECT | OFlags::CLOEXEC;
    let opened = rustix::fs::open(&path, flags, Mode::RUSR | Mode::WUSR);
    // Unlink after a failure too: some filesystems create the file before they reject O_DIRECT.
    if !matches!(opened, Err(Errno::EXIST)) {
        match rustix::fs::unlink(&path) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(error),
        }
    }
    opened
}

fn zero_write(file: &OwnedFd, length: u64) -> io::Result<()> {
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, length)?;
    let zeroes = AlignedBuffer::zeroed(ZERO_BYTES);
    let mut position = 0;
    while position < length {
        let rest = usize::try_from(length - position).unwrap_or(usize::MAX).min(ZERO_BYTES);
        write_at(file.as_fd(), &zeroes[..rest], position, ReadWriteFlags::empty())?;
        position += rest as u64;
    }
    File::from(file.try_clone()?).sync_all()
}

/// A blocking write of all of `bytes`; a short one is an error.
pub(super) fn write_at(
    file: BorrowedFd<'_>,
    bytes: &[u8],
    position: u64,
    flags: ReadWriteFlags,
) -> io::Result<()> {
    let written = rustix::io::pwritev2(file, &[IoSlice::new(bytes)], position, flags)?;
    if written == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
}

/// Writes all of `bytes` durably. Falls back to `fdatasync` if the kernel or filesystem has no synced writes.
pub(super) fn write_synced_at(file: BorrowedFd<'_>, bytes: &[u8], position: u64) -> io::Result<()> {
    match write_at(file, bytes, position, ReadWriteFlags::DSYNC) {
        Err(error) if lacks_synced_writes(&error) => {
            write_at(file, bytes, position, ReadWriteFlags::empty())?;
            Ok(rustix::fs::fdatasync(file)?)
        }
        written => written,
    }
}

fn lacks_synced_writes(error: &io::Error) -> bool {
    let lacks = [Errno::NOSYS, Errno::OPNOTSUPP, Errno::INVAL, Errno::PERM, Errno::ACCESS];
    lacks.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// A blocking read of up to `bytes.len()` bytes.
pub(super) fn read_at(file: BorrowedFd<'_>, bytes: &mut [u8], position: u64) -> io::Result<usize> {
    Ok(rustix::io::pread(file, bytes, position)?)
}

fn file_error(during: &'static str, directory: &Path) -> impl FnOnce(io::Error) -> LimitError {
    let directory = directory.to_owned();
    move |error| LimitError::File { during, directory, error }
}
