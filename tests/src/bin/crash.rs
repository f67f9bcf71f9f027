//! `crash`: repeatedly kills the broker with SIGKILL under load, and checks that its guarantees hold.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use ringmain_tests::broker::{self, BrokerOptions};
use ringmain_tests::crash::kills::{self, KillOptions, Surroundings};
use ringmain_tests::crash::producer::{self, ProducerOptions};
use tracing_subscriber::filter::LevelFilter;

/// Repeatedly kills the broker with SIGKILL under load, and checks that its guarantees hold.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    /// Internal mode for a child process.
    #[command(subcommand)]
    mode: Option<Mode>,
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

#[derive(Debug, Subcommand)]
enum Mode {
    /// Run as the broker.
    #[command(name = broker::MODE, hide = true)]
    Broker(BrokerOptions),
    /// Run as the producer.
    #[command(name = producer::MODE, hide = true)]
    Producer {
        #[arg(long)]
        broker: SocketAddr,
        #[arg(long)]
        seed: u64,
        #[arg(long)]
        ends_with: u32,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    tracing_subscriber::fmt().with_max_level(LevelFilter::INFO).with_writer(std::io::stderr).init();
    match arguments.mode {
        Some(Mode::Broker(options)) => options.serve(),
        Some(Mode::Producer { broker, seed, ends_with }) => {
            producer::run(&ProducerOptions { broker, seed, ends_with })
        }
        None => run(arguments),
    }
}

fn run(arguments: Arguments) -> ExitCode {
    let Arguments { kills, seed, proxy, host, torn, churn, dir: directory, format, .. } = arguments;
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
