//! Kills a node in a cluster with many partitions of three replicas each, and measures how soon its partitions have new leaders and accept
//! records.

use std::time::Duration;

use ringmain_client::blocking::{Client, PendingDelivery, Producer};
use ringmain_client::{
    ClientConfig, ClientError, ConsumerConfig, Fetched, ProduceRecord, ProducerConfig, Start,
};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::wait::wait_until;
use ringmain_wire::ids::{Offset, PartitionIndex};

use super::load::{WHOLE, note_read};
use super::nodes::Nodes;
use super::report::{evaluate, is_sound};
use super::{FailoverError, NODES, TOPIC, WHOLE_WITHIN, create_topic, idle};
use crate::siege::goals::{Figures, Goal, Reporting};
use crate::siege::latencies::Latencies;
use crate::siege::run::pause;
use ringmain_sim::history::{History, Partition, Value};

/// Number of partitions created per request.
const CREATED_AT_ONCE: u32 = 1_000;
/// Time limit for all partitions to have leaders, and to accept or deliver one record each.
const SETTLED_WITHIN: Duration = Duration::from_secs(120);
/// Polling interval for the leaders. Each poll is extra load on the queried node.
const POLLED_EVERY: Duration = Duration::from_millis(20);
/// Goal, in seconds, for all partitions to have new leaders and accept records.
const GOAL: Goal = Goal::Below(2.0);

/// Kills a node that leads its portion of `partitions` partitions.
///
/// # Errors
/// Returns an error if a record is lost, an enforced goal is missed, or partitions remain without a leader.
pub fn run(partitions: u32, reporting: Reporting) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(None)?;
    nodes.start_all()?;
    let mut figures = Figures::of(format!("{partitions} partitions with three copies each"));
    let lost = lose(&mut nodes, partitions, &mut figures);
    let history = nodes.explain(lost, is_sound)?;
    let evaluated = evaluate(&history);
    figures.finish(reporting)?;
    evaluated
}

fn lose(nodes: &mut Nodes, partitions: u32, figures: &mut Figures) -> Result<History, FailoverError> {
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    let began = Stopwatch::start();
    create(&client, partitions)?;
    drop(client);
    drop(nodes.wait_until_healthy(SETTLED_WITHIN)?);
    figures.add("created, and led, in", began.elapsed().as_secs_f64(), "s", Goal::Reported);
    idle::measure(nodes, figures)?;

    let lost = nodes.leader(TOPIC, 0, WHOLE_WITHIN)?;
    // Connect to a surviving node: this test does not measure how soon a client abandons a dead one.
    let client = Client::connect(&nodes.broker((lost + 1) % NODES), ClientConfig::default())?;
    let mut writer = Writer::new(&client);
    (0..partitions).try_for_each(|partition| writer.send(partition))?;
    writer.wait()?;
    let mut orphans: Vec<Partition> = leaders(&client)?
        .filter(|(_, leader)| *leader == Some(lost))
        .map(|(partition, _)| partition)
        .collect();
    if orphans.is_empty() {
        return Err(FailoverError::NotHealthy(format!("node {} leads nothing any more", lost + 1)));
    }
    figures.add("led by the node that is killed", orphans.len() as f64, "partitions", Goal::Reported);

    nodes.kill(lost)?;
    let killed = Stopwatch::start();
    let (mut led, mut taken) = (Latencies::default(), Latencies::default());
    while !orphans.is_empty() || writer.has_outstanding() {
        if killed.left_of(SETTLED_WITHIN).is_none() {
            let message = format!("{} partitions have no leader, others take no records", orphans.len());
            return Err(FailoverError::NotHealthy(message));
        }
        if !orphans.is_empty() {
            let found = leaders(&client)?.filter(|(_, leader)| leader.is_some_and(|leader| leader != lost));
            let found: Vec<Partition> = found.map(|(partition, _)| partition).collect();
            let now = killed.elapsed();
            for partition in orphans.extract_if(.., |orphan| found.binary_search(orphan).is_ok()) {
                led.add(now);
                writer.send(partition)?;
            }
        }
        let acknowledged = writer.look()?;
        let now = killed.elapsed();
        (0..acknowledged).for_each(|_| taken.add(now));
        pause(POLLED_EVERY);
    }
    let seconds = |latencies: &Latencies, percent| latencies.percentile(percent).as_secs_f64();
    figures.add("half of those have a new leader after", seconds(&led, 50), "s", Goal::Reported);
    figures.add("all have one after", seconds(&led, 100), "s", GOAL);
    figures.add("all have taken a record after", seconds(&taken, 100), "s", GOAL);

    nodes.start(lost)?;
    let client = nodes.wait_until_healthy(SETTLED_WITHIN)?;
    let mut history = writer.history;
    read_all(&client, partitions, &mut history)?;
    nodes.check_for_panics()?;
    Ok(history)
}

/// Creates the topic with `partitions` partitions, in several steps.
fn create(client: &Client, partitions: u32) -> Result<(), FailoverError> {
    create_topic(client, partitions.min(CREATED_AT_ONCE))?;
    for step in 2..=partitions.div_ceil(CREATED_AT_ONCE) {
        client.add_partitions(TOPIC, partitions.min(step * CREATED_AT_ONCE))?;
    }
    Ok(())
}

/// Returns every partition, in order, with its leader as known to the queried node.
fn leaders(client: &Client) -> Result<impl Iterator<Item = (Partition, Option<usize>)>, ClientError> {
    let partitions = client.describe_topic(TOPIC)?.partitions;
    Ok(partitions.into_iter().map(|partition| {
        let node = (partition.leader.get() as usize).checked_sub(1).filter(|&node| node < NODES);
        (partition.index.get(), node)
    }))
}

/// Writes single records and tracks their outcomes.
struct Writer {
    producer: Producer,
    history: History,
    outstanding: Vec<(Value, PendingDelivery)>,
}

impl Writer {
    fn new(client: &Client) -> Self {
        let producer = client.producer(ProducerConfig::default());
        Self { producer, history: History::default(), outstanding: Vec::new() }
    }

    fn has_outstanding(&self) -> bool {
        !self.outstanding.is_empty()
    }

    fn send(&mut self, partition: Partition) -> Result<(), ClientError> {
        let value = self.history.handle_sent(0, partition);
        let payload = value.0.to_le_bytes();
        let record =
            ProduceRecord { partition: Some(PartitionIndex(partition)), ..ProduceRecord::new(&payload) };
        self.outstanding.push((value, self.producer.send(TOPIC, &record)?));
        Ok(())
    }

    /// Returns the number of records acknowledged since the previous call.
    fn look(&mut self) -> Result<usize, ClientError> {
        let (mut acknowledged, mut failed) = (0, None);
        let history = &mut self.history;
        self.outstanding.retain_mut(|(value, delivery)| match delivery.try_take() {
            None => true,
            Some(Ok(delivered)) => {
                history.handle_stored(*value, delivered.offset.map(Offset::get));
                acknowledged += 1;
                false
            }
            Some(Err(error)) => {
                failed = Some(error);
                false
            }
        });
        failed.map_or(Ok(acknowledged), Err)
    }

    /// Waits until all records are acknowledged.
    fn wait(&mut self) -> Result<(), ClientError> {
        while self.has_outstanding() {
            self.look()?;
            pause(POLLED_EVERY);
        }
        Ok(())
    }
}

/// Reads all partitions from the beginning and checks their contents.
fn read_all(client: &Client, partitions: u32, history: &mut History) -> Result<(), FailoverError> {
    let consumer = client.consumer(ConsumerConfig::default());
    let from_the_first = |partition| (PartitionIndex(partition), Start::Offset(Offset::ZERO));
    (0..partitions).for_each(|partition| history.handle_assigned(WHOLE, partition, 0));
    consumer.assign_all(TOPIC, &(0..partitions).map(from_the_first).collect::<Vec<_>>())?;
    let mut failed = None;
    let is_read = wait_until(SETTLED_WITHIN, || {
        while let Some(fetched) = consumer.try_next() {
            match fetched {
                Ok(Fetched::Failed { error, .. }) | Err(error) => failed = Some(error),
                Ok(fetched) => note_read(WHOLE, &fetched, history),
            }
        }
        failed.is_some() || history.read() >= history.acknowledged()
    });
    if let Some(error) = failed {
        return Err(error.into());
    }
    if !is_read {
        let message = format!("{} of {} records can be read", history.read(), history.acknowledged());
        return Err(FailoverError::NotHealthy(message));
    }
    (0..partitions).for_each(|partition| history.check_whole_partition(WHOLE, partition));
    Ok(())
}
