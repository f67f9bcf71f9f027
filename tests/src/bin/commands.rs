//! `commands`: tests the command line against real brokers, as users and scripts would run it.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ringmain_test_programs::commands::confined::{self, Confinement};
use ringmain_test_programs::commands::error::CommandsError;
use ringmain_test_programs::commands::outputs::{self, OnMismatch};
use ringmain_test_programs::commands::{bytes, mishaps, readme, restart};

/// Tests the command line against real brokers, as users and scripts would run it.
#[derive(Debug, Parser)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Without a command: all of them, the bytes with fewer lines."
)]
pub(super) struct Arguments {
    #[command(subcommand)]
    trial: Option<Trial>,
    /// Leave out `ordinary`, which waits for work at idle priority, and so needs an idle machine.
    #[arg(long)]
    busy: bool,
}

#[derive(Debug, Subcommand)]
enum Trial {
    /// Compare the output of commands with the transcripts in tests/fixtures/commands/.
    Outputs {
        /// Only this transcript, by its name without .txt.
        only: Option<String>,
        /// Rewrite outdated transcripts. Removing a field from a JSON document still fails.
        #[arg(long)]
        write: bool,
    },
    /// Send lines of arbitrary bytes through `topic produce` and `topic consume`.
    Bytes {
        /// Total number of lines, divided among the codecs.
        #[arg(long, default_value_t = 1_000_000)]
        lines: u64,
        /// Seed for the random bytes.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Kill the broker in the middle of `topic produce`.
    Restart {
        /// Number of kills.
        #[arg(long, default_value_t = 5)]
        kills: usize,
    },
    /// Remove or replace the files of individual partitions.
    Mishaps,
    /// Run the README's first commands with io_uring blocked, as in a container.
    Readme,
    /// Run broker and demo as an ordinary user with low limits.
    Ordinary {
        /// Partitions of the broker's topic.
        #[arg(long, default_value_t = 1_000)]
        partitions: u32,
    },
}

/// Run a program with reduced privileges and limits.
#[derive(Debug, Parser)]
#[command(name = confined::NAME)]
struct ConfinedArguments {
    /// Maximum number of open files.
    #[arg(long)]
    files: Option<u64>,
    /// Maximum locked memory, in KiB.
    #[arg(long)]
    locked_kib: Option<u64>,
    /// Error number that io_uring calls fail with.
    #[arg(long)]
    io_uring_error: Option<u32>,
    /// Names of system calls to block.
    #[arg(long, value_delimiter = ',', value_parser = confined::system_call)]
    refuse: Vec<i64>,
    /// Switch to an ordinary user if running as root.
    #[arg(long)]
    ordinary: bool,
    /// The program and its arguments.
    #[arg(trailing_var_arg = true, required = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

pub(super) fn main(arguments: Arguments) -> ExitCode {
    try_all(arguments).unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    })
}

/// Runs the program that this process's arguments name, within the limits that they give.
pub(super) fn run_confined() -> ExitCode {
    let ConfinedArguments { files, locked_kib, io_uring_error, refuse, ordinary, words } =
        ConfinedArguments::parse();
    confined::run_program(&Confinement { files, locked_kib, io_uring_error, refuse, ordinary }, &words)
}

fn try_all(Arguments { trial, busy }: Arguments) -> Result<ExitCode, CommandsError> {
    let all = [
        Trial::Outputs { only: None, write: false },
        Trial::Bytes { lines: 50_000, seed: 1 },
        Trial::Restart { kills: 2 },
        Trial::Mishaps,
        Trial::Readme,
        Trial::Ordinary { partitions: 1_000 },
    ];
    let trials = trial.map_or_else(|| Vec::from(all), |trial| vec![trial]);
    for trial in trials.into_iter().filter(|trial| !(busy && matches!(trial, Trial::Ordinary { .. }))) {
        if !run(trial)? {
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a trial and returns whether it passed.
fn run(trial: Trial) -> Result<bool, CommandsError> {
    match trial {
        Trial::Outputs { only, write } => {
            let untrue = if write { OnMismatch::Written } else { OnMismatch::Reported };
            let report = outputs::run(untrue, only.as_deref())?;
            report.differences.iter().for_each(|difference| println!("{difference}"));
            let (commands, differences) = (report.commands, report.differences.len());
            println!("outputs: {commands} commands, {differences} said something else than their transcript");
            if differences > 0 {
                println!("where that is meant: cargo commands outputs --write");
            }
            return Ok(differences == 0);
        }
        Trial::Bytes { lines, seed } => {
            let report = bytes::run(lines, seed)?;
            let bytes::BytesReport { lines, bytes, tombstones } = report;
            println!(
                "bytes: {lines} lines of {bytes} bytes, {tombstones} tombstones, came back as they were sent"
            );
        }
        Trial::Restart { kills } => {
            let restart::RestartReport { records, kills } = restart::run(kills)?;
            println!("restart: {records} records over {kills} kills, each stored once and in order");
        }
        Trial::Mishaps => {
            mishaps::run()?;
            println!("mishaps: files of single partitions are gone, or none, and all others are served");
        }
        Trial::Readme => {
            let ready = readme::run()?;
            println!("readme: its first commands work in a container, where the broker said: {ready}");
        }
        Trial::Ordinary { partitions } => {
            for limits in confined::LIMITS {
                let warnings = confined::run(limits, partitions)?;
                println!("ordinary: {partitions} partitions and a demo with {limits}");
                warnings.iter().for_each(|warning| println!("  it said: {warning}"));
            }
        }
    }
    Ok(true)
}
