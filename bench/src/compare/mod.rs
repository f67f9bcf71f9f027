//! Compares several targets under the same load in alternating slots (A B A B …), along with this host's physical limit.
//!
//! Only the target being measured runs. The other targets' processes are suspended (SIGSTOP) during its slot, and resume with their caches
//! and compiled code intact.

mod contender;
mod sweep;
mod warm_up;

use std::path::PathBuf;

use crate::affinity::allowed_cpus;
use crate::client_loop::{Pulse, Stop};
use crate::generator::{MeasureError, Measurement, measure};
use crate::limit::{EchoTarget, LimitError, LimitOptions};
use crate::result::{Comparison, Run, Slot};
use crate::scenario::{Scenario, ScenarioError};
use crate::target::TargetUrl;
pub use contender::Contender;
use contender::Halted;
pub use sweep::{SweepOptions, sweep};

/// A slot is measured again if more than this fraction of a core was stolen.
const STOLEN_CORES_MAX: f64 = 0.12;
/// Maximum attempts per slot before its result is accepted regardless.
const ATTEMPTS_MAX: u32 = 3;
/// The name of the bare durable echo among the targets.
const LIMIT_NAME: &str = "bare durable echo";
/// The name of the echo with a leader on each node.
pub const LEADER_PER_NODE_NAME: &str = "leader-per-node echo";

/// What to compare.
#[derive(Clone, Debug, PartialEq)]
pub struct CompareOptions {
    /// The scenario to run in each slot.
    pub scenario: Scenario,
    /// The targets to measure.
    pub contenders: Vec<Contender>,
    /// How many times each target is measured.
    pub rounds: u32,
    /// Maximum warm-up runs per target before the first round; 0 for none. Warm-up ends when two consecutive runs agree.
    pub warm_up_runs_max: u32,
    /// The bare durable echo, on the targets' disk and with the same replication factor; `None` to omit it.
    pub limit: Option<LimitOptions>,
    /// With several replicas, also measure an echo whose partitions are led by all nodes in turn.
    pub leader_per_node: bool,
    /// A directory on the disk that the targets use.
    pub directory: PathBuf,
    /// If there are no consumers, read everything back after each slot and check that all acknowledged records are present.
    pub verify: bool,
    /// The command line that repeats the comparison.
    pub command: String,
}

/// Progress of a comparison, reported at the start of each slot.
#[derive(Clone, Debug, PartialEq)]
pub struct SlotStart {
    /// The target being measured.
    pub target: String,
    /// The round, starting at 1; 0 during warm-up.
    pub round: u32,
    /// Total number of rounds.
    pub rounds: u32,
    /// The attempt, starting at 1. Increases when too much CPU time was stolen, and with each further warm-up run.
    pub attempt: u32,
}

/// Receives progress updates during a comparison.
pub trait CompareObserver {
    /// Called when a slot begins.
    fn slot(&mut self, slot: SlotStart);
    /// Called once per second during a slot.
    fn pulse(&mut self, pulse: Pulse);
}

/// Measures every target in every round. If a stop is requested or a target fails, the result covers the completed slots.
///
/// # Errors
/// As [`measure`], if no slot was completed. Also fails on invalid options or if a process cannot be suspended.
pub fn compare(
    options: &CompareOptions,
    stop: &Stop,
    observer: &mut dyn CompareObserver,
) -> Result<Comparison, MeasureError> {
    options.scenario.check()?;
    if !(1..=1_000).contains(&options.rounds) || options.contenders.is_empty() {
        return Err(ScenarioError::Value {
            key: "rounds",
            wanted: "from 1 to 1,000, and of at least one target",
        }
        .into());
    }
    if options.verify {
        options.scenario.check_readable()?;
    }
    let halted = Halted::find(&options.contenders, &options.scenario, stop.halts())?;
    let warmed = warm_up::warm_up(options, &halted, stop, observer);
    let limit = options.limit.as_ref().map(Turn::Limit);
    let leaders = options.limit.as_ref().filter(|_| options.leaders().is_some()).map(Turn::LeaderPerNode);
    let contenders =
        options.contenders.iter().enumerate().map(|(index, contender)| Turn::Contender(index, contender));
    let turns: Vec<Turn<'_>> = limit.into_iter().chain(leaders).chain(contenders).collect();
    let mut slots = Vec::new();
    let mut failure = None;
    'rounds: for round in 1..=options.rounds {
        for turn in &turns {
            match measure_slot(options, turn, round, &halted, stop, observer) {
                Ok(Some(mut slot)) => {
                    if let Turn::Contender(index, _) = turn {
                        slot.run.notes.extend(warmed[*index].clone());
                    }
                    slots.push(slot);
                }
                Ok(None) => break 'rounds,
                Err(error) if slots.is_empty() => return Err(error),
                Err(error) => {
                    failure = Some(format!("{}, round {round}: {error}", turn.name()));
                    break 'rounds;
                }
            }
        }
    }
    let limit = options.limit.as_ref().map(|_| LIMIT_NAME.to_owned());
    let comparison = Comparison::new(options.command.clone(), options.scenario.to_data(), limit, slots);
    Ok(Comparison { failure, ..comparison })
}

/// Measures a slot until an attempt is accepted. Returns `None` if a stop was requested.
fn measure_slot(
    options: &CompareOptions,
    turn: &Turn<'_>,
    round: u32,
    halted: &Halted,
    stop: &Stop,
    observer: &mut dyn CompareObserver,
) -> Result<Option<Slot>, MeasureError> {
    let mut attempts = 0;
    let mut before = None;
    loop {
        attempts += 1;
        let (target, rounds) = (turn.name().to_owned(), options.rounds);
        observer.slot(SlotStart { target, round, rounds, attempt: attempts });
        let run = measure_once(options, turn, halted, stop, observer)?;
        if stop.is_requested() {
            return Ok(None);
        }
        let run = better(before.take(), run);
        if attempts == ATTEMPTS_MAX || counts(&run) {
            return Ok(Some(Slot { round, attempts, run }));
        }
        before = Some(run);
    }
}

/// Returns whether the attempt is accepted. Evidence of data loss is valid however busy the machine was.
fn counts(run: &Run) -> bool {
    run.stolen_cores <= STOLEN_CORES_MAX || has_lost(run)
}

fn has_lost(run: &Run) -> bool {
    run.integrity.as_ref().is_some_and(|integrity| !integrity.holds())
}

/// Returns the attempt with less stolen CPU time, unless the latest one shows data loss.
fn better(before: Option<Run>, latest: Run) -> Run {
    match before {
        Some(before) if before.stolen_cores < latest.stolen_cores && !has_lost(&latest) => before,
        _ => latest,
    }
}

/// The target measured in a slot.
enum Turn<'a> {
    Limit(&'a LimitOptions),
    LeaderPerNode(&'a LimitOptions),
    /// A contender and its index.
    Contender(usize, &'a Contender),
}

impl Turn<'_> {
    fn name(&self) -> &str {
        match self {
            Self::Limit(_) => LIMIT_NAME,
            Self::LeaderPerNode(_) => LEADER_PER_NODE_NAME,
            Self::Contender(_, contender) => &contender.name,
        }
    }
}

fn measure_once(
    options: &CompareOptions,
    turn: &Turn<'_>,
    halted: &Halted,
    stop: &Stop,
    observer: &mut dyn CompareObserver,
) -> Result<Run, MeasureError> {
    let mut measurement = Measurement {
        scenario: options.scenario.clone(),
        name: turn.name().to_owned(),
        url: String::new(),
        command: options.command.clone(),
        directory: options.directory.clone(),
        pids: Vec::new(),
        verify: false,
        stages: false,
        // The nodes have taken the CPUs in turn.
        cpu: options.leaders().and_then(|nodes| allowed_cpus().into_iter().cycle().nth(nodes.into())),
    };
    let pulse: &mut dyn FnMut(Pulse) = &mut |pulse| observer.pulse(pulse);
    match turn {
        Turn::Limit(limit) | Turn::LeaderPerNode(limit) => {
            let leader_per_node = matches!(turn, Turn::LeaderPerNode(_));
            measurement.scenario = EchoTarget::supported(&options.scenario, leader_per_node);
            measurement.url = EchoTarget::url(&limit.directory);
            begin_slot();
            let mut echo = EchoTarget::start(limit, &measurement.scenario, leader_per_node)?;
            measure(&mut echo, &measurement, stop, Some(pulse))
        }
        Turn::Contender(index, contender) => {
            let _running = halted.run(*index);
            measurement.url = contender.url.clone();
            measurement.pids = halted.pids(*index).to_vec();
            measurement.verify = options.verify;
            let url: TargetUrl = contender.url.parse()?;
            let mut target = contender::open_awake(&url, &options.scenario)?;
            begin_slot();
            measure(&mut *target, &measurement, stop, Some(pulse))
        }
    }
}

/// Syncs the filesystems so that a slot starts with no pending writes from the previous one.
fn begin_slot() {
    rustix::fs::sync();
}

impl CompareOptions {
    /// Returns the number of nodes of the leader-per-node echo, if it takes part.
    fn leaders(&self) -> Option<u16> {
        self.scenario.replicas.filter(|&replicas| self.leader_per_node && replicas > 1)
    }

    /// Checks that the bare durable echo can handle the scenario's requests.
    ///
    /// # Errors
    /// Returns an error that names the unsupported value.
    pub fn check_limit(&self) -> Result<(), LimitError> {
        self.limit.as_ref().map_or(Ok(()), |limit| EchoTarget::check(limit, &self.scenario))
    }
}

#[cfg(test)]
mod tests;
