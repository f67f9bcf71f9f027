//! Runs a node: the command line inside a test's own binary, or another build in its place.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use rustix::process::{Signal, set_parent_process_death_signal};

use super::{OTHER_BUILD, PROGRAM};
use crate::container;

/// Runs this process as a node until it exits, if it was invoked under the node program's name.
pub fn be_node() -> Option<ExitCode> {
    let called = std::env::args_os().next().unwrap_or_default();
    if Path::new(&called).file_name().is_none_or(|name| name != PROGRAM) {
        return None;
    }
    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        eprintln!("cannot be bound to the run's life: {error}");
        return Some(ExitCode::FAILURE);
    }
    if let Err(error) = container::enter_if_requested() {
        eprintln!("cannot run as in a container: {error}");
        return Some(ExitCode::FAILURE);
    }
    if let Some(other) = std::env::var_os(OTHER_BUILD) {
        // `exec` returns only if it fails.
        let error = Command::new(&other).args(std::env::args_os().skip(1)).exec();
        eprintln!("{} cannot be run: {error}", Path::new(&other).display());
        return Some(ExitCode::FAILURE);
    }
    Some(ringmain::cli::run(std::env::args_os()))
}
