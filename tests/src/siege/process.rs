//! Reads a process's memory usage and CPU time from the kernel (proc(5)).

use core::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Pid;

use super::error::SiegeError;

/// The clock tick that `/proc` uses on this architecture.
const TICK: Duration = Duration::from_millis(10);
/// Index of the user and system time fields after the process name. The name may contain anything and ends at the last parenthesis.
const TIMES_FIELD_INDEX: usize = 11;

/// How long threads ran, and how long they were runnable but waiting for a core. The latter reflects other load on the machine, not the
/// process's own work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CoreTimes {
    pub(super) ran: Duration,
    pub(super) waited: Duration,
}

impl CoreTimes {
    /// Returns the difference from an earlier sample.
    pub(super) fn since(self, earlier: Self) -> Self {
        Self { ran: self.ran.saturating_sub(earlier.ran), waited: self.waited.saturating_sub(earlier.waited) }
    }
}

impl fmt::Display for CoreTimes {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [ran, waited] = [self.ran, self.waited].map(|time| time.as_secs_f64());
        write!(out, "ran for {ran:.2} s and waited {waited:.2} s for a core")
    }
}

/// A running process.
#[derive(Clone, Debug)]
pub(crate) struct Process(PathBuf);

impl Process {
    pub(crate) fn of(process: Pid) -> Self {
        Self(PathBuf::from(format!("/proc/{}", process.as_raw_nonzero())))
    }

    /// Returns the process's resident memory.
    pub(crate) fn resident_bytes(&self) -> Result<u64, SiegeError> {
        let text = fs::read_to_string(self.0.join("status"));
        let found =
            text.and_then(|text| parse_resident(&text).ok_or_else(|| io::ErrorKind::InvalidData.into()));
        found.map_err(SiegeError::io("reading the broker's memory"))
    }

    /// Returns how long the process's current threads have run and waited for a core.
    pub(super) fn core_times(&self) -> Result<CoreTimes, SiegeError> {
        let read = || -> io::Result<CoreTimes> {
            let mut all = CoreTimes::default();
            for thread in fs::read_dir(self.0.join("task"))? {
                // Skip threads that have exited meanwhile.
                let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) else { continue };
                let times = parse_core_times(&text).ok_or(io::ErrorKind::InvalidData)?;
                all = CoreTimes { ran: all.ran + times.ran, waited: all.waited + times.waited };
            }
            Ok(all)
        };
        read().map_err(SiegeError::io("reading the broker's times"))
    }

    /// Returns the total CPU time of all threads since the process started, in whole ticks.
    pub(crate) fn cpu_time(&self) -> Result<Duration, SiegeError> {
        let text = fs::read_to_string(self.0.join("stat"));
        let found =
            text.and_then(|text| parse_cpu_time(&text).ok_or_else(|| io::ErrorKind::InvalidData.into()));
        found.map_err(SiegeError::io("reading the broker's times"))
    }
}

fn parse_cpu_time(stat: &str) -> Option<Duration> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut times = behind_name.split_whitespace().skip(TIMES_FIELD_INDEX);
    let [user, system]: [u32; 2] = [times.next()?.parse().ok()?, times.next()?.parse().ok()?];
    TICK.checked_mul(user.checked_add(system)?)
}

/// Parses `schedstat`: nanoseconds running, nanoseconds waiting, and a count (`Documentation/scheduler/sched-stats.rst`).
fn parse_core_times(schedstat: &str) -> Option<CoreTimes> {
    let mut times = schedstat.split_whitespace().map(|time| time.parse().map(Duration::from_nanos));
    Some(CoreTimes { ran: times.next()?.ok()?, waited: times.next()?.ok()? })
}

fn parse_resident(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_tables_are_read() {
        let status = "Name:\tsiege\nVmHWM:\t  900 kB\nVmRSS:\t    12 kB\nThreads:\t3\n";
        assert_eq!(parse_resident(status), Some(12 * 1024));
        assert_eq!(parse_resident("VmRSS: many kB\n"), None);
    }

    #[test]
    fn times_stand_behind_any_name() {
        let stat = "12 (a) b) S 1 2 3 0 -1 4 5 6 7 8 150 25 9 9 20 0";
        assert_eq!(parse_cpu_time(stat), Some(Duration::from_millis(1_750)));
        assert_eq!(parse_cpu_time("12 (a) S 1 2"), None);
    }

    #[test]
    fn waiting_for_a_core_is_reported_from_running() {
        let [ran, waited] = [677_829, 35_606].map(Duration::from_nanos);
        assert_eq!(parse_core_times("677829 35606 1\n"), Some(CoreTimes { ran, waited }));
        assert_eq!(parse_core_times("677829"), None);
    }

    #[test]
    fn a_process_has_memory() {
        let this = Process::of(rustix::process::getpid());
        assert!(this.resident_bytes().unwrap() > 0);
        assert!(this.cpu_time().is_ok());
        assert!(this.core_times().unwrap().ran > Duration::ZERO);
    }
}
