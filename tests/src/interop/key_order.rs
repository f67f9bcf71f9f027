//! Runs the share consumers of Java, librdkafka and franz-go on a queue with key order, while its leaders are killed.
//!
//! Each worker prints `MICROSECONDS KEY OFFSET VALUE` for a delivery, and releases every tenth job once.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::Duration;

use ringmain_client::{CreateTopicRequest, ProduceRecord, ProducerConfig};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_tests::interop::process::Process;
use ringmain_tests::queues::configure_queue;
use ringmain_tests::wait::wait_until;

use super::clients::{java, python};
use super::{Findings, Programs};
use crate::failover::{FailoverError, Nodes, WHOLE_WITHIN};

const PARTITIONS: u32 = 3;
const KEYS: usize = 20;
/// A released job holds its key back, and one key can have hundreds of those, so the backoff is short.
const SETTINGS: &str = "share.ordering=key share.release.backoff.ms=10 share.record.lock.duration.ms=15000 share.delivery.count.limit=10";
/// The jobs that are written before each kill and before each restart.
const JOBS_PER_PHASE: usize = 1_000;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Gives each client a queue with two workers, and kills a leader this many times.
pub fn run(programs: &Programs, kills: usize) -> Findings {
    let mut findings = Findings::default();
    for client in programs.libraries() {
        if let Some(command) = findings.take(worker_command(programs, client.name)).flatten() {
            findings.note(try_client(programs, client.name, command, kills));
        }
    }
    findings
}

/// Returns `None` for a client without a share consumer.
fn worker_command(programs: &Programs, client: &str) -> Result<Option<Command>, InteropError> {
    let (packages, has) = (&programs.packages, |package| programs.install_more("key-order", package));
    Ok(match client {
        "java" if has(&Package::JAVA_WORKER)? => {
            Some(java(packages, &[&Package::JAVA_WORKER, &Package::KAFKA], "QueueWorker"))
        }
        "franz-go" if has(&Package::FRANZ_GO_WORKER)? => {
            Some(Command::new(packages.join(Package::FRANZ_GO_WORKER.name).join("worker")))
        }
        "librdkafka" => Some(python(packages, "librdkafka_worker.py")),
        _ => None,
    })
}

fn try_client(
    programs: &Programs,
    name: &'static str,
    mut command: Command,
    kills: usize,
) -> Result<String, InteropError> {
    let mut nodes = Nodes::new(None).map_err(InteropError::io("making a place for three nodes"))?;
    nodes.start_all().map_err(InteropError::io("starting three nodes"))?;
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    let request = CreateTopicRequest { replication_factor: 3, ..CreateTopicRequest::new(name, PARTITIONS) };
    client
        .create_topic(request)
        .and_then(|_| configure_queue(&client, name, SETTINGS))
        .map_err(FailoverError::from)?;
    command.args([&nodes.kafka_brokers(), name]);
    let mut start = || Process::start(name, &mut command, &programs.logs);
    let workers = [start()?, start()?];
    let producer = client.producer(ProducerConfig::default());
    let (mut deliveries, mut sent) = (Deliveries::default(), 0);
    // Returns while half of the new jobs are still waiting or running.
    let mut produce = |deliveries: &mut Deliveries| -> Result<usize, InteropError> {
        for _ in 0..JOBS_PER_PHASE {
            let (key, value) = ((sent % KEYS).to_string(), sent.to_string());
            producer.post(name, &ProduceRecord::new(&value).key(&key)).map_err(FailoverError::from)?;
            sent += 1;
        }
        deliveries.collect(&workers, sent - JOBS_PER_PHASE / 2).map(|()| sent)
    };
    for kill in 0..kills {
        produce(&mut deliveries)?;
        let node = nodes.leader(name, kill % PARTITIONS as usize, WHOLE_WITHIN)?;
        nodes.kill(node).map_err(InteropError::io("killing a leader"))?;
        produce(&mut deliveries)?;
        nodes.start(node).map_err(InteropError::io("starting a node again"))?;
        nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)?;
    }
    let jobs = produce(&mut deliveries)?;
    let is_drained =
        || client.describe_queue(name).is_ok_and(|it| it.partitions.iter().all(|it| it.lag == Some(0)));
    deliveries.collect(&workers, jobs)?;
    if !wait_until(TIMEOUT, is_drained) {
        return Err(workers[0].problem("leaves jobs unfinished"));
    }
    deliveries.collect(&workers, jobs)?;
    nodes.check_for_panics()?;
    let count = deliveries.all.len();
    match deliveries.find_disorder() {
        Some(problem) => Err(workers[0].problem(&problem)),
        None => Ok(format!(
            "key order, {name}: {jobs} jobs in {count} deliveries through {kills} kills, and no key's offset decreased"
        )),
    }
}

#[derive(Default)]
struct Deliveries {
    /// The time, key and offset of each.
    all: Vec<[u64; 3]>,
    values: BTreeSet<u64>,
}

impl Deliveries {
    /// Reads what the workers have printed, and goes on until that covers this many jobs.
    fn collect(&mut self, workers: &[Process], jobs: usize) -> Result<(), InteropError> {
        let since = Stopwatch::start();
        while since.left_of(TIMEOUT).is_some() {
            for worker in workers {
                while let Some(line) = worker.hear(Duration::from_millis(1)) {
                    // Java's client also logs there.
                    let numbers: Result<Vec<u64>, _> = line.split(' ').map(str::parse).collect();
                    if let Ok(&[time, key, offset, value]) = numbers.as_deref() {
                        self.all.push([time, key, offset]);
                        self.values.insert(value);
                    }
                }
            }
            if self.values.len() >= jobs {
                return Ok(());
            }
        }
        Err(workers[0].problem(&format!("gets {} of {jobs} jobs", self.values.len())))
    }

    fn find_disorder(&mut self) -> Option<String> {
        self.all.sort_by_key(|&[time, ..]| time);
        let mut latest = BTreeMap::new();
        self.all.iter().find_map(|&[_, key, offset]| {
            let before = latest.insert(key, offset).filter(|&before| before > offset)?;
            Some(format!("gets offset {offset} of key {key} after offset {before}"))
        })
    }
}
