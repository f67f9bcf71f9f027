//! `synced`: checks with the disk's own counters that every acknowledged record was written and synced.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use ringmain_tests::broker::{self, BrokerOptions};
use ringmain_tests::crash::synced::{self, SyncedOptions};
use tracing_subscriber::filter::LevelFilter;

/// Checks with the disk's own counters that every acknowledged record was written and synced.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    /// Internal mode for a child process.
    #[command(subcommand)]
    mode: Option<Mode>,
    /// Records to write, one in flight.
    #[arg(long, default_value_t = 1_000)]
    records: u64,
    /// Data directory: must be on a disk, and empty or not exist.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// How to print the report.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
enum Mode {
    /// Run as the broker.
    #[command(name = broker::MODE, hide = true)]
    Broker(BrokerOptions),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    tracing_subscriber::fmt().with_max_level(LevelFilter::INFO).with_writer(std::io::stderr).init();
    match arguments.mode {
        Some(Mode::Broker(options)) => options.serve(),
        None => run(arguments),
    }
}

fn run(arguments: Arguments) -> ExitCode {
    let Arguments { records, dir: directory, format, .. } = arguments;
    let checked = synced::run(&SyncedOptions { records, directory }).and_then(|report| match report {
        Some(report) => {
            match format {
                Format::Text => println!("{report}"),
                Format::Json => println!("{}", report.to_json()),
            }
            report.check()
        }
        // Already reported.
        None => Ok(()),
    });
    match checked {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
