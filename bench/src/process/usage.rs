//! The kernel's counters of one process.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;

/// A process's cumulative resource usage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    /// CPU time, in kernel clock ticks.
    pub(super) ticks: u64,
    pub(super) resident_bytes: u64,
    pub(super) disk_write_bytes: u64,
    /// Context switches by thread.
    switches: HashMap<OsString, Switches>,
}

/// Context switch counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Switches {
    /// Switches because the thread blocked.
    pub(super) voluntary: u64,
    /// Switches because the thread was preempted.
    pub(super) involuntary: u64,
}

impl Usage {
    /// Reads CPU time and memory only, which is cheap enough to do every second.
    pub(super) fn light(pid: u32) -> Self {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        parse_stat(&stat).unwrap_or_default()
    }

    /// Reads all counters.
    pub(super) fn all(pid: u32) -> Self {
        let mut usage = Self::light(pid);
        let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        for thread in threads {
            let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            let switches = Switches {
                voluntary: field(&status, "voluntary_ctxt_switches:"),
                involuntary: field(&status, "nonvoluntary_ctxt_switches:"),
            };
            usage.switches.insert(thread.file_name(), switches);
        }
        let io = fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
        usage.disk_write_bytes = field(&io, "write_bytes:");
        usage
    }

    /// Returns the context switches since `earlier` for the threads that still exist; a thread's count is lost when it exits.
    pub(super) fn switches_since(&self, earlier: &Self) -> Switches {
        self.switches.iter().fold(Switches::default(), |sum, (thread, now)| {
            let before = earlier.switches.get(thread).copied().unwrap_or_default();
            Switches {
                voluntary: sum.voluntary + now.voluntary.saturating_sub(before.voluntary),
                involuntary: sum.involuntary + now.involuntary.saturating_sub(before.involuntary),
            }
        })
    }

    /// Converts ticks to seconds.
    pub(super) fn cpu_seconds(ticks: u64) -> f64 {
        ticks as f64 / rustix::param::clock_ticks_per_second() as f64
    }
}

/// Parses proc(5)'s `pid (name) state …`. Counting from 1 after the name, utime and stime are fields 12 and 13, and resident pages field
/// 22.
fn parse_stat(stat: &str) -> Option<Usage> {
    // A name may contain any character, including parentheses.
    let (_, fields) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
    let number = |position: usize| fields.get(position - 1)?.parse::<u64>().ok();
    let resident_bytes = number(22)? * rustix::param::page_size() as u64;
    Some(Usage { ticks: number(12)? + number(13)?, resident_bytes, ..Usage::default() })
}

/// Returns the number on the line that starts with `name`, or 0 if there is none.
fn field(text: &str, name: &str) -> u64 {
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    value.and_then(|value| value.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_a_process_is_read_behind_its_name() {
        let stat =
            "7 (a) b) S 1 7 7 0 -1 4194560 100 0 0 0 31 11 0 0 20 0 3 0 900 1000000 25 18446744073709551615";
        let wanted =
            Usage { ticks: 42, resident_bytes: 25 * rustix::param::page_size() as u64, ..Usage::default() };
        assert_eq!(parse_stat(stat), Some(wanted));
        assert_eq!(parse_stat(""), None);
    }

    #[test]
    fn this_process_has_memory_and_switches() {
        let usage = Usage::all(std::process::id());
        let switches = usage.switches_since(&Usage::default());
        assert!(usage.resident_bytes > 1 << 16 && switches.voluntary + switches.involuntary > 0);
        assert_eq!(Usage::all(u32::MAX), Usage::default());
    }

    #[test]
    fn a_thread_that_has_ended_takes_nothing_from_the_others() {
        let usage = |threads: &[(&str, u64)]| {
            let switches = threads.iter().map(|&(thread, count)| {
                (thread.into(), Switches { voluntary: count, involuntary: 2 * count })
            });
            Usage { switches: switches.collect(), ..Usage::default() }
        };
        let later = usage(&[("1", 15), ("3", 4)]);
        let rise = later.switches_since(&usage(&[("1", 10), ("2", 1_000)]));
        assert_eq!(rise, Switches { voluntary: 9, involuntary: 18 });
    }
}
