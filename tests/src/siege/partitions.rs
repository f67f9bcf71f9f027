//! Measures a node with many partitions: the time to create them, startup and shutdown times, and their cost under light load.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::process::Broker;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::FetchRequest;

use super::client::{create_topic, fetch, fetch_part, produce, produce_request, receive_produced};
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::latencies::{Latencies, ratio};
use super::process::Process;
use super::run::{Workspace, pause};
use crate::crash::session::{Session, SessionError};
use crate::fuzz::dice::Dice;

/// Number of partitions of the baseline broker.
const FEW: u32 = 10;
/// Record memory of each shard.
pub(super) const MEMORY_BYTES: usize = 64 << 20;
/// Records per batch, and bytes per record.
const BATCH_RECORDS: usize = 4;
const RECORD_BYTES: usize = 64;
/// Maximum number of unacknowledged batches while every partition gets its first.
const BATCHES_IN_FLIGHT: usize = 64;
/// Delay before resending a batch that was rejected because the broker was busy.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Number of partitions per fetch request.
const PARTS_IN_FETCH: usize = 100;
const PART_BYTES: u32 = 32 << 10;
const FETCH_BYTES: u32 = 4 << 20;
/// How long a fetch waits for data before its partitions are considered empty.
const FETCH_WAIT_MS: u32 = 5_000;
/// Number and duration of the rounds of light load, which alternate between the two brokers.
const ROUNDS: usize = 5;
const ROUND: Duration = Duration::from_secs(2);
/// Interval between the starts of consecutive requests.
const EVERY: Duration = Duration::from_millis(4);
/// How long the broker is left idle.
const IDLE: Duration = Duration::from_secs(10);

/// Options for a run.
#[derive(Clone, Debug)]
pub struct PartitionsOptions {
    /// Number of partitions, rounded up so that all topics have the same number.
    pub partitions: u32,
    /// Number of topics.
    pub topics: u32,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// The partitions, spread evenly over topics.
pub(super) struct Topics {
    ids: Vec<TopicId>,
    /// Number of partitions per topic.
    partitions: u32,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated, a goal was missed, or the run could not continue.
pub fn run(options: &PartitionsOptions) -> Result<(), SiegeError> {
    let each = options.partitions.div_ceil(options.topics);
    let total = each * options.topics;
    let make = |name: &str| {
        let directory = options.directory.as_ref().map(|directory| directory.join(name));
        let mut workspace = Workspace::make(directory.as_deref(), name)?;
        workspace.options.memory_bytes = MEMORY_BYTES;
        Ok::<_, SiegeError>(workspace)
    };
    let few_position = make("few")?;
    let shards = few_position.options.shards;
    let mut figures =
        Figures::of(format!("{total} partitions in {} topics on {shards} shards", options.topics));

    let few_broker = few_position.start()?;
    let (mut few_session, _) = Session::connect(few_position.options.native)?;
    let few = Topics { ids: vec![create_topic(&mut few_session, "few", FEW)?], partitions: FEW };
    produce_everywhere(&mut few_session, &few)?;

    // Pick the second port only now: the first broker's port looks free until that broker listens on it.
    let workspace = make("partitions")?;
    let broker = workspace.start()?;
    let (mut session, _) = Session::connect(workspace.options.native)?;
    let empty_bytes = Process::of(broker.process_id()).resident_bytes()?;
    let started = Stopwatch::start();
    let topics = create(&mut session, options.topics, each)?;
    figures.add("created in", started.elapsed().as_secs_f64(), "s", Goal::Below(30.0));
    let created_bytes = Process::of(broker.process_id()).resident_bytes()?;
    produce_everywhere(&mut session, &topics)?;
    let filled_bytes = Process::of(broker.process_id()).resident_bytes()?;
    let kib_each = |bytes: u64| bytes.saturating_sub(empty_bytes) as f64 / f64::from(total) / 1024.0;
    figures.add("memory of each, empty", kib_each(created_bytes), "KiB", Goal::Reported);
    figures.add("memory of each, with a batch of 4 records", kib_each(filled_bytes), "KiB", Goal::Reported);

    measure_latencies(&mut figures, (&mut few_session, &few), (&mut session, &topics))?;
    measure_idle(&mut figures, &broker)?;
    few_broker.stop()?;
    drop(session);
    restart(&mut figures, &workspace, broker, &topics)?;
    figures.finish(options.reporting)?;
    few_position.remove()?;
    workspace.remove()
}

/// Restarts the broker after a clean stop and after a kill. Every partition must have its records both times.
fn restart(
    figures: &mut Figures,
    workspace: &Workspace,
    broker: Broker,
    topics: &Topics,
) -> Result<(), SiegeError> {
    let goal = Goal::Below(3.0);
    figures.add("stopped in", broker.stop()?.as_secs_f64(), "s", goal);
    for name in ["ready after a stop in", "ready after kill -9 in"] {
        let started = Stopwatch::start();
        let broker = workspace.start()?;
        figures.add(name, started.elapsed().as_secs_f64(), "s", goal);
        let (mut session, _) = Session::connect(workspace.options.native)?;
        check_everywhere(&mut session, topics)?;
        // Give the next start, which follows a kill, something to replay.
        produce_everywhere(&mut session, topics)?;
        drop(broker);
    }
    let broker = workspace.start()?;
    figures.add("stopped after that in", broker.stop()?.as_secs_f64(), "s", goal);
    Ok(())
}

pub(super) fn create(session: &mut Session, topics: u32, partitions: u32) -> Result<Topics, SessionError> {
    let ids = (0..topics).map(|number| create_topic(session, &format!("many-{number}"), partitions));
    Ok(Topics { ids: ids.collect::<Result<_, _>>()?, partitions })
}

/// Writes one batch to every partition, waiting while the broker is busy.
pub(super) fn produce_everywhere(session: &mut Session, topics: &Topics) -> Result<(), SessionError> {
    let batch = batch();
    let mut due: VecDeque<_> = topics.positions().collect();
    let mut under_way = VecDeque::new();
    while !due.is_empty() || !under_way.is_empty() {
        while under_way.len() < BATCHES_IN_FLIGHT
            && let Some((topic, partition)) = due.pop_front()
        {
            let request = produce_request(topic, partition, &batch);
            let number = session.send(Api::Produce, &request, &batch)?;
            under_way.push_back((number, topic, partition));
        }
        let (number, topic, partition) = under_way.pop_front().expect("something is under way");
        match receive_produced(session, number) {
            Ok(_) => {}
            Err(error @ SessionError::Refused { .. }) if error.is_passing() => {
                due.push_back((topic, partition));
                pause(RETRY_PAUSE);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Reads the first batches of every partition and checks that none is empty.
fn check_everywhere(session: &mut Session, topics: &Topics) -> Result<(), SiegeError> {
    let positions: Vec<_> = topics.positions().collect();
    for positions in positions.chunks(PARTS_IN_FETCH) {
        let mut left = positions.to_vec();
        // A response need not have data for every partition, so the remaining ones are fetched again.
        while !left.is_empty() {
            let parts = left.iter().map(|&(topic, index)| fetch_part(topic, index, Offset(0), PART_BYTES));
            let parts = parts.collect();
            let request =
                FetchRequest { wait_ms_max: FETCH_WAIT_MS, bytes_min: 1, bytes_max: FETCH_BYTES, parts };
            let found = fetch(session, &request)?;
            let requested = left.len();
            left =
                left.into_iter().zip(found).filter(|(_, found)| found.is_empty()).map(|(it, _)| it).collect();
            if left.len() == requested {
                return Err(SiegeError::broken(format!(
                    "every partition keeps its records over a start: {requested} of {} have none",
                    positions.len()
                )));
            }
        }
    }
    Ok(())
}

/// Applies light load to random partitions, alternating between the two brokers.
fn measure_latencies(
    figures: &mut Figures,
    (few_session, few): (&mut Session, &Topics),
    (session, topics): (&mut Session, &Topics),
) -> Result<(), SiegeError> {
    let mut dice = Dice::new(1, 0);
    let [mut with_few, mut with_many] = [Latencies::default(), Latencies::default()];
    for _ in 0..ROUNDS {
        with_few.append(load(few_session, few, &mut dice)?);
        with_many.append(load(session, topics, &mut dice)?);
    }
    let milliseconds = |latencies: &Latencies| latencies.percentile(99).as_secs_f64() * 1e3;
    figures.add("produce p99 of a broker with 10", milliseconds(&with_few), "ms", Goal::Reported);
    figures.add("produce p99", milliseconds(&with_many), "ms", Goal::Reported);
    figures.add(
        "produce p99, times that with 10",
        ratio(&with_few, &with_many),
        "x",
        Goal::BelowWhenQuiet(3.0),
    );
    Ok(())
}

pub(super) fn load(
    session: &mut Session,
    topics: &Topics,
    dice: &mut Dice,
) -> Result<Latencies, SessionError> {
    let batch = batch();
    let mut latencies = Latencies::default();
    let started = Stopwatch::start();
    let mut due = Duration::ZERO;
    while due < ROUND {
        if let Some(left) = started.left_of(due) {
            pause(left);
        }
        let (topic, partition) = topics.position(dice.number());
        let begun = Stopwatch::start();
        produce(session, topic, partition, &batch)?;
        latencies.add(begun.elapsed());
        // When behind schedule, continue at the normal rate instead of catching up in a burst.
        due = (due + EVERY).max(started.elapsed().saturating_sub(EVERY));
    }
    Ok(latencies)
}

fn measure_idle(figures: &mut Figures, broker: &Broker) -> Result<(), SiegeError> {
    let before = Process::of(broker.process_id()).cpu_time()?;
    pause(IDLE);
    let used = Process::of(broker.process_id()).cpu_time()?.saturating_sub(before);
    let percent = used.as_secs_f64() / IDLE.as_secs_f64() * 100.0;
    figures.add("CPU when idle, of one core", percent, "%", Goal::Below(1.0));
    Ok(())
}

impl Topics {
    /// Returns every partition.
    fn positions(&self) -> impl Iterator<Item = (TopicId, PartitionIndex)> {
        let partitions = self.partitions;
        self.ids
            .iter()
            .flat_map(move |&topic| (0..partitions).map(move |index| (topic, PartitionIndex(index))))
    }

    /// Maps a number to a partition.
    fn position(&self, number: u64) -> (TopicId, PartitionIndex) {
        let position = number % (self.ids.len() as u64 * u64::from(self.partitions));
        let (topic, index) = (position / u64::from(self.partitions), position % u64::from(self.partitions));
        (self.ids[topic as usize], PartitionIndex(index as u32))
    }
}

fn batch() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..BATCH_RECORDS {
        builder.append(TimestampMs(1_700_000_000_000), None, Some(&[b'.'; RECORD_BYTES]), &[]);
    }
    builder.finish().expect("a batch with records can be built").to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_stands_for_every_partition() {
        let topics = Topics { ids: vec![TopicId([1; 16]), TopicId([2; 16])], partitions: 3 };
        let positions: Vec<_> = topics.positions().collect();
        assert_eq!(positions.len(), 6);
        assert_eq!((6..12).map(|number| topics.position(number)).collect::<Vec<_>>(), positions);
    }
}
