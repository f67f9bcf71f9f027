//! `deploy`: runs the Helm chart and the Compose files in network namespaces.

use std::process::ExitCode;

use ringmain_test_programs::deploy::{self, Options};

pub(super) fn main(options: &Options) -> ExitCode {
    if let Err(error) = deploy::run(options) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
