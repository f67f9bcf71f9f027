//! Dedicated filesystems for a run: ext4, xfs or btrfs in an image file, mounted through a loop device.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::wait::wait_until;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;

use crate::siege::error::SiegeError;

/// A filesystem that is still busy this long after its broker has exited is in use by another process.
const RELEASED_WITHIN: Duration = Duration::from_secs(20);

/// A filesystem counts as filled when it cannot allocate a chunk of this size.
const PIECE_BYTES_MIN: u64 = 64 << 10;

/// The type of filesystem in an image file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filesystem {
    /// ext4 with its usual options.
    Ext4,
    /// ext4 with data journaling. It has no direct IO, and writes are short when space runs out.
    Ext4WithDataJournal,
    /// xfs, whose files can share blocks.
    Xfs,
    /// btrfs, which is copy-on-write unless that is disabled.
    Btrfs,
}

impl Filesystem {
    /// Returns whether the program that creates this filesystem is installed.
    pub fn can_be_made(self) -> bool {
        let works = Command::new(self.maker()).arg("-V").stdout(Stdio::null()).stderr(Stdio::null()).status();
        works.is_ok_and(|status| status.success())
    }

    /// Returns the name of the program that creates this filesystem.
    pub const fn maker(self) -> &'static str {
        match self {
            Self::Ext4 | Self::Ext4WithDataJournal => "mkfs.ext4",
            Self::Xfs => "mkfs.xfs",
            Self::Btrfs => "mkfs.btrfs",
        }
    }

    /// Creates a filesystem of `bytes` bytes in the file `image`.
    pub(super) fn make(self, image: &Path, bytes: u64) -> Result<(), SiegeError> {
        let options: &[&str] = match self {
            Self::Ext4 | Self::Ext4WithDataJournal => return make_ext4(image, bytes),
            Self::Xfs => &["-q", "-f", "-m", "reflink=1"],
            Self::Btrfs => &["-q", "-f", "--metadata", "single"],
        };
        let made = File::create(image).and_then(|file| file.set_len(bytes));
        made.map_err(SiegeError::io("making an image"))?;
        run(Command::new(self.maker()).args(options).arg(image))
    }
}

/// A mounted filesystem. It is unmounted on drop.
#[derive(Debug)]
pub(crate) struct Mounted {
    point: PathBuf,
}

/// Returns the reason why filesystems cannot be created and mounted on this machine, if there is one.
pub fn obstacle() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("mounting a filesystem needs root".to_owned());
    }
    if !Path::new("/dev/loop-control").exists() {
        return Some("there are no loop devices: /dev/loop-control is missing".to_owned());
    }
    (!Filesystem::Ext4.can_be_made()).then(|| "there is no mkfs.ext4".to_owned())
}

/// Creates an ext4 of `bytes` bytes in the file `image`. Its metadata is written now; all other blocks are allocated when first written.
pub(crate) fn make_ext4(image: &Path, bytes: u64) -> Result<(), SiegeError> {
    let made = File::create(image).and_then(|file| file.set_len(bytes));
    made.map_err(SiegeError::io("making an image"))?;
    // Reserve no blocks for root, since the test runs as root.
    run(Command::new("mkfs.ext4")
        .args(["-q", "-F", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0"])
        .arg(image))
}

impl Mounted {
    /// Mounts the filesystem in the file `image`.
    pub(crate) fn image(image: &Path, point: PathBuf, filesystem: Filesystem) -> Result<Self, SiegeError> {
        fs::create_dir_all(&point).map_err(SiegeError::io("making a mount point"))?;
        let (kind, options) = match filesystem {
            Filesystem::Ext4 => ("ext4", "loop"),
            Filesystem::Ext4WithDataJournal => ("ext4", "loop,data=journal"),
            Filesystem::Xfs => ("xfs", "loop"),
            Filesystem::Btrfs => ("btrfs", "loop"),
        };
        run(Command::new("mount").args(["-t", kind, "-o", options]).arg(image).arg(&point))?;
        Ok(Self { point })
    }

    /// Mounts an in-memory filesystem of `bytes` bytes.
    pub(super) fn memory(bytes: u64, point: PathBuf) -> Result<Self, SiegeError> {
        fs::create_dir_all(&point).map_err(SiegeError::io("making a mount point"))?;
        run(Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"])
            .arg(&point))?;
        Ok(Self { point })
    }

    /// Resizes an in-memory filesystem to `bytes` bytes.
    pub(super) fn resize(&self, bytes: u64) -> Result<(), SiegeError> {
        run(Command::new("mount").args(["-o", &format!("remount,size={bytes}")]).arg(&self.point))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.point
    }

    /// Returns the number of bytes available to files.
    pub(super) fn free_bytes(&self) -> Result<u64, SiegeError> {
        let found = statvfs(&self.point).map_err(|error| SiegeError::io("looking for room")(error.into()))?;
        Ok(found.f_bavail * found.f_frsize)
    }

    /// Returns the number of bytes in use.
    pub(super) fn used_bytes(&self) -> Result<u64, SiegeError> {
        let found = statvfs(&self.point).map_err(|error| SiegeError::io("looking for room")(error.into()))?;
        Ok((found.f_blocks - found.f_bfree) * found.f_frsize)
    }

    /// Resizes an in-memory filesystem so that `bytes` bytes are free.
    pub(super) fn leave_memory(&self, bytes: u64) -> Result<(), SiegeError> {
        let started = Stopwatch::start();
        loop {
            // Concurrent writes may already have exceeded the new size.
            match self.resize(self.used_bytes()? + bytes) {
                Err(_) if started.elapsed() < RELEASED_WITHIN => {}
                resized => return resized,
            }
        }
    }

    /// Allocates a ballast file, unrelated to the broker, so that only `free_bytes` remain free.
    pub(crate) fn leave(&self, free_bytes: u64) -> Result<(), SiegeError> {
        let bytes = self.free_bytes()?.saturating_sub(free_bytes);
        if bytes == 0 {
            return Ok(());
        }
        let file = File::create(self.ballast()).map_err(SiegeError::io("making the ballast"))?;
        // btrfs reports space as free that files can use only in small chunks, or not at all.
        let (mut made, mut piece) = (0, bytes);
        while made < bytes {
            match fallocate(&file, FallocateFlags::empty(), made, piece.min(bytes - made)) {
                Ok(()) => made += piece.min(bytes - made),
                Err(Errno::NOSPC) if piece > PIECE_BYTES_MIN => piece /= 2,
                Err(Errno::NOSPC) => break,
                Err(error) => return Err(SiegeError::io("making the ballast")(error.into())),
            }
        }
        Ok(())
    }

    /// Uses up all free space, down to the last block.
    pub(super) fn leave_nothing(&self) -> Result<(), SiegeError> {
        let file = File::options().create(true).append(true).open(self.ballast());
        let mut file = file.map_err(SiegeError::io("making the ballast"))?;
        for piece_bytes in [1 << 20, 4096] {
            let piece = vec![1; piece_bytes];
            while file.write_all(&piece).and_then(|()| file.sync_data()).is_ok() {}
        }
        Ok(())
    }

    /// Removes the ballast file to free its space.
    pub(crate) fn clear(&self) -> Result<(), SiegeError> {
        match fs::remove_file(self.ballast()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(SiegeError::io("removing the ballast")),
        }
    }

    fn ballast(&self) -> PathBuf {
        self.point.join("ballast")
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // The io_uring of an exited broker keeps its files open a little longer.
        if !wait_until(RELEASED_WITHIN, || run(Command::new("umount").arg(&self.point)).is_ok()) {
            eprintln!("{} stays mounted", self.point.display());
        }
    }
}

pub(super) fn run(command: &mut Command) -> Result<(), SiegeError> {
    let output = command.stdin(Stdio::null()).output().map_err(SiegeError::io("running mkfs or mount"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(SiegeError::io("running mkfs or mount")(std::io::Error::other(said)))
}
