//! Runs a node: the command line inside a test's own binary, or another build in its place.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use ringmain_tests::container;

use super::OTHER_BUILD;

/// Runs this process as the command line, in a simulated container or as another build if its environment asks for that.
pub fn run_command_line() -> ExitCode {
    if let Err(error) = container::enter_if_requested() {
        eprintln!("cannot run as in a container: {error}");
        return ExitCode::FAILURE;
    }
    if let Some(other) = std::env::var_os(OTHER_BUILD) {
        // `exec` returns only if it fails.
        let error = Command::new(&other).args(std::env::args_os().skip(1)).exec();
        eprintln!("{} cannot be run: {error}", Path::new(&other).display());
        return ExitCode::FAILURE;
    }
    ringmain::cli::run(std::env::args_os())
}
