//! Checks that a leader that is only slow is not considered dead: no faults are injected, but all cores are busy.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_wire::ids::{LeaderEpoch, NodeId};

use super::load::Load;
use super::nodes::Nodes;
use super::report::{evaluate, is_sound};
use super::{FailoverError, NODES, TOPIC, WHOLE_WITHIN, create_topic};
use crate::siege::goals::{Figures, Goal, Reporting};

const PARTITIONS: u32 = NODES as u32;
/// By this time each node leads its preferred partition, or has tried to once.
const SETTLED_AFTER: Duration = Duration::from_secs(20);
/// By this time a replica that failed to take over has had several more attempts.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);
const POLLED_EVERY: Duration = Duration::from_secs(1);

/// Writes `rate` records per second for `lasts`, while other threads keep every core busy.
///
/// # Errors
/// Returns an error if a partition has an election, a record is lost, or the cluster does not start.
pub fn run(lasts: Duration, rate: u32, reporting: Reporting) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(None)?;
    nodes.start_all()?;
    create_topic(&nodes.wait_until_healthy(WHOLE_WITHIN)?, PARTITIONS)?;
    let load = Load::start(&nodes, &nodes.brokers(), rate, PARTITIONS)?;
    let watched = with_busy_cores(|| watch(&nodes, &load, lasts));
    let finished = watched.and_then(|elections| {
        nodes.wait_until_healthy(WHOLE_WITHIN)?;
        Ok((elections, load.finish(&nodes)?))
    });
    let (elections, history) =
        nodes.explain(finished, |(elections, history)| *elections == 0 && is_sound(history))?;
    let mut figures = Figures::of(format!("{} s with busy cores", lasts.as_secs()));
    figures.add("had an election that nothing called for", elections as f64, "partitions", Goal::Below(1.0));
    let evaluated = evaluate(&history);
    // A single election is a failure, regardless of other load on the machine.
    figures.finish(Reporting { strict: true, ..reporting })?;
    evaluated
}

/// Returns the number of partitions that had an election during the run.
fn watch(nodes: &Nodes, load: &Load, lasts: Duration) -> Result<usize, FailoverError> {
    load.wait(SETTLED_AFTER);
    let settling = Stopwatch::start();
    let mut before = leaders(nodes)?;
    while !is_settled(&before) && settling.left_of(SETTLED_WITHIN).is_some() {
        load.wait(POLLED_EVERY);
        before = leaders(nodes)?;
    }
    load.wait(lasts);
    let after = leaders(nodes)?;
    Ok(before.iter().zip(&after).filter(|(before, after)| before != after).count())
}

/// Returns whether each node leads one partition. Another replica may win the first election; it transfers leadership back when it can.
fn is_settled(leaders: &[(NodeId, LeaderEpoch)]) -> bool {
    leaders.iter().map(|(node, _)| node).collect::<BTreeSet<_>>().len() == NODES
}

/// Returns the leader and leader epoch of each partition.
fn leaders(nodes: &Nodes) -> Result<Vec<(NodeId, LeaderEpoch)>, FailoverError> {
    let partitions = nodes.wait_until_healthy(WHOLE_WITHIN)?.describe_topic(TOPIC)?.partitions;
    Ok(partitions.into_iter().map(|partition| (partition.leader, partition.leader_epoch)).collect())
}

/// Runs `work` while one thread per core burns CPU time.
fn with_busy_cores<T>(work: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    core::hint::spin_loop();
                }
            });
        }
        let done = work();
        is_over.store(true, Ordering::Relaxed);
        done
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_is_to_go_back_is_waited_for() {
        let led_by = |nodes: [u32; 3]| nodes.map(|node| (NodeId(node), LeaderEpoch(1)));
        assert!(is_settled(&led_by([2, 3, 1])));
        assert!(!is_settled(&led_by([2, 2, 1])));
    }
}
