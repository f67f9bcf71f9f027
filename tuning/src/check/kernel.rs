//! Checks of kernel features and process resource limits.

use super::{Check, Cost, Fix, Seen};
use crate::capture::Capture;

pub(super) const VERSION: Check = Check {
    name: "kernel",
    wanted: "Linux 6.1 or newer",
    effect: "an older kernel lacks what the broker wants of io_uring: it runs on epoll, and acknowledges later",
    source: "io_uring_setup(2), IORING_SETUP_DEFER_TASKRUN",
    look: |capture| {
        /// The first version with all the required io_uring features.
        const VERSION_MIN: (u32, u32) = (6, 1);
        let Some(release) = capture.text("/proc/sys/kernel/osrelease") else {
            return vec![Seen::unknown("", "/proc/sys/kernel/osrelease cannot be read")];
        };
        let mut parts =
            release.split(|mark: char| !mark.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
        if (parts.next().unwrap_or(0), parts.next().unwrap_or(0)) >= VERSION_MIN {
            return vec![Seen::fine("", release)];
        }
        vec![Seen::costs(
            "",
            release,
            Cost::Microseconds,
            Fix::by_hand("install a kernel of version 6.1 or newer"),
        )]
    },
};

pub(super) const RING: Check = Check {
    name: "io_uring",
    wanted: "allowed",
    effect: "without io_uring the broker runs on epoll, and acknowledges later",
    source: "Documentation/admin-guide/sysctl/kernel.rst, io_uring_disabled",
    look: |capture| vec![ring(capture)],
};

fn ring(capture: &Capture) -> Seen {
    const DISABLED: &str = "/proc/sys/kernel/io_uring_disabled";
    let error = match capture.ring.as_str() {
        "ok" => return Seen::fine("", "allowed"),
        "" => return Seen::unknown("", "it was not tried"),
        error => error,
    };
    if let Some(level) = capture.number(DISABLED).filter(|&level| level > 0) {
        let current = format!("switched off (io_uring_disabled = {level})");
        return Seen::costs("", current, Cost::Microseconds, Fix::settings([DISABLED.to_owned()], "0"));
    }
    let fix = if is_filtered(capture) {
        "allow io_uring_setup, io_uring_enter and io_uring_register in the seccomp profile of the container, \
         as in docker run --security-opt seccomp=PROFILE.json"
    } else {
        "use a kernel of version 6.1 or newer that is built with CONFIG_IO_URING"
    };
    let by = if is_filtered(capture) { "refused to this process by a seccomp filter" } else { "refused" };
    Seen::costs("", format!("{by} ({error})"), Cost::Microseconds, Fix::by_hand(fix))
}

/// Returns whether this process runs under a seccomp filter (proc(5), `Seccomp`).
fn is_filtered(capture: &Capture) -> bool {
    let status = capture.text("/proc/self/status").unwrap_or_default();
    status
        .lines()
        .any(|line| line.split_once(':').is_some_and(|(name, mode)| name == "Seccomp" && mode.trim() == "2"))
}

pub(super) const OPEN_FILES: Check = Check {
    name: "open_files",
    wanted: "4096 or more",
    effect: "each connection is an open file: clients beyond the limit wait until others have gone",
    source: "getrlimit(2), RLIMIT_NOFILE; the broker raises the soft limit to the hard one",
    look: |capture| {
        /// Enough for a thousand connections on each of a few shards.
        const FILES_MIN: u64 = 4096;
        let fix = "LimitNOFILE=65536 in the [Service] section of its systemd unit, or ulimit -Hn 65536 before it starts";
        vec![limit(capture, "Max open files", FILES_MIN, Cost::Service, fix)]
    },
};

pub(super) const LOCKED_MEMORY: Check = Check {
    name: "locked_memory",
    wanted: "512 KiB or more",
    effect: "below that, segments are inspected and compacted without io_uring: while one of these jobs waits for the disk, \
             so do the others",
    source: "the documentation of the glommio crate, \"Memory locking\"",
    look: |capture| {
        const BYTES_MIN: u64 = 512 << 10;
        let fix = "LimitMEMLOCK=8M in the [Service] section of its systemd unit, or ulimit -l 8192 before it starts";
        vec![limit(capture, "Max locked memory", BYTES_MIN, Cost::Little, fix)]
    },
};

/// Checks the hard limit in the line of `/proc/self/limits` that begins with `name`.
fn limit(capture: &Capture, name: &str, min: u64, cost: Cost, fix: &str) -> Seen {
    let limits = capture.text("/proc/self/limits").unwrap_or_default();
    let values = limits.lines().find_map(|line| line.strip_prefix(name));
    let Some(hard) = values.and_then(|values| values.split_whitespace().nth(1)) else {
        return Seen::unknown("", "/proc/self/limits cannot be read");
    };
    match hard.parse::<u64>() {
        Ok(limit) if limit < min => Seen::costs("", hard, cost, Fix::by_hand(fix)),
        // A number, or `unlimited`.
        _ => Seen::fine("", hard),
    }
}
