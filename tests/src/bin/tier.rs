//! `tier`: tests tiered storage and backups with real brokers and a real S3 server.

use std::process::ExitCode;

use clap::Parser;
use ringmain_tests::failover::be_node;
use ringmain_tests::tier::{backup, faults, measure};

/// Tests tiered storage and backups with real brokers and MinIO.
#[derive(Debug, Parser)]
enum Scenario {
    /// Write to a tiered topic while the store and the broker fail.
    Faults,
    /// Back up three nodes under a transactional copier, and restore them.
    Backup,
    /// Print latencies, read rate, memory, requests and the compression ratio.
    Measure(measure::Options),
}

fn main() -> ExitCode {
    if let Some(exit) = be_node() {
        return exit;
    }
    let outcome = match Scenario::parse() {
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
