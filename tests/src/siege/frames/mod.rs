//! Sends random, truncated, bit-flipped, oversized and internally corrupt frames over many connections to all native ports.

mod attack;
mod expect;
mod script;
mod templates;

use core::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;

use super::client::create_topic;
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::healthy::{Healthy, Seen};
use super::latencies::ratio;
use super::memory::{MemorySeen, MemoryWatch};
use super::owners::Owners;
use super::process::{CoreTimes, Process};
use super::run::{Workspace, pause, ports, run_at_idle_priority};
use crate::crash::session::Session;
use attack::Counts;
use script::script;
use templates::{PREY, PREY_PARTITIONS, Templates};

/// Number of concurrent connections.
const ATTACKERS: usize = 16;

/// Options for a run.
#[derive(Clone, Debug)]
pub struct FramesOptions {
    /// Number of frames to send.
    pub frames: u64,
    /// The seed that determines all frames.
    pub seed: u64,
    /// Frames per second. `None` sends them as fast as possible.
    pub rate: Option<u32>,
    /// How long the well-behaved client is measured beforehand, as a baseline.
    pub calm: Duration,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// The results of a run.
#[derive(Debug)]
struct FramesReport {
    seed: u64,
    counts: Counts,
    elapsed: Duration,
    memory: MemorySeen,
    /// The broker's CPU times during the test.
    cores: CoreTimes,
    healthy: Seen,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated or the run could not continue.
pub fn run(options: &FramesOptions) -> Result<(), SiegeError> {
    let workspace = Workspace::make(options.directory.as_deref(), "frames")?;
    let mut broker = workspace.start()?;
    let native = workspace.options.native;
    let (mut session, _) = Session::connect(native)?;
    let templates = Templates::about(create_topic(&mut session, PREY, PREY_PARTITIONS)?);
    let ports = ports(native)?;

    let healthy = Healthy::start(native, 2)?;
    pause(options.calm);
    let watch = MemoryWatch::start(Process::of(broker.process_id()))?;
    let cores_before = Process::of(broker.process_id()).core_times()?;
    healthy.enter(1);
    let started = Stopwatch::start();
    let counts = attack_all(&ports, &templates, options);
    let elapsed = started.elapsed();
    // Check this first: if the broker died, all other errors are only symptoms.
    broker.check_alive()?;
    let counts = counts?;
    let cores = Process::of(broker.process_id()).core_times()?.since(cores_before);
    let healthy = healthy.finish()?;
    let memory = watch.finish(&Process::of(broker.process_id()), &Owners::send_request(&mut session)?)?;
    let report = FramesReport { seed: options.seed, counts, elapsed, memory, cores, healthy };
    options.reporting.report(&report);
    report.memory.check()?;
    report.figures().finish(options.reporting)?;
    broker.stop()?;
    workspace.remove()
}

/// Runs connections one after another on several threads until enough frames are sent.
fn attack_all(
    ports: &[SocketAddr],
    templates: &Templates,
    options: &FramesOptions,
) -> Result<Counts, SiegeError> {
    let (next, sent) = (AtomicU64::new(0), AtomicU64::new(0));
    let total = Mutex::new(Counts::default());
    let started = Stopwatch::start();
    thread::scope(|scope| {
        let attack = || -> Result<(), SiegeError> {
            run_at_idle_priority()?;
            loop {
                let so_far = sent.load(Ordering::Relaxed);
                if so_far >= options.frames {
                    return Ok(());
                }
                let due = options.rate.map_or(0.0, |rate| so_far as f64 / f64::from(rate));
                if let Some(left) = started.left_of(Duration::from_secs_f64(due)) {
                    pause(left);
                }
                let number = next.fetch_add(1, Ordering::Relaxed);
                let script = script(templates, options.seed, number);
                sent.fetch_add(script.frames, Ordering::Relaxed);
                let port = ports[(number % ports.len() as u64) as usize];
                let counts = attack::run(port, &script).inspect_err(|_| {
                    // Make the other threads stop too.
                    sent.store(u64::MAX / 2, Ordering::Relaxed);
                    eprintln!(
                        "connection {number} under seed {}, {} bytes",
                        options.seed,
                        script.bytes.len()
                    );
                })?;
                total.lock().expect("no thread panics with it").add(counts);
            }
        };
        let threads: Vec<_> = (0..ATTACKERS).map(|_| scope.spawn(attack)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("an attacker does not panic"))
    })?;
    Ok(total.into_inner().expect("no thread panics with it"))
}

impl FramesReport {
    /// Returns the figures for the effect on other clients.
    fn figures(&self) -> Figures {
        let mut figures = Figures::of("frames: others meanwhile, times that before".to_owned());
        let Seen { parts, requested, .. } = &self.healthy;
        figures.add("p99 of producing", ratio(&parts[0], &parts[1]), "x", Goal::BelowWhenQuiet(2.0));
        figures.add(
            "p99 of asking for metadata",
            ratio(&requested[0], &requested[1]),
            "x",
            Goal::BelowWhenQuiet(2.0),
        );
        figures
    }
}

impl fmt::Display for FramesReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { connections, frames, accepted, refused, closed } = self.counts;
        let seconds = self.elapsed.as_secs_f64();
        writeln!(out, "frames, seed {}: {frames} on {connections} connections in {seconds:.1} s", self.seed)?;
        writeln!(
            out,
            "  {accepted} answers, {refused} error answers, {closed} connections closed by the broker; none hung"
        )?;
        writeln!(out, "  {}", self.memory)?;
        let each = self.cores.ran.as_secs_f64() * 1e6 / frames as f64;
        writeln!(out, "  the broker {}: {each:.0} us a frame", self.cores)?;
        for (what, parts) in
            [("produces", &self.healthy.parts), ("asks for metadata", &self.healthy.requested)]
        {
            let [before, during] = [0, 1].map(|part| &parts[part]);
            writeln!(out, "  healthy client {what}, before: {before}")?;
            writeln!(out, "    during: {during}")?;
        }
        write!(out, "  it read back {} records and saw no error", self.healthy.records)
    }
}
