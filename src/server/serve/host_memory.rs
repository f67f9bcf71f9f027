//! Determines how much memory a node may use for records.

use std::fs;
use std::path::Path;

use tracing::warn;

/// The `statfs` magic number of tmpfs (`linux/magic.h`).
pub(super) const TMPFS: i64 = 0x0102_1994;

/// The budget if free memory is unknown: what a small host can spare.
const FALLBACK_BYTES: usize = 128 << 20;

/// The minimum budget of a shard, which must hold a few of the largest batches.
pub const SHARD_BYTES_MIN: usize = 32 << 20;

/// A limit this high means no limit. Cgroup v1 has no other way to express that.
const UNLIMITED_BYTES: usize = 1 << 60;

/// The mount point of cgroups.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The file and counter names of one cgroup version. The `memory.stat` counters are those that include all descendants.
struct CgroupVersion {
    limits: &'static [&'static str],
    used: &'static str,
    files: [&'static str; 2],
}

const V1: CgroupVersion = CgroupVersion {
    limits: &["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    files: ["total_active_file", "total_inactive_file"],
};

const V2: CgroupVersion = CgroupVersion {
    // Above `high`, a cgroup is throttled rather than killed.
    limits: &["memory.max", "memory.high"],
    used: "memory.current",
    files: ["active_file", "inactive_file"],
};

/// Returns the memory available within the host and its cgroups, if it is known.
fn free_bytes() -> Option<usize> {
    let free = fs::read_to_string("/proc/meminfo").ok().and_then(|text| available_bytes(&text));
    let own_groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    free.into_iter().chain(free_in_cgroups(Path::new(CGROUP_ROOT), &own_groups)).min()
}

/// Returns how many shards fit in a quarter of the free memory, at least one.
pub fn shards_fitting_memory() -> u16 {
    let shards = free_bytes().map_or(FALLBACK_BYTES, |bytes| bytes / 4) / SHARD_BYTES_MIN;
    u16::try_from(shards).unwrap_or(u16::MAX).max(1)
}

/// Returns each shard's part of a quarter of the memory that is free when the node starts.
pub(super) fn budget_bytes(shards: u16) -> usize {
    let free = free_bytes();
    let share = free.map_or(FALLBACK_BYTES, |bytes| bytes / 4) / usize::from(shards.max(1));
    if let Some(free) = free.filter(|_| share < SHARD_BYTES_MIN) {
        warn!(
            "{} MiB of memory are free, which is little for {shards} shards: each takes {} MiB for records, and more for \
             what clients send and read; use fewer --shards, or the kernel may end the broker",
            free >> 20,
            SHARD_BYTES_MIN >> 20
        );
    }
    share.max(SHARD_BYTES_MIN)
}

fn available_bytes(meminfo: &str) -> Option<usize> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    let kib: usize = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// Returns the least free memory among the cgroups that `own_groups` (the contents of `/proc/PID/cgroup`) names below `root`, and their
/// ancestors. In a container, `root` may be the process's own cgroup, whatever its name outside.
fn free_in_cgroups(root: &Path, own_groups: &str) -> Option<usize> {
    let least = |line: &str| {
        let (controllers, own) = line.split_once(':')?.1.split_once(":/")?;
        let (roots, version) = match controllers {
            // Alongside version 1, version 2 is mounted in its own directory.
            "" => (vec![root.to_owned(), root.join("unified")], V2),
            // Version 1 has a hierarchy for each controller.
            "memory" => (vec![root.join(controllers)], V1),
            _ => return None,
        };
        let free = roots.iter().flat_map(|root| {
            let group = root.join(own);
            let around = group.ancestors().take_while(|group| group.starts_with(root));
            around.filter_map(|group| version.free_bytes(group)).collect::<Vec<_>>()
        });
        free.min()
    };
    own_groups.lines().filter_map(least).min()
}

impl CgroupVersion {
    /// Returns the memory that a cgroup may still use, or `None` if it has no limit.
    fn free_bytes(&self, group: &Path) -> Option<usize> {
        let read = |name: &str| fs::read_to_string(group.join(name)).ok();
        let number = |name: &&str| read(name)?.trim().parse::<usize>().ok();
        // Version 2 reports "max" if there is no limit.
        let limit = self.limits.iter().filter_map(number).min().filter(|&limit| limit < UNLIMITED_BYTES)?;
        let statistics = read("memory.stat").unwrap_or_default();
        let named = statistics.lines().filter_map(|line| line.split_once(' '));
        // The page cache is reclaimable.
        let cached = named.filter(|(name, _)| self.files.contains(name));
        let cached: usize = cached.filter_map(|(_, bytes)| bytes.parse::<usize>().ok()).sum();
        let used = number(&self.used).unwrap_or(0).saturating_sub(cached);
        Some(limit.saturating_sub(used))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: usize = 1 << 30;

    /// Creates a cgroup hierarchy from these files.
    fn groups(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        root
    }

    #[test]
    fn the_kernels_table_is_read() {
        let text = "MemTotal:       24000 kB\nMemFree:         100 kB\nMemAvailable:    2048 kB\n";
        assert_eq!(available_bytes(text), Some(2 << 20));
        assert_eq!(available_bytes("MemTotal: 1 kB\n"), None);
    }

    #[test]
    fn lowest_limit_of_the_enclosing_cgroups_applies() {
        let root = groups(&[
            ("pod/memory.max", "4294967296"),
            ("pod/broker/memory.max", "max"),
            ("pod/broker/memory.high", "max"),
            ("pod/held/memory.max", "3221225472"),
            ("pod/held/memory.high", "2147483648"),
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
        ]);
        let free = |own: &str| free_in_cgroups(root.path(), own);
        assert_eq!(free("1:cpu:/\n0::/pod/broker\n"), Some(4 * GIB));
        assert_eq!(free("0::/pod/held\n"), Some(2 * GIB));
        assert_eq!(free("0::/\n"), None);
        assert_eq!(free("4:memory:/pod\n"), None);
    }

    #[test]
    fn within_a_container_its_own_group_is_the_root_whatever_its_name() {
        let newer = groups(&[("memory.max", "1073741824")]);
        let older = groups(&[("memory/memory.limit_in_bytes", "1073741824")]);
        for (root, own) in
            [(&newer, "0::/"), (&newer, "0::/docker/1f"), (&older, "4:memory:/docker/1f\n3:cpu:/\n")]
        {
            assert_eq!(free_in_cgroups(root.path(), own), Some(GIB), "{own}");
        }
    }

    #[test]
    fn memory_used_by_others_in_a_cgroup_is_not_free_but_page_cache_is() {
        let newer = groups(&[
            ("memory.max", "4294967296"),
            ("memory.current", "3221225472"),
            ("memory.stat", "anon 5\nactive_file 1073741824\ninactive_file 1073741824"),
        ]);
        assert_eq!(free_in_cgroups(newer.path(), "0::/"), Some(3 * GIB));
        let older = groups(&[
            ("memory/a/memory.limit_in_bytes", "4294967296"),
            ("memory/a/memory.usage_in_bytes", "3221225472"),
            ("memory/a/memory.stat", "active_file 7\ntotal_active_file 1073741824\ntotal_inactive_file 0"),
        ]);
        assert_eq!(free_in_cgroups(older.path(), "4:memory:/a"), Some(2 * GIB));
    }
}
