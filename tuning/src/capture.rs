//! A snapshot of a host: the `/proc` and `/sys` files that checks read, and the results of a few system calls.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A snapshot of a host and its data directory's disk. It can be saved as JSON and examined elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capture {
    /// The broker's current or future data directory.
    pub directory: String,
    /// The directory's line in `/proc/self/mountinfo`; empty if it was not found.
    pub mount: String,
    /// The disks underlying its filesystem, by their names in `/sys/block`; empty if they are not visible.
    pub disks: Vec<String>,
    /// Interrupts by name of the disk or network interface that raises them.
    pub interrupts: BTreeMap<String, Vec<u32>>,
    /// The result of creating an io_uring as the broker does: `ok`, or the name of the error.
    pub ring: String,
    /// The result of opening a file in the directory for direct IO: `ok`, or the name of the error.
    pub direct_io: String,
    /// Required alignment of direct IO offsets, in bytes; 0 if the kernel does not report it.
    pub direct_io_alignment: u32,
    /// The trimmed contents of the readable files, by path.
    pub files: BTreeMap<String, String>,
}

impl Capture {
    /// The text of a file, if it could be read.
    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.files.get(path).map(String::as_str)
    }

    /// The number that a file holds.
    pub(crate) fn number(&self, path: &str) -> Option<u64> {
        self.text(path)?.parse().ok()
    }

    /// Returns the path and text of each file whose path begins with `start` and ends with `end`, such as one per core.
    pub(crate) fn each<'a>(
        &'a self,
        start: &'a str,
        end: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let from_start =
            self.files.range(start.to_owned()..).take_while(move |(path, _)| path.starts_with(start));
        from_start
            .filter(move |(path, _)| path.ends_with(end))
            .map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Cores that are online.
    pub(crate) fn cores(&self) -> Vec<u32> {
        self.text("/sys/devices/system/cpu/online").map_or_else(Vec::new, numbers)
    }

    /// Type of the directory's filesystem.
    pub(crate) fn filesystem(&self) -> Option<&str> {
        self.mount.split_once(" - ")?.1.split(' ').next()
    }

    /// Where the directory's filesystem is mounted.
    pub(crate) fn mount_point(&self) -> Option<&str> {
        self.mount.split(' ').nth(4)
    }

    /// Returns the mount options, including those of the filesystem.
    pub(crate) fn mount_options(&self) -> impl Iterator<Item = &str> {
        let (mount, filesystem) = self.mount.split_once(" - ").unwrap_or_default();
        let of_mount = mount.split(' ').nth(5).unwrap_or_default();
        let of_filesystem = filesystem.split(' ').nth(2).unwrap_or_default();
        of_mount.split(',').chain(of_filesystem.split(','))
    }
}

/// Returns the bracketed selection in a list such as `none [mq-deadline] kyber`, or the whole text if there is none.
pub(crate) fn chosen(text: &str) -> &str {
    let within = text.split_once('[').and_then(|(_, rest)| rest.split_once(']'));
    within.map_or(text.trim(), |(choice, _)| choice)
}

/// Parses a list of numbers in the kernel's format, such as `0-3,8`.
pub(crate) fn numbers(list: &str) -> Vec<u32> {
    let ranges = list.trim().split(',').filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse::<u32>().ok()?..=last.parse::<u32>().ok()?)
    });
    ranges.flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choices_and_lists_are_read_as_the_kernel_writes_them() {
        assert_eq!(chosen("none [mq-deadline] kyber"), "mq-deadline");
        assert_eq!(chosen("60\n"), "60");
        assert_eq!(numbers("0-2,8\n"), [0, 1, 2, 8]);
        assert_eq!(numbers(""), [0_u32; 0]);
    }

    #[test]
    fn a_mount_has_the_options_of_both_its_parts() {
        let mount = "36 35 98:0 /a /srv/data rw,noatime master:1 - ext4 /dev/sda1 rw,discard".to_owned();
        let capture = Capture { mount, ..Capture::default() };
        assert_eq!((capture.filesystem(), capture.mount_point()), (Some("ext4"), Some("/srv/data")));
        assert_eq!(capture.mount_options().collect::<Vec<_>>(), ["rw", "noatime", "rw", "discard"]);
        let unseen = Capture::default();
        assert_eq!((unseen.filesystem(), unseen.mount_point()), (None, None));
    }

    #[test]
    fn files_of_one_kind_are_found_between_start_and_end() {
        let paths = ["/cpu/cpu0/governor", "/cpu/cpu0/other", "/cpu/cpu1/governor", "/cpv/governor"];
        let files = paths.map(|path| (path.to_owned(), "x".to_owned()));
        let capture = Capture { files: files.into(), ..Capture::default() };
        let found: Vec<&str> = capture.each("/cpu/cpu", "/governor").map(|(path, _)| path).collect();
        assert_eq!(found, ["/cpu/cpu0/governor", "/cpu/cpu1/governor"]);
    }
}
