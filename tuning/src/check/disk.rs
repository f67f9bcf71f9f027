//! Checks of the disks underlying the data directory.

use super::{Check, Cost, Fix, Seen};
use crate::capture::{Capture, chosen};

pub(super) const WRITE_CACHE: Check = Check {
    name: "disk_write_cache",
    wanted: "write through, or write back with FUA",
    effect: "each synced write is followed by a flush of the disk's whole cache, whatever lies in it",
    source: "Documentation/block/writeback_cache_control.rst",
    look: |capture| {
        for_each_disk(capture, |disk, queue| {
            let Some(cache) = capture.text(&format!("{queue}/write_cache")) else {
                return Seen::unknown(disk, "the kernel does not say");
            };
            match (cache, capture.number(&format!("{queue}/fua"))) {
                ("write back", Some(0)) => {
                    // No fix: telling the kernel that there is no cache would stop the flushes, but cached data could still be lost.
                    Seen::costs(disk, "write back without FUA", Cost::Microseconds, None)
                }
                ("write back", _) => Seen::fine(disk, "write back with FUA"),
                _ => Seen::fine(disk, cache),
            }
        })
    },
};

pub(super) const SCHEDULER: Check = Check {
    name: "disk_scheduler",
    wanted: "none; for a disk that rotates mq-deadline",
    effect: "another one keeps writes in a queue of its own and puts them into an order that flash does not need, and a head \
             that moves does",
    source: "Documentation/block/blk-mq.rst, \"Software staging queues\"",
    look: |capture| {
        for_each_disk(capture, |disk, queue| {
            let path = format!("{queue}/scheduler");
            let Some(choices) = capture.text(&path) else {
                return Seen::unknown(disk, "the kernel does not say");
            };
            match chosen(choices) {
                "none" if rotates(capture, disk, queue) && choices.contains("mq-deadline") => {
                    let fix = Fix::settings([path], "mq-deadline");
                    Seen::costs(disk, "none, and it rotates", Cost::Milliseconds, fix)
                }
                scheduler if rotates(capture, disk, queue) => Seen::fine(disk, scheduler),
                "none" => Seen::fine(disk, "none"),
                scheduler => Seen::costs(disk, scheduler, Cost::Little, Fix::settings([path], "none")),
            }
        })
    },
};

pub(super) const MERGES: Check = Check {
    name: "disk_merges",
    wanted: "nomerges 1 or 2; for a disk that rotates 0",
    effect: "for each write others are looked for that it could be merged with: 3 % of the kernel's processor time",
    source: "Linux commit 488991e28e55, which measured random access to a dozen disks",
    look: |capture| {
        for_each_disk(capture, |disk, queue| {
            let path = format!("{queue}/nomerges");
            match capture.text(&path) {
                None => Seen::unknown(disk, "the kernel does not say"),
                Some("0") if rotates(capture, disk, queue) => Seen::fine(disk, "nomerges 0"),
                Some("0") => Seen::costs(disk, "nomerges 0", Cost::Little, Fix::settings([path], "1")),
                Some(level) => Seen::fine(disk, format!("nomerges {level}")),
            }
        })
    },
};

/// Returns whether the disk is rotational. Virtual disks claim to be regardless of their backing storage, and leave ordering to the host.
fn rotates(capture: &Capture, disk: &str, queue: &str) -> bool {
    let is_virtual = ["vd", "xvd"].iter().any(|kind| disk.starts_with(kind));
    !is_virtual && capture.number(&format!("{queue}/rotational")) == Some(1)
}

/// Runs a check on each disk, passing its name and its queue directory.
fn for_each_disk(capture: &Capture, look: impl Fn(&str, &str) -> Seen) -> Vec<Seen> {
    if capture.disks.is_empty() {
        return vec![Seen::unknown("", "the disk of the directory cannot be seen")];
    }
    capture.disks.iter().map(|disk| look(disk, &format!("/sys/block/{disk}/queue"))).collect()
}
