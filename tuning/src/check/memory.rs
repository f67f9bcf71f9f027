//! Checks of kernel memory management: swap and transparent huge pages.

use super::{Check, Cost, Fix, Seen};
use crate::capture::{Capture, chosen};

pub(super) const SWAP: Check = Check {
    name: "swap",
    wanted: "none, or vm.swappiness 1 or less",
    effect: "memory that was swapped out is read from a disk before a request goes on",
    source: "Documentation/admin-guide/sysctl/vm.rst, swappiness",
    look: |capture| vec![swap(capture)],
};

fn swap(capture: &Capture) -> Seen {
    const SWAPPINESS: &str = "/proc/sys/vm/swappiness";
    let Some(swaps) = capture.text("/proc/swaps") else {
        return Seen::unknown("", "/proc/swaps cannot be read");
    };
    // The first line is a header.
    if swaps.lines().count() < 2 {
        return Seen::fine("", "none");
    }
    match capture.number(SWAPPINESS) {
        None => Seen::unknown("", "vm.swappiness cannot be read"),
        Some(level @ 0..=1) => Seen::fine("", format!("vm.swappiness {level}")),
        Some(level) => {
            let fix = Fix::settings([SWAPPINESS.to_owned()], "1");
            Seen::costs("", format!("in use, vm.swappiness {level}"), Cost::Milliseconds, fix)
        }
    }
}

pub(super) const HUGE_PAGES: Check = Check {
    name: "huge_pages",
    wanted: "only where asked for, or without waiting (defrag madvise)",
    effect: "where all memory may become huge pages, whoever touches new memory may have to wait until the kernel has \
             made room for one",
    source: "Documentation/admin-guide/mm/transhuge.rst, defrag",
    look: |capture| {
        const ENABLED: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
        const DEFRAG: &str = "/sys/kernel/mm/transparent_hugepage/defrag";
        let Some(enabled) = capture.text(ENABLED).map(chosen) else {
            return vec![Seen::unknown("", "the kernel does not say")];
        };
        let defrag = capture.text(DEFRAG).map_or("madvise", chosen);
        let seen = match (enabled, defrag) {
            ("always", "always") => {
                let fix = Fix::settings([DEFRAG.to_owned()], "madvise");
                Seen::costs("", "always, and made room for at once", Cost::Milliseconds, fix)
            }
            ("always", _) => Seen::fine("", "always, but nobody waits for them"),
            _ => Seen::fine("", enabled),
        };
        vec![seen]
    },
};
