//! Measures the native client: its CPU time per record, compared with the load generator sending equally large batches, and the throughput
//! of its two APIs.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ringmain_bench::client_loop::Stop;
use ringmain_bench::generator::{Measurement, measure};
use ringmain_bench::scenario::{RecordBytes, Scenario};
use ringmain_bench::target::{self, TargetUrl};
use ringmain_client::{
    ClientConfig, ClientError, ConsumerConfig, Fetched, ProduceRecord, ProducerConfig, Start,
};
use ringmain_tests::clock::Stopwatch;
use rustix::time::{ClockId, clock_gettime};

use super::client::create_topic;
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::owners::Owners;
use super::run::{Workspace, pause};
use crate::crash::session::Session;

const TOPIC: &str = "native";
const PARTITIONS: u32 = 4;
const RECORD_BYTES: usize = 1024;
const VALUE: [u8; RECORD_BYTES] = [7; RECORD_BYTES];
/// Records per load generator batch. The client's own batches grow to about the same size.
const BATCH_RECORDS: u32 = 125;
/// How long the load generator runs each time.
const GENERATOR_TIME: Duration = Duration::from_secs(3);
/// A broker that has flushed nothing for this long has finished flushing.
const REST: Duration = Duration::from_millis(300);

/// Options for a run.
#[derive(Clone, Debug)]
pub struct NativeOptions {
    /// Number of records that each API produces and consumes per round.
    pub records: u64,
    /// Number of rounds, with the measurements interleaved. The medians are reported.
    pub rounds: u32,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// The measured cost of a number of records.
#[derive(Clone, Copy, Debug)]
struct Cost {
    records_per_second: f64,
    processor_ns_per_record: f64,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] if a figure misses its goal, or another error if the run could not continue.
pub fn run(options: &NativeOptions) -> Result<(), SiegeError> {
    let records = options.records;
    let mut workspace = Workspace::make(options.directory.as_deref(), "native")?;
    workspace.options.shards = 1;
    workspace.options.memory_bytes = 1 << 30;
    workspace.options.log_bytes = 4 << 30;
    let broker = workspace.start()?;
    let address = workspace.options.native;
    create_topic(&mut Session::connect(address)?.0, TOPIC, PARTITIONS)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(SiegeError::io("starting a runtime"))?;
    let mut costs: [Vec<Cost>; 5] = Default::default();
    for _ in 0..options.rounds {
        // Run on the runtime's worker threads, as an application's tasks would.
        let produced = runtime.spawn(async move { produce(address, records).await });
        costs[1].push(runtime.block_on(produced).expect("it does not panic").map_err(reported)?);
        rest(address)?;
        costs[2].push(produce_blocking(address, records).map_err(reported)?);
        rest(address)?;
        let consumed = runtime.spawn(async move { consume(address, records).await });
        costs[3].push(runtime.block_on(consumed).expect("it does not panic").map_err(reported)?);
        costs[4].push(consume_blocking(address, records).map_err(reported)?);
        rest(address)?;
    }
    // The generator runs last: it deletes its topics, and discarding the removed files slows some disks for a while.
    for _ in 0..options.rounds {
        costs[0].push(generate(address)?);
    }
    broker.stop()?;
    workspace.remove()?;
    report(options, costs.map(median))
}

/// Waits until the broker has flushed what was produced, so that one measurement does not affect the next.
fn rest(address: SocketAddr) -> Result<(), SiegeError> {
    let mut session = Session::connect(address)?.0;
    let mut flushed_bytes = None;
    loop {
        let now = Some(Owners::send_request(&mut session)?.count("settled_bytes_total"));
        if flushed_bytes == now {
            return Ok(());
        }
        flushed_bytes = now;
        pause(REST);
    }
}

fn report(options: &NativeOptions, costs: [Cost; 5]) -> Result<(), SiegeError> {
    const NAMES: [[&str; 2]; 5] = [
        ["load generator, processor time a record", "load generator, records a second"],
        ["produced with tokio, processor time a record", "produced with tokio, records a second"],
        ["produced blocking, processor time a record", "produced blocking, records a second"],
        ["consumed with tokio, processor time a record", "consumed with tokio, records a second"],
        ["consumed blocking, processor time a record", "consumed blocking, records a second"],
    ];
    let NativeOptions { records, rounds, .. } = options;
    let mut figures = Figures::of(format!("{rounds} rounds of {records} records of {RECORD_BYTES} bytes"));
    for ([time, rate], cost) in NAMES.into_iter().zip(costs) {
        figures.add(time, cost.processor_ns_per_record, "ns", Goal::Reported);
        figures.add(rate, cost.records_per_second, "records/s", Goal::Reported);
    }
    let [generated, produced, produced_blocking, consumed, consumed_blocking] = costs;
    let time = |cost: Cost| cost.processor_ns_per_record / generated.processor_ns_per_record;
    let apart = |one: Cost, other: Cost| {
        let ratio = one.records_per_second / other.records_per_second;
        ratio.max(1.0 / ratio)
    };
    let few = Goal::BelowWhenQuiet(1.5);
    figures.add("processor time with tokio to that of the load generator", time(produced), "x", few);
    figures.add("processor time blocking to that of the load generator", time(produced_blocking), "x", few);
    let near = Goal::BelowWhenQuiet(1.2);
    figures.add("façades apart, producing", apart(produced, produced_blocking), "x", near);
    figures.add("façades apart, consuming", apart(consumed, consumed_blocking), "x", near);
    figures.finish(options.reporting)
}

async fn produce(address: SocketAddr, records: u64) -> Result<Cost, ClientError> {
    let client = ringmain_client::Client::connect(&address.to_string(), ClientConfig::default()).await?;
    let producer = client.producer(ProducerConfig::default());
    let meter = Meter::start();
    for _ in 0..records {
        producer.post(TOPIC, &ProduceRecord::new(&VALUE)).await?;
    }
    producer.close().await?;
    Ok(meter.read(records))
}

fn produce_blocking(address: SocketAddr, records: u64) -> Result<Cost, ClientError> {
    let client = ringmain_client::blocking::Client::connect(&address.to_string(), ClientConfig::default())?;
    let producer = client.producer(ProducerConfig::default());
    let meter = Meter::start();
    for _ in 0..records {
        producer.post(TOPIC, &ProduceRecord::new(&VALUE))?;
    }
    producer.close()?;
    Ok(meter.read(records))
}

async fn consume(address: SocketAddr, records: u64) -> Result<Cost, ClientError> {
    let client = ringmain_client::Client::connect(&address.to_string(), ClientConfig::default()).await?;
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic(TOPIC, Start::Beginning).await?;
    let meter = Meter::start();
    let mut read = 0;
    while read < records {
        read += count(consumer.next().await?)?;
    }
    Ok(meter.read(read))
}

fn consume_blocking(address: SocketAddr, records: u64) -> Result<Cost, ClientError> {
    let client = ringmain_client::blocking::Client::connect(&address.to_string(), ClientConfig::default())?;
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic(TOPIC, Start::Beginning)?;
    let meter = Meter::start();
    let mut read = 0;
    while read < records {
        read += count(consumer.next()?)?;
    }
    Ok(meter.read(read))
}

fn count(fetched: Fetched) -> Result<u64, ClientError> {
    match fetched {
        Fetched::Records { records, .. } => Ok(records.len() as u64),
        Fetched::Failed { error, .. } => Err(error),
    }
}

/// Runs the load generator on one connection, configured as in `ringmain bench run --saturate`.
fn generate(address: SocketAddr) -> Result<Cost, SiegeError> {
    let url: TargetUrl = format!("ringmain://{address}").parse().expect("an address makes a URL");
    let scenario = Scenario {
        saturate: true,
        record_bytes: RecordBytes::Fixed(RECORD_BYTES as u32),
        batch_records: BATCH_RECORDS,
        partitions: PARTITIONS,
        warm_up_seconds: 0.0,
        duration_seconds: GENERATOR_TIME.as_secs_f64(),
        ..Scenario::default()
    };
    let mut target = target::open(url.clone(), &scenario.produce_options())
        .map_err(|error| SiegeError::broken(format!("the broker serves the load generator: {error}")))?;
    let measurement = Measurement {
        scenario,
        name: TOPIC.to_owned(),
        url: url.to_string(),
        command: String::new(),
        directory: std::env::temp_dir(),
        pids: Vec::new(),
        verify: false,
        stages: false,
        cpu: None,
    };
    let meter = Meter::start();
    let run = measure(&mut *target, &measurement, &Stop::default(), None)
        .map_err(|error| SiegeError::broken(format!("the load generator comes to its end: {error}")))?;
    Ok(meter.read(run.requests.acknowledged * u64::from(BATCH_RECORDS)))
}

/// Measures elapsed time and this process's CPU time. The broker is a separate process.
struct Meter {
    started: Stopwatch,
    processor: Duration,
}

impl Meter {
    fn start() -> Self {
        Self { started: Stopwatch::start(), processor: processor_time() }
    }

    fn read(&self, records: u64) -> Cost {
        let processor = processor_time() - self.processor;
        Cost {
            records_per_second: records as f64 / self.started.elapsed().as_secs_f64(),
            processor_ns_per_record: processor.as_nanos() as f64 / records as f64,
        }
    }
}

fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the median of each figure, computed separately.
fn median(costs: Vec<Cost>) -> Cost {
    let middle = |figure: fn(&Cost) -> f64| {
        let mut figures: Vec<f64> = costs.iter().map(figure).collect();
        figures.sort_by(f64::total_cmp);
        figures[figures.len() / 2]
    };
    Cost {
        records_per_second: middle(|cost| cost.records_per_second),
        processor_ns_per_record: middle(|cost| cost.processor_ns_per_record),
    }
}

fn reported(error: ClientError) -> SiegeError {
    SiegeError::broken(format!("the native client sees no error: {error}"))
}
