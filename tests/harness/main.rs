//! The command line, for integration tests to run. Cargo gives a test only the programs of its own package.

use std::process::ExitCode;

fn main() -> ExitCode {
    ringmain::cli::run(std::env::args_os())
}
