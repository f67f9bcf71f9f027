//! Tests clients that stall in the middle of a large frame, and clients that request a lot of data and never read it.

use core::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::http_client::SYSCALL_BYTES_MAX;
use ringmain_wire::ids::{Offset, PartitionIndex, TopicId};
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
use ringmain_wire::native::messages::{FetchRequest, HelloRequest, ProducePart, ProduceRequest};

use super::client::{FILL_BATCH_RECORDS, create_topic, fetch_part, fill};
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::healthy::{Healthy, Seen};
use super::latencies::{Latencies, ratio};
use super::memory::{MemorySeen, MemoryWatch};
use super::owners::Owners;
use super::process::{CoreTimes, Process};
use super::run::{Workspace, pause, ports, run_at_idle_priority};
use crate::crash::session::Session;

const PARTITIONS: u32 = 2;
/// Announced size of a stalled frame. Only half of it is sent.
const FRAME_BYTES: usize = 8 << 20;
/// Number of bytes that a fetch requests.
const FETCH_BYTES: u32 = 8 << 20;
/// Number of fetches that each client sends without reading a response.
const FETCHES: u32 = 4;
/// Number of positions in a partition that one fetch reads from.
const FETCH_PARTS: u32 = 4;
/// Interval between attempts to write more to the sockets.
const EVERY: Duration = Duration::from_millis(5);
const GREETED_AT_MOST: Duration = Duration::from_secs(30);

/// The initial period, in which clients connect and all their requests are served at once. It is measured separately.
const ONSET: Duration = Duration::from_secs(2);
/// After so long nobody is waited for any more who does not take an answer, and all that was lent is back
/// (`src/node/host/connection.rs`, `src/node/host/slow_clients.rs`).
const CUT_OFF_AFTER: Duration = Duration::from_secs(42);
/// Memory that the well-behaved client's responses may be borrowing at any moment.
const LENT_BYTES_REST: u64 = 2 << 20;

/// Options for a run.
#[derive(Clone, Debug)]
pub struct StalledOptions {
    /// Number of clients of each kind.
    pub clients: usize,
    /// How long they stall.
    pub stalled: Duration,
    /// The broker's record memory per shard.
    pub memory_bytes: usize,
    /// Number of bytes available to fetch.
    pub data_bytes: u64,
    /// How long the well-behaved client is measured beforehand, as a baseline.
    pub calm: Duration,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// The results of a run.
#[derive(Debug)]
struct StalledReport {
    clients: usize,
    stalled: Duration,
    /// Bytes of partial frames that the broker and its sockets accepted.
    taken_bytes: u64,
    /// Memory usage once all clients had connected.
    early: Owners,
    /// Memory usage at the end.
    late: Owners,
    memory: MemorySeen,
    /// The broker's CPU times while the clients stalled.
    cores: CoreTimes,
    healthy: Seen,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated or the run could not continue.
pub fn run(options: &StalledOptions) -> Result<(), SiegeError> {
    let mut workspace = Workspace::make(options.directory.as_deref(), "stalled")?;
    workspace.options.memory_bytes = options.memory_bytes;
    let mut broker = workspace.start()?;
    let native = workspace.options.native;
    let (mut session, _) = Session::connect(native)?;
    let topic = create_topic(&mut session, "much", PARTITIONS)?;
    let batches = fill(&mut session, topic, PARTITIONS, options.data_bytes)?;
    let ports = ports(native)?;

    let healthy = Healthy::start(native, 3)?;
    pause(options.calm);
    let watch = MemoryWatch::start(Process::of(broker.process_id()))?;
    let cores_before = Process::of(broker.process_id()).core_times()?;
    let besieging = || -> Result<_, SiegeError> {
        run_at_idle_priority()?;
        healthy.enter(1);
        let mut clients = besiege(&ports, topic, batches, options.clients)?;
        let started = Stopwatch::start();
        stall(&mut clients, started, ONSET)?;
        healthy.enter(2);
        let early = Owners::send_request(&mut session)?;
        stall(&mut clients, started, ONSET + options.stalled)?;
        Ok((clients, early))
    };
    let besieged = thread::scope(|scope| scope.spawn(besieging).join().expect("stalling does not panic"));
    broker.check_alive()?;
    let (clients, early) = besieged?;
    let taken_bytes = clients.iter().map(Stalled::taken_bytes).sum();
    let late = Owners::send_request(&mut session)?;
    let cores = Process::of(broker.process_id()).core_times()?.since(cores_before);
    drop(clients);
    let healthy = healthy.finish()?;
    let memory = watch.finish(&Process::of(broker.process_id()), &late)?;
    let StalledOptions { clients, stalled, .. } = *options;
    let report = StalledReport { clients, stalled, taken_bytes, early, late, memory, cores, healthy };
    options.reporting.report(&report);
    report.check()?;
    report.figures().finish(options.reporting)?;
    broker.stop()?;
    workspace.remove()
}

impl StalledReport {
    fn check(&self) -> Result<(), SiegeError> {
        self.memory.check()?;
        if self.taken_bytes == 0 {
            return Err(SiegeError::broken("the broker takes something of large frames".to_owned()));
        }
        let lent_bytes = self.late.held_bytes("lent");
        if self.stalled >= CUT_OFF_AFTER && lent_bytes > LENT_BYTES_REST {
            let promise = format!("what is not taken comes back: {lent_bytes} bytes are lent still");
            return Err(SiegeError::broken(promise));
        }
        Ok(())
    }

    /// Returns the figures for the effect on other clients.
    fn figures(&self) -> Figures {
        let mut figures = Figures::of("stalled: others meanwhile, times that before".to_owned());
        let Seen { parts, requested, .. } = &self.healthy;
        let goal = Goal::BelowWhenQuiet(2.0);
        figures.add("p99 of producing", ratio(&parts[0], &merge_all_but_first(parts)), "x", goal);
        figures.add("p99 of producing while they arrive", ratio(&parts[0], &parts[1]), "x", Goal::Reported);
        figures.add(
            "p99 of asking for metadata",
            ratio(&requested[0], &merge_all_but_first(requested)),
            "x",
            goal,
        );
        figures.add(
            "p99 of asking while they arrive",
            ratio(&requested[0], &requested[1]),
            "x",
            Goal::Reported,
        );
        figures.add("resident memory", self.memory.growth(), "x", goal);
        figures
    }
}

/// Merges the latencies of all parts but the first.
fn merge_all_but_first(parts: &[Latencies]) -> Latencies {
    let mut all = Latencies::default();
    parts[1..].iter().for_each(|part| all.append(part.clone()));
    all
}

/// Has the clients send whatever their sockets accept, up to the time `until` after `started`.
fn stall(clients: &mut [Stalled], started: Stopwatch, until: Duration) -> Result<(), SiegeError> {
    while started.left_of(until).is_some() {
        clients.iter_mut().try_for_each(Stalled::send_on)?;
        pause(EVERY);
    }
    Ok(())
}

/// Connects the given number of clients of each kind, spread over all ports.
fn besiege(
    ports: &[SocketAddr],
    topic: TopicId,
    batches: u64,
    clients: usize,
) -> Result<Vec<Stalled>, SiegeError> {
    // Shared, because the page faults of a copy for each client would delay the well-behaved client.
    let half_frame: Arc<[u8]> = half_frame(topic).into();
    let mut stalled = Vec::new();
    for (number, port) in (0..clients).zip(ports.iter().cycle()) {
        stalled.push(Stalled::connect(*port, Arc::clone(&half_frame))?);
        // These clients send complete requests: only the responses are left unread.
        let positions = batches / u64::from(PARTITIONS) * FILL_BATCH_RECORDS as u64;
        let offset = positions * number as u64 / clients as u64;
        stalled.push(Stalled::connect(*port, fetches(topic, offset, positions).into())?);
    }
    Ok(stalled)
}

/// Returns the first half of a produce request with one large batch.
fn half_frame(topic: TopicId) -> Vec<u8> {
    let length = u32::try_from(FRAME_BYTES).expect("below 4 GiB");
    let part = ProducePart { topic, partition: PartitionIndex(0), length };
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, parts: vec![part] };
    let mut bytes = frame::encode(Api::Produce.number(), false, 0, 1, &request, length).to_vec();
    bytes.extend_from_slice(&vec![0xa5; FRAME_BYTES / 2 - bytes.len()]);
    bytes
}

/// Builds fetches for several positions at and after `offset`, so that no two clients get the same bytes.
fn fetches(topic: TopicId, offset: u64, positions: u64) -> Vec<u8> {
    let parts = (0..FETCH_PARTS).flat_map(|part| {
        let offset = (offset + positions * u64::from(part) / u64::from(FETCH_PARTS)) % positions;
        let offset = Offset(i64::try_from(offset).expect("offsets are below 2^63"));
        (0..PARTITIONS)
            .map(move |partition| fetch_part(topic, PartitionIndex(partition), offset, FETCH_BYTES))
    });
    let request =
        FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max: FETCH_BYTES, parts: parts.collect() };
    (1..=FETCHES)
        .flat_map(|number| frame::encode(Api::Fetch.number(), false, 0, number, &request, 0))
        .collect()
}

/// A client that completes the handshake, sends its bytes for as long as the socket accepts them, and never reads.
struct Stalled {
    socket: TcpStream,
    bytes: Arc<[u8]>,
    sent: usize,
    /// Whether the broker has disconnected the client.
    is_cut: bool,
}

impl Stalled {
    fn connect(port: SocketAddr, bytes: Arc<[u8]>) -> Result<Self, SiegeError> {
        let connect = || -> io::Result<TcpStream> {
            let mut socket = TcpStream::connect(port)?;
            // Use a tiny receive buffer, so that the kernel does not absorb responses that the client does not read.
            rustix::net::sockopt::set_socket_recv_buffer_size(&socket, 4_096)?;
            socket.set_read_timeout(Some(GREETED_AT_MOST))?;
            socket.write_all(&encode(
                Api::Hello,
                &HelloRequest {
                    version_min: PROTOCOL_VERSION,
                    version_max: PROTOCOL_VERSION,
                    ..HelloRequest::default()
                },
            ))?;
            let mut greeting = Vec::new();
            while !matches!(frame::split(&greeting, FRAME_BYTES_MAX_DEFAULT), Ok(Some(_))) {
                let mut byte = [0; 64];
                let read = socket.read(&mut byte)?;
                if read == 0 {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
                greeting.extend_from_slice(&byte[..read]);
            }
            socket.set_nonblocking(true)?;
            Ok(socket)
        };
        let socket = connect().map_err(SiegeError::io("connecting a client that stalls"))?;
        Ok(Self { socket, bytes, sent: 0, is_cut: false })
    }

    /// Sends as much as the socket currently accepts.
    fn send_on(&mut self) -> Result<(), SiegeError> {
        while !self.is_cut && self.sent < self.bytes.len() {
            let left = &self.bytes[self.sent..];
            match self.socket.write(&left[..left.len().min(SYSCALL_BYTES_MAX)]) {
                Ok(written) => self.sent += written,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
                    self.is_cut = true;
                }
                Err(error) => return Err(SiegeError::Io { during: "stalling", error }),
            }
        }
        Ok(())
    }

    fn taken_bytes(&self) -> u64 {
        self.sent as u64
    }
}

fn encode<T: Body>(api: Api, body: &T) -> Vec<u8> {
    frame::encode(api.number(), false, 0, 0, body, 0).to_vec()
}

impl fmt::Display for StalledReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (clients, seconds) = (self.clients, self.stalled.as_secs_f64());
        writeln!(
            out,
            "stalled: {clients} clients half-way in frames of {} MiB and {clients} that never read, for {seconds:.1} s",
            FRAME_BYTES >> 20
        )?;
        writeln!(
            out,
            "  {} MiB of half frames were taken off their hands; {} connections were cut off",
            self.taken_bytes >> 20,
            self.late.count("connections_cut_off_total")
        )?;
        writeln!(out, "  after {} s, {}", ONSET.as_secs(), self.early)?;
        writeln!(out, "  at the end, {}", self.late)?;
        writeln!(out, "  {}", self.memory)?;
        writeln!(out, "  the broker {}", self.cores)?;
        for (what, parts) in
            [("produces", &self.healthy.parts), ("asks for metadata", &self.healthy.requested)]
        {
            let [before, onset, during] = [0, 1, 2].map(|part| &parts[part]);
            writeln!(out, "  healthy client {what}, before: {before}")?;
            writeln!(out, "    in the first {} s: {onset}", ONSET.as_secs())?;
            writeln!(out, "    then: {during}")?;
        }
        write!(out, "  it read back {} records and saw no error", self.healthy.records)
    }
}
