//! Measures a mirror of Kafka: its copy rate beside those of a consumer and of MirrorMaker 2, and its lag under a steady load.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ConsumerConfig, PartitionIndex, Start};
use ringmain_tests::clock::{Stopwatch, now_ms};
use ringmain_tests::interop::install::kafka_packages;
use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure, ensure_eventually};
use ringmain_tests::process::{Node, scratch_root};
use ringmain_wire::native::mirror::{MirrorRequest, MirrorSpec, Source};

use crate::interop::Kafka;
use crate::tier::records::poll;
use crate::tier::server::check_log;

const PARTITIONS: u32 = 6;
const RECORD_BYTES: u64 = 1000;
/// The topic for the copy rates.
const BULK: &str = "bulk";
/// The topic for the lag.
const STEADY: &str = "steady";
/// The start of the steady load is not counted, because the producer's JVM is still compiling.
const WARM_UP_SECONDS: u64 = 3;

/// The sizes of a measurement.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Another build of `ringmain` to measure.
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The number of records to copy, of 1,000 bytes each.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    records: u64,
    /// The records per second at which the lag is measured.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// For how many seconds the lag is measured.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

/// Runs the measurements and prints them.
///
/// # Errors
/// Fails if a program fails or a copy does not finish. No figure is asserted.
pub fn run(options: &Options) -> Outcome {
    let (packages, [kafka_jars, mirror_maker_jars]) = kafka_packages()?;
    let settings = format!(
        "num.partitions={PARTITIONS}\noffsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0"
    );
    let kafka = Kafka::start(&packages, |_| settings)?;
    let tools = Tools { jars: kafka_jars, broker: kafka.address() };
    tools.produce(BULK, options.records, None)?;
    // The first pass warms up the broker.
    let consumer = tools.consume(options.records)?.max(tools.consume(options.records)?);
    println!("Kafka's consumer: {}", describe(consumer));

    let mirror_maker = with_target(options, |client, target, position| {
        let _running = start_mirror_maker(&mirror_maker_jars, kafka.address(), target, position)?;
        copy_rate("MirrorMaker 2", client, options.records)
    })?;
    let mirror = with_target(options, |client, _, _| {
        create_mirror(client, BULK, kafka.address())?;
        let rate = copy_rate("mirror", client, options.records)?;
        measure_lag(client, &tools, options)?;
        Ok(rate)
    })?;
    println!(
        "mirror / consumer: {:.2}; mirror / MirrorMaker 2: {:.2}",
        mirror / consumer,
        mirror / mirror_maker
    );
    Ok(())
}

fn describe(rate: f64) -> String {
    format!("{rate:.0} records/s, {:.1} MB/s", rate * RECORD_BYTES as f64 / 1e6)
}

/// Runs `steps` with an empty node. They get a client, its Kafka address, and a directory whose logs are shown if they fail.
fn with_target<T>(
    options: &Options,
    steps: impl FnOnce(&Client, SocketAddr, &Path) -> Outcome<T>,
) -> Outcome<T> {
    let program = options.binary.clone().map_or_else(std::env::current_exe, Ok)?;
    let mut node = Node::new(&program, &scratch_root()?, [""; 0])?;
    node.restart()?;
    let outcome = steps(&node.connect()?, node.address("kafka"), node.files.path());
    let log = check_log(&node.log_path())?;
    outcome.map_err(|error| format!("{log}\n{error}").into())
}

fn create_mirror(client: &Client, topic: &str, source: SocketAddr) -> Outcome {
    let source = Source { brokers: vec![source.to_string()], tls: None, login: None };
    let spec = MirrorSpec {
        name: topic.to_owned(),
        source,
        topics: topic.to_owned(),
        throttle: None,
        copies_access: false,
    };
    client.mirror(MirrorRequest::Create { spec, is_dry_run: false, adopt: Vec::new() })?;
    Ok(())
}

/// Returns the sum of a topic's end offsets, or `None` while it is being created.
fn copied(client: &Client, topic: &str) -> Option<u64> {
    let end = |index| client.offset_of(topic, PartitionIndex(index as _), Start::End).ok();
    (0..PARTITIONS).map(|index| end(index).map(|end| end.get() as u64)).sum()
}

/// Prints and returns the records per second of a copy that has just been started, without the time until its first record.
fn copy_rate(name: &str, client: &Client, records: u64) -> Outcome<f64> {
    let (watch, mut start) = (Stopwatch::start(), Duration::ZERO);
    ensure_eventually(&format!("the first record from {name}"), || {
        let has_begun = copied(client, BULK).is_some_and(|count| count > 0);
        start = if has_begun { start } else { watch.elapsed() };
        Ok(has_begun)
    })?;
    ensure_eventually(&format!("{name} to finish"), || Ok(copied(client, BULK) >= Some(records)))?;
    let rate = records as f64 / watch.elapsed().saturating_sub(start).as_secs_f64();
    println!("{name}: {}, after {:.1} s to start", describe(rate), start.as_secs_f64());
    Ok(rate)
}

/// Prints the time from a record's creation in Kafka's producer until a consumer of the mirror has it.
fn measure_lag(client: &Client, tools: &Tools, options: &Options) -> Outcome {
    tools.produce(STEADY, 1, None)?;
    create_mirror(client, STEADY, tools.broker)?;
    ensure_eventually("the steady topic", || Ok(copied(client, STEADY) == Some(1)))?;
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic(STEADY, Start::End)?;
    let count = options.rate * (WARM_UP_SECONDS + options.seconds);
    let mut lags = Vec::new();
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| tools.produce(STEADY, count, Some(options.rate)));
        let mut idle = Stopwatch::start();
        while (lags.len() as u64) < count && idle.elapsed() < TIMEOUT {
            for record in poll(&consumer)? {
                lags.push(now_ms() - record.timestamp.get());
                idle = Stopwatch::start();
            }
        }
        producer.join().expect("it does not panic")
    })?;
    ensure(lags.len() as u64 == count, || format!("{} of {count} records arrived", lags.len()))?;
    let lags = &mut lags[(options.rate * WARM_UP_SECONDS) as usize..];
    lags.sort_unstable();
    let [p50, p99, max] = [50, 99, 100].map(|percent| lags[(lags.len() - 1) * percent / 100]);
    println!(
        "lag at {} records/s, from producer to consumer: p50 {p50} ms, p99 {p99} ms, max {max} ms",
        options.rate
    );
    Ok(())
}

/// Returns a command for a Java class. Unlike in the tests of clients, the optimizing compiler is on.
fn java(jars: &Path, class: &str) -> Command {
    let mut command = Command::new("java");
    command.arg("-Xmx1g").arg("-cp").arg(jars).arg(class).stdin(Stdio::null());
    command
}

/// Kafka's load generators.
struct Tools {
    jars: PathBuf,
    broker: SocketAddr,
}

impl Tools {
    fn run(&self, tool: &str, arguments: &str) -> Outcome<String> {
        let mut command = java(&self.jars, &format!("org.apache.kafka.tools.{tool}"));
        let output = command
            .args(["--bootstrap-server", &self.broker.to_string()])
            .args(arguments.split(' '))
            .output()?;
        ensure(output.status.success(), || format!("{tool}: {output:?}"))?;
        Ok(String::from_utf8(output.stdout)?)
    }

    fn produce(&self, topic: &str, records: u64, rate: Option<u64>) -> Outcome {
        let rate = rate.map_or(-1, u64::cast_signed);
        let arguments = format!(
            "--topic {topic} --num-records {records} --record-size {RECORD_BYTES} --throughput {rate} \
             --command-property batch.size=131072"
        );
        self.run("ProducerPerformance", &arguments).map(drop)
    }

    /// Returns the records per second that a consumer reads, without the time to join its group.
    fn consume(&self, records: u64) -> Outcome<f64> {
        let output = self
            .run("ConsumerPerformance", &format!("--topic {BULK} --num-records {records} --timeout 60000"))?;
        // The last column is `fetch.nMsg.sec`.
        let rate = output.trim_end().rsplit(", ").next().and_then(|rate| rate.parse().ok());
        Ok(rate.ok_or_else(|| format!("no rate in: {output}"))?)
    }
}

/// A process that is killed when dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts MirrorMaker 2 with larger batches than its default, and a task for each core.
fn start_mirror_maker(
    jars: &Path,
    source: SocketAddr,
    target: SocketAddr,
    scratch: &Path,
) -> Outcome<Running> {
    let tasks = std::thread::available_parallelism()?;
    let mut settings = format!(
        "clusters=source,target\nsource.bootstrap.servers={source}\ntarget.bootstrap.servers={target}\n\
         source->target.enabled=true\ntopics={BULK}\ntasks.max={tasks}\nreplication.factor=1\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
         emit.heartbeats.enabled=false\nemit.checkpoints.enabled=false\nsync.topic.acls.enabled=false\n\
         target.producer.batch.size=524288\ntarget.producer.linger.ms=10\n"
    );
    for topic in [
        "offset-syncs.topic",
        "checkpoints.topic",
        "heartbeats.topic",
        "offset.storage",
        "status.storage",
        "config.storage",
    ] {
        settings += &format!("{topic}.replication.factor=1\n");
    }
    let file = scratch.join("mirror-maker.properties");
    fs::write(&file, settings)?;
    let log = File::options().append(true).open(scratch.join("log"))?;
    let mut command = java(jars, "org.apache.kafka.connect.mirror.MirrorMaker");
    Ok(Running(
        command.arg(file).args(["--clusters", "target"]).stdout(log.try_clone()?).stderr(log).spawn()?,
    ))
}
