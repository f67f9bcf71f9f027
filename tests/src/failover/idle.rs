//! Measures the resource usage of three idle nodes.

use std::time::Duration;

use super::nodes::Nodes;
use super::{FailoverError, NODES, WHOLE_WITHIN};
use crate::siege::goals::{Figures, Goal, Reporting};
use crate::siege::process::Process;
use crate::siege::run::pause;

/// The wait for startup activity to die down.
const CALM: Duration = Duration::from_secs(5);
/// How long the idle nodes are measured.
const IDLE: Duration = Duration::from_secs(10);
/// The goals per node: CPU in percent of one core, and memory in MiB.
const CORE_GOAL: Goal = Goal::Below(1.0);
const MEMORY_GOAL: Goal = Goal::Below(64.0);
/// The names of each node's figures.
const NAMES: [[&str; 2]; NODES] = [
    ["CPU of node 1 when idle, of one core", "memory of node 1"],
    ["CPU of node 2 when idle, of one core", "memory of node 2"],
    ["CPU of node 3 when idle, of one core", "memory of node 3"],
];

/// Starts three nodes and measures them while they are idle.
///
/// # Errors
/// Returns an error if an enforced goal is missed, or the nodes do not form a cluster.
pub fn run(reporting: Reporting) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(None)?;
    nodes.are_mixed = false;
    nodes.start_all()?;
    drop(nodes.wait_until_healthy(WHOLE_WITHIN)?);
    let mut figures = Figures::of("three nodes without clients".to_owned());
    measure(&nodes, &mut figures)?;
    Ok(figures.finish(reporting)?)
}

/// Measures the resource usage of the nodes while they get no requests.
pub(super) fn measure(nodes: &Nodes, figures: &mut Figures) -> Result<(), FailoverError> {
    pause(CALM);
    let processes = nodes.processes();
    let before = processes.iter().map(Process::cpu_time).collect::<Result<Vec<_>, _>>()?;
    pause(IDLE);
    for ((process, before), [core, memory]) in processes.iter().zip(before).zip(NAMES) {
        let ran = process.cpu_time()?.saturating_sub(before);
        let percent = ran.as_secs_f64() / IDLE.as_secs_f64() * 100.0;
        figures.add(core, percent, "%", CORE_GOAL);
        let mebibytes = process.resident_bytes()? as f64 / f64::from(1 << 20);
        figures.add(memory, mebibytes, "MiB", MEMORY_GOAL);
    }
    Ok(())
}
