//! Reads and writes the host that this process runs on.

pub mod signals;

mod settings;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use io_uring::IoUring;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags};
use rustix::io::Errno;

use crate::capture::{Capture, numbers};
pub use settings::{RECORD_DEFAULT, RunningHost};

/// The files that checks read. Per-disk and per-interrupt files are added separately.
const FILES: &[&str] = &[
    "/proc/self/limits",
    "/proc/self/status",
    "/proc/swaps",
    "/proc/sys/kernel/io_uring_disabled",
    "/proc/sys/kernel/numa_balancing",
    "/proc/sys/kernel/osrelease",
    "/proc/sys/net/core/busy_poll",
    "/proc/sys/net/core/busy_read",
    "/proc/sys/net/ipv4/ip_local_port_range",
    "/proc/sys/net/ipv4/ip_local_reserved_ports",
    "/proc/sys/vm/swappiness",
    "/sys/class/net/*/device/uevent",
    "/sys/class/net/*/queues/rx-*/rps_cpus",
    "/sys/devices/system/clocksource/clocksource0/available_clocksource",
    "/sys/devices/system/clocksource/clocksource0/current_clocksource",
    "/sys/devices/system/cpu/cpu[0-9]*/cpufreq/scaling_governor",
    "/sys/devices/system/cpu/cpu[0-9]*/cpuidle/state*/disable",
    "/sys/devices/system/cpu/cpu[0-9]*/cpuidle/state*/latency",
    "/sys/devices/system/cpu/cpu[0-9]*/topology/thread_siblings_list",
    "/sys/devices/system/cpu/online",
    "/sys/devices/system/node/online",
    "/sys/kernel/mm/transparent_hugepage/defrag",
    "/sys/kernel/mm/transparent_hugepage/enabled",
];

/// The files read from each disk's queue directory.
const QUEUE_FILES: &[&str] = &["fua", "nomerges", "rotational", "scheduler", "write_cache"];

/// Takes a snapshot of this host, omitting anything unreadable. The directory need not exist yet.
pub fn capture(directory: &Path) -> Capture {
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let existing = directory.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("/"));
    let (mount, disks) = storage(existing).unwrap_or_default();
    let interrupts = interrupts(&disks);
    let (direct_io, direct_io_alignment) = try_direct_io(existing);
    let mut capture = Capture {
        directory: directory.display().to_string(),
        mount,
        interrupts,
        ring: try_ring(),
        direct_io,
        direct_io_alignment,
        ..Capture::default()
    };
    let of_disks = disks.iter().flat_map(|disk| {
        QUEUE_FILES.iter().map(move |file| PathBuf::from(format!("/sys/block/{disk}/queue/{file}")))
    });
    let of_interrupts = capture
        .interrupts
        .values()
        .flatten()
        .map(|interrupt| PathBuf::from(format!("/proc/irq/{interrupt}/effective_affinity_list")));
    let found =
        FILES.iter().flat_map(|pattern| glob::glob(pattern).expect("patterns are constants").flatten());
    let files: BTreeMap<String, String> =
        found.chain(of_disks).chain(of_interrupts).filter_map(|path| read(&path)).collect();
    capture.files = files;
    if let Some(status) = capture.files.get_mut("/proc/self/status") {
        // The other lines describe this process, not the host.
        *status = status.lines().filter(|line| line.starts_with("Seccomp")).collect::<Vec<_>>().join("\n");
    }
    if let Some((path, text)) = read(Path::new("/proc/interrupts")) {
        capture.files.insert(path, lines_of(&text, &capture.interrupts));
    }
    capture.disks = disks;
    capture
}

/// The filesystem type of xfs (statfs(2)).
const XFS: i64 = 0x5846_5342;

/// Returns a file's path and trimmed text, if it is readable.
fn read(path: &Path) -> Option<(String, String)> {
    let text = fs::read_to_string(path).ok()?;
    Some((path.to_str()?.to_owned(), text.trim().to_owned()))
}

/// Returns the lines of `/proc/interrupts` for the given interrupts.
fn lines_of(text: &str, interrupts: &BTreeMap<String, Vec<u32>>) -> String {
    let is_wanted = |line: &&str| {
        let number = line.trim_start().split_once(':').and_then(|(number, _)| number.parse().ok());
        number.is_some_and(|number| interrupts.values().any(|interrupts| interrupts.contains(&number)))
    };
    text.lines().filter(is_wanted).map(str::trim).collect::<Vec<_>>().join("\n")
}

/// Returns a directory's mount and the underlying disks.
fn storage(directory: &Path) -> io::Result<(String, Vec<String>)> {
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let mount = mount_of(&fs::canonicalize(directory)?, &mounts).unwrap_or_default();
    let number = mount.split(' ').nth(2).unwrap_or_default();
    // A multi-device filesystem has its own device number, and names one of its devices as the source.
    let source = mount.split_once(" - ").and_then(|(_, rest)| rest.split(' ').nth(1)).unwrap_or_default();
    let by_name = fs::canonicalize(source).ok();
    let by_name =
        by_name.as_deref().and_then(Path::file_name).map(|name| Path::new("/sys/class/block").join(name));
    let devices = [Some(PathBuf::from(format!("/sys/dev/block/{number}"))), by_name];
    let mut disks = Vec::new();
    if let Some(device) = devices.into_iter().flatten().find_map(|device| fs::canonicalize(device).ok()) {
        disks_below(&device, &mut disks);
    }
    Ok((mount.to_owned(), disks))
}

/// Returns the line of `/proc/self/mountinfo` for the mount that contains `directory`.
fn mount_of<'a>(directory: &Path, mounts: &'a str) -> Option<&'a str> {
    let point = |line: &&str| line.split(' ').nth(4).unwrap_or_default().replace("\\040", " ");
    // Take the deepest enclosing mount. Of two at the same path, the later hides the earlier.
    mounts.lines().filter(|line| directory.starts_with(point(line))).max_by_key(|line| point(line).len())
}

/// Returns the type of the filesystem of `directory` as mount(8) shows it, if that is visible.
pub fn filesystem_type(directory: &Path) -> Option<String> {
    let (mount, _) = storage(directory).ok()?;
    Capture { mount, ..Capture::default() }.filesystem().map(str::to_owned)
}

/// Returns the mount and filesystem options for `directory`; none if they are not visible.
pub fn mount_options(directory: &Path) -> Vec<String> {
    let (mount, _) = storage(directory).unwrap_or_default();
    Capture { mount, ..Capture::default() }.mount_options().map(str::to_owned).collect()
}

/// Returns an identifier for a filesystem: its number (statvfs(3), `f_fsid`). On xfs that number depends on the order of the disks, so
/// their vendor-assigned IDs are appended.
///
/// # Errors
/// Fails if the directory cannot be inspected.
pub fn filesystem_id(directory: &Path) -> io::Result<String> {
    let number = format!("{:x}", rustix::fs::statvfs(directory)?.f_fsid);
    if rustix::fs::statfs(directory)?.f_type != XFS {
        return Ok(number);
    }
    let (_, disks) = storage(directory)?;
    let name_of = |disk: &String| {
        let files = ["wwid", "device/wwid", "serial", "device/serial"];
        files.iter().find_map(|file| read(&PathBuf::from(format!("/sys/block/{disk}/{file}"))))
    };
    let names = disks.iter().filter_map(name_of).map(|(_, name)| format!(" {name}"));
    Ok(number + &names.collect::<String>())
}

/// Collects the names of the disks underlying a block device, given its directory under `/sys/devices`.
fn disks_below(device: &Path, disks: &mut Vec<String>) {
    let slaves: Vec<PathBuf> = fs::read_dir(device.join("slaves"))
        .map(|slaves| slaves.flatten().filter_map(|slave| fs::canonicalize(slave.path()).ok()).collect())
        .unwrap_or_default();
    if !slaves.is_empty() {
        return slaves.iter().for_each(|slave| disks_below(slave, disks));
    }
    // A partition's directory is inside that of its disk.
    let disk = if device.join("partition").exists() { device.parent() } else { Some(device) };
    if let Some(name) = disk.and_then(Path::file_name).and_then(|name| name.to_str())
        && !disks.iter().any(|disk| disk == name)
    {
        disks.push(name.to_owned());
    }
}

/// Interrupts of the disks and of the network cards.
fn interrupts(disks: &[String]) -> BTreeMap<String, Vec<u32>> {
    let cards = glob::glob("/sys/class/net/*/device").expect("a pattern").flatten();
    let cards = cards.filter_map(|device| Some((device.parent()?.file_name()?.to_str()?.to_owned(), device)));
    let disks = disks.iter().map(|disk| (disk.clone(), PathBuf::from(format!("/sys/block/{disk}/device"))));
    disks
        .chain(cards)
        .filter_map(|(name, device)| Some((name, interrupts_of(&fs::canonicalize(device).ok()?)?)))
        .collect()
}

/// Returns the interrupts of the nearest ancestor device that has any; a virtio device gets them through its slot.
fn interrupts_of(device: &Path) -> Option<Vec<u32>> {
    let folder = device.ancestors().map(|device| device.join("msi_irqs")).find(|folder| folder.is_dir())?;
    let names =
        fs::read_dir(folder).ok()?.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut interrupts: Vec<u32> = names.flat_map(|name| numbers(&name)).collect();
    interrupts.sort_unstable();
    Some(interrupts)
}

/// Tries to create an io_uring as the broker does. Returns `ok` or the name of the error.
fn try_ring() -> String {
    let made: io::Result<IoUring> = IoUring::builder()
        .setup_single_issuer()
        .setup_defer_taskrun()
        .setup_taskrun_flag()
        .setup_submit_all()
        .build(8);
    made.map_or_else(|error| error_name(&error), |_| "ok".to_owned())
}

/// Tries to open an unnamed file for direct IO. Returns `ok` or the name of the error, and the required alignment.
fn try_direct_io(directory: &Path) -> (String, u32) {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::DIRECT | OFlags::CLOEXEC;
    let file = match rustix::fs::openat(CWD, directory, flags, Mode::RUSR | Mode::WUSR) {
        Ok(file) => file,
        Err(error) => return (error_name(&error.into()), 0),
    };
    let found = rustix::fs::statx(&file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN);
    let Ok(found) = found else { return ("ok".to_owned(), 0) };
    let is_reported = StatxFlags::from_bits_retain(found.stx_mask).contains(StatxFlags::DIOALIGN);
    match found.stx_dio_offset_align {
        // The open succeeded, but IO would still go through the page cache.
        0 if is_reported => ("EOPNOTSUPP".to_owned(), 0),
        bytes => ("ok".to_owned(), bytes),
    }
}

/// Returns a name such as `EPERM` for expected errors, otherwise the OS message.
fn error_name(error: &io::Error) -> String {
    let names = [
        (Errno::PERM, "EPERM"),
        (Errno::ACCESS, "EACCES"),
        (Errno::INVAL, "EINVAL"),
        (Errno::NOSYS, "ENOSYS"),
        (Errno::NOMEM, "ENOMEM"),
        (Errno::OPNOTSUPP, "EOPNOTSUPP"),
        (Errno::ROFS, "EROFS"),
    ];
    let name = names.iter().find(|(errno, _)| error.raw_os_error() == Some(errno.raw_os_error()));
    name.map_or_else(|| error.to_string(), |(_, name)| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_disks_below_a_partition_and_below_a_mapped_device_are_found() {
        let tree = tempfile::tempdir().unwrap();
        let root = fs::canonicalize(tree.path()).unwrap();
        for folder in ["nvme0n1/nvme0n1p2", "sda", "dm-0/slaves"] {
            fs::create_dir_all(root.join(folder)).unwrap();
        }
        fs::write(root.join("nvme0n1/nvme0n1p2/partition"), "2").unwrap();
        symlink(root.join("nvme0n1/nvme0n1p2"), root.join("dm-0/slaves/nvme0n1p2")).unwrap();
        symlink(root.join("sda"), root.join("dm-0/slaves/sda")).unwrap();
        let below = |device: &str| {
            let mut disks = Vec::new();
            disks_below(&root.join(device), &mut disks);
            disks.sort_unstable();
            disks
        };
        assert_eq!(below("nvme0n1/nvme0n1p2"), ["nvme0n1"]);
        assert_eq!(below("sda"), ["sda"]);
        assert_eq!(below("dm-0"), ["nvme0n1", "sda"]);
    }

    #[test]
    fn this_host_can_be_looked_at_also_where_the_directory_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("not/yet");
        let capture = capture(&missing);
        assert_eq!(capture.directory, missing.display().to_string());
        assert!(capture.text("/proc/sys/kernel/osrelease").is_some_and(|release| !release.is_empty()));
        assert!(!capture.cores().is_empty() && capture.filesystem().is_some(), "{capture:?}");
        assert!(!capture.direct_io.is_empty() && !capture.ring.is_empty());
    }

    #[test]
    fn a_directory_lies_on_the_deepest_mount_above_it_and_on_the_latest_there() {
        let mounts = "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /srv\\040x rw - xfs b rw\n3 1 8:3 / /srv\\040x rw - ext4 c rw";
        let number = |directory: &str| mount_of(Path::new(directory), mounts)?.split(' ').nth(2);
        assert_eq!(number("/srv x/data"), Some("8:3"));
        assert_eq!(number("/srv"), Some("8:1"));
    }

    #[test]
    fn only_the_interrupts_in_question_are_kept() {
        let text = "           CPU0\n 24:  1  ACPI\n 36:  7  virtio1-req.0\nNMI:  0";
        let interrupts = BTreeMap::from([("vda".to_owned(), vec![36])]);
        assert_eq!(lines_of(text, &interrupts), "36:  7  virtio1-req.0");
    }
}
