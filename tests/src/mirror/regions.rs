//! Switches between two clusters of three nodes under load: planned, then forced while the link is cut, then planned again.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ringmain_client::blocking::{Client, PendingDelivery};
use ringmain_client::{ClientConfig, Delivered, PartitionIndex, ProduceRecord, ProducerConfig};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure, ensure_eventually};
use ringmain_wire::native::mirror::MirrorRequest;
use serde_json::Value;

use super::link::Link;
use super::{is_copying, wait_for_mirror};
use crate::failover::Nodes;
use crate::tier::backup::{run_command, with_logs};
use crate::tier::records::{create_topic, read_all};

const TOPIC: &str = "orders";
const PARTITIONS: [PartitionIndex; 3] = [PartitionIndex(0), PartitionIndex(1), PartitionIndex(2)];
/// How many records a load has acknowledged before each step that happens under it.
const RECORDS_PER_STEP: u64 = 1500;

/// Values by partition and offset.
type Records = BTreeMap<(u32, i64), Vec<u8>>;

/// A line of a file that `mirror reverse` writes.
#[derive(serde::Deserialize)]
struct Saved {
    partition: u32,
    offset: i64,
    value: String,
}

/// A cluster whose Kafka listeners are reached over the link. The test's own clients reach it directly, by the native protocol.
struct Region<'a> {
    nodes: &'a Nodes,
    /// Its Kafka listeners, as the other region sees them.
    url: String,
}

/// Runs the scenario.
///
/// # Errors
/// Fails if a planned switch loses a record, or if the gap that is reported after a forced one is not exactly what is missing.
pub fn run() -> Outcome {
    let link = Link::new(Duration::from_millis(20));
    with_region(&link, |east| with_region(&link, |west| switch(&link, east, west)))
}

fn with_region(link: &Link, steps: impl FnOnce(&Region<'_>) -> Outcome) -> Outcome {
    let mut nodes = Nodes::new(None)?;
    let mut proxies = Vec::new();
    for (node, address) in nodes.kafka_brokers().split(',').enumerate() {
        let proxy = link.proxy(address.parse()?)?.to_string();
        nodes.set_extra_args(node, ["--http", "off", "--advertise", &proxy].map(str::to_owned).to_vec());
        proxies.push(proxy);
    }
    nodes.start_all()?;
    with_logs(nodes, |nodes| {
        nodes.wait_until_healthy(TIMEOUT)?;
        steps(&Region { nodes, url: format!("kafka://{}", proxies.join(",")) })
    })
}

fn switch(link: &Link, east: &Region<'_>, west: &Region<'_>) -> Outcome {
    create_topic(&east.connect()?, TOPIC, 3, "")?;
    west.run(&format!("mirror create dr --from {}", east.url))?;
    let mut kept = Records::new();
    planned(east, west, "first", &mut kept)?;

    let saved = west.reverse(east)?;
    ensure(saved.is_empty(), || format!("records were saved after a planned switch: {saved:?}"))?;
    let missing = forced(link, west, east, &mut kept)?;

    link.set_cut(false);
    ensure_eventually("the report of the old primary's records", || {
        let mirrors = east.connect()?.mirror(MirrorRequest::Status(None))?;
        Ok(mirrors.iter().flat_map(|it| &it.problems).any(|problem| problem.contains("has not listed")))
    })?;
    ensure(west.write("refused").is_err(), || "the old primary still accepts records".to_owned())?;
    let saved = east.reverse(west)?;
    ensure(saved == missing, || {
        format!("{} records were saved, but {} are missing, or others", saved.len(), missing.len())
    })?;
    println!("regions: the failback saved exactly the {} missing records", saved.len());
    planned(east, west, "last", &mut kept)
}

/// Promotes `to` while `from` is under load, and checks that both have exactly the acknowledged records.
fn planned(from: &Region<'_>, to: &Region<'_>, label: &str, kept: &mut Records) -> Outcome {
    let (time, acknowledged) = under_load(&from.connect()?, label, |more| {
        more()?;
        wait_for_mirror(&to.connect()?, "the copy", |mirror| is_copying(mirror, 3))?;
        more()?;
        let watch = Stopwatch::start();
        to.run("mirror promote dr --timeout 90s")?;
        Ok(watch.elapsed())
    })?;
    kept.extend(acknowledged);
    from.check_has(kept)?;
    to.check_has(kept)?;
    ensure(from.write("refused").is_err(), || "the old primary still accepts records".to_owned())?;
    kept.extend(to.write(label)?);
    println!("regions: a planned switch took {time:.1?}, and lost 0 of {} records", kept.len());
    Ok(())
}

/// Cuts the link while `from` is under load, and promotes `to` by force. Returns the acknowledged records that `to` lacks.
fn forced(link: &Link, from: &Region<'_>, to: &Region<'_>, kept: &mut Records) -> Outcome<Records> {
    let ((report, first, time), mut missing) = under_load(&from.connect()?, "cut", |more| {
        let before = kept.len() as i64;
        wait_for_mirror(&to.connect()?, "the reversed copy", |mirror| {
            let partitions = mirror.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.filter_map(|partition| Some(partition.end?.get())).sum::<i64>() > before
        })?;
        more()?;
        link.set_cut(true);
        let watch = Stopwatch::start();
        let report = to.run("mirror promote dr --force --timeout 90s")?;
        let first = to.write("after the cut")?;
        let time = watch.elapsed();
        // The old primary does not know, and goes on.
        more().map(|()| (report, first, time))
    })?;
    let end = |partition: u32| report["topics"][0]["partitions"][partition as usize]["end_offset"].as_i64();
    ensure((0..3).all(|partition| end(partition).is_some()), || format!("an end is unknown: {report}"))?;
    kept.extend(missing.extract_if(.., |&(partition, offset), _| Some(offset) < end(partition)));
    kept.extend(first);
    // So `to` has all records below the reported ends, and none of the others.
    to.check_has(kept)?;
    println!(
        "regions: serving again {time:.1?} after the cut; the reported gap is exactly {} records",
        missing.len()
    );
    Ok(missing)
}

/// Runs `steps` while records are written, and returns the acknowledged ones. `steps` gets a function that waits for more of them.
fn under_load<T>(
    client: &Client,
    label: &str,
    steps: impl FnOnce(&dyn Fn() -> Outcome) -> Outcome<T>,
) -> Outcome<(T, Records)> {
    let (count, is_done) = (AtomicU64::new(0), AtomicBool::new(false));
    let load = || {
        let (producer, mut acknowledged) = (client.producer(ProducerConfig::default()), Records::new());
        for round in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let send = |index: usize| {
                let value = format!("{label}-{round}-{index}");
                (producer.send(TOPIC, &ProduceRecord::new(&value).partition(PARTITIONS[index % 3])), value)
            };
            let sent: Vec<_> = (0..30).map(send).collect();
            for (pending, value) in sent {
                // A planned switch refuses records. The comparison of the logs shows whether one was stored all the same.
                if let Ok(Delivered { partition, offset: Some(offset), .. }) =
                    pending.and_then(PendingDelivery::wait)
                {
                    acknowledged.insert((partition.get(), offset.get()), value.into_bytes());
                    count.fetch_add(1, Ordering::Relaxed);
                }
            }
            std::thread::park_timeout(Duration::from_millis(10));
        }
        acknowledged
    };
    std::thread::scope(|scope| {
        let load = scope.spawn(load);
        let outcome = steps(&|| {
            let goal = count.load(Ordering::Relaxed) + RECORDS_PER_STEP;
            ensure_eventually("acknowledgements", || Ok(count.load(Ordering::Relaxed) >= goal))
        });
        is_done.store(true, Ordering::Relaxed);
        let acknowledged = load.join().expect("it does not panic");
        Ok((outcome?, acknowledged))
    })
}

impl Region<'_> {
    /// Returns a new client. An old one may know the topic by the id that it had before `mirror reverse` replaced it.
    fn connect(&self) -> Outcome<Client> {
        Ok(Client::connect(&self.nodes.brokers(), ClientConfig::default())?)
    }

    fn run(&self, line: &str) -> Outcome<Value> {
        Ok(serde_json::from_str(&run_command(self.nodes, &format!("{line} --format json"))?)?)
    }

    /// Makes `other` follow this region, and returns the records that were saved to files.
    fn reverse(&self, other: &Self) -> Outcome<Records> {
        let report = self.run(&format!("mirror reverse dr --to {}", other.nodes.brokers()))?;
        let mut saved = Records::new();
        for gap in report["topics"][0]["gaps"].as_array().ok_or_else(|| format!("no gaps in {report}"))? {
            let lines =
                std::fs::read_to_string(gap["file"].as_str().ok_or_else(|| format!("no file for {gap}"))?)?;
            ensure(gap["records"] == lines.lines().count(), || {
                format!("the file has another count than {gap}")
            })?;
            for line in lines.lines() {
                let Saved { partition, offset, value } = serde_json::from_str(line)?;
                saved.insert((partition, offset), value.into_bytes());
            }
        }
        Ok(saved)
    }

    /// Writes one record to each partition.
    fn write(&self, value: &str) -> Outcome<Records> {
        let producer = self.connect()?.producer(ProducerConfig::default());
        let write = |partition: PartitionIndex| {
            let at = producer.send(TOPIC, &ProduceRecord::new(value).partition(partition))?.wait()?;
            Ok(((partition.get(), at.offset.ok_or("no offset")?.get()), value.into()))
        };
        PARTITIONS.into_iter().map(write).collect()
    }

    /// Checks that the topic has exactly these records.
    fn check_has(&self, expected: &Records) -> Outcome {
        let mut found = Records::new();
        for partition in PARTITIONS {
            for record in read_all(&self.connect()?, TOPIC, partition)? {
                found.insert(
                    (partition.get(), record.offset.get()),
                    record.value.unwrap_or_default().to_vec(),
                );
            }
        }
        let differing = expected.keys().chain(found.keys()).find(|at| found.get(at) != expected.get(at));
        differing.map_or(Ok(()), |at| {
            let [found, expected] =
                [&found, expected].map(|all| all.get(at).map(|value| String::from_utf8_lossy(value)));
            Err(format!("{} has {found:?} in place of {expected:?} at {at:?}", self.url).into())
        })
    }
}
