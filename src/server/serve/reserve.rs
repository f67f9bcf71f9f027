//! Room that is kept for a disk that has none left.
//!
//! Where a file shares blocks with a snapshot or a copy, writing over it takes new room, and btrfs also writes parts of its own
//! trees anew with every change. On a full disk not even a topic could be deleted then, nor a node started. So one file has no other
//! purpose than to be removed at that moment by a shard, and one by a start. Their blocks are taken and never written: copies on
//! xfs do not share those. On btrfs they do; for each file there is another one there without a name, and so no snapshot or copy
//! keeps that.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ringmain_shard::store::RESERVE;
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, OFlags, XattrFlags, fallocate, fsetxattr, getxattr, linkat, statfs,
    statvfs, syncfs,
};
use tracing::debug;

use super::filesystem::{BTRFS, XFS};
use super::found::tell;
use crate::boot::disk::{DataDirectory, START_RESERVE};
use crate::boot::{BootError, BootOptions, Booted, boot};

/// How often it is looked whether a shard has given it up, and whether there is room to make it again.
pub(super) const KEPT_EVERY: Duration = Duration::from_secs(1);

/// Room for each shard while it runs: more than it may be writing when the disk turns out to be full.
const RUNNING_BYTES: u64 = 8 << 20;
/// The same for each shard when it starts: twice the smallest log.
const STARTING_BYTES: u64 = 2 << 20;
/// What a start writes beside that.
const START_BYTES: u64 = 4 << 20;
/// All of them take one such part of a small disk at most.
const PART_OF_DISK: u64 = 16;

/// Where a file without a name can be given one. In some containers it is not there.
const OPEN_FILES: &str = "/proc/self/fd";

/// On btrfs, the file for starts is made anew after so many looks: a snapshot may have come to share it, and nobody tells.
const LOOKS_TO_RENEW: u32 = 60;

/// On btrfs, attributes of the file for shards, and bytes of each: the smallest trees take no longer ones. 4 MiB together: btrfs calls its trees
/// full when they have as much left. The file's blocks would be of no use for that, as they lie in other parts of the disk.
const ATTRIBUTES: usize = 1024;
const ATTRIBUTE_BYTES: usize = 3800;

/// All room that is kept while a node runs.
#[derive(Debug)]
pub(super) struct Reserves {
    running: Reserve,
    starting: Reserve,
    looks: u32,
}

/// One of the two files.
#[derive(Debug)]
struct Reserve {
    path: PathBuf,
    bytes: u64,
    attributes: usize,
    is_on_btrfs: bool,
    /// On btrfs, the same once more.
    unnamed: Option<File>,
}

/// Boots; with the room that was kept, if there is no other.
pub(super) fn boot_with_room(
    directory: &mut DataDirectory,
    options: BootOptions,
) -> Result<Booted, BootError> {
    let mut reserves = [START_RESERVE, RESERVE].into_iter();
    loop {
        match boot(directory, options, &mut |report| tell(report)) {
            Err(BootError::Directory(error))
                if error.is_for_room() && reserves.any(|name| release(directory.root(), name)) => {}
            booted => return booted,
        }
    }
}

impl Reserves {
    /// For a data directory, if writing over its files may take room.
    pub(super) fn of(data_dir: &Path, shards: u16) -> Option<Self> {
        // Without it the files could never be made again, and shards that wait for that would take no records any more.
        if !Path::new(OPEN_FILES).exists() {
            return None;
        }
        let kind = statfs(data_dir).ok()?.f_type;
        let disk = statvfs(data_dir).ok()?;
        let is_on_btrfs = kind == BTRFS;
        let bytes_max = disk.f_blocks * disk.f_frsize / PART_OF_DISK / 2;
        let reserve = |name, bytes: u64, attributes| Reserve {
            path: data_dir.join(name),
            bytes: bytes.min(bytes_max),
            attributes: if is_on_btrfs { attributes } else { 0 },
            is_on_btrfs,
            unnamed: None,
        };
        let shards = u64::from(shards);
        let running = reserve(RESERVE, RUNNING_BYTES * shards, ATTRIBUTES);
        let starting = reserve(START_RESERVE, START_BYTES + STARTING_BYTES * shards, 0);
        (is_on_btrfs || kind == XFS).then_some(Self { running, starting, looks: 0 })
    }

    /// Makes what is missing and there is room for.
    pub(super) fn keep(&mut self) {
        self.running.keep();
        // What is left of that one's room is for deletions.
        if self.running.path.exists() {
            self.looks = self.looks.wrapping_add(1);
            if self.looks.is_multiple_of(LOOKS_TO_RENEW) && self.starting.has_room() {
                self.starting.leave();
            }
            self.starting.keep();
        }
    }

    /// The node ends: what no snapshot has is left to the next start.
    pub(super) fn leave(mut self) {
        self.running.leave();
        self.starting.leave();
    }
}

impl Reserve {
    /// Makes what is missing if there is room for it, and as much again.
    fn keep(&mut self) {
        if !self.path.exists() {
            // Given up by a shard: then this is wanted, too.
            self.unnamed = None;
        }
        let is_complete = self.is_whole() && self.unnamed.is_some() == self.is_on_btrfs;
        if !is_complete && self.has_room() {
            let made = self.make_missing();
            made.unwrap_or_else(|error| debug!(%error, "cannot keep room in {}", self.path.display()));
        }
    }

    /// Leaves the one without a name in its place.
    fn leave(&mut self) {
        if let Some(file) = self.unnamed.take().filter(|_| self.path.exists()) {
            // Where it fails, the next start finds the room free, unless somebody else takes it.
            let _ = self.name(&file);
        }
    }

    fn make_missing(&mut self) -> io::Result<()> {
        if self.is_on_btrfs && self.unnamed.is_none() {
            self.unnamed = Some(self.make()?);
        }
        // Last: shards take records again as soon as they see it.
        if self.is_whole() { Ok(()) } else { self.name(&self.make()?) }
    }

    /// Makes a file that goes with whoever has it open, unless it is given a name.
    fn make(&self) -> io::Result<File> {
        let flags = OFlags::TMPFILE.bits().cast_signed();
        let file = OpenOptions::new().write(true).mode(0o600).custom_flags(flags).open(self.directory())?;
        fallocate(&file, FallocateFlags::empty(), 0, self.bytes)?;
        for number in 0..self.attributes {
            fsetxattr(&file, attribute(number), &[0; ATTRIBUTE_BYTES], XattrFlags::empty())?;
        }
        Ok(file)
    }

    fn name(&self, file: &File) -> io::Result<()> {
        let _ = fs::remove_file(&self.path);
        let unnamed = format!("{OPEN_FILES}/{}", file.as_raw_fd());
        Ok(linkat(CWD, unnamed, CWD, &self.path, AtFlags::SYMLINK_FOLLOW)?)
    }

    /// Whether all its blocks are there: in a copy it may have none, and earlier versions made it without any.
    fn is_whole(&self) -> bool {
        /// Of what `stat` counts.
        const BLOCK_BYTES: u64 = 512;
        let has_blocks =
            fs::metadata(&self.path).is_ok_and(|found| found.blocks() * BLOCK_BYTES >= self.bytes);
        let has_attributes = || {
            let mut value = vec![0_u8; ATTRIBUTE_BYTES];
            getxattr(&self.path, attribute(self.attributes - 1), &mut value[..]).is_ok()
        };
        has_blocks && (self.attributes == 0 || has_attributes())
    }

    /// More than it gives back itself, or it would be made again as soon as it is given up.
    fn has_room(&self) -> bool {
        let files = if self.is_on_btrfs { 2 } else { 1 };
        statvfs(self.directory()).is_ok_and(|found| found.f_bavail * found.f_frsize >= 2 * files * self.bytes)
    }

    fn directory(&self) -> &Path {
        self.path.parent().expect("it lies in the data directory")
    }
}

/// Gives its room back. Whether there was any.
fn release(data_dir: &Path, name: &str) -> bool {
    let is_released = fs::remove_file(data_dir.join(name)).is_ok();
    if is_released && let Ok(directory) = File::open(data_dir) {
        // What was removed is room only then. Where it fails, so does what the room is for, and that is told.
        let _ = syncfs(directory);
    }
    is_released
}

fn attribute(number: usize) -> String {
    format!("user.ringmain.{number:04}")
}
