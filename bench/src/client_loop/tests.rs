//! Tests of the client loop against small misbehaving servers.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread::JoinHandle;

use super::*;
use crate::scenario::{RecordBytes, Scenario};
use crate::target::{Parsed, Partition, ProtocolError, Records, Response, Socket};
use crate::traffic::Route;

const REQUEST_BYTES: usize = 8;

/// A protocol with 8-byte requests and in-order responses of any length, whose first byte indicates acceptance.
struct Plain {
    response_bytes: usize,
    responded: u32,
}

impl Producer for Plain {
    fn encode(&mut self, _request: u32, _partition: Partition, _records: &Records, out: &mut Vec<u8>) {
        out.extend_from_slice(&[7; REQUEST_BYTES]);
    }

    fn parse(&mut self, bytes: &[u8], _out: &mut Vec<u8>) -> Result<Parsed, ProtocolError> {
        match bytes {
            [0 | 1, ..] if bytes.len() >= self.response_bytes => {
                let refused = (bytes[0] == 0).then(|| "no".to_owned());
                self.responded += 1;
                let response = Some(Response { request: self.responded - 1, refused });
                Ok(Parsed { length: self.response_bytes, response })
            }
            [] | [0 | 1, ..] => Ok(Parsed { length: 0, response: None }),
            _ => Err(ProtocolError::new("bad answer")),
        }
    }
}

/// Starts a thread that serves one connection until it is closed. `response` builds the response for each request number.
fn server(mut response: impl FnMut(usize) -> Vec<u8> + Send + 'static) -> (TcpStream, JoinHandle<usize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (mut socket, _) = listener.accept().unwrap();
    socket.set_nodelay(true).unwrap();
    let thread = std::thread::spawn(move || {
        let mut request = [0; REQUEST_BYTES];
        let mut served = 0;
        while socket.read_exact(&mut request).is_ok() {
            let bytes = response(served);
            if bytes.is_empty() || socket.write_all(&bytes).is_err() {
                break;
            }
            served += 1;
        }
        // Closing with unread requests would reset the connection, which discards the responses that the client has not read yet.
        let _ = socket.shutdown(std::net::Shutdown::Write);
        let _ = io::copy(&mut socket, &mut io::sink());
        served
    });
    (client, thread)
}

#[expect(clippy::disallowed_methods, reason = "the stall that the test measures")]
fn server_that_stalls(at: usize, stall: Duration) -> (TcpStream, JoinHandle<usize>) {
    server(move |number| {
        if number == at {
            std::thread::sleep(stall);
        }
        vec![1; 16]
    })
}

fn open(rate: f64, measured_ms: f64) -> Scenario {
    Scenario { rate: Some(rate), ..closed(1, measured_ms) }
}

fn closed(in_flight: u32, measured_ms: f64) -> Scenario {
    let (warm_up_seconds, duration_seconds) = (0.0, measured_ms / 1e3);
    let record_bytes = RecordBytes::Fixed(1);
    Scenario {
        in_flight: Some(in_flight),
        record_bytes,
        warm_up_seconds,
        duration_seconds,
        ..Scenario::default()
    }
}

fn run_plain(
    socket: TcpStream,
    scenario: &Scenario,
    response_bytes: usize,
    drain: Duration,
    stop: &Stop,
) -> Result<Ledger, LoopError> {
    run_led(socket, None, scenario, response_bytes, drain, stop)
}

fn run_led(
    socket: TcpStream,
    leaders: Option<Box<dyn Leaders>>,
    scenario: &Scenario,
    response_bytes: usize,
    drain: Duration,
    stop: &Stop,
) -> Result<Ledger, LoopError> {
    let protocol: Box<dyn Producer> = Box::new(Plain { response_bytes, responded: 0 });
    let producers = vec![Link { socket: socket.into(), protocol }];
    let route = Route { partition: Partition { topic: 0, index: 0 }, link: 0 };
    // With a schedule, the default in-flight limit applies.
    let in_flight = scenario.in_flight.filter(|_| scenario.rate.is_none());
    let scenario = Scenario { in_flight, ..scenario.clone() };
    let traffic = Traffic::new(&scenario, 0, &[vec![route]]);
    let cast = Cast { run: 0, producers, consumers: Vec::new(), readers: Vec::new(), leaders };
    let load = Load { drain, ..scenario.load() };
    run(cast, traffic, &load, stop, None).map(|outcome| outcome.ledger)
}

fn run_to_end(socket: TcpStream, scenario: &Scenario, response_bytes: usize) -> Result<Ledger, LoopError> {
    run_plain(socket, scenario, response_bytes, Duration::from_secs(5), &Stop::default())
}

#[test]
fn a_stall_is_charged_to_every_record_that_was_due_meanwhile() {
    let (client, thread) = server_that_stalls(20, Duration::from_millis(100));
    let ledger = run_to_end(client, &open(1_000.0, 300.0), 16).unwrap();
    assert_eq!((ledger.sent, ledger.acknowledged), (300, 300));
    assert_eq!(thread.join().unwrap(), 300);
    // 100 of the 300 records were due during the stall. If the client had postponed them, only one latency would be long.
    let p90 = ledger.send_to_ack.summary().p90_us.unwrap();
    assert!(p90 > 50_000.0, "p90 {p90} µs");
}

/// The stall is so long that the producer reaches its in-flight limit. Records are sent late, and their wait is still charged to the
/// target.
#[test]
fn records_that_the_client_had_to_hold_back_are_charged_from_when_they_were_due() {
    let (client, thread) = server_that_stalls(0, Duration::from_millis(300));
    let ledger = run_to_end(client, &open(50_000.0, 300.0), 16).unwrap();
    assert_eq!(thread.join().unwrap(), ledger.acknowledged as usize);
    assert_eq!((ledger.sent, ledger.unsent_records), (15_000, 0));
    let (latency, lateness) = (ledger.send_to_ack.summary(), ledger.lateness.summary());
    assert_eq!((latency.samples, lateness.samples), (15_000, 15_000));
    assert!(latency.p50_us > Some(20_000.0), "{latency:?}");
}

#[test]
fn oversized_responses_and_refusals_are_distinguished_from_acceptances() {
    let response_bytes = 100_000;
    let (client, thread) = server(move |number| vec![u8::from(number % 3 != 0); response_bytes]);
    let ledger = run_to_end(client, &closed(4, 100.0), response_bytes).unwrap();
    let served = thread.join().unwrap() as u64;
    assert!(served >= 8);
    assert_eq!(ledger.refused, served.div_ceil(3));
    assert_eq!(ledger.acknowledged + ledger.refused, served);
    assert_eq!(ledger.pending(), 0);
}

#[test]
fn a_server_that_does_not_read_leaves_requests_unanswered_and_does_not_block_the_client() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let _deaf = listener.accept().unwrap();
    // On a busy host, the client may reach its in-flight limit only during the drain.
    let drain = Duration::from_secs(3);
    let ledger = run_plain(client, &open(100_000.0, 100.0), 16, drain, &Stop::default()).unwrap();
    assert_eq!((ledger.pending(), ledger.sent), (4_096, 4_096));
    assert_eq!(ledger.sent + ledger.unsent_records, 10_000);
    // Every due record, sent or not, waited until the end; the last one waited for the drain time.
    let latency = ledger.send_to_ack.summary();
    assert_eq!(latency.samples, 10_000);
    assert!(latency.p50_us > Some(3_040_000.0), "{latency:?}");
}

#[test]
fn reader_that_has_not_started_does_not_count_as_done() {
    let part = ReaderRole { begins: Begins::AfterTraffic, measured: false, awaited: true };
    let mut state = ReaderState::new(part, 1);
    let ledger = Ledger::new(1, 0, 1);
    assert!(!state.is_done(&ledger, 2 * GIVEN_UP_AFTER));
    state.began = Some(0);
    assert!(state.is_done(&ledger, 1), "there is nothing to find");
}

#[test]
fn closed_connection_and_invalid_response_end_the_run() {
    let (client, thread) = server(|number| if number < 5 { vec![1; 16] } else { Vec::new() });
    let ended = run_to_end(client, &closed(1, 1_000.0), 16).map(|_| ());
    assert!(matches!(ended, Err(LoopError::Closed { connection: 0, pending: 1 })), "{ended:?}");
    thread.join().unwrap();

    let (client, thread) = server(|_| vec![9; 16]);
    let ended = run_to_end(client, &closed(1, 1_000.0), 16).map(|_| ());
    assert!(matches!(ended, Err(LoopError::Protocol(_))), "{ended:?}");
    thread.join().unwrap();
}

/// The connections to successive leaders. The first lookup finds none.
struct Successors(Vec<Option<TcpStream>>);

impl Leaders for Successors {
    fn find(&mut self) -> bool {
        true
    }

    fn connect(&mut self, partitions: &[Partition]) -> Option<Socket> {
        assert_eq!(partitions, [Partition { topic: 0, index: 0 }]);
        self.0.pop()?.map(Socket::from)
    }
}

#[test]
fn lost_connection_is_reestablished_and_resends_pending_requests() {
    let (client, first) = server(|number| if number < 5 { vec![1; 16] } else { Vec::new() });
    let (successor, second) = server(|_| vec![1; 16]);
    let leaders: Box<dyn Leaders> = Box::new(Successors(vec![Some(successor), None]));
    let (load, drain) = (open(1_000.0, 200.0), Duration::from_secs(5));
    let ledger = run_led(client, Some(leaders), &load, 16, drain, &Stop::default()).unwrap();
    assert_eq!((ledger.sent, ledger.acknowledged, ledger.pending()), (200, 200, 0));
    assert_eq!((first.join().unwrap(), second.join().unwrap()), (5, 195));
    // Leaders were looked up twice.
    assert!(ledger.outages == 1 && ledger.longest_outage > 20_000_000, "{} ns", ledger.longest_outage);
}

#[test]
fn unsolicited_response_ends_the_run() {
    let (client, thread) = server(|_| vec![1; 32]);
    let ended = run_to_end(client, &open(20.0, 200.0), 16).map(|_| ());
    assert!(matches!(ended, Err(LoopError::Unsolicited { connection: 0 })), "{ended:?}");
    thread.join().unwrap();
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the stop comes behind the end of the window")]
fn stopped_run_does_not_keep_waiting_for_responses() {
    let stop = Stop::default();
    let requested = stop.clone();
    let (client, _server) = server(move |_| {
        std::thread::sleep(Duration::from_millis(100));
        requested.request();
        // Half a response.
        vec![1; 8]
    });
    let began = Stopwatch::start();
    let ledger = run_plain(client, &closed(1, 10.0), 16, Duration::from_secs(60), &stop).unwrap();
    assert_eq!((ledger.sent, ledger.pending()), (1, 1));
    assert!(began.elapsed() < Duration::from_secs(30));
}

#[test]
fn stopped_run_ends_its_measured_window_early() {
    let (client, _server) = server(|_| vec![0; 16]);
    let (stop, other) = (Stop::default(), Stop::default());
    assert!(!other.is_requested());
    stop.request();
    let ledger = run_plain(client, &open(100.0, 60_000.0), 16, Duration::from_secs(5), &stop).unwrap();
    assert_eq!((ledger.unsent_records, ledger.pending()), (0, 0));
    assert!(ledger.measured_seconds() < 30.0, "{} s", ledger.measured_seconds());
}
