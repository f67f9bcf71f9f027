//! Reads old data while new data arrives. Compares the speed of reading segments through the broker with reading the files directly, and
//! measures the effect on a concurrent producer.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_wire::batch::{Batches, check};
use ringmain_wire::ids::{Offset, PartitionIndex, TopicId};
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::messages::{DescribeTopicRequest, FetchRequest, FetchResponse, TopicDescription};
use rustix::fs::OFlags;

use super::client::{FILL_BATCH_RECORDS, create_topic, fetch_part, fill};
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::healthy::Healthy;
use super::latencies::{milliseconds, ratio};
use super::run::{Workspace, pause};
use crate::crash::session::{Session, SessionError};

const PARTITIONS: u32 = 4;
/// Record memory of each shard: a small fraction of the data that is read.
const MEMORY_BYTES: usize = 64 << 20;
/// Size of each read from a partition or a file, as is typical for consumers.
const READ_BYTES: u32 = 1 << 20;
/// Alignment of memory for reads that bypass the page cache.
const BLOCK_BYTES: usize = 4096;
/// Number of times that everything is read, alternating between broker and files. The medians are used.
const ROUNDS: usize = 3;
/// How long the producer first runs alone.
const CALM: Duration = Duration::from_secs(10);

/// Options for a run.
#[derive(Clone, Debug)]
pub struct ColdOptions {
    /// Bytes of records to be read.
    pub bytes: u64,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated, a goal was missed, or the run could not continue.
pub fn run(options: &ColdOptions) -> Result<(), SiegeError> {
    let mut workspace = Workspace::make(options.directory.as_deref(), "cold")?;
    workspace.options.memory_bytes = MEMORY_BYTES;
    let broker = workspace.start()?;
    let native = workspace.options.native;
    let (mut session, _) = Session::connect(native)?;
    let topic = create_topic(&mut session, "cold", PARTITIONS)?;
    let batches = fill(&mut session, topic, PARTITIONS, options.bytes)?;
    let partitions = workspace.options.data_dir.join("partitions");

    let healthy = Healthy::start(native, 2)?;
    pause(CALM);
    let (mut raw, mut cold) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        raw.push(read_files(&partitions)?);
        healthy.enter(1);
        cold.push(read_through(native, topic, batches)?);
        healthy.enter(0);
    }
    let seen = healthy.finish()?;
    let [raw, cold] = [raw, cold].map(median);
    let mut figures = Figures::of(format!(
        "{} MiB read {ROUNDS} times through the broker, in turn with the files",
        options.bytes >> 20
    ));
    figures.add("segment files, one read of 1 MiB in flight", raw, "MiB/s", Goal::Reported);
    figures.add("through the broker, each checksum checked", cold, "MiB/s", Goal::Reported);
    figures.add("time, times that of the files", raw / cold, "x", Goal::BelowWhenQuiet(2.0));
    figures.add("produce p99 without", milliseconds(seen.parts[0].percentile(99)), "ms", Goal::Reported);
    figures.add("produce p99 beside", milliseconds(seen.parts[1].percentile(99)), "ms", Goal::Reported);
    let times = ratio(&seen.parts[0], &seen.parts[1]);
    figures.add("produce p99, times that without", times, "x", Goal::BelowWhenQuiet(3.0));
    figures.finish(options.reporting)?;
    broker.stop()?;
    workspace.remove()
}

/// Reads every segment file, bypassing the page cache. Returns the throughput in MiB/s.
fn read_files(partitions: &Path) -> Result<f64, SiegeError> {
    let failed = || SiegeError::io("reading the segment files");
    let mut memory = vec![0; READ_BYTES as usize + BLOCK_BYTES];
    let skip = memory.as_ptr().align_offset(BLOCK_BYTES);
    let buffer = &mut memory[skip..skip + READ_BYTES as usize];
    let (mut bytes, mut seen) = (0, BTreeSet::new());
    let started = Stopwatch::start();
    for directory in fs::read_dir(partitions).map_err(failed())? {
        for entry in fs::read_dir(directory.map_err(failed())?.path()).map_err(failed())? {
            let path = entry.map_err(failed())?.path();
            // A linked segment may belong to several partitions.
            let is_segment =
                path.extension().is_some_and(|extension| extension == "log" || extension == "shared");
            if is_segment && seen.insert(fs::metadata(&path).map_err(failed())?.ino()) {
                bytes += read_file(&path, buffer).map_err(failed())?;
            }
        }
    }
    Ok(mebibytes_a_second(bytes, started.elapsed()))
}

fn read_file(path: &Path, buffer: &mut [u8]) -> std::io::Result<u64> {
    let flags = i32::try_from(OFlags::DIRECT.bits()).expect("flags are small");
    let mut file: File = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    let mut bytes = 0;
    loop {
        let read = file.read(buffer)?;
        bytes += read as u64;
        // A short read happens only at the end of the file.
        if read < buffer.len() {
            return Ok(bytes);
        }
    }
}

/// Reads all partitions from their start through the ports of the shards that own them. Returns the throughput in MiB/s.
fn read_through(broker: SocketAddr, topic: TopicId, batches: u64) -> Result<f64, SiegeError> {
    let (mut session, greeting) = Session::connect(broker)?;
    let request = DescribeTopicRequest { name: "cold".to_owned() };
    let (described, _): (TopicDescription, _) = session.request(Api::DescribeTopic, &request)?;
    let mut readers = Vec::new();
    for endpoint in &greeting.shards {
        let owned = described.partitions.iter().filter(|partition| partition.shard == endpoint.shard);
        let due = owned.map(|partition| Due::all(partition.index, batches)).collect();
        readers.push(Reader::connect(SocketAddr::new(broker.ip(), endpoint.port), topic, due)?);
    }
    let started = Stopwatch::start();
    for reader in &mut readers {
        reader.send_request()?;
    }
    while readers.iter().any(|reader| !reader.due.is_empty()) {
        for reader in readers.iter_mut().filter(|reader| !reader.due.is_empty()) {
            reader.take()?;
            reader.send_request()?;
        }
    }
    let bytes = readers.iter().map(|reader| reader.bytes).sum();
    Ok(mebibytes_a_second(bytes, started.elapsed()))
}

/// The part of a partition that remains to be read.
#[derive(Clone, Copy, Debug)]
struct Due {
    partition: PartitionIndex,
    next: Offset,
    end: Offset,
}

impl Due {
    /// Returns a partition's whole portion of the `batches` written by a fill.
    fn all(partition: PartitionIndex, batches: u64) -> Self {
        let its = (batches + u64::from(PARTITIONS - 1 - partition.get())) / u64::from(PARTITIONS);
        let end = i64::try_from(its * FILL_BATCH_RECORDS as u64).expect("a run has fewer records");
        Self { partition, next: Offset(0), end: Offset(end) }
    }
}

/// A zero-copy consumer for the partitions of one shard.
struct Reader {
    socket: TcpStream,
    topic: TopicId,
    due: Vec<Due>,
    fetches: u32,
    bytes: u64,
    buffer: Vec<u8>,
}

impl Reader {
    fn connect(shard: SocketAddr, topic: TopicId, due: Vec<Due>) -> Result<Self, SessionError> {
        let (session, _) = Session::connect(shard)?;
        let buffer = vec![0; FRAME_BYTES_MAX_DEFAULT as usize];
        Ok(Self { socket: session.into_socket(), topic, due, fetches: 1 << 16, bytes: 0, buffer })
    }

    /// Sends a fetch for the next data of each partition.
    fn send_request(&mut self) -> Result<(), SessionError> {
        if self.due.is_empty() {
            return Ok(());
        }
        let parts = self.due.iter().map(|due| fetch_part(self.topic, due.partition, due.next, READ_BYTES));
        let parts: Vec<_> = parts.collect();
        let bytes_max = READ_BYTES * u32::try_from(parts.len()).expect("few partitions");
        let request = FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max, parts };
        self.fetches += 1;
        let bytes = frame::encode(Api::Fetch.number(), false, 0, self.fetches, &request, 0);
        std::io::Write::write_all(&mut self.socket, &bytes)?;
        Ok(())
    }

    /// Receives the response and checks that it contains the next data.
    fn take(&mut self) -> Result<(), SiegeError> {
        let mut filled = 0;
        let response = loop {
            let read = self.socket.read(&mut self.buffer[filled..]).map_err(SessionError::from)?;
            if read == 0 {
                return Err(SessionError::Lost(std::io::ErrorKind::UnexpectedEof.into()).into());
            }
            filled += read;
            let split = frame::split(&self.buffer[..filled], FRAME_BYTES_MAX_DEFAULT);
            if let Some((response, _)) = split.map_err(SessionError::from)? {
                break response;
            }
        };
        if response.header.correlation != self.fetches || response.header.error != 0 {
            return Err(SessionError::UnexpectedResponse.into());
        }
        let found: FetchResponse = frame::decode(response.body).map_err(SessionError::from)?;
        let (mut rest, mut any) = (response.payload, false);
        for (due, part) in self.due.iter_mut().zip(found.parts) {
            if part.error != 0 {
                return Err(SessionError::refused(part.error, None).into());
            }
            let (batches, others) =
                rest.split_at_checked(part.length as usize).ok_or(SessionError::UnexpectedResponse)?;
            due.next = check_batches(due, batches)?;
            self.bytes += batches.len() as u64;
            any |= !batches.is_empty();
            rest = others;
        }
        if !any {
            return Err(SiegeError::broken("every record that was acknowledged can be read"));
        }
        self.due.retain(|due| due.next < due.end);
        Ok(())
    }
}

/// Checks that the batches are complete and contiguous, and returns the offset after them.
fn check_batches(due: &Due, batches: &[u8]) -> Result<Offset, SiegeError> {
    let mut next = due.next;
    for batch in Batches::new(batches) {
        let is_right = batch.is_ok_and(|(header, bytes)| {
            let is_next = header.base_offset == next;
            next = header.base_offset.plus(header.records);
            is_next && check(bytes).is_ok()
        });
        if !is_right {
            return Err(SiegeError::broken(format!(
                "partition {}: whole batches, without a hole",
                due.partition
            )));
        }
    }
    Ok(next)
}

fn mebibytes_a_second(bytes: u64, time: Duration) -> f64 {
    (bytes as f64 / f64::from(1 << 20)) / time.as_secs_f64()
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_unstable_by(f64::total_cmp);
    figures[figures.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::super::client::filler;
    use super::*;

    #[test]
    fn holes_and_changed_bytes_are_found() {
        let due = Due { partition: PartitionIndex(0), next: Offset(2), end: Offset(9) };
        let stamped = |offset: i64| {
            let mut batch = filler(2, 64);
            ringmain_wire::batch::stamp(&mut batch, Offset(offset), ringmain_wire::ids::LeaderEpoch(1));
            batch
        };
        let both = [stamped(2), stamped(4)].concat();
        assert_eq!(check_batches(&due, &both).unwrap(), Offset(6));
        assert!(check_batches(&due, &stamped(3)).is_err(), "a hole");
        let mut changed = stamped(2);
        *changed.last_mut().unwrap() ^= 1;
        assert!(check_batches(&due, &changed).is_err(), "another byte");
    }

    #[test]
    fn a_partition_has_its_share_of_a_fill() {
        let ends =
            |batches| (0..PARTITIONS).map(move |index| Due::all(PartitionIndex(index), batches).end.get());
        assert_eq!(ends(6).collect::<Vec<_>>(), [128, 128, 64, 64]);
        assert_eq!(ends(4).sum::<i64>(), 256);
    }
}
