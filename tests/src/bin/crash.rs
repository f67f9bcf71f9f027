//! `crash`: repeatedly kills the broker with SIGKILL under load, and checks that its guarantees hold.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use ringmain_test_programs::crash::kills::{self, KillOptions, Surroundings};

/// Repeatedly kills the broker with SIGKILL under load, and checks that its guarantees hold.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// Number of kills.
    #[arg(long, default_value_t = 10)]
    kills: u64,
    /// Seed for the kill times, the torn writes and the next shard count.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Send the producer through a proxy that cuts its connections.
    #[arg(long)]
    proxy: bool,
    /// Where the broker runs.
    #[arg(long, value_enum, default_value_t = Surroundings::Turns)]
    host: Surroundings,
    /// Simulate torn writes of the commit groups that were in flight.
    #[arg(long)]
    torn: bool,
    /// Alongside the orders, also expire old records, create and delete topics, and corrupt index files.
    #[arg(long)]
    churn: bool,
    /// Data directory: must be on a disk, and empty or not exist.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// How to print the report.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Text,
    Json,
}

pub(super) fn main(arguments: Arguments) -> ExitCode {
    let Arguments { kills, seed, proxy, host, torn, churn, dir: directory, format } = arguments;
    match kills::run(&KillOptions { kills, seed, proxy, host, torn, churn, directory }) {
        Ok(report) if format == Format::Json => println!("{}", report.to_json()),
        Ok(report) => println!("{report}"),
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}
