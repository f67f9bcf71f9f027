//! Checks of the data directory's filesystem.

use super::{Check, Cost, Fix, Seen};
use crate::capture::Capture;

const NO_MOUNT: &str = "the mount of the directory cannot be seen";

pub(super) const KIND: Check = Check {
    name: "filesystem",
    wanted: "ext4 or xfs",
    effect: "others are not tested: in memory nothing survives a restart, and what copies on write or lies elsewhere adds \
             work to each synced write",
    source: "the broker's own tests run on ext4 and xfs",
    look: |capture| {
        let (Some(kind), Some(point)) = (capture.filesystem(), capture.mount_point()) else {
            return vec![Seen::unknown("", NO_MOUNT)];
        };
        if ["ext4", "xfs"].contains(&kind) {
            return vec![Seen::fine(point, kind)];
        }
        let fix = if kind == "overlay" {
            "give the container a volume on ext4 or xfs for the data directory"
        } else {
            "put the data directory on a disk with ext4 or xfs"
        };
        vec![Seen::costs(point, kind, Cost::Service, Fix::by_hand(fix))]
    },
};

pub(super) const DISCARD: Check = Check {
    name: "mount_discard",
    wanted: "no discard among the mount options",
    effect: "with it each removal of a log file makes writes wait for 10 to 30 ms",
    source: "measured with ringmain on ext4 over virtio, 2026-11-27",
    look: |capture| vec![discard(capture)],
};

fn discard(capture: &Capture) -> Seen {
    let Some(point) = capture.mount_point() else { return Seen::unknown("", NO_MOUNT) };
    if !capture.mount_options().any(|option| option == "discard") {
        return Seen::fine(point, "no discard");
    }
    let fix = format!(
        "mount -o remount,nodiscard {point}; take discard out of /etc/fstab, and let fstrim.timer do it once a week"
    );
    Seen::costs(point, "discard", Cost::Milliseconds, Fix::by_hand(fix))
}

pub(super) const DIRECT_IO: Check = Check {
    name: "direct_io",
    wanted: "O_DIRECT in blocks of 4096 bytes or less",
    effect: "without it writes pass the page cache, then a sync of the file, and only one group is written at a time",
    source: "statx(2), STATX_DIOALIGN; what the broker does then stands in its log",
    look: |capture| vec![direct_io(capture)],
};

fn direct_io(capture: &Capture) -> Seen {
    /// Block size of the broker's log.
    const BLOCK_BYTES: u32 = 4096;
    let fix = || Fix::by_hand("put the data directory on a disk with ext4 or xfs");
    match (capture.direct_io.as_str(), capture.direct_io_alignment) {
        ("ok", 0) => Seen::fine("", "supported"),
        ("ok", bytes @ 1..=BLOCK_BYTES) => Seen::fine("", format!("in blocks of {bytes} bytes")),
        ("ok", bytes) => Seen::costs("", format!("in blocks of {bytes} bytes"), Cost::Milliseconds, fix()),
        ("EINVAL" | "EOPNOTSUPP", _) => Seen::costs("", "not supported", Cost::Milliseconds, fix()),
        ("", _) => Seen::unknown("", "it was not tried"),
        (error, _) => Seen::unknown("", &format!("no file can be made in the directory ({error})")),
    }
}
