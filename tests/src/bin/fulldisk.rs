//! `fulldisk`: runs a real broker on a small filesystem that fills up, and on one whose device fails.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::{env, fs, io};

use clap::Parser;
use ringmain_test_programs::fulldisk::{Filesystem, obstacle, run_directory};
use ringmain_test_programs::fulldisk::{failing, first_files, full, shared};
use ringmain_test_programs::siege::error::SiegeError;
use ringmain_tests::skip::skip;

/// Runs a real broker on a small filesystem that fills up, and on one whose device fails. Needs root and loop devices.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// How often the disk fills up.
    #[arg(long, default_value_t = 20)]
    rounds: u64,
    /// Also test btrfs. When it is full, even topic changes may be rejected, but no request may hang.
    #[arg(long)]
    btrfs: bool,
    /// How often the device fails.
    #[arg(long, default_value_t = 10)]
    failures: u64,
    /// Seed for the timing of the faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Whether the process has its own mount namespace already.
    #[arg(long, hide = true)]
    inside: bool,
}

pub(super) fn main(arguments: Arguments) -> ExitCode {
    let Arguments { rounds, btrfs, failures, seed, inside } = arguments;
    if let Some(why) = obstacle() {
        skip("fulldisk", &why);
        return ExitCode::SUCCESS;
    }
    if !inside {
        eprintln!("cannot enter a mount namespace: {}", exec_in_mount_namespace());
        return ExitCode::FAILURE;
    }
    match run(rounds, btrfs, failures, seed) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs this program again in its own mount namespace, and returns only on failure. A namespace that another test creates would otherwise
/// copy this run's mounts, and keep an image mounted while it is overwritten or mounted again.
fn exec_in_mount_namespace() -> io::Error {
    match env::current_exe() {
        Ok(program) => Command::new("unshare")
            .arg("--mount")
            .arg(program)
            .args(env::args_os().skip(1))
            .arg("--inside")
            .exec(),
        Err(error) => error,
    }
}

fn run(rounds: u64, btrfs: bool, failures: u64, seed: u64) -> Result<(), SiegeError> {
    let directory = run_directory()?;
    first_files::run(&directory)?;
    full::run(&directory, seed, rounds, Filesystem::Ext4)?;
    full::run(&directory, seed, rounds.div_ceil(4), Filesystem::Ext4WithDataJournal)?;
    if btrfs && Filesystem::Btrfs.can_be_made() {
        full::run(&directory, seed, rounds.div_ceil(4), Filesystem::Btrfs)?;
    } else if btrfs {
        skip("fulldisk on btrfs", "there is no mkfs.btrfs");
    }
    for filesystem in [Filesystem::Xfs, Filesystem::Btrfs] {
        if filesystem.can_be_made() {
            shared::run(&directory, filesystem)?;
        } else {
            let why = format!("there is no {}", filesystem.maker());
            skip(&format!("fulldisk with shared blocks on {filesystem:?}"), &why);
        }
    }
    failing::run(&directory, seed, failures)?;
    // The directory is kept after a failure, because it contains the broker's log.
    let _ = fs::remove_dir_all(&directory);
    Ok(())
}
