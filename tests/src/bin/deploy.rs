//! `deploy`: runs the Helm chart and the Compose files in network namespaces.

use std::process::ExitCode;

use clap::Parser;
use ringmain_tests::deploy::{self, Options};
use ringmain_tests::failover::be_node;

fn main() -> ExitCode {
    if let Some(exit) = be_node() {
        return exit;
    }
    if let Err(error) = deploy::run(&Options::parse()) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
