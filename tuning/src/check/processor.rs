//! Checks of the CPU cores: wake-up latency, sharing and interrupts.

use std::collections::BTreeSet;

use super::{Check, Cost, Fix, Seen, Setting};
use crate::capture::{Capture, numbers};

/// Path prefix of the per-core directories. It also matches some other entries.
const CORES: &str = "/sys/devices/system/cpu/cpu";

pub(super) const IDLE_STATES: Check = Check {
    name: "idle_states",
    wanted: "none that takes more than 20 µs to leave",
    effect: "a core that sleeps deeply takes that long to wake up for a request; without these states idle cores take \
             more power",
    source: "Documentation/admin-guide/pm/cpuidle.rst, latency and disable",
    look: |capture| vec![idle_states(capture)],
};

fn idle_states(capture: &Capture) -> Seen {
    /// A tenth of what a synced write takes on a fast disk.
    const EXIT_LATENCY_MAX_US: u64 = 20;
    let mut slowest_us = None;
    let mut settings = Vec::new();
    for (path, latency) in capture.each(CORES, "/latency") {
        let (Some(state), Ok(latency_us)) = (path.strip_suffix("/latency"), latency.parse::<u64>()) else {
            continue;
        };
        let disable = format!("{state}/disable");
        if capture.number(&disable) == Some(1) {
            continue;
        }
        slowest_us = slowest_us.max(Some(latency_us));
        if latency_us > EXIT_LATENCY_MAX_US {
            settings.push(Setting { path: disable, value: "1".to_owned() });
        }
    }
    match slowest_us {
        None => Seen::unknown("", "the kernel has none: in a virtual machine the host decides"),
        Some(slowest_us) if settings.is_empty() => Seen::fine("", format!("left within {slowest_us} µs")),
        Some(slowest_us) => {
            let current = format!("up to {slowest_us} µs to leave");
            Seen::costs("", current, Cost::Microseconds, Some(Fix::Settings(settings)))
        }
    }
}

pub(super) const GOVERNOR: Check = Check {
    name: "governor",
    wanted: "performance",
    effect: "others lower the frequency of a core that has little to do, and the next request begins on a slow one",
    source: "Documentation/admin-guide/pm/cpufreq.rst, \"Generic scaling governors\"",
    look: |capture| {
        let governors: Vec<_> = capture.each(CORES, "/cpufreq/scaling_governor").collect();
        if governors.is_empty() {
            return vec![Seen::unknown("", "the kernel has none: in a virtual machine the host decides")];
        }
        let others = || governors.iter().filter(|(_, governor)| *governor != "performance");
        let names: BTreeSet<&str> = others().map(|(_, governor)| *governor).collect();
        if names.is_empty() {
            return vec![Seen::fine("", "performance")];
        }
        let fix = Fix::settings(others().map(|(path, _)| (*path).to_owned()), "performance");
        let names: Vec<&str> = names.into_iter().collect();
        vec![Seen::costs("", names.join(", "), Cost::Microseconds, fix)]
    },
};

pub(super) const CLOCK_SOURCE: Check = Check {
    name: "clock_source",
    wanted: "one that is read without a system call",
    effect: "the broker looks at the clock in each turn of its loops; with others each look is a system call that asks a \
             slow device",
    source: "vdso(7); Documentation/virt/kvm/x86/timekeeping.rst",
    look: |capture| {
        const CURRENT: &str = "/sys/devices/system/clocksource/clocksource0/current_clocksource";
        const AVAILABLE: &str = "/sys/devices/system/clocksource/clocksource0/available_clocksource";
        /// The clock sources that the vDSO can read.
        const FAST: &[&str] = &["tsc", "kvm-clock", "hyperv_clocksource_tsc_page", "arch_sys_counter"];
        let Some(current) = capture.text(CURRENT) else {
            return vec![Seen::unknown("", "the kernel does not say")];
        };
        if FAST.contains(&current) {
            return vec![Seen::fine("", current)];
        }
        let available = capture.text(AVAILABLE).unwrap_or_default();
        let better =
            FAST.iter().find(|name| available.split_whitespace().any(|available| available == **name));
        let fix = better.and_then(|name| Fix::settings([CURRENT.to_owned()], name));
        vec![Seen::costs("", current, Cost::Little, fix)]
    },
};

pub(super) const THREADS: Check = Check {
    name: "hardware_threads",
    wanted: "a shard for each core, not for each of its threads",
    effect: "two shards on threads of one core share what it computes with: each is slower while both are busy",
    source: "Intel 64 and IA-32 Architectures Optimization Reference Manual, \"Hyper-Threading Technology\"",
    look: |capture| vec![threads(capture)],
};

fn threads(capture: &Capture) -> Seen {
    let siblings: Vec<Vec<u32>> =
        capture.each(CORES, "/topology/thread_siblings_list").map(|(_, list)| numbers(list)).collect();
    if siblings.is_empty() {
        return Seen::unknown("", "the kernel does not say which belong together");
    }
    let cores: BTreeSet<&Vec<u32>> = siblings.iter().collect();
    if cores.len() == siblings.len() {
        return Seen::fine("", format!("{} cores, a thread each", cores.len()));
    }
    // Shard i is pinned to hardware thread i, so the first threads must be on different cores.
    let first = u32::try_from(cores.len()).unwrap_or(u32::MAX);
    let are_apart = cores.iter().all(|threads| threads.iter().filter(|&&thread| thread < first).count() == 1);
    let current = format!("{} threads on {} cores", siblings.len(), cores.len());
    let fix = if are_apart {
        format!("ringmain serve --shards {}", cores.len())
    } else {
        format!("ringmain serve --shards {} --no-pin, or nosmt among the kernel's arguments", cores.len())
    };
    Seen::costs("", current, Cost::Little, Fix::by_hand(fix))
}

pub(super) const NODES: Check = Check {
    name: "numa_balancing",
    wanted: "off where there are several nodes",
    effect: "the kernel takes pages away for a moment to see who uses them, and whoever touches one waits for a fault; \
             shards keep to their cores, so it gains nothing",
    source: "Documentation/admin-guide/sysctl/kernel.rst, numa_balancing",
    look: |capture| {
        const BALANCING: &str = "/proc/sys/kernel/numa_balancing";
        let nodes = capture.text("/sys/devices/system/node/online").map_or(0, |list| numbers(list).len());
        let seen = match (nodes, capture.number(BALANCING)) {
            (0, _) => Seen::unknown("", "the kernel does not say how many nodes there are"),
            (1, _) => Seen::fine("", "1 node"),
            (_, None) => Seen::fine("", format!("{nodes} nodes, not balanced")),
            (_, Some(0)) => Seen::fine("", format!("{nodes} nodes, off")),
            (_, Some(_)) => {
                let fix = Fix::settings([BALANCING.to_owned()], "0");
                Seen::costs("", format!("{nodes} nodes, on"), Cost::Microseconds, fix)
            }
        };
        vec![seen]
    },
};

pub(super) const INTERRUPTS: Check = Check {
    name: "interrupts",
    wanted: "queues of a device interrupt different cores",
    effect: "the shard on that core is held up for all others whenever the device has something to say",
    source: "Documentation/networking/scaling.rst, \"RSS IRQ Configuration\"",
    look: |capture| {
        if capture.interrupts.is_empty() {
            return vec![Seen::unknown("", "the interrupts of disks and network cards cannot be seen")];
        }
        capture
            .interrupts
            .iter()
            .map(|(device, interrupts)| interrupts_of(capture, device, interrupts))
            .collect()
    },
};

fn interrupts_of(capture: &Capture, device: &str, interrupts: &[u32]) -> Seen {
    let counted: Vec<(u32, u64)> =
        interrupts.iter().map(|&interrupt| (interrupt, times(capture, interrupt))).collect();
    let all: u64 = counted.iter().map(|(_, times)| times).sum();
    // Ignore the rarely raised interrupts that a device has besides those of its queues.
    let busy: Vec<u32> =
        counted.iter().filter(|(_, times)| *times > all / 100).map(|(interrupt, _)| *interrupt).collect();
    let target = |interrupt: &u32| {
        let targets = capture.text(&format!("/proc/irq/{interrupt}/effective_affinity_list"));
        targets.filter(|targets| !targets.is_empty())
    };
    let targets: BTreeSet<&str> = busy.iter().filter_map(target).collect();
    let cores = capture.cores();
    match (busy.len(), targets.len()) {
        (0, _) => Seen::fine(device, "none yet"),
        (_, 0) => Seen::unknown(device, "the kernel does not say which cores they go to"),
        (2.., 1) if cores.len() > 1 => {
            let spread = busy.iter().zip(cores.iter().cycle()).map(|(interrupt, core)| Setting {
                path: format!("/proc/irq/{interrupt}/smp_affinity_list"),
                value: core.to_string(),
            });
            let current = format!("all {} to core {}", busy.len(), targets.first().unwrap_or(&""));
            Seen::costs(device, current, Cost::Microseconds, Some(Fix::Settings(spread.collect())))
        }
        (busy, 1) => Seen::fine(device, format!("{busy} to core {}", targets.first().unwrap_or(&""))),
        (busy, cores) => Seen::fine(device, format!("{busy} to {cores} cores")),
    }
}

/// Returns an interrupt's total count over all cores (proc(5), `/proc/interrupts`).
fn times(capture: &Capture, interrupt: u32) -> u64 {
    let lines = capture.text("/proc/interrupts").unwrap_or_default().lines();
    let mut named = lines.filter_map(|line| line.trim_start().split_once(':'));
    let counts = named.find(|(name, _)| name.parse() == Ok(interrupt)).map_or("", |(_, counts)| counts);
    counts.split_whitespace().map_while(|count| count.parse::<u64>().ok()).sum()
}
