//! Measures the effect of flushing on producers. Compares the latencies of a steady load while records are flushed from the log to segments
//! with those of a broker that has enough memory and log never to flush.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_wire::ids::{PartitionIndex, TopicId};

use super::client::{create_topic, filler, produce};
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::latencies::{Latencies, milliseconds};
use super::owners::Owners;
use super::run::{Workspace, pause};
use crate::crash::session::{Session, SessionError};

const PARTITIONS: u32 = 10;
/// Number of clients, each with one request in flight.
const PRODUCERS: u32 = 4;
/// Records per batch, and bytes per record.
const BATCH_RECORDS: usize = 16;
const RECORD_BYTES: usize = 1024;
/// Memory and log size of a shard that flushes constantly, and of one that never has to.
const LITTLE: (usize, u64) = (64 << 20, 256 << 20);
const MUCH: (usize, u64) = (8 << 30, 16 << 30);

/// Options for a run.
#[derive(Clone, Debug)]
pub struct SettlingOptions {
    /// Produce rate in MiB/s.
    pub rate_mebibytes: u32,
    /// How long each broker is under load.
    pub time: Duration,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated or the run could not continue.
pub fn run(options: &SettlingOptions) -> Result<(), SiegeError> {
    let SettlingOptions { rate_mebibytes, time, .. } = *options;
    let mut figures =
        Figures::of(format!("{rate_mebibytes} MiB/s in batches of 16 KiB for {} s each", time.as_secs()));
    for (name, names, (memory_bytes, log_bytes)) in [
        ("on", ["p50, settling", "p99, settling", "p99.9, settling", "settled meanwhile"], LITTLE),
        ("off", ["p50, not settling", "p99, not settling", "p99.9, not settling", "settled then"], MUCH),
    ] {
        let directory = options.directory.as_ref().map(|directory| directory.join(name));
        let mut workspace = Workspace::make(directory.as_deref(), &format!("settling-{name}"))?;
        workspace.options.memory_bytes = memory_bytes;
        workspace.options.log_bytes = log_bytes;
        let broker = workspace.start()?;
        let (mut session, _) = Session::connect(workspace.options.native)?;
        let topic = create_topic(&mut session, "steady", PARTITIONS)?;
        let latencies = load(workspace.options.native, topic, options)?;
        let settled = Owners::send_request(&mut session)?.count("settled_bytes_total");
        for (name, permille) in names.into_iter().zip([500, 990, 999]) {
            figures.add(name, milliseconds(latencies.permille(permille)), "ms", Goal::Reported);
        }
        figures.add(names[3], (settled >> 20) as f64, "MiB", Goal::Reported);
        if (settled > 0) != (name == "on") {
            return Err(SiegeError::broken(format!("settling is {name}: {settled} bytes were settled")));
        }
        broker.stop()?;
        workspace.remove()?;
    }
    figures.finish(options.reporting)
}

/// Produces at the configured total rate, spread over all producers.
fn load(broker: SocketAddr, topic: TopicId, options: &SettlingOptions) -> Result<Latencies, SiegeError> {
    let batch = filler(BATCH_RECORDS, RECORD_BYTES);
    let per_second = f64::from(options.rate_mebibytes) * f64::from(1 << 20) / batch.len() as f64;
    let every = Duration::from_secs_f64(f64::from(PRODUCERS) / per_second);
    let all = thread::scope(|scope| {
        let producers: Vec<_> = (0..PRODUCERS)
            .map(|number| {
                let batch = &batch;
                scope.spawn(move || produce_steadily(broker, topic, number, batch, every, options.time))
            })
            .collect();
        let mut all = Latencies::default();
        for producer in producers {
            all.append(producer.join().expect("producers do not panic")?);
        }
        Ok::<_, SessionError>(all)
    });
    Ok(all?)
}

/// Produces in an open loop: each latency is measured from when its request was due.
fn produce_steadily(
    broker: SocketAddr,
    topic: TopicId,
    number: u32,
    batch: &[u8],
    every: Duration,
    time: Duration,
) -> Result<Latencies, SessionError> {
    let (mut session, _) = Session::connect(broker)?;
    let mut latencies = Latencies::default();
    let started = Stopwatch::start();
    // Stagger the producers.
    let mut due = every * number / PRODUCERS;
    let mut turn = number;
    while due < time {
        if let Some(left) = started.left_of(due) {
            pause(left);
        }
        produce(&mut session, topic, PartitionIndex(turn % PARTITIONS), batch)?;
        latencies.add(started.elapsed().saturating_sub(due));
        due += every;
        turn += 1;
    }
    Ok(latencies)
}
