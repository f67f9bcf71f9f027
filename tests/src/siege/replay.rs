//! Measures how long the broker takes to become ready after `kill -9` with a large log to replay.

use std::path::PathBuf;

use ringmain_tests::clock::Stopwatch;
use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::native::messages::FetchRequest;

use super::client::{FILL_BATCH_RECORDS, create_topic, fetch, fetch_part, fill};
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::process::Process;
use super::run::Workspace;
use crate::crash::session::Session;

const PARTITIONS: u32 = 100;
/// Record memory of each shard, as a multiple of the data written. It is large enough that nothing is flushed.
const MEMORY_TIMES: u64 = 8;
const FETCH_BYTES: u32 = 1 << 20;

/// Options for a run.
#[derive(Clone, Debug)]
pub struct ReplayOptions {
    /// Bytes of records in the log.
    pub bytes: u64,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated, a goal was missed, or the run could not continue.
pub fn run(options: &ReplayOptions) -> Result<(), SiegeError> {
    let mut figures = Figures::of(format!("a start with {} MiB of log", options.bytes >> 20));
    for shards in [1, 2] {
        let directory =
            options.directory.as_ref().map(|directory| directory.join(format!("shards-{shards}")));
        let mut workspace = Workspace::make(directory.as_deref(), &format!("replay-{shards}"))?;
        workspace.options.shards = shards;
        workspace.options.memory_bytes = usize::try_from(options.bytes * MEMORY_TIMES).unwrap_or(usize::MAX);
        workspace.options.log_bytes = options.bytes * MEMORY_TIMES;
        replay(options, &workspace, &mut figures)?;
        workspace.remove()?;
    }
    figures.finish(options.reporting)
}

fn replay(options: &ReplayOptions, workspace: &Workspace, figures: &mut Figures) -> Result<(), SiegeError> {
    let broker = workspace.start()?;
    let (mut session, _) = Session::connect(workspace.options.native)?;
    let topic = create_topic(&mut session, "replayed", PARTITIONS)?;
    let batches = fill(&mut session, topic, PARTITIONS, options.bytes)?;
    // Dropping the broker kills it.
    drop(broker);

    let started = Stopwatch::start();
    let broker = workspace.start()?;
    let names = match workspace.options.shards {
        1 => ["ready after kill -9, 1 shard", "resident memory then, 1 shard"],
        _ => ["ready after kill -9, 2 shards", "resident memory then, 2 shards"],
    };
    figures.add(names[0], started.elapsed().as_secs_f64(), "s", Goal::Below(3.0));
    figures.add(
        names[1],
        (Process::of(broker.process_id()).resident_bytes()? >> 20) as f64,
        "MiB",
        Goal::Reported,
    );

    let (mut session, _) = Session::connect(workspace.options.native)?;
    for partition in (0..PARTITIONS).map(PartitionIndex) {
        let its = (batches + u64::from(PARTITIONS - 1 - partition.get())) / u64::from(PARTITIONS);
        let Some(last) = (its * FILL_BATCH_RECORDS as u64).checked_sub(1) else { continue };
        let last = Offset(i64::try_from(last).expect("a run has fewer records"));
        let parts = vec![fetch_part(topic, partition, last, FETCH_BYTES)];
        let request = FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max: FETCH_BYTES, parts };
        if fetch(&mut session, &request)?.iter().all(Vec::is_empty) {
            return Err(SiegeError::broken(format!("partition {partition} keeps its record at {last}")));
        }
    }
    broker.stop()?;
    Ok(())
}
