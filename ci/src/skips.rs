//! The protocol by which a test reports that it could not run on this host.
//!
//! The test writes the line `SKIPPED name: why` to standard error and, because libtest may hide or split that output, also appends it to
//! the file named by the environment variable [`FILE_VARIABLE`], if set. In test code, `ringmain_tests::skip::skip` does both. A line seen
//! in both places counts once.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Environment variable with the path of the file that skips are appended to.
pub(crate) const FILE_VARIABLE: &str = "RINGMAIN_CI_SKIPS";

/// The skips of one step.
#[derive(Debug)]
pub(crate) struct Skips {
    file: PathBuf,
    lines: BTreeSet<String>,
}

impl Skips {
    /// Creates an empty set, removing any `file` left by an earlier run.
    pub(crate) fn collect_in(file: PathBuf) -> io::Result<Self> {
        match fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(Self { file, lines: BTreeSet::new() }),
        }
    }

    /// The file that tests append to.
    pub(crate) fn file(&self) -> &Path {
        &self.file
    }

    /// Records an output line if it reports a skip.
    pub(crate) fn handle_line(&mut self, line: &str) {
        let line = line.trim();
        if line.strip_prefix("SKIPPED ").is_some_and(|rest| rest.contains(": ")) {
            self.lines.insert(line.to_owned());
        }
    }

    /// All skips, those in the file included, in alphabetical order.
    pub(crate) fn finish(mut self) -> io::Result<Vec<String>> {
        match fs::read_to_string(&self.file) {
            Ok(text) => text.lines().for_each(|line| self.handle_line(line)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        Ok(self.lines.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str) -> PathBuf {
        std::env::temp_dir().join(format!("ringmain-ci-{}-{name}", std::process::id()))
    }

    #[test]
    fn a_skip_seen_twice_counts_once() {
        let mut skips = Skips::collect_in(file("twice")).unwrap();
        fs::write(skips.file(), "SKIPPED direct_write: no loop device\nSKIPPED other: not root\n").unwrap();
        skips.handle_line("SKIPPED direct_write: no loop device");
        let path = skips.file().to_owned();
        let lines = skips.finish().unwrap();
        fs::remove_file(path).unwrap();
        assert_eq!(lines, ["SKIPPED direct_write: no loop device", "SKIPPED other: not root"]);
    }

    #[test]
    fn what_an_earlier_run_left_is_forgotten() {
        fs::write(file("earlier"), "SKIPPED old: gone\n").unwrap();
        let skips = Skips::collect_in(file("earlier")).unwrap();
        assert_eq!(skips.finish().unwrap(), Vec::<String>::new());
    }

    #[test]
    fn a_line_without_a_reason_is_no_skip() {
        let mut skips = Skips::collect_in(file("reason")).unwrap();
        skips.handle_line("SKIPPED 14 bytes");
        skips.handle_line("test skip ... ok");
        assert_eq!(skips.finish().unwrap(), Vec::<String>::new());
    }
}
