//! Process and disk metrics, under the standard exporter names.

use std::fs;
use std::path::Path;

use super::exposition::{Exposition, Kind};

/// Writes the kernel's statistics for this process, omitting those that are unavailable.
pub(super) fn write(exposition: &mut Exposition, data_dir: &Path) {
    if let Some(times) = fs::read_to_string("/proc/self/stat").ok().as_deref().and_then(Times::parse) {
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        let cpu = times.cpu_ticks as f64 / ticks;
        exposition.single("process_cpu_seconds_total", Kind::Counter, "Processor time used.", cpu);
        let resident = times.resident_pages * rustix::param::page_size() as u64;
        exposition.single("process_resident_memory_bytes", Kind::Gauge, "Resident memory.", resident);
        if let Some(booted) = boot_time() {
            let started = booted as f64 + times.start_ticks as f64 / ticks;
            let help = "When the process started, in seconds since 1970.";
            exposition.single("process_start_time_seconds", Kind::Gauge, help, started);
        }
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        exposition.single("process_open_fds", Kind::Gauge, "Open files and sockets.", files.count());
    }
    if let Some(most) = rustix::process::getrlimit(rustix::process::Resource::Nofile).current {
        exposition.single("process_max_fds", Kind::Gauge, "Files and sockets that may be open.", most);
    }
    if let Ok(disk) = rustix::fs::statvfs(data_dir) {
        let (total, free) = (disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize);
        let help = "Size of the filesystem that holds the data directory.";
        exposition.single("ringmain_storage_disk_total_bytes", Kind::Gauge, help, total);
        let help = "Free space available to the broker on that filesystem.";
        exposition.single("ringmain_storage_disk_free_bytes", Kind::Gauge, help, free);
    }
}

/// Fields of `/proc/self/stat`, numbered as in proc(5).
#[derive(Debug, PartialEq, Eq)]
struct Times {
    cpu_ticks: u64,
    start_ticks: u64,
    resident_pages: u64,
}

impl Times {
    fn parse(stat: &str) -> Option<Self> {
        // The program name is in parentheses and may contain anything; field 3 follows it.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Self { cpu_ticks: field(14)? + field(15)?, start_ticks: field(22)?, resident_pages: field(24)? })
    }
}

/// Returns the host's boot time, in seconds since 1970.
fn boot_time() -> Option<u64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_counted_behind_the_name() {
        let rest = "S 1 1 1 0 -1 4194304 100 0 0 0 70 30 0 0 20 0 5 0 8000 1000000 2048 18446744073709551615";
        let times = Times { cpu_ticks: 100, start_ticks: 8000, resident_pages: 2048 };
        assert_eq!(Times::parse(&format!("7 (ring) main) {rest}")), Some(times));
        assert_eq!(Times::parse("7 (ringmain) S 1"), None);
    }
}
