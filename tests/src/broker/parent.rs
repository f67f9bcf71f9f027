//! Ties a process's lifetime to that of its parent.

use std::io;
use std::os::unix::process::parent_id;

use rustix::process::{Signal, set_parent_process_death_signal};

/// Arranges for this process to be killed when `parent` exits for any reason.
///
/// # Errors
/// Fails if the kernel rejects the request or `parent` has already exited.
pub(crate) fn end_with(parent: u32) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // A parent that exited before this call triggers no signal.
    if is_parent(parent) {
        Ok(())
    } else {
        Err(io::Error::other(format!("process {parent} is not the parent, or has ended")))
    }
}

fn is_parent(process: u32) -> bool {
    parent_id() == process
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_started_by_a_process_that_has_ended_has_another_parent() {
        assert!(is_parent(parent_id()));
        assert!(!is_parent(std::process::id()), "nobody has started itself");
    }
}
