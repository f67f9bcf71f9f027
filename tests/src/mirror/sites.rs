//! Measures the alternative to a mirror: one cluster with a node at each of three sites.

use std::path::PathBuf;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, PartitionIndex, ProduceRecord, ProducerConfig};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure_eventually};

use super::link::Link;
use crate::failover::Nodes;
use crate::tier::backup::with_logs;
use crate::tier::records::create_topic;

const TOPIC: &str = "orders";
const VALUE: [u8; 1_000] = [b'x'; 1_000];
const SINGLE_RECORDS: u32 = 300;
const BULK_TIME: Duration = Duration::from_secs(10);

/// The sizes of a measurement.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Another build of `ringmain` to measure.
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The round-trip time between two sites, in milliseconds.
    #[arg(long, default_value_t = 30)]
    round_trip_ms: u64,
    /// The number of partitions.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(3..))]
    partitions: u32,
}

/// Runs the measurements and prints them.
///
/// # Errors
/// Fails if a record is refused, or a partition gets no leader. No figure is asserted.
pub fn run(options: &Options) -> Outcome {
    let (mut nodes, link) = (Nodes::new(None)?, Link::new(Duration::from_millis(options.round_trip_ms) / 2));
    let mut peers = Vec::new();
    for node in 0..3 {
        let address = nodes.peer_address(node);
        peers.push(format!("{}@{}", node + 1, link.proxy(address.parse()?)?));
        nodes.set_program(node, options.binary.clone());
        nodes.set_extra_args(
            node,
            ["--http", "off", "--rpc", &address, "--rack", &format!("site-{node}")]
                .map(str::to_owned)
                .to_vec(),
        );
    }
    let peers = peers.join(",");
    (0..3).try_for_each(|node| nodes.start_with_peers(node, &peers))?;
    with_logs(nodes, |nodes| {
        let client = nodes.wait_until_healthy(TIMEOUT)?;
        create_topic(&client, TOPIC, options.partitions, "")?;
        nodes.wait_until_replicas_in_sync(TIMEOUT)?;
        produce(&client, options.partitions)?;
        for (victim, hangs) in (0..3).flat_map(|node| [(node, false), (node, true)]) {
            let witness = Client::connect(&nodes.broker((victim + 1) % 3), ClientConfig::default())?;
            let led_by_victim = || {
                Ok::<_, ringmain_client::ClientError>(
                    leaders(&witness)?.iter().filter(|&&node| node == Some(victim)).count(),
                )
            };
            ensure_eventually("the node to lead its share", || {
                Ok(led_by_victim()? >= options.partitions as usize / 3)
            })?;
            let watch = Stopwatch::start();
            if hangs { nodes.stop(victim) } else { nodes.kill(victim) }?;
            ensure_eventually("new leaders", || {
                Ok(leaders(&witness)?.iter().all(|node| node.is_some_and(|node| node != victim)))
            })?;
            let failure = if hangs { "stops responding" } else { "is killed" };
            println!(
                "node {} {failure}: all partitions have new leaders after {:.2?}",
                victim + 1,
                watch.elapsed()
            );
            nodes.kill(victim)?;
            nodes.start_with_peers(victim, &peers)?;
            nodes.wait_until_replicas_in_sync(TIMEOUT)?;
        }
        Ok(())
    })
}

/// Returns the position of each partition's leader among the nodes.
fn leaders(client: &Client) -> Result<Vec<Option<usize>>, ringmain_client::ClientError> {
    let partitions = client.describe_topic(TOPIC)?.partitions;
    Ok(partitions
        .iter()
        .map(|partition| (partition.leader.get() as usize).checked_sub(1).filter(|&node| node < 3))
        .collect())
}

/// Prints the latency of single records, the rate of one producer, and the elections meanwhile.
fn produce(client: &Client, partitions: u32) -> Outcome {
    let producer = client.producer(ProducerConfig::default());
    let record = |number: u32| ProduceRecord::new(&VALUE).partition(PartitionIndex(number % partitions));
    let send = |number| {
        let watch = Stopwatch::start();
        producer.send(TOPIC, &record(number))?.wait().map(|_| watch.elapsed())
    };
    (0..partitions).try_for_each(|number| send(number).map(drop))?;
    let epochs = || {
        client
            .describe_topic(TOPIC)
            .map(|topic| topic.partitions.iter().map(|it| it.leader_epoch.get()).sum::<i32>())
    };
    let (before, mut latencies) = (epochs()?, (0..SINGLE_RECORDS).map(send).collect::<Result<Vec<_>, _>>()?);
    latencies.sort_unstable();
    let [p50, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100]);
    println!("one record at a time: p50 {p50:.1?}, p99 {p99:.1?}");

    let (watch, mut count) = (Stopwatch::start(), 0);
    while watch.left_of(BULK_TIME).is_some() {
        producer.post(TOPIC, &record(count))?;
        count += 1;
    }
    producer.flush()?;
    println!(
        "one producer without pauses: {:.0} records/s",
        f64::from(count) / watch.elapsed().as_secs_f64()
    );
    println!("elections meanwhile: {}", epochs()? - before);
    Ok(())
}
