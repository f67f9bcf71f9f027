//! A minimal native protocol connection that sends frames and receives responses, with a timeout on every wait.

use core::fmt;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ringmain_wire::native::errors::{Blame, ErrorCode};
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, FrameError, PROTOCOL_VERSION};
use ringmain_wire::native::messages::{ErrorBody, HelloRequest, HelloResponse};

/// A running broker that does not respond within this time is considered hung.
const COMMAND_RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const READ_BYTES: usize = 64 * 1024;

/// A connection that has completed the hello.
#[derive(Debug)]
pub(crate) struct Session {
    socket: TcpStream,
    received: Vec<u8>,
    correlation: u32,
}

/// Why a connection is no longer usable.
#[derive(Debug)]
pub enum SessionError {
    /// The connection was lost or could not be established.
    Lost(io::Error),
    /// No response arrived in time.
    Silent,
    /// The received bytes are not a response of this protocol.
    Frame(FrameError),
    /// The response belongs to a different request.
    UnexpectedResponse,
    /// The broker rejected a request.
    Refused {
        /// The error code.
        error: u16,
        /// The error message.
        message: String,
    },
}

impl Session {
    /// Connects and sends the hello. Also returns the shard map.
    pub(crate) fn connect(address: SocketAddr) -> Result<(Self, HelloResponse), SessionError> {
        let connect = || -> io::Result<_> {
            let socket = TcpStream::connect_timeout(&address, COMMAND_RESPONSE_TIMEOUT)?;
            socket.set_nodelay(true)?;
            socket.set_read_timeout(Some(COMMAND_RESPONSE_TIMEOUT))?;
            socket.set_write_timeout(Some(COMMAND_RESPONSE_TIMEOUT))?;
            Ok(socket)
        };
        let mut session = Self { socket: connect()?, received: Vec::new(), correlation: 0 };
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            client_name: "ringmain-crash".to_owned(),
            client_version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let (greeting, _) = session.request(Api::Hello, &hello)?;
        Ok((session, greeting))
    }

    /// Returns the socket, with no request in flight.
    pub(crate) fn into_socket(self) -> TcpStream {
        self.socket
    }

    /// Sends a request without batches and waits for its response.
    pub(crate) fn request<Q: Body, A: Body>(
        &mut self,
        api: Api,
        body: &Q,
    ) -> Result<(A, Vec<u8>), SessionError> {
        let correlation = self.send(api, body, &[])?;
        self.receive(api, correlation)
    }

    /// Sends a request and returns its correlation id.
    pub(crate) fn send<Q: Body>(&mut self, api: Api, body: &Q, payload: &[u8]) -> Result<u32, SessionError> {
        self.correlation += 1;
        let length = u32::try_from(payload.len()).expect("batches are small");
        let head = frame::encode(api.number(), false, 0, self.correlation, body, length);
        self.socket.write_all(&[&head[..], payload].concat())?;
        Ok(self.correlation)
    }

    /// Waits for the next response, which must match `correlation`. Also returns its payload.
    pub(crate) fn receive<A: Body>(
        &mut self,
        api: Api,
        correlation: u32,
    ) -> Result<(A, Vec<u8>), SessionError> {
        loop {
            if let Some((response, length)) = frame::split(&self.received, FRAME_BYTES_MAX_DEFAULT)? {
                let header = response.header;
                if header.api != api.number() || !header.is_response || header.correlation != correlation {
                    return Err(SessionError::UnexpectedResponse);
                }
                let responded = match header.error {
                    0 => Ok((frame::decode::<A>(response.body)?, response.payload.to_vec())),
                    error => {
                        let message = frame::decode::<ErrorBody>(response.body)?.message;
                        Err(SessionError::Refused { error, message })
                    }
                };
                self.received.drain(..length);
                return responded;
            }
            self.read()?;
        }
    }

    fn read(&mut self) -> Result<(), SessionError> {
        let filled = self.received.len();
        self.received.extend_from_slice(&[0; READ_BYTES]);
        let read = self.socket.read(&mut self.received[filled..]);
        self.received.truncate(filled + *read.as_ref().unwrap_or(&0));
        match read {
            Ok(0) => Err(SessionError::Lost(io::ErrorKind::UnexpectedEof.into())),
            Ok(_) => Ok(()),
            // With a timeout set, any signal interrupts the call (signal(7)). The caller retries.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl SessionError {
    /// Builds the error for the error code of a response part.
    pub(crate) fn refused(error: u16, message: Option<String>) -> Self {
        Self::Refused { error, message: message.unwrap_or_default() }
    }

    /// Returns whether a well-behaved client would retry: the connection was lost, or the broker's error is retriable.
    pub(crate) fn is_passing(&self) -> bool {
        match self {
            Self::Lost(_) => true,
            Self::Refused { error, .. } => {
                ErrorCode::from_number(*error).is_some_and(|code| code.blame() == Blame::Retry)
            }
            Self::Silent | Self::Frame(_) | Self::UnexpectedResponse => false,
        }
    }
}

impl From<io::Error> for SessionError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => Self::Silent,
            _ => Self::Lost(error),
        }
    }
}

impl From<FrameError> for SessionError {
    fn from(error: FrameError) -> Self {
        Self::Frame(error)
    }
}

impl fmt::Display for SessionError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(error) => write!(out, "the connection is lost: {error}"),
            Self::Silent => write!(out, "no answer within {} s", COMMAND_RESPONSE_TIMEOUT.as_secs()),
            Self::Frame(error) => write!(out, "the answer is none: {error}"),
            Self::UnexpectedResponse => out.write_str("the answer is to something else"),
            Self::Refused { error, message } => match ErrorCode::from_number(*error) {
                Some(code) => write!(out, "refused, {code}: {message}"),
                None => write!(out, "refused with the unknown error {error}: {message}"),
            },
        }
    }
}

impl core::error::Error for SessionError {}
