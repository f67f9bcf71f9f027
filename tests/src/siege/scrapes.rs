//! Measures the cost of monitoring: the effect of `/metrics` scrapes with many partitions on a producer, and the cost of an unused HTTP
//! listener.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::http_client::Http;
use ringmain_tests::process::Broker;

use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::latencies::{Latencies, milliseconds, ratio};
use super::partitions::{MEMORY_BYTES, Topics, create, load, produce_everywhere};
use super::process::Process;
use super::run::{Workspace, pause, run_at_idle_priority};
use crate::crash::session::Session;
use crate::fuzz::dice::Dice;

const TOPICS: u32 = 100;
/// Number of rounds of light load, alternating without and with scrapes.
const ROUNDS: usize = 10;
/// Interval between the starts of consecutive scrapes.
const EVERY: Duration = Duration::from_secs(1);
/// How long the brokers are left idle.
const IDLE: Duration = Duration::from_secs(10);

/// Options for a run.
#[derive(Clone, Debug)]
pub struct ScrapesOptions {
    /// Number of partitions, rounded up so that each of 100 topics has the same number.
    pub partitions: u32,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated, a goal was missed, or the run could not continue.
pub fn run(options: &ScrapesOptions) -> Result<(), SiegeError> {
    let start = |name: &str, http: Option<SocketAddr>| {
        let directory = options.directory.as_ref().map(|directory| directory.join(name));
        let mut workspace = Workspace::make(directory.as_deref(), name)?;
        workspace.options.memory_bytes = MEMORY_BYTES;
        workspace.options.http = http;
        let broker = workspace.start()?;
        Ok::<_, SiegeError>((workspace, broker))
    };
    let (position_without, without) = start("without-http", None)?;
    let (workspace, broker) = start("scrapes", Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))))?;
    let each = options.partitions.div_ceil(TOPICS);
    let total = each * TOPICS;
    let mut figures = Figures::of(format!("{total} partitions in {TOPICS} topics, scraped every second"));
    measure_unused(&mut figures, &without, &broker)?;
    without.stop()?;
    position_without.remove()?;

    let (mut session, _) = Session::connect(workspace.options.native)?;
    let topics = create(&mut session, TOPICS, each)?;
    produce_everywhere(&mut session, &topics)?;
    let http = Http::at(broker.http_address());
    measure_scraped(&mut figures, &http, total as usize, &mut session, &topics)?;
    figures.finish(options.reporting)?;
    broker.stop()?;
    workspace.remove()
}

/// Measures the extra resources that an idle broker uses when HTTP is enabled.
fn measure_unused(figures: &mut Figures, without: &Broker, with: &Broker) -> Result<(), SiegeError> {
    let [without, with] = [without, with].map(|broker| Process::of(broker.process_id()));
    let before = [without.core_times()?, with.core_times()?];
    pause(IDLE);
    let ran_without = without.core_times()?.since(before[0]).ran;
    let ran_with = with.core_times()?.since(before[1]).ran;
    let percent = ran_with.saturating_sub(ran_without).as_secs_f64() / IDLE.as_secs_f64() * 100.0;
    let more = with.resident_bytes()?.saturating_sub(without.resident_bytes()?) as f64 / f64::from(1 << 20);
    figures.add("memory of HTTP that nobody uses", more, "MiB", Goal::Below(8.0));
    // Noise from other processes is smaller than this goal.
    figures.add("CPU of it, of one core", percent, "%", Goal::BelowWhenQuiet(0.1));
    Ok(())
}

/// Measures the same light load without and with scrapes.
fn measure_scraped(
    figures: &mut Figures,
    http: &Http,
    partitions: usize,
    session: &mut Session,
    topics: &Topics,
) -> Result<(), SiegeError> {
    // The first scrape connects the gateway to the shards.
    scrape(http, partitions)?;
    let mut dice = Dice::new(1, 0);
    let [mut without, mut beside, mut taken] = core::array::from_fn(|_| Latencies::default());
    for _ in 0..ROUNDS {
        without.append(load(session, topics, &mut dice)?);
        let (stop, stopped) = mpsc::channel();
        let (loaded, scraped) = thread::scope(|scope| {
            let scraping = scope.spawn(move || scrape_on(http, partitions, stopped));
            let loaded = load(session, topics, &mut dice);
            drop(stop);
            (loaded, scraping.join())
        });
        beside.append(loaded?);
        taken.append(scraped.map_err(|_| SiegeError::broken("every scrape is answered"))??);
    }
    let high = |latencies: &Latencies| milliseconds(latencies.percentile(99));
    figures.add("produce p99 without scrapes", high(&without), "ms", Goal::Reported);
    figures.add("produce p99 beside them", high(&beside), "ms", Goal::Reported);
    figures.add("the same, times that without", ratio(&without, &beside), "x", Goal::BelowWhenQuiet(1.2));
    let [median, slowest] = [50, 100].map(|percent| milliseconds(taken.percentile(percent)));
    figures.add("a scrape takes, median", median, "ms", Goal::BelowWhenQuiet(50.0));
    figures.add("the slowest took", slowest, "ms", Goal::Reported);
    Ok(())
}

/// Scrapes every second until the sender of `stopped` is dropped. Returns the duration of each scrape.
fn scrape_on(http: &Http, partitions: usize, stopped: Receiver<()>) -> Result<Latencies, SiegeError> {
    run_at_idle_priority()?;
    let mut taken = Latencies::default();
    loop {
        let took = scrape(http, partitions)?;
        taken.add(took);
        if stopped.recv_timeout(EVERY.saturating_sub(took)) != Err(RecvTimeoutError::Timeout) {
            return Ok(taken);
        }
    }
}

/// Scrapes once and returns the duration. The response must cover every partition.
fn scrape(http: &Http, partitions: usize) -> Result<Duration, SiegeError> {
    let begun = Stopwatch::start();
    let scraped = http.get("/metrics");
    let took = begun.elapsed();
    let reported = scraped.text().matches("\nkafka_topic_partition_current_offset{").count();
    if scraped.status == 200 && reported >= partitions {
        return Ok(took);
    }
    let status = scraped.status;
    Err(SiegeError::broken(format!("a scrape tells of all {partitions} partitions: {status}, of {reported}")))
}

#[cfg(test)]
mod tests {
    use ringmain_server::serve::{HttpSetup, Setup};

    use super::*;

    #[test]
    fn a_scrape_that_omits_partitions_fails() {
        // Avoid the system's temporary directory, which may be in memory.
        let directory = tempfile::tempdir_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target")).unwrap();
        let setup = Setup {
            http: Some(HttpSetup::at(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))),
            ..Setup::small(directory.path().to_owned(), 1)
        };
        let node = setup.start().unwrap();
        let (mut session, _) = Session::connect(node.native()).unwrap();
        create(&mut session, 2, 3).unwrap();
        let http = Http::at(node.http().unwrap());
        assert!(scrape(&http, 6).is_ok());
        assert!(scrape(&http, 7).is_err());
        node.stop().unwrap();
    }
}
