//! `rot`: flips bits in a real data directory and checks that each flip is reported or harmless.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use ringmain_tests::broker::{self, BrokerOptions};
use ringmain_tests::rot::{self, CorruptionOptions};
use tracing_subscriber::filter::LevelFilter;

/// Flips bits in a real data directory and checks that each flip is reported or harmless.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    /// Internal mode for a child process.
    #[command(subcommand)]
    mode: Option<Mode>,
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
    let Arguments { flips, brokers, seed, dir: directory, format, .. } = arguments;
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
