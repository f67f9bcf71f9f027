//! Measures the effect on producers when one follower is paused and catches up, and then returns with an empty disk.

use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{CreateTopicRequest, PartitionIndex, ProduceRecord, ProducerConfig};
use ringmain_tests::clock::Stopwatch;

use super::load::Load;
use super::nodes::Nodes;
use super::report::{evaluate, is_sound};
use super::{FailoverError, NODES, TOPIC, WHOLE_WITHIN, create_topic};
use crate::siege::goals::{Figures, Goal, Reporting};
use crate::siege::latencies::{Latencies, milliseconds, ratio};

/// The topic with which the empty disk has to be refilled, besides the records that arrive meanwhile.
const ARCHIVE: &str = "archive";
const ARCHIVE_BYTES: usize = 256 << 20;
const VALUE_BYTES: usize = 64 << 10;
/// The wait before any measurement, in which the initial data is flushed to segments and leadership moves to the preferred replicas.
const CALM_FIRST: Duration = Duration::from_secs(15);
/// The wait between two phases.
const CALM: Duration = Duration::from_secs(5);
/// How long baseline latencies are measured, and how long the follower is paused.
const MEASURED: Duration = Duration::from_secs(10);
/// How long a replica may take to catch up.
const EVEN_WITHIN: Duration = Duration::from_secs(120);
const POLLED_EVERY: Duration = Duration::from_millis(250);
/// The replicas count as equal once no node has reported otherwise for this long, because a node that has just started does not know what
/// it lacks.
const EVEN_FOR: Duration = Duration::from_secs(2);

/// Pauses and resumes a follower under a load of `rate` records per second, and then gives it an empty disk.
///
/// # Errors
/// Returns an error if a record is lost, an enforced goal is missed, or the cluster does not start or does not recover.
pub fn run(rate: u32, reporting: Reporting) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(None)?;
    nodes.have_usual_logs = true;
    nodes.are_mixed = false;
    nodes.start_all()?;
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    create_topic(&client, 1)?;
    write_archive(&client)?;
    let requested = nodes.leader(TOPIC, 0, WHOLE_WITHIN)?;
    let load = Load::start(&nodes, &nodes.broker(requested), rate, 1)?;
    load.wait(CALM_FIRST);
    let follower = follower(&nodes, requested)?;
    let mut figures = Figures::of(format!("a follower is lost under {rate} records/s"));
    let lost = lose(&mut nodes, follower, &load, &mut figures);
    let finished = lost.and_then(|()| load.finish(&nodes));
    let history = nodes.explain(finished, is_sound)?;
    let evaluated = evaluate(&history);
    figures.finish(reporting)?;
    evaluated
}

/// Returns a node that is neither the current leader nor the one `requested` by clients. Clients would first have to switch nodes, which is not
/// what is measured.
fn follower(nodes: &Nodes, requested: usize) -> Result<usize, FailoverError> {
    let leader = nodes.leader(TOPIC, 0, WHOLE_WITHIN)?;
    Ok((0..NODES).find(|node| ![leader, requested].contains(node)).expect("there are three"))
}

fn lose(nodes: &mut Nodes, follower: usize, load: &Load, figures: &mut Figures) -> Result<(), FailoverError> {
    let before = load.measure(MEASURED);
    figures.add("p99 of acknowledgements before", milliseconds(before.percentile(99)), "ms", Goal::Reported);
    let goal = Goal::BelowWhenQuiet(2.0);

    nodes.stop(follower)?;
    let stopped = load.measure(MEASURED);
    figures.add("while it stands still, times that", times(&before, &stopped), "x", goal);
    load.begin_latencies();
    nodes.go_on(follower)?;
    let taken = wait_until_replicas_in_sync(nodes, load)?;
    figures.add("while it catches up, times that", times(&before, &load.take_latencies()), "x", goal);
    figures.add("it has caught up after", taken.as_secs_f64(), "s", Goal::Reported);

    load.wait(CALM);
    nodes.kill(follower)?;
    let empty = nodes.scratch().join("replaced");
    nodes.set_data(follower, empty);
    load.begin_latencies();
    nodes.start(follower)?;
    let taken = wait_until_replicas_in_sync(nodes, load)?;
    figures.add(
        "while an empty disk is filled, times that",
        times(&before, &load.take_latencies()),
        "x",
        goal,
    );
    figures.add("it is filled after", taken.as_secs_f64(), "s", Goal::Reported);
    Ok(())
}

/// Returns the ratio of the 99th percentile of `during` to that of `before`. If nothing was acknowledged, returns NaN, which meets no goal.
pub(super) fn times(before: &Latencies, during: &Latencies) -> f64 {
    if during.percentile(99).is_zero() { f64::NAN } else { ratio(before, during) }
}

/// Waits until all replicas have caught up, and returns how long that took.
pub(super) fn wait_until_replicas_in_sync(nodes: &Nodes, load: &Load) -> Result<Duration, FailoverError> {
    let began = Stopwatch::start();
    let mut even_since = None;
    loop {
        load.wait(POLLED_EVERY);
        let now = began.elapsed();
        match nodes.out_of_sync_reason() {
            Some(wrong) if now > EVEN_WITHIN => return Err(FailoverError::NotHealthy(wrong)),
            Some(_) => even_since = None,
            None => {
                let since = *even_since.get_or_insert(now);
                if now - since >= EVEN_FOR {
                    return Ok(since);
                }
            }
        }
    }
}

/// Writes records that are replicated to every node, with each node leading some of them.
fn write_archive(client: &Client) -> Result<(), FailoverError> {
    let partitions = NODES as u32;
    let request = CreateTopicRequest::new(ARCHIVE, partitions);
    client.create_topic(CreateTopicRequest { replication_factor: 3, ..request })?;
    let producer = client.producer(ProducerConfig::default());
    let value = vec![b'.'; VALUE_BYTES];
    for number in 0..(ARCHIVE_BYTES / VALUE_BYTES) as u32 {
        let partition = Some(PartitionIndex(number % partitions));
        producer.post(ARCHIVE, &ProduceRecord { partition, ..ProduceRecord::new(&value) })?;
    }
    producer.close()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_nothing_is_acknowledged_no_goal_is_met() {
        let mut latencies = Latencies::default();
        assert!(times(&latencies, &latencies).is_nan());
        latencies.add(Duration::from_millis(3));
        assert!(times(&latencies, &Latencies::default()).is_nan());
        assert!((times(&latencies, &latencies) - 1.0).abs() < 0.01);
    }
}
