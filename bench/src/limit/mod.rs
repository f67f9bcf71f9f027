//! Measures the physical limit of this host: what a durable broker with no overhead could achieve on it.
//!
//! Covers a bare durable echo (receive, synced group write, respond), alone and as the leader of three replicas, and the underlying disk,
//! loopback and memory. The broker's figures are reported as ratios to these, measured in the same run on the same machine.

mod aligned;
mod batches;
mod disk;
mod driver;
mod echo;
mod echo_target;
mod epoll;
mod error;
mod machine;
mod probe_file;
mod replicated;
mod report;
mod ring;
mod synced_writes;

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::affinity::allowed_cpus;
use crate::client_loop::{self, Cast, Stop};
use crate::clock::Stopwatch;
use crate::figures::rounded;
use crate::host::{Host, ProcessorTime};
use crate::latency::LatencySummary;
use crate::ledger::Ledger;
use crate::scenario::{RecordBytes, Scenario};
use crate::target::Partition;
use crate::traffic::{Load, Route, Traffic};

pub use batches::BatchCheckReport;
pub use disk::{Direction, DiskReport, StreamReport};
pub use driver::Driver;
use echo::{EchoSettings, EchoStats, RESPONSE_BYTES};
pub(crate) use echo_target::EchoTarget;
pub use error::LimitError;
pub use machine::MachineReport;
use probe_file::ProbeFile;
pub use report::{ClosedLoopReport, EchoReport, LightLoadReport, LimitReport};
pub use synced_writes::SyncedWrites;

/// How long to wait for responses after the last request.
const DRAIN: Duration = Duration::from_secs(1);
const CONNECTIONS_MAX: u32 = 2_048;
const GROUPS_IN_FLIGHT_MAX: usize = 16;
const PAYLOAD_BYTES_MAX: usize = 256 * 1024;
const BUDGET_MAX: Duration = Duration::from_secs(27);
const FILE_BYTES_MAX: u64 = 1 << 30;

/// What to measure. The whole run ends within 30 s.
#[derive(Clone, Debug, PartialEq)]
pub struct LimitOptions {
    /// The IO driver.
    pub driver: Driver,
    /// Where the probe file is written; the directory that the broker would use.
    pub directory: PathBuf,
    /// Total time for all measurements, excluding file preparation; at most 27 s.
    pub budget: Duration,
    /// Also measure an echo whose server polls for work this long before it sleeps.
    pub spin: Option<Duration>,
    /// Concurrent connections of the closed loops, 1 to 2,048 each.
    pub connections: Vec<u32>,
    /// Length of a request, 64 bytes to 256 KiB.
    pub payload_bytes: usize,
    /// Request rate of the light load, an open loop over one connection.
    pub light_requests_per_second: f64,
    /// Group writes that the echo keeps in flight, 1 to 16.
    pub groups_in_flight: usize,
    /// Length of the probe file, in whole MiB, 8 MiB to 1 GiB.
    pub file_bytes: u64,
    /// CPU that the echo server is pinned to, like a broker shard; `None` for no pinning.
    pub cpu: Option<usize>,
}

impl LimitOptions {
    /// Returns the standard options for comparing brokers, in `directory`, using io_uring if available.
    pub fn new(directory: PathBuf) -> Self {
        Self {
            driver: Driver::of_host(),
            directory,
            budget: Duration::from_secs(24),
            spin: Some(Duration::from_millis(10)),
            connections: vec![1, 8, 32],
            payload_bytes: 1024,
            light_requests_per_second: 500.0,
            groups_in_flight: 4,
            file_bytes: 64 * 1024 * 1024,
            cpu: allowed_cpus().first().copied(),
        }
    }

    fn check(&self) -> Result<(), LimitError> {
        let checks = [
            (!self.budget.is_zero() && self.budget <= BUDGET_MAX, "budget", "more than 0 and at most 27 s"),
            (
                !self.connections.is_empty()
                    && self.connections.iter().all(|count| (1..=CONNECTIONS_MAX).contains(count)),
                "connections",
                "one or more numbers from 1 to 2,048",
            ),
            (
                (RESPONSE_BYTES..=PAYLOAD_BYTES_MAX).contains(&self.payload_bytes),
                "payload bytes",
                "from 64 to 262,144",
            ),
            (
                (1.0..=1e6).contains(&self.light_requests_per_second),
                "requests per second of the light load",
                "from 1 to 1,000,000",
            ),
            ((1..=GROUPS_IN_FLIGHT_MAX).contains(&self.groups_in_flight), "groups in flight", "from 1 to 16"),
            (
                self.file_bytes.is_multiple_of(1 << 20)
                    && (8 << 20..=FILE_BYTES_MAX).contains(&self.file_bytes),
                "file bytes",
                "whole MiB, from 8 MiB to 1 GiB",
            ),
        ];
        match checks.into_iter().find(|(holds, ..)| !holds) {
            Some((_, name, wanted)) => Err(LimitError::Option { name, wanted }),
            None => Ok(()),
        }
    }
}

/// Progress of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Description of the step that is starting.
    pub step: String,
    /// The step's number, starting at 1.
    pub number: usize,
    /// Total number of steps.
    pub steps: usize,
}

/// Measures the latency of synced 4 KiB writes issued one at a time, the lower bound for any acknowledgement on this disk. Takes slightly
/// longer than `duration`.
///
/// # Errors
/// Fails if the filesystem lacks direct IO or durability, or if a system call fails.
pub fn synced_write_latency(directory: &Path, duration: Duration) -> Result<LatencySummary, LimitError> {
    /// The minimum probe file size, so that creating it is fast.
    const FILE_BYTES: u64 = 8 << 20;
    disk::write_latency(Driver::of_host(), &ProbeFile::create(directory, FILE_BYTES)?, duration)
}

/// Measures this host. Prints nothing; `progress` is called at the start of each step.
///
/// # Errors
/// Fails if the options are invalid, the filesystem lacks direct IO or durability, a system call fails, or the echo loses requests.
pub fn run(options: &LimitOptions, progress: &mut dyn FnMut(Progress)) -> Result<LimitReport, LimitError> {
    options.check()?;
    let host = Host::describe(&options.directory);
    let mut notes = Vec::new();
    let waits = waits(options, &host, &mut notes);
    let mut steps = Steps {
        progress,
        number: 0,
        steps: 5 + disk::STREAMS.len() + (waits.len() + 1) * (1 + options.connections.len()),
    };
    let began = Stopwatch::start();
    let time_before = ProcessorTime::now();

    steps.begin("preparing the probe file".to_owned());
    let file = ProbeFile::create(&options.directory, options.file_bytes)?;
    let machine = measure_machine(options.budget.mul_f64(0.06), &mut steps)?;
    let disk = measure_disk(options.driver, &file, options.budget.mul_f64(0.24), &mut steps)?;
    let echo_budget = options.budget.mul_f64(0.7 / (waits.len() + 1) as f64);
    let mut echoes = Vec::with_capacity(waits.len());
    for spin in waits {
        echoes.push(measure_echo(options, spin, &file, echo_budget, &mut steps)?);
    }
    steps.begin("preparing two more probe files".to_owned());
    echoes.push(replicated::measure(options, file, echo_budget, &mut steps)?);
    Ok(LimitReport {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        driver: options.driver,
        durability: "answered when written with O_DIRECT and RWF_DSYNC into a zero-written file".to_owned(),
        directory: options.directory.display().to_string(),
        payload_bytes: options.payload_bytes,
        groups_in_flight: options.groups_in_flight,
        file_bytes: options.file_bytes,
        server_cpu: options.cpu,
        stolen_cores: rounded(ProcessorTime::now().stolen_cores_since(time_before, host.cpus)),
        elapsed_seconds: rounded(began.seconds()),
        host,
        echoes,
        disk,
        machine,
        notes,
    })
}

/// Measures the unreplicated bare durable echo with `connections` connections, each with one request in flight.
///
/// # Errors
/// As [`run`].
pub fn measure_closed_loop(
    options: &LimitOptions,
    connections: u32,
    duration: Duration,
) -> Result<ClosedLoopReport, LimitError> {
    options.check()?;
    let file = ProbeFile::create(&options.directory, options.file_bytes)?;
    closed_loop(options, options.spin, &file, connections, duration)
}

/// Returns the wait strategies to measure.
fn waits(options: &LimitOptions, host: &Host, notes: &mut Vec<String>) -> Vec<Option<Duration>> {
    let mut waits = vec![None];
    if options.spin.is_some() {
        if host.cpus > 1 {
            waits.push(options.spin);
        } else {
            notes.push("spinning was not measured: the client needs the only processor".to_owned());
        }
    }
    waits
}

struct Steps<'a> {
    progress: &'a mut dyn FnMut(Progress),
    number: usize,
    steps: usize,
}

impl Steps<'_> {
    fn begin(&mut self, step: String) {
        self.number += 1;
        (self.progress)(Progress { step, number: self.number, steps: self.steps });
    }
}

fn measure_machine(budget: Duration, steps: &mut Steps<'_>) -> Result<MachineReport, LimitError> {
    steps.begin("memory and loopback".to_owned());
    Ok(MachineReport {
        copy_gigabytes_per_second: machine::copy_gigabytes_per_second(budget / 5),
        crc32c_gigabytes_per_second: machine::crc32c_gigabytes_per_second(budget / 5),
        loopback_round_trip_512: machine::loopback_round_trip(budget / 5)?,
        loopback_gigabytes_per_second: machine::loopback_gigabytes_per_second(budget / 5)?,
        batch_checks: batches::measure(budget / 5),
    })
}

fn measure_disk(
    driver: Driver,
    file: &ProbeFile,
    budget: Duration,
    steps: &mut Steps<'_>,
) -> Result<DiskReport, LimitError> {
    let part = budget / (2 + disk::STREAMS.len() as u32);
    steps.begin(format!("synced 4 KiB writes through {driver}"));
    let ring_write_4k = disk::write_latency(driver, file, part)?;
    steps.begin("synced 4 KiB writes, blocking".to_owned());
    let blocking_write_4k = disk::blocking_write_latency(file, part)?;
    let mut streams = Vec::with_capacity(disk::STREAMS.len());
    for (direction, block_bytes, depth) in disk::STREAMS {
        steps.begin(format!("stream of {} KiB, {depth} in flight", block_bytes / 1024));
        streams.push(disk::stream(driver, file, direction, block_bytes, depth, part)?);
    }
    Ok(DiskReport { ring_write_4k, blocking_write_4k, streams })
}

/// Measures one echo. The light load gets half of the time because its tail needs samples; the closed loops share the rest.
fn measure_echo(
    options: &LimitOptions,
    spin: Option<Duration>,
    file: &ProbeFile,
    budget: Duration,
    steps: &mut Steps<'_>,
) -> Result<EchoReport, LimitError> {
    let waiting = if spin.is_some() { "spinning" } else { "parked" };
    steps.begin(format!("durable echo, {waiting}, light load"));
    let rate = Some(options.light_requests_per_second);
    let (ledger, _) = run_echo(options, spin, file, &Scenario { rate, ..Scenario::default() }, budget / 2)?;
    let light_load = LightLoadReport::new(options.light_requests_per_second, &ledger);

    let part = budget / 2 / u32::try_from(options.connections.len()).expect("few");
    let mut closed_loops = Vec::with_capacity(options.connections.len());
    for &connections in &options.connections {
        steps.begin(format!("durable echo, {waiting}, {connections} connections"));
        closed_loops.push(closed_loop(options, spin, file, connections, part)?);
    }
    Ok(EchoReport {
        waiting: waiting.to_owned(),
        spin_us: spin.map(|spin| rounded(spin.as_secs_f64() * 1e6)),
        light_load,
        closed_loops,
    })
}

fn closed_loop(
    options: &LimitOptions,
    spin: Option<Duration>,
    file: &ProbeFile,
    connections: u32,
    duration: Duration,
) -> Result<ClosedLoopReport, LimitError> {
    let scenario = Scenario { producers: connections, ..Scenario::default() };
    let (ledger, served) = run_echo(options, spin, file, &scenario, duration)?;
    Ok(ClosedLoopReport::new(connections, &ledger, served))
}

/// Runs `scenario` against an echo for `duration`, a tenth of which is warm-up.
fn run_echo(
    options: &LimitOptions,
    spin: Option<Duration>,
    file: &ProbeFile,
    scenario: &Scenario,
    duration: Duration,
) -> Result<(Ledger, EchoStats), LimitError> {
    run_on(options, spin, scenario, duration, |settings| EchoTarget::start_on(file.try_clone()?, settings))
}

/// Like `run_echo`, but `start` creates the echo. A run so short that one slow write leaves it without a response is repeated for twice
/// as long, because it would report a rate of zero.
fn run_on(
    options: &LimitOptions,
    spin: Option<Duration>,
    scenario: &Scenario,
    mut duration: Duration,
    start: impl Fn(EchoSettings) -> Result<EchoTarget, LimitError>,
) -> Result<(Ledger, EchoStats), LimitError> {
    loop {
        let (ledger, served) = run_once(options, spin, scenario, duration, &start)?;
        if ledger.send_to_ack.summary().samples > 0 || duration >= DRAIN {
            return Ok((ledger, served));
        }
        duration = (2 * duration).max(Duration::from_millis(1));
    }
}

fn run_once(
    options: &LimitOptions,
    spin: Option<Duration>,
    scenario: &Scenario,
    duration: Duration,
    start: impl FnOnce(EchoSettings) -> Result<EchoTarget, LimitError>,
) -> Result<(Ledger, EchoStats), LimitError> {
    let settings = EchoSettings {
        driver: options.driver,
        connections: scenario.producers as usize,
        has_reader: false,
        leader_per_node: false,
        payload_bytes: options.payload_bytes,
        groups_in_flight: options.groups_in_flight,
        spin,
        cpu: options.cpu,
    };
    let scenario = Scenario {
        record_bytes: RecordBytes::Fixed(u32::try_from(options.payload_bytes).expect("payloads are bounded")),
        warm_up_seconds: duration.as_secs_f64() / 10.0,
        duration_seconds: duration.as_secs_f64() * 0.9,
        ..scenario.clone()
    };
    let mut echo = start(settings)?;
    let producers: Vec<_> = std::iter::from_fn(|| echo.take_producer(0)).collect();
    let partition = Partition { topic: 0, index: 0 };
    let routes: Vec<_> = (0..producers.len()).map(|link| vec![Route { partition, link }]).collect();
    let cast = Cast { run: 0, producers, consumers: Vec::new(), readers: Vec::new(), leaders: None };
    let load = Load { drain: DRAIN, ..scenario.load() };
    let outcome = client_loop::run(cast, Traffic::new(&scenario, 0, &routes), &load, &Stop::default(), None);
    // The server's error comes first: to the client it is only a closed connection.
    let served = echo.join()?;
    let ledger = outcome.map_err(LimitError::Client)?.ledger;
    match ledger.pending() + ledger.unsent_records {
        0 => Ok((ledger, served)),
        pending => Err(LimitError::NoResponse(pending)),
    }
}

#[cfg(test)]
mod tests;
