//! Flips bits one at a time in a real data directory, and checks that each flip is either reported or harmless.
//!
//! [`run`] is the entry point of the `rot` binary. A broker process creates the directory and stops cleanly. Then one bit of one file is
//! flipped repeatedly, and the report of `ringmain debug verify` is compared with the result of an in-process recovery. Recovery must serve
//! what was acknowledged, or less if the damage was reported with its location. An unreported flip must change nothing. For some flips, a
//! real broker is started on a copy and read in full, without using any code of the client library. Finally many segment batches are
//! corrupted at once, and one broker must serve none of them; and all indexes are corrupted at once, and it must serve everything.

pub mod error;

mod evaluation;
pub(crate) mod files;
mod make;
pub(crate) mod overlay;
pub(crate) mod reader;
mod report;
mod served;
pub(crate) mod stored;
mod sweep;
mod workload;

use std::fs;
use std::path::{Path, PathBuf};

use ringmain_tests::clock::Stopwatch;

use crate::crash::dice::Dice;
use crate::crash::directory;
use error::CorruptionError;
use evaluation::Evaluator;
use files::{DataFiles, Flip, KINDS, copy_directory};
use make::make_directory;
use served::serve_and_read;
use sweep::Sweep;

pub use report::CorruptionReport;

/// One in this many segment batches is corrupted and then fetched.
const SWEPT_ONE_IN: u64 = 4;

/// Options for a run.
#[derive(Clone, Debug)]
pub struct CorruptionOptions {
    /// Number of bits to flip, one at a time.
    pub flips: u64,
    /// Number of flips for which a broker is started.
    pub brokers: u64,
    /// The seed that selects the bits.
    pub seed: u64,
    /// Directory for the run's data, which is then kept. By default the data is in `target/` and is removed on success.
    pub directory: Option<PathBuf>,
}

/// Runs the corruption test.
///
/// # Errors
/// Returns an error if corruption went undetected, the run covered too little, or it could not continue. The data is then kept.
pub fn run(options: &CorruptionOptions) -> Result<CorruptionReport, CorruptionError> {
    let name = format!("rot-{}-{}", options.seed, std::process::id());
    let directory = directory::make_directory(options.directory.as_deref(), &name)?;
    eprintln!("seed {}, data in {}", options.seed, directory.display());
    let report = rot(options, &directory)?;
    report.check_proof()?;
    if options.directory.is_none() {
        fs::remove_dir_all(&directory).map_err(CorruptionError::io("removing the run's directory"))?;
    }
    Ok(report)
}

fn rot(options: &CorruptionOptions, directory: &Path) -> Result<CorruptionReport, CorruptionError> {
    let started = Stopwatch::start();
    let made = directory.join("made");
    let written = make_directory(&made, &directory.join("making.log"))?;
    let work = directory.join("work");
    copy_directory(&made, &work)?;
    let files = DataFiles::of(&work)?;
    let evaluator = Evaluator::of(&work, &written)?;
    let mut report = CorruptionReport::new(options, &written, &files);
    let mut dice = Dice::new(options.seed, 0);
    let mut kinds = KINDS.iter().cycle().peekable();
    for number in 0..options.flips {
        // Spread the broker runs evenly over all flips, cycling through the kinds of files.
        let is_served =
            number * options.brokers / options.flips < (number + 1) * options.brokers / options.flips;
        let kind = kinds.next_if(|_| is_served);
        let flip = match kind {
            Some(kind) => files.choose_of(*kind, &mut dice),
            None => files.choose(&mut dice),
        };
        let rotten = flip.apply(&work)?;
        let outcome = evaluator.evaluate(&flip)?;
        rotten.restore()?;
        report.count(flip.kind, outcome);
        if is_served {
            let served = serve_flip(&made, directory, &flip, &written)?;
            served.check(outcome).map_err(|error| error.after(&flip))?;
            report.count_served(served);
        }
    }
    let sweep = Sweep { made: &made, directory, evaluator: &evaluator, written: &written };
    report.count_swept(sweep.batches(SWEPT_ONE_IN, &mut dice)?, sweep.indexes(&mut dice)?);
    report.finish(started.elapsed());
    Ok(report)
}

/// Starts a broker on a copy of the directory with the given bit flipped.
fn serve_flip(
    made: &Path,
    directory: &Path,
    flip: &Flip,
    written: &workload::Written,
) -> Result<served::Served, CorruptionError> {
    let copy = directory.join("served");
    copy_directory(made, &copy)?;
    // The bit is not restored.
    drop(flip.apply(&copy)?);
    let log = directory.join("served.log");
    fs::write(&log, []).map_err(CorruptionError::io("emptying the broker's log"))?;
    let served = serve_and_read(&copy, &log, written).map_err(|error| error.after(flip))?;
    fs::remove_dir_all(&copy).map_err(CorruptionError::io("removing a copy"))?;
    Ok(served)
}
