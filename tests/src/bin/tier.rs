//! `tier`: tests tiered storage and backups with real brokers and a real S3 server.

use std::process::ExitCode;

use clap::Parser;
use ringmain_test_programs::tier::{backup, faults, measure};

/// Tests tiered storage and backups with real brokers and MinIO.
#[derive(Debug, Parser)]
pub(super) enum Scenario {
    /// Write to a tiered topic while the store and the broker fail.
    Faults,
    /// Back up three nodes under a transactional copier, and restore them.
    Backup,
    /// Print latencies, read rate, memory, requests and the compression ratio.
    Measure(measure::Options),
}

pub(super) fn main(scenario: Scenario) -> ExitCode {
    let outcome = match scenario {
        Scenario::Faults => faults::run(),
        Scenario::Backup => backup::run(),
        Scenario::Measure(options) => measure::run(&options),
    };
    outcome.map_or_else(
        |error| {
            eprintln!("{error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
