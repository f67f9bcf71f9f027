//! Runs one connection of the test: sends its script, then reads and checks the responses.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use ringmain_tests::http_client::SYSCALL_BYTES_MAX;
use ringmain_wire::native::frame::{self, FRAME_BYTES_MAX_DEFAULT};

use super::expect::Expectation;
use super::script::Script;
use crate::siege::error::SiegeError;

/// A broker that neither responds nor closes within this time is considered hung.
const HUNG_AFTER: Duration = Duration::from_secs(30);
/// How long to wait for a pending fetch before the client shuts down its sending side.
const TIMEOUT: Duration = Duration::from_millis(200);
const READ_BYTES: usize = 64 * 1024;

/// Counts of the frames' outcomes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) connections: u64,
    pub(super) frames: u64,
    /// Successful responses.
    pub(super) accepted: u64,
    /// Error responses.
    pub(super) refused: u64,
    /// Connections that the broker closed.
    pub(super) closed: u64,
}

impl Counts {
    pub(super) fn add(&mut self, other: Self) {
        self.connections += other.connections;
        self.frames += other.frames;
        self.accepted += other.accepted;
        self.refused += other.refused;
        self.closed += other.closed;
    }
}

/// How the broker's side of a connection ended, if it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The broker closed its sending side.
    Closed,
    /// The broker closed with unread bytes, so responses in flight may have been lost.
    Reset,
    /// Nothing arrived before the timeout.
    Silent,
}

/// Sends a script to a broker and checks that each frame gets a response or closes the connection, as expected.
pub(super) fn run(address: SocketAddr, script: &Script) -> Result<Counts, SiegeError> {
    let socket = TcpStream::connect(address)
        .and_then(|socket| socket.set_nodelay(true).map(|()| socket))
        .and_then(|socket| socket.set_write_timeout(Some(HUNG_AFTER)).map(|()| socket))
        // Reset the connection on drop. Hundreds of thousands of lingering sockets would exhaust the ports.
        .and_then(|socket| {
            rustix::net::sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
            Ok(socket)
        });
    let socket = socket.map_err(SiegeError::io("connecting to attack"))?;
    let mut attack = Attack { socket, received: Vec::new(), responded: 0, counts: Counts::default() };
    let expected = &script.expected;
    let ended = attack.converse(script)?;
    attack.evaluate(expected, ended)?;
    let closed = u64::from(expected.closes);
    Ok(Counts { connections: 1, frames: script.frames, closed, ..attack.counts })
}

struct Attack {
    socket: TcpStream,
    received: Vec<u8>,
    /// Number of responses so far, all of them as expected.
    responded: usize,
    counts: Counts,
}

impl Attack {
    /// Runs until the broker ends the connection, either on its own or after the client has sent everything.
    fn converse(&mut self, script: &Script) -> Result<End, SiegeError> {
        let expected = &script.expected;
        let mut pieces = script.bytes.chunks(SYSCALL_BYTES_MAX);
        match pieces.try_for_each(|piece| self.socket.write_all(piece)) {
            Ok(()) => {}
            Err(error) if is_reset(&error) => return self.take_responses(expected, usize::MAX, HUNG_AFTER),
            Err(error) if is_silence(&error) => return Err(hung("takes no bytes")),
            Err(error) => return Err(SiegeError::Io { during: "attacking", error }),
        }
        if !expected.closes {
            let timeout = if expected.may_wait { TIMEOUT } else { HUNG_AFTER };
            let ended = self.take_responses(expected, expected.responses.len(), timeout)?;
            if ended != End::Silent || self.responded < expected.responses.len() && !expected.may_wait {
                return Ok(ended);
            }
            match self.socket.shutdown(Shutdown::Write) {
                Ok(()) => {}
                Err(error) if is_reset(&error) => {}
                Err(error) => return Err(SiegeError::Io { during: "attacking", error }),
            }
        }
        self.take_responses(expected, usize::MAX, HUNG_AFTER)
    }

    /// Reads responses until `enough` have arrived in total, or no more arrive.
    fn take_responses(
        &mut self,
        expected: &Expectation,
        enough: usize,
        timeout: Duration,
    ) -> Result<End, SiegeError> {
        self.socket.set_read_timeout(Some(timeout)).map_err(SiegeError::io("attacking"))?;
        loop {
            self.check_responses(expected)?;
            if self.responded >= enough {
                return Ok(End::Silent);
            }
            let filled = self.received.len();
            self.received.extend_from_slice(&[0; READ_BYTES]);
            let read = self.socket.read(&mut self.received[filled..]);
            self.received.truncate(filled + *read.as_ref().unwrap_or(&0));
            match read {
                Ok(0) => return Ok(End::Closed),
                Ok(_) => {}
                Err(error) if is_reset(&error) => return Ok(End::Reset),
                Err(error) if is_silence(&error) => return Ok(End::Silent),
                Err(error) => return Err(SiegeError::Io { during: "attacking", error }),
            }
        }
    }

    /// Compares the received responses with the expected ones.
    fn check_responses(&mut self, expected: &Expectation) -> Result<(), SiegeError> {
        let mut consumed = 0;
        loop {
            let split = frame::split(&self.received[consumed..], FRAME_BYTES_MAX_DEFAULT);
            let Some((response, length)) =
                split.map_err(|error| SiegeError::broken(format!("answers are frames: {error}")))?
            else {
                break;
            };
            let found = (response.header.api, response.header.correlation);
            let due = expected.responses.get(self.responded);
            if !response.header.is_response || due != Some(&found) {
                let promise = format!("requests are answered in order: {found:?} came where {due:?} was due");
                return Err(SiegeError::broken(promise));
            }
            self.responded += 1;
            *(if response.header.error == 0 {
                &mut self.counts.accepted
            } else {
                &mut self.counts.refused
            }) += 1;
            consumed += length;
        }
        self.received.drain(..consumed);
        Ok(())
    }

    fn evaluate(&self, expected: &Expectation, ended: End) -> Result<(), SiegeError> {
        let (responded, due) = (self.responded, expected.responses.len());
        if ended == End::Silent {
            let promise = format!("answered {responded} of {due} requests and neither goes on nor closes");
            return Err(hung(&promise));
        }
        let may_be_short = expected.may_close || expected.may_wait || ended == End::Reset && expected.closes;
        if responded < due && !may_be_short {
            return Err(SiegeError::broken(format!(
                "what is not answered is closed for a reason: {responded} of {due} answered, {ended:?}"
            )));
        }
        if ended == End::Reset && !expected.closes && !expected.may_close {
            return Err(SiegeError::broken("a client that did nothing wrong is not cut off"));
        }
        Ok(())
    }
}

fn hung(problem: &str) -> SiegeError {
    SiegeError::broken(format!("the broker is never hung: it {problem}"))
}

fn is_reset(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::NotConnected)
}

fn is_silence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}
