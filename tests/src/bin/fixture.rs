//! `fixture`: checks that every version can read the saved data directories.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use ringmain_test_programs::fixture;

/// Starts a broker on each data directory saved in tests/fixtures/, and reads everything from it.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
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

pub(super) fn main(arguments: Arguments) -> ExitCode {
    let done = match arguments.make {
        Some(folder) => match arguments.cluster_of {
            Some(program) => fixture::make_cluster(&folder, &program),
            None if arguments.transactions => fixture::make_with_transactions(&folder),
            None if arguments.shared => fixture::make_with_shared_files(&folder),
            None => fixture::make(&folder),
        }
        .map(|()| format!("made {}", folder.display())),
        None => fixture::check().map(|names| format!("all served as they were: {}", names.join(", "))),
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
