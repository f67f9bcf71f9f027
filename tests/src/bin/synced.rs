//! `synced`: checks with the disk's own counters that every acknowledged record was written and synced.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use ringmain_test_programs::crash::synced::{self, SyncedOptions};

/// Checks with the disk's own counters that every acknowledged record was written and synced.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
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

pub(super) fn main(arguments: Arguments) -> ExitCode {
    let Arguments { records, dir: directory, format } = arguments;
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
