//! Cleans up after a run however it ends, since Ctrl-C and `kill -9` run no destructors.

use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Shell script that removes a directory. It retries, because the nodes may still be exiting.
const REMOVE: &str = r#"for _ in 1 2 3 4 5; do rm -rf -- "$0" && exit; sleep 1; done; exit 1"#;

/// A shell that runs its script when this value is dropped or this process exits. A terminal's Ctrl-C does not reach it.
#[derive(Debug)]
pub(crate) struct Sweeper(Child);

impl Sweeper {
    /// Starts a shell that removes a directory.
    pub(crate) fn removing(directory: &Path) -> io::Result<Self> {
        Self::start(REMOVE, &[directory.as_os_str()])
    }

    /// Starts the shell. The script receives `arguments`, the first of them as `$0`.
    pub(super) fn start(script: &str, arguments: &[&OsStr]) -> io::Result<Self> {
        let mut shell = Command::new("sh");
        // Only this process holds the write end of the pipe, so the shell's stdin closes when this process exits.
        shell.arg("-c").arg(format!("read -r _\n{script}")).args(arguments).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().map(Self)
    }
}

impl Drop for Sweeper {
    fn drop(&mut self) {
        let Self(shell) = self;
        // `wait` closes the shell's stdin first.
        if !shell.wait().is_ok_and(|status| status.success()) {
            eprintln!("something of this run could not be removed");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_goes_when_nobody_holds_the_sweeper_any_more() {
        let scratch = tempfile::tempdir().unwrap();
        let left = scratch.path().join("left");
        std::fs::create_dir(&left).unwrap();
        let sweeper = Sweeper::start("rmdir \"$0\"", &[left.as_os_str()]).unwrap();
        assert!(left.exists());
        drop(sweeper);
        assert!(!left.exists());
    }
}
