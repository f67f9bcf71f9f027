//! `rot`: flips bits in a real data directory and checks that each flip is reported or harmless.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use ringmain_test_programs::rot::{self, CorruptionOptions};

/// Flips bits in a real data directory and checks that each flip is reported or harmless.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// Bits to flip, one at a time.
    #[arg(long, default_value_t = 1_000)]
    flips: u64,
    /// Number of flips after which to start a broker and read everything.
    #[arg(long, default_value_t = 30)]
    brokers: u64,
    /// Seed for choosing the bits.
    #[arg(long, default_value_t = 1)]
    seed: u64,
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
    let Arguments { flips, brokers, seed, dir: directory, format } = arguments;
    match rot::run(&CorruptionOptions { flips, brokers, seed, directory }) {
        Ok(report) if format == Format::Json => println!("{}", report.to_json()),
        Ok(report) => println!("{report}"),
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}
