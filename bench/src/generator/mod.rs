//! Runs one load against one target, from creating its topics to building the result.

mod error;
mod outcome;
mod participants;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::affinity::pinned;
use crate::client_loop::{self, Pulse, Stop};
use crate::clock::{self, Stopwatch};
use crate::host::Host;
use crate::process::{Sampler, listening_at_any};
use crate::result::Run;
use crate::scenario::Scenario;
use crate::target::{ProduceOptions, StageCounts, Target};
use crate::traffic::Traffic;
pub use error::MeasureError;

/// No further topic deletion starts once this much time has passed since the first.
const TOPIC_DELETION_TIMEOUT: Duration = Duration::from_secs(5);

/// Counter that distinguishes the runs of one process.
static RUNS: AtomicU32 = AtomicU32::new(0);

/// What to measure, plus metadata to include in the result.
#[derive(Clone, Debug, PartialEq)]
pub struct Measurement {
    /// The scenario to run.
    pub scenario: Scenario,
    /// The target's name in tables and charts.
    pub name: String,
    /// The target's URL, as given by the user.
    pub url: String,
    /// The command line that repeats the run.
    pub command: String,
    /// A directory on the target's disk, used to describe that disk in the result.
    pub directory: PathBuf,
    /// The target's process IDs. If empty, the local processes listening on its address are used.
    pub pids: Vec<u32>,
    /// If there are no consumers, read everything back at the end and check that all acknowledged records are present.
    pub verify: bool,
    /// Query the broker for the time that requests spend in each of its stages.
    pub stages: bool,
    /// The CPU that the generator is pinned to while it sends.
    pub cpu: Option<usize>,
}

impl Scenario {
    /// Returns the options needed to open a target for this scenario.
    pub fn produce_options(&self) -> ProduceOptions {
        ProduceOptions { acks: self.acks, codec: self.compression, replicas: self.replicas }
    }
}

/// Runs a load against a target, on temporary topics that are deleted afterwards. If a stop is requested, the result covers the work done
/// so far. `pulse` receives a progress update once per second.
///
/// # Errors
/// Fails if the scenario is invalid, or if the target rejects it or violates its protocol. Rejected requests, requests without a response
/// and lost records are not errors; they are reported in the result.
pub fn measure(
    target: &mut dyn Target,
    measurement: &Measurement,
    stop: &Stop,
    pulse: Option<&mut dyn FnMut(Pulse)>,
) -> Result<Run, MeasureError> {
    measurement.scenario.check()?;
    if measurement.verify {
        measurement.scenario.check_readable()?;
    }
    let stages = if measurement.stages { Some(target.stage_counts()?) } else { None };
    let mut topics = Vec::new();
    let measured = measure_on_topics(target, measurement, stages, &mut topics, stop, pulse);
    let left = delete_topics(target, &topics, TOPIC_DELETION_TIMEOUT);
    stop.forget_topics();
    match measured {
        Ok(mut run) => {
            run.notes.extend(target.notes());
            run.notes.extend(left);
            Ok(run)
        }
        Err(error) if left.is_empty() => Err(error),
        Err(error) => Err(MeasureError::Left { error: Box::new(error), left }),
    }
}

/// Deletes as many topics as possible within the total time `within`. Returns a note for each remaining topic, with the reason.
fn delete_topics(target: &mut dyn Target, topics: &[String], within: Duration) -> Vec<String> {
    let began = Stopwatch::start();
    let mut left = Vec::new();
    for topic in topics {
        if began.elapsed() >= within {
            left.push(format!("topic {topic} is left: the broker took too long to delete those before it"));
        } else if let Err(error) = target.delete_topic(topic) {
            left.push(format!("topic {topic} is left: {error}"));
        }
    }
    left
}

/// Creates the topics and measures. The names of created topics are added to `topics`, even on failure.
fn measure_on_topics(
    target: &mut dyn Target,
    measurement: &Measurement,
    stages: Option<StageCounts>,
    topics: &mut Vec<String>,
    stop: &Stop,
    pulse: Option<&mut dyn FnMut(Pulse)>,
) -> Result<Run, MeasureError> {
    let scenario = &measurement.scenario;
    let started_unix_ms = clock::unix_milliseconds();
    let (process, number) = (std::process::id(), RUNS.fetch_add(1, Ordering::Relaxed));
    let mut owners: Vec<Vec<SocketAddr>> = Vec::with_capacity(scenario.topics as usize);
    for topic in 0..scenario.topics {
        let name = format!("bench-{process}-{started_unix_ms}-{number}-{topic}");
        // Delete the topic even if its creation fails partway: the name is unique to this run.
        topics.push(name.clone());
        // An in-process target leaves nothing behind.
        if !target.addresses().is_empty() {
            stop.note_topic(&name);
        }
        owners.push(target.create_topic(&name, scenario.partitions)?);
    }
    let acknowledgement = target.acknowledgement()?;
    // Unique enough to distinguish this run's records from those of another run.
    let run = (started_unix_ms.cast_unsigned() << 22) ^ u64::from(process) ^ (u64::from(number) << 50);
    let (cast, routes) = participants::assemble(target, scenario, &owners, run, measurement.verify)?;
    let traffic = Traffic::new(scenario, run, &routes);
    let host = Host::describe(&measurement.directory);
    let pids = match measurement.pids.as_slice() {
        [] => listening_at_any(&target.addresses()),
        pids => pids.to_vec(),
    };
    let mut load = scenario.load();
    if measurement.verify && scenario.consumers == 0 {
        load.drain = participants::READ_BACK_MAX;
    }
    let sampler = Sampler::start(pids, host.cpus, stages, load.warm_up, load.measured)
        .map_err(|error| MeasureError::Io { during: "starting a thread", error })?;
    let outcome = pinned(measurement.cpu, || client_loop::run(cast, traffic, &load, stop, pulse));
    let sampled = sampler.finish();
    let outcome = outcome.map_err(|error| MeasureError::Io { during: "pinning the generator", error })?;
    let context = outcome::Context {
        measurement,
        started_unix_ms,
        host,
        broker: target.broker(),
        acknowledgement,
        interrupted: stop.is_requested(),
    };
    Ok(context.result(outcome?, sampled))
}

#[cfg(test)]
mod tests;
