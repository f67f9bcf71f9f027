//! Tests of outgoing connections: established, refused, timed out, and used like accepted ones.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use bytes::Bytes;
use ringmain_shard::effect::{DialToken, Effect, Effects};
use ringmain_shard::event::{DialError, Event, Received};
use socket2::{Domain, Socket, Type};

use crate::harness::{Reacting, Running, TIMEOUT};

/// The outcome of a dial: the peer's response, or the error.
type Outcome = (DialToken, Result<Vec<u8>, DialError>);

/// Dials `address`, sends a hello, and reports the response.
fn dial(address: String, within: Duration) -> (Running, Receiver<Outcome>) {
    let (report, reported) = mpsc::channel();
    let mut dialled = DialToken(0);
    let host = Reacting::with(move |event: Event<'_, ()>, effects: &mut Effects<()>| match event {
        // Each incoming connection triggers one dial.
        Event::Accepted { .. } => {
            dialled.0 += 1;
            effects.push(Effect::Connect { dial: dialled, address: address.clone(), within });
        }
        Event::Connected { dial, connection, .. } => {
            assert_eq!(dial, dialled);
            effects.push(Effect::Receive { connection, into: None });
            effects.push(Effect::Send { connection, segments: vec![Bytes::from_static(b"hello")] });
        }
        Event::ConnectFailed { dial, error } => report.send((dial, Err(error))).expect("listens"),
        Event::Received { connection, data: Received::Lent(bytes) } => {
            report.send((dialled, Ok(bytes.to_vec()))).expect("listens");
            effects.push(Effect::Close { connection });
        }
        Event::Sent { .. } | Event::Closed { .. } => {}
        _ => panic!("not asked for: {event:?}"),
    });
    let running = Running::start(host, |_| ());
    drop(running.connect());
    (running, reported)
}

fn listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("bound");
    (listener, address)
}

/// Returns a listener that never responds as long as both sockets are open, because its backlog is full.
fn silent() -> ([Socket; 2], SocketAddr) {
    let socket = || Socket::new(Domain::IPV4, Type::STREAM, None).expect("descriptors are left");
    let (silent, waiting) = (socket(), socket());
    silent.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).expect("a port is free");
    silent.listen(0).expect("bound");
    let address = silent.local_addr().expect("bound").as_socket().expect("an internet address");
    waiting.connect(&address.into()).expect("the first");
    ([silent, waiting], address)
}

/// Responds to one hello.
fn respond(listener: &TcpListener) {
    let (mut stream, _) = listener.accept().expect("dialled");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    let mut hello = [0; 5];
    stream.read_exact(&mut hello).expect("sent");
    assert_eq!(&hello, b"hello");
    stream.write_all(b"welcome").expect("open");
}

#[test]
pub(crate) fn dialled_connection_behaves_like_an_accepted_one() {
    let (listener, address) = listener();
    // A name with both IPv4 and IPv6 addresses, only one of which has a listener.
    for address in [address.to_string(), format!("localhost:{}", address.port())] {
        let (running, reported) = dial(address, TIMEOUT);
        respond(&listener);
        assert_eq!(reported.recv_timeout(TIMEOUT), Ok((DialToken(1), Ok(b"welcome".to_vec()))));
        drop(running.connect());
        respond(&listener);
        assert_eq!(reported.recv_timeout(TIMEOUT), Ok((DialToken(2), Ok(b"welcome".to_vec()))));
        running.shut_down();
    }
}

#[test]
fn dial_without_a_listener_is_refused_immediately() {
    let (listener, address) = listener();
    drop(listener);
    for address in [address.to_string(), format!("localhost:{}", address.port())] {
        let (running, reported) = dial(address, 2 * TIMEOUT);
        assert_eq!(reported.recv_timeout(TIMEOUT), Ok((DialToken(1), Err(DialError::Refused))));
        running.shut_down();
    }
}

#[test]
fn unanswered_dial_times_out() {
    let (_silent, address) = silent();
    let (running, reported) = dial(address.to_string(), Duration::from_millis(50));
    assert_eq!(reported.recv_timeout(TIMEOUT), Ok((DialToken(1), Err(DialError::TimedOut))));
    running.shut_down();
}

#[test]
fn unreachable_address_is_reported_with_the_reason() {
    for address in ["33092", "no name at all:33092"] {
        let (running, reported) = dial(address.to_owned(), TIMEOUT);
        let (_, outcome) = reported.recv_timeout(TIMEOUT).expect("told");
        assert!(matches!(outcome, Err(DialError::Unresolved(_))), "{address}: {outcome:?}");
        running.shut_down();
    }
}

#[test]
fn event_loop_stops_although_its_dial_is_pending() {
    let (_silent, address) = silent();
    let (running, reported) = dial(address.to_string(), 100 * TIMEOUT);
    assert!(reported.recv_timeout(Duration::from_millis(50)).is_err(), "nobody answers");
    running.shut_down();
}
