//! What a request costs in steady state, in counts that do not depend on how fast the machine is, below the ceilings of
//! `ci/ceilings.toml`.
//!
//! The client of this test allocates nothing, so all that the process allocates is the broker's. Bytes are copied to memory
//! that is taken for them: how much more of it a larger batch takes says how often it is copied. Whatever else goes on only
//! adds to a count, so the least of several rounds is the one that holds.
#![expect(unsafe_code, reason = "an allocator that counts")]
#![expect(clippy::unwrap_used, reason = "helpers of a test, which ends where something is missing")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ringmain::serve::{Beside, ServeOptions};
use ringmain_client::ClientConfig;
use ringmain_client::blocking::Client;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::frame::{self, Api, Body, FrameHeader, HEADER_BYTES, PROTOCOL_VERSION};
use ringmain_wire::native::messages::*;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

const REQUESTS: u64 = 1_000;
const ROUNDS: usize = 3;
/// Values of records: both fit a receive, and their batches differ by whole blocks of the log.
const SMALL_BYTES: usize = 1_000;
const LARGE_BYTES: usize = SMALL_BYTES + DIFFERENCE_BYTES;
const DIFFERENCE_BYTES: usize = 8 << 10;

struct Counting;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);
static ALLOCATED_BYTES: AtomicU64 = AtomicU64::new(0);

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(bytes: usize) {
    ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
    ALLOCATED_BYTES.fetch_add(bytes as u64, Ordering::Relaxed);
}

// SAFETY: everything is left to the system's allocator, with the arguments as they came.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: what the caller promises is what is promised on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count(bytes);
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, bytes) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// A greeted connection that takes no memory for a request and its answer.
struct Connection {
    socket: TcpStream,
    answer: Box<[u8; 64 << 10]>,
}

impl Connection {
    fn greet(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let mut connection = Self { socket, answer: Box::new([0; 64 << 10]) };
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            ..HelloRequest::default()
        };
        connection.ask(&request(Api::Hello, &hello, &[]));
        connection
    }

    /// Sends a whole request and waits for its whole answer; gives the body.
    fn ask(&mut self, request: &[u8]) -> &[u8] {
        self.socket.write_all(request).unwrap();
        let (head, rest) = self.answer.split_at_mut(HEADER_BYTES);
        self.socket.read_exact(head).unwrap();
        let header = FrameHeader::parse(head).unwrap().unwrap();
        assert_eq!(header.error, 0);
        let rest = &mut rest[..usize::try_from(header.frame_bytes()).unwrap() - HEADER_BYTES];
        self.socket.read_exact(rest).unwrap();
        &rest[..header.body_length as usize]
    }
}

fn request<T: Body>(api: Api, body: &T, payload: &[u8]) -> Vec<u8> {
    let head = frame::encode(api.number(), false, 0, 1, body, u32::try_from(payload.len()).unwrap());
    [&head[..], payload].concat()
}

fn produce(topic: TopicId, partition: PartitionIndex, value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1), None, Some(&vec![b'v'; value_bytes]), &[]);
    let batch = builder.finish().unwrap();
    let part = ProducePart { topic, partition, length: u32::try_from(batch.len()).unwrap() };
    request(Api::Produce, &ProduceRequest { acks: -1, timeout_ms: 30_000, parts: vec![part] }, &batch)
}

/// Asks for one batch, however large it is.
fn fetch(topic: TopicId, partition: PartitionIndex) -> Vec<u8> {
    let part = FetchPart { topic, partition, offset: Offset(0), bytes_max: 1, leader_epoch: LeaderEpoch(-1) };
    request(Api::Fetch, &FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max: 1, parts: vec![part] }, &[])
}

/// What a thousand requests have taken.
#[derive(Clone, Copy, Debug)]
struct Taken {
    allocations: u64,
    bytes: u64,
}

fn thousand(connection: &mut Connection, request: &[u8]) -> Taken {
    let before = (ALLOCATIONS.load(Ordering::Relaxed), ALLOCATED_BYTES.load(Ordering::Relaxed));
    for _ in 0..REQUESTS {
        connection.ask(request);
    }
    Taken {
        allocations: ALLOCATIONS.load(Ordering::Relaxed) - before.0,
        bytes: ALLOCATED_BYTES.load(Ordering::Relaxed) - before.1,
    }
}

/// The least of several rounds.
fn least(connection: &mut Connection, request: &[u8]) -> Taken {
    let rounds: Vec<Taken> = (0..ROUNDS).map(|_| thousand(connection, request)).collect();
    let least = |of: fn(&Taken) -> u64| rounds.iter().map(of).min().unwrap();
    Taken { allocations: least(|taken| taken.allocations), bytes: least(|taken| taken.bytes) }
}

fn start(data_dir: &Path) -> Beside {
    let small = ServeOptions::small(data_dir.to_owned(), 1);
    let options = ServeOptions { memory_bytes: Some(256 << 20), log_bytes_max: 1 << 30, ..small };
    Beside::start(options).unwrap()
}

/// Two partitions, the first with small batches and the second with large ones.
fn create_topic(node: &Beside) -> TopicId {
    let client = Client::connect(&node.native().to_string(), ClientConfig::default()).unwrap();
    let request = CreateTopicRequest {
        name: "orders".to_owned(),
        partitions: 2,
        replication_factor: 1,
        ..CreateTopicRequest::default()
    };
    client.create_topic(request).unwrap().id
}

/// Calls of `io_uring_enter` of a whole node that serves so many requests, as its shard tells at the end.
fn enters(log: &Path, request_of: impl Fn(TopicId) -> Vec<u8>, requests: u64) -> u64 {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let node = start(directory.path());
    let topic = create_topic(&node);
    let mut connection = Connection::greet(node.native());
    connection.ask(&produce(topic, PartitionIndex(0), SMALL_BYTES));
    let request = request_of(topic);
    for _ in 0..requests {
        connection.ask(&request);
    }
    drop(connection);
    node.stop().unwrap();
    let told = std::fs::read_to_string(log).unwrap();
    let (_, last) = told.rsplit_once("enters: ").expect("the shard tells its counters");
    last[..last.find(',').unwrap()].parse().unwrap()
}

/// The least of several nodes.
fn least_enters(log: &Path, request_of: impl Fn(TopicId) -> Vec<u8>, requests: u64) -> u64 {
    (0..ROUNDS).map(|_| enters(log, &request_of, requests)).min().unwrap()
}

/// How often each byte of a larger batch is copied, in thousandths, to half a copy.
fn copies(small: Taken, large: Taken) -> u64 {
    let difference = REQUESTS * DIFFERENCE_BYTES as u64;
    (large.bytes.saturating_sub(small.bytes) * 2 + difference / 2) / difference * 500
}

#[test]
fn requests_cost_no_more_than_their_ceilings() {
    let logs = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let log = logs.path().join("log");
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(Mutex::new(File::create(&log).unwrap()));
    tracing_subscriber::registry()
        .with(Targets::new().with_target("ringmain_server::serve::shards", LevelFilter::DEBUG))
        .with(lines)
        .init();

    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let node = start(directory.path());
    let topic = create_topic(&node);
    let mut connection = Connection::greet(node.native());
    let [small, large] = [(0, SMALL_BYTES), (1, LARGE_BYTES)]
        .map(|(partition, bytes)| produce(topic, PartitionIndex(partition), bytes));
    for request in [&small, &large] {
        let body = connection.ask(request);
        assert_eq!(frame::decode::<ProduceResponse>(body).unwrap().parts[0].error, 0);
    }
    let fetches = [0, 1].map(|partition| fetch(topic, PartitionIndex(partition)));
    let lengths = [0, 1].map(|partition: usize| {
        frame::decode::<FetchResponse>(connection.ask(&fetches[partition])).unwrap().parts[0].length as usize
    });
    assert!(lengths[0] > SMALL_BYTES && lengths[1] >= lengths[0] + DIFFERENCE_BYTES, "{lengths:?}");
    let fetched = fetches.map(|request| least(&mut connection, &request));
    let produced = [&small, &large].map(|request| least(&mut connection, request));
    drop(connection);
    node.stop().unwrap();

    let small_produce = |topic| produce(topic, PartitionIndex(0), SMALL_BYTES);
    let small_fetch = |topic| fetch(topic, PartitionIndex(0));
    let idle = least_enters(&log, small_produce, 0);
    let counted = [
        ("produce_allocations", produced[0].allocations),
        ("produce_enters", least_enters(&log, small_produce, REQUESTS) - idle),
        ("produce_copies", copies(produced[0], produced[1])),
        ("fetch_allocations", fetched[0].allocations),
        ("fetch_enters", least_enters(&log, small_fetch, REQUESTS) - idle),
        ("fetch_copies", copies(fetched[0], fetched[1])),
    ];
    println!("{counted:?} {produced:?} {fetched:?}");
    let ceilings: toml::Table = include_str!("../../ci/ceilings.toml").parse().unwrap();
    let above = counted.iter().filter(|(name, count)| {
        let ceiling = ceilings[*name].as_integer().and_then(|ceiling| u64::try_from(ceiling).ok());
        *count > ceiling.expect("a ceiling is a number")
    });
    let above: Vec<_> = above.collect();
    assert!(above.is_empty(), "above its ceiling in ci/ceilings.toml: {above:?}");
}
