//! Checks the guarantees of the data directory's filesystem, and prepares a new directory for it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use ringmain_shard::store::LOG_DIRECTORY;
use ringmain_tuning::live::{filesystem_type, mount_options};
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags, statfs};
use tracing::{info, warn};

use super::host_memory::TMPFS;
use crate::boot::disk::LOCK;

/// The `statfs` magic number of btrfs.
pub(super) const BTRFS: i64 = 0x9123_683e;
/// The `statfs` magic number of xfs.
pub(super) const XFS: i64 = 0x5846_5342;

/// The `statfs` magic number of overlayfs, which containers use for everything outside volumes.
const OVERLAY: i64 = 0x794c_7630;

/// Mount options with which a sync returns before the data is on disk: the two spellings for overlayfs, and the option of ext4 and btrfs.
const UNSAFE_MOUNT_OPTIONS: &[&str] = &["volatile", "fsync=volatile", "nobarrier"];

/// Copy-on-write filesystems, by `statfs` magic number (from `linux/magic.h` and their own sources). On these, even overwriting needs free
/// space, so it fails on a full disk.
const COPY_ON_WRITE: &[(i64, &str)] = &[(BTRFS, "btrfs"), (0x2fc1_2fc1, "ZFS"), (0xca45_1a4e, "bcachefs")];

/// Types of network filesystems, without the prefix `fuse.`. Names are used because all FUSE filesystems share one magic number.
const NETWORK: &str = "9p afs beegfs blobfuse blobfuse2 ceph ceph-fuse cifs gcsfuse gfs2 glusterfs gpfs juicefs lustre nfs nfs4 ocfs2 \
                       rclone s3fs smb3 sshfs wekafs";

/// Disables copy-on-write for a data directory that is still empty, if the filesystem allows it. The result is ignored: [`warn_about_guarantees`] checks
/// the actual state.
pub(super) fn prepare(data_dir: &Path) {
    if copies_on_write(data_dir).is_some() && is_empty(data_dir).unwrap_or(false) {
        let written_in_place = |directory: File| {
            let flags = ioctl_getflags(&directory)?;
            ioctl_setflags(&directory, flags | IFlags::NOCOW)
        };
        let _ = File::open(data_dir).map(written_in_place);
    }
}

/// Warns about the guarantees that the filesystem does not provide.
pub(super) fn warn_about_guarantees(data_dir: &Path, direct_io: bool) {
    let shown = data_dir.display();
    if statfs(data_dir).is_ok_and(|found| found.f_type == TMPFS) {
        warn!("{shown} is on tmpfs: nothing in it survives a reboot; use --data-dir on a disk");
        return;
    }
    if statfs(data_dir).is_ok_and(|found| found.f_type == OVERLAY) {
        info!(
            "{shown} is on overlayfs: in a container it goes when that is removed, unless it is on a volume"
        );
    }
    if let Some(name) = filesystem_type(data_dir).filter(|name| is_network(name)) {
        warn!(
            "{shown} is on {name}, a network filesystem: syncs and locks depend on its server, so acknowledged records may be lost, \
             and an outage stalls the broker; use --data-dir on ext4 or xfs, on a local disk or a block volume"
        );
    }
    if let Some(option) =
        mount_options(data_dir).iter().find(|option| UNSAFE_MOUNT_OPTIONS.contains(&option.as_str()))
    {
        warn!(
            "{shown} is mounted with the option {option}: a power cut may take records that were acknowledged; use --data-dir \
             on a disk that is mounted without"
        );
    }
    if let Some(name) = copies_on_write(data_dir) {
        warn!(
            "{shown} is on {name}, a copy-on-write filesystem: once the disk is full, the broker may stop, and not start \
             again until there is room; use ext4 or xfs, or on btrfs run `chattr +C` on a new directory and copy the data \
             there"
        );
    }
    if !direct_io {
        warn!(
            "the filesystem of {shown} has no O_DIRECT: writes go through the page cache and fdatasync, one at a time"
        );
    }
}

fn is_network(filesystem: &str) -> bool {
    NETWORK.split(' ').any(|name| name == filesystem.trim_start_matches("fuse."))
}

/// Returns the filesystem's name if overwrites of the log are copy-on-write.
fn copies_on_write(data_dir: &Path) -> Option<&'static str> {
    let log: PathBuf = data_dir.join(LOG_DIRECTORY);
    let directory = if log.exists() { &log } else { data_dir };
    let kind = statfs(directory).ok()?.f_type;
    let (_, name) = COPY_ON_WRITE.iter().find(|(magic, _)| *magic == kind)?;
    let flags = File::open(directory).ok().and_then(|directory| ioctl_getflags(directory).ok());
    let is_exempt = flags.is_some_and(|flags| flags.contains(IFlags::NOCOW));
    (!is_exempt).then_some(name)
}

/// Returns whether the directory holds nothing but the lock file.
fn is_empty(data_dir: &Path) -> io::Result<bool> {
    let mut names = fs::read_dir(data_dir)?;
    names.try_fold(true, |empty, entry| Ok(empty && entry?.file_name() == LOCK))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_filesystems_are_recognized_by_their_type() {
        assert_eq!(filesystem_type(Path::new("/proc/self")).as_deref(), Some("proc"));
        assert!(["nfs", "nfs4", "cifs", "fuse.rclone", "fuse.sshfs"].into_iter().all(is_network));
        assert!(!["", "ext4", "xfs", "fuseblk", "fuse.fuse-overlayfs"].into_iter().any(is_network));
    }

    #[test]
    fn only_a_directory_that_holds_nothing_is_prepared() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(LOCK), "").unwrap();
        assert!(is_empty(directory.path()).unwrap());
        prepare(directory.path());
        fs::write(directory.path().join("superblock"), "").unwrap();
        assert!(!is_empty(directory.path()).unwrap());
    }
}
