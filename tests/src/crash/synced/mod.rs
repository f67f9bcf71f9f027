//! Checks that writes are really synced: after a thousand records, one in flight at a time, the disk's own counters must show that each was
//! written and flushed.

mod descriptors;
mod disk;

use core::fmt;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::skip::skip;
use ringmain_wire::ids::{PartitionIndex, ProducerId, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{
    CreateTopicRequest, InitProducerRequest, InitProducerResponse, ProducePart, ProduceRequest,
    ProduceResponse, TopicDescription,
};

use super::directory;
use super::error::CrashError;
use super::session::{Session, SessionError};
use super::workload::{TOPIC, batch};
use crate::broker::BrokerOptions;
use descriptors::check_log_descriptors;
use disk::{Counters, Disk, Evidence};

const PARTITION: PartitionIndex = PartitionIndex(0);
/// Acknowledge once every in-sync replica has the batch.
const ACKS_ALL: i8 = -1;
const TIMEOUT_MS: u32 = 30_000;
/// How long the disk must be quiet before counting starts.
const QUIET: Duration = Duration::from_millis(100);
/// After this time a busy disk is measured anyway: other activity can only hide a missing sync, never cause a false failure.
const QUIET_AT_MOST: Duration = Duration::from_secs(5);

/// The options of a run.
#[derive(Clone, Debug)]
pub struct SyncedOptions {
    /// Number of records to write, one in flight at a time.
    pub records: u64,
    /// Where the run keeps its data, which is then left in place. By default the data is in `target/` and is removed after a successful
    /// run.
    pub directory: Option<PathBuf>,
}

/// The results of a run.
#[derive(Debug)]
pub struct SyncedReport {
    records: u64,
    disk: Disk,
    rise: Counters,
    /// The disk's background activity during an equally long period before the test.
    background: Counters,
    descriptors: usize,
    elapsed: Duration,
}

/// Runs the test. Returns `None`, after reporting a skip, if the directory is not on a disk with counters.
///
/// # Errors
/// Returns an error if a log file is open without `O_DIRECT`, or if the run could not continue.
pub fn run(options: &SyncedOptions) -> Result<Option<SyncedReport>, CrashError> {
    let directory =
        directory::make_directory(options.directory.as_deref(), &format!("synced-{}", std::process::id()))?;
    let disk = match Disk::of(&directory).map_err(CrashError::io("looking for the data disk"))? {
        Ok(disk) => disk,
        Err(why) => {
            skip("synced", why);
            return Ok(None);
        }
    };
    let report = measure(options.records, &directory, disk)?;
    if options.directory.is_none() {
        fs::remove_dir_all(&directory).map_err(CrashError::io("removing the run's directory"))?;
    }
    Ok(Some(report))
}

fn measure(records: u64, directory: &Path, disk: Disk) -> Result<SyncedReport, CrashError> {
    let counters = || disk.counters().map_err(CrashError::io("reading the disk's counters"));
    let native = directory::free_address()?;
    let options = BrokerOptions::hurried(directory.join("data"), native, 1);
    let broker = options.start(&directory.join("broker.log"))?;
    let mut writer = Writer::begin(native)?;
    // The first commit group makes the log prepare its next file, which causes many writes.
    writer.write()?;
    wait_until_quiet(&disk)?;

    let before = counters()?;
    let started = Stopwatch::start();
    for _ in 0..records {
        writer.write()?;
    }
    let elapsed = started.elapsed();
    let rise = counters()?.since(before);

    let descriptors = check_log_descriptors(broker.process_id())?;
    broker.stop()?;
    let idle = counters()?;
    pause(elapsed);
    let background = counters()?.since(idle);
    Ok(SyncedReport { records, disk, rise, background, descriptors, elapsed })
}

/// A client with one record in flight.
struct Writer {
    session: Session,
    topic: TopicId,
    producer: ProducerId,
    next: u64,
}

impl Writer {
    fn begin(broker: SocketAddr) -> Result<Self, SessionError> {
        let (mut session, _) = Session::connect(broker)?;
        let request = CreateTopicRequest {
            name: TOPIC.to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            validate_only: false,
        };
        let (created, _): (TopicDescription, _) = session.request(Api::CreateTopic, &request)?;
        let request = InitProducerRequest { transactional_id: None };
        let (given, _): (InitProducerResponse, _) = session.request(Api::InitProducer, &request)?;
        Ok(Self { session, topic: created.id, producer: given.producer, next: 0 })
    }

    /// Writes one record and waits for its acknowledgement.
    fn write(&mut self) -> Result<(), SessionError> {
        let bytes = batch(self.producer, PARTITION, self.next, 1);
        let length = u32::try_from(bytes.len()).expect("batches are small");
        let part = ProducePart { topic: self.topic, partition: PARTITION, length };
        let request = ProduceRequest { acks: ACKS_ALL, timeout_ms: TIMEOUT_MS, parts: vec![part] };
        let number = self.session.send(Api::Produce, &request, &bytes)?;
        let (response, _): (ProduceResponse, _) = self.session.receive(Api::Produce, number)?;
        let part = response.parts.into_iter().next().ok_or(SessionError::UnexpectedResponse)?;
        if part.error != 0 {
            return Err(SessionError::refused(part.error, part.message));
        }
        self.next += 1;
        Ok(())
    }
}

fn wait_until_quiet(disk: &Disk) -> Result<(), CrashError> {
    let counters = || disk.counters().map_err(CrashError::io("reading the disk's counters"));
    // Dirty pages of other processes would otherwise be counted as this test's writes.
    rustix::fs::sync();
    let started = Stopwatch::start();
    let mut before = counters()?;
    while started.left_of(QUIET_AT_MOST).is_some() {
        pause(QUIET);
        let now = counters()?;
        if now == before {
            break;
        }
        before = now;
    }
    Ok(())
}

/// Sleeps, because there is no notification for a disk becoming quiet.
fn pause(time: Duration) {
    let (_nobody_sends, receiver) = mpsc::channel::<()>();
    let _ = receiver.recv_timeout(time);
}

impl SyncedReport {
    /// Returns the report as one JSON document.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "records": self.records,
            "disk": self.disk.name(),
            "evidence": self.disk.evidence().name(),
            "writes": self.rise.writes,
            "flushes": self.rise.flushes,
            "background_writes": self.background.writes,
            "background_flushes": self.background.flushes,
            "log_descriptors": self.descriptors,
            "elapsed_ms": u64::try_from(self.elapsed.as_millis()).unwrap_or(u64::MAX),
        })
    }

    /// Checks that every record was written and synced.
    ///
    /// # Errors
    /// Returns [`CrashError::NotSynced`] if the counters rose by less than the number of acknowledged records.
    pub fn check(&self) -> Result<(), CrashError> {
        let not_synced = |what, found| CrashError::NotSynced { what, found, needed: self.records };
        if self.rise.writes < self.records {
            return Err(not_synced("writes", self.rise.writes));
        }
        match (self.disk.evidence(), self.rise.flushes) {
            (Evidence::Flushes, Some(flushes)) if flushes < self.records => {
                Err(not_synced("flushes", flushes))
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for SyncedReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flushes =
            |counters: Counters| counters.flushes.map_or("no".to_owned(), |count| count.to_string());
        writeln!(
            out,
            "{} records acknowledged one by one in {:.3} s",
            self.records,
            self.elapsed.as_secs_f64()
        )?;
        writeln!(
            out,
            "{}: {} writes and {} flushes completed; {} and {} in as long a time without us",
            self.disk.name(),
            self.rise.writes,
            flushes(self.rise),
            self.background.writes,
            flushes(self.background)
        )?;
        writeln!(out, "{}", self.disk.evidence())?;
        write!(out, "{} log files open for writing, all with O_DIRECT", self.descriptors)
    }
}
