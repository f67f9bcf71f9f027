//! Checks that the steady-state cost of a request, in counts that do not depend on machine speed, stays below the ceilings in
//! `ci/ceilings.toml`.
//!
//! The test's client does not allocate, so all allocations are the broker's. Copying bytes requires memory for them, so the extra memory
//! allocated for a larger batch shows how often it is copied. Background activity only adds to a count, so the minimum of several rounds is
//! used.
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

use ringmain_client::ClientConfig;
use ringmain_client::blocking::Client;
use ringmain_server::serve::{Beside, Setup};
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::frame::{self, Api, Body, FrameHeader, HEADER_BYTES, PROTOCOL_VERSION};
use ringmain_wire::native::messages::*;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

const REQUESTS: u64 = 1_000;
const ROUNDS: usize = 3;
/// Record value sizes. Both fit in one receive, and their batches differ by whole log blocks.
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

// SAFETY: every call is forwarded to the system allocator with unchanged arguments.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller upholds the same contract that `System` requires.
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

/// A connection that has completed its handshake and does not allocate for requests or responses.
struct Connection {
    socket: TcpStream,
    response: Box<[u8; 64 << 10]>,
}

impl Connection {
    fn greet(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let mut connection = Self { socket, response: Box::new([0; 64 << 10]) };
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            ..HelloRequest::default()
        };
        connection.send_request(&request(Api::Hello, &hello, &[]));
        connection
    }

    /// Sends a complete request, waits for the complete response, and returns its body.
    fn send_request(&mut self, request: &[u8]) -> &[u8] {
        self.socket.write_all(request).unwrap();
        let (head, rest) = self.response.split_at_mut(HEADER_BYTES);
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

/// Builds a fetch for one batch of any size.
fn fetch(topic: TopicId, partition: PartitionIndex) -> Vec<u8> {
    let part = FetchPart { topic, partition, offset: Offset(0), bytes_max: 1, leader_epoch: LeaderEpoch(-1) };
    request(Api::Fetch, &FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max: 1, parts: vec![part] }, &[])
}

/// The cost of a thousand requests.
#[derive(Clone, Copy, Debug)]
struct Taken {
    allocations: u64,
    bytes: u64,
}

fn thousand(connection: &mut Connection, request: &[u8]) -> Taken {
    let before = (ALLOCATIONS.load(Ordering::Relaxed), ALLOCATED_BYTES.load(Ordering::Relaxed));
    for _ in 0..REQUESTS {
        connection.send_request(request);
    }
    Taken {
        allocations: ALLOCATIONS.load(Ordering::Relaxed) - before.0,
        bytes: ALLOCATED_BYTES.load(Ordering::Relaxed) - before.1,
    }
}

/// Returns the minimum cost over several rounds.
fn least(connection: &mut Connection, request: &[u8]) -> Taken {
    let rounds: Vec<Taken> = (0..ROUNDS).map(|_| thousand(connection, request)).collect();
    let least = |of: fn(&Taken) -> u64| rounds.iter().map(of).min().unwrap();
    Taken { allocations: least(|taken| taken.allocations), bytes: least(|taken| taken.bytes) }
}

fn start(data_dir: &Path) -> Beside {
    let setup = Setup {
        memory_bytes: Some(256 << 20),
        log_bytes_max: 1 << 30,
        ..Setup::small(data_dir.to_owned(), 1)
    };
    Beside::start(setup).unwrap()
}

/// Creates a topic with two partitions, the first with small batches and the second with large ones.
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

/// Returns the number of `io_uring_enter` calls of a whole node that serves `requests` requests, as its shard logs on exit.
fn enters(log: &Path, request_of: impl Fn(TopicId) -> Vec<u8>, requests: u64) -> u64 {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let node = start(directory.path());
    let topic = create_topic(&node);
    let mut connection = Connection::greet(node.native());
    connection.send_request(&produce(topic, PartitionIndex(0), SMALL_BYTES));
    let request = request_of(topic);
    for _ in 0..requests {
        connection.send_request(&request);
    }
    drop(connection);
    node.stop().unwrap();
    let reported = std::fs::read_to_string(log).unwrap();
    let (_, last) = reported.rsplit_once("enters: ").expect("the shard tells its counters");
    last[..last.find(',').unwrap()].parse().unwrap()
}

/// Returns the minimum number of calls over several nodes.
fn least_enters(log: &Path, request_of: impl Fn(TopicId) -> Vec<u8>, requests: u64) -> u64 {
    (0..ROUNDS).map(|_| enters(log, &request_of, requests)).min().unwrap()
}

/// Returns how often each byte of a larger batch is copied, in thousandths, rounded to half a copy.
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
        let body = connection.send_request(request);
        assert_eq!(frame::decode::<ProduceResponse>(body).unwrap().parts[0].error, 0);
    }
    let fetches = [0, 1].map(|partition| fetch(topic, PartitionIndex(partition)));
    let lengths = [0, 1].map(|partition: usize| {
        frame::decode::<FetchResponse>(connection.send_request(&fetches[partition])).unwrap().parts[0].length
            as usize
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
