//! `fixture`: checks that every version can read the saved data directories.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ringmain_tests::broker::{self, BrokerOptions};
use ringmain_tests::{failover, fixture};
use tracing_subscriber::filter::LevelFilter;

/// Starts a broker on each data directory saved in tests/fixtures/, and reads everything from it.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    /// Internal mode for a child process.
    #[command(subcommand)]
    mode: Option<Mode>,
    /// Instead, create a fixture in this folder, in the formats that this version writes.
    #[arg(long, value_name = "FOLDER")]
    make: Option<PathBuf>,
    /// With --make: create the directories of a cluster whose nodes run this build of `ringmain`.
    #[arg(long, value_name = "PROGRAM", requires = "make")]
    cluster_of: Option<PathBuf>,
    /// With --make: create a fixture with transactions.
    #[arg(long, requires = "make", conflicts_with = "cluster_of")]
    transactions: bool,
    /// With --make: create a fixture in which partitions link a former log file as a segment.
    #[arg(long, requires = "make", conflicts_with_all = ["cluster_of", "transactions"])]
    shared: bool,
}

#[derive(Debug, Subcommand)]
enum Mode {
    /// Run as the broker.
    #[command(name = broker::MODE, hide = true)]
    Broker(BrokerOptions),
}

fn main() -> ExitCode {
    if let Some(ended) = failover::be_node() {
        return ended;
    }
    let arguments = Arguments::parse();
    tracing_subscriber::fmt().with_max_level(LevelFilter::INFO).with_writer(std::io::stderr).init();
    let done = match (arguments.mode, arguments.make) {
        (Some(Mode::Broker(options)), _) => return options.serve(),
        (None, Some(folder)) => match arguments.cluster_of {
            Some(program) => fixture::make_cluster(&folder, &program),
            None if arguments.transactions => fixture::make_with_transactions(&folder),
            None if arguments.shared => fixture::make_with_shared_files(&folder),
            None => fixture::make(&folder),
        }
        .map(|()| format!("made {}", folder.display())),
        (None, None) => {
            fixture::check().map(|names| format!("all served as they were: {}", names.join(", ")))
        }
    };
    match done {
        Ok(text) => {
            println!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
