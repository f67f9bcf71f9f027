//! One end of a TLS connection, which decrypts incoming and encrypts outgoing bytes. All use of rustls's connection API is confined to this
//! module.

use core::fmt;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use rustls::server::{Acceptor, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, InsufficientSizeError, UnbufferedStatus,
    WriteTraffic,
};
use rustls::{ClientConfig, CommonState, Error, InvalidMessage, ServerConfig};

/// One end of a TLS connection.
#[derive(Debug)]
pub(super) struct Channel {
    side: Side,
    /// The received part of an incomplete record or multi-record message. rustls keeps positions into this buffer.
    received: BytesMut,
    has_ended: bool,
    hello: Hello,
}

/// Parses the client's hello a second time, because rustls's unbuffered connection does not reveal the server name.
enum Hello {
    Incomplete(Box<Acceptor>),
    Parsed { server_name: Option<String> },
}

impl fmt::Debug for Hello {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Hello").finish_non_exhaustive()
    }
}

enum Side {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// The state of a TLS connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChannelState {
    /// The handshake needs more input before application data can be sent.
    Handshaking,
    /// Both ends may send.
    Open,
    /// The peer has closed its sending side, but can still receive.
    Ended,
}

/// What to do once application data may be sent.
#[derive(Clone, Copy)]
enum Action<'a> {
    Nothing,
    Write(&'a [u8]),
    End,
}

/// The outcome of one rustls step.
enum Step {
    /// Another step may make progress.
    Continue,
    PeerClosed,
    /// No progress is possible until more bytes arrive.
    Waits,
}

impl Channel {
    /// Creates the server end.
    pub(super) fn accepting(config: Arc<ServerConfig>) -> Result<Self, Error> {
        UnbufferedServerConnection::new(config).map(|connection| Self::of(Side::Server(connection)))
    }

    /// Creates the client end of a connection to `name`.
    pub(super) fn dialling(config: Arc<ClientConfig>, name: ServerName<'static>) -> Result<Self, Error> {
        UnbufferedClientConnection::new(config, name).map(|connection| Self::of(Side::Client(connection)))
    }

    fn of(side: Side) -> Self {
        let hello = match side {
            Side::Client(_) => Hello::Parsed { server_name: None },
            Side::Server(_) => Hello::Incomplete(Box::default()),
        };
        Self { side, received: BytesMut::new(), has_ended: false, hello }
    }

    /// Looks for the server name in bytes of the handshake. Errors are left to [`receive`](Self::receive).
    pub(super) fn scan_hello(&mut self, mut arrived: &[u8]) {
        while let Hello::Incomplete(acceptor) = &mut self.hello
            && !arrived.is_empty()
        {
            let server_name = match acceptor.read_tls(&mut arrived).map(|_| acceptor.accept()) {
                Ok(Ok(None)) => continue,
                Ok(Ok(Some(accepted))) => accepted.client_hello().server_name().map(str::to_owned),
                Ok(Err(_)) | Err(_) => None,
            };
            self.hello = Hello::Parsed { server_name };
        }
    }

    /// Returns the host name that the client asked for.
    pub(super) fn server_name(&self) -> Option<String> {
        match &self.hello {
            Hello::Incomplete(_) => None,
            Hello::Parsed { server_name } => server_name.clone(),
        }
    }

    /// Returns the peer's certificate chain, leaf first.
    pub(super) fn certificates(&self) -> Vec<&[u8]> {
        let shown = self.side.common().peer_certificates().unwrap_or_default();
        shown.iter().map(|certificate| &certificate[..]).collect()
    }

    /// Returns whether this is the client end.
    pub(super) const fn has_dialled(&self) -> bool {
        matches!(self.side, Side::Client(_))
    }

    /// Returns the number of buffered bytes of incomplete records.
    pub(super) fn held_bytes(&self) -> usize {
        self.received.len()
    }

    /// Processes received bytes. Appends the plaintext to `plain`, and any bytes to send in response to `out`.
    ///
    /// # Errors
    /// Returns an error if the input is invalid. [`write_error_alert`](Self::write_error_alert) then yields the alert for the peer.
    pub(super) fn receive(
        &mut self,
        arrived: &[u8],
        plain: &mut BytesMut,
        out: &mut Vec<u8>,
    ) -> Result<ChannelState, Error> {
        self.received.extend_from_slice(arrived);
        let status = self.go_on(Action::Nothing, plain, out)?;
        // rustls would buffer multi-record messages, which are not needed after the handshake.
        if status == ChannelState::Open && self.received.len() > WIRE_BYTES_MAX {
            return Err(Error::InvalidMessage(InvalidMessage::MessageTooLarge));
        }
        Ok(status)
    }

    /// Encrypts the data and appends the ciphertext to `out`. The connection must be open.
    pub(super) fn send(&mut self, plaintext: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
        self.perform_action(Action::Write(plaintext), out)
    }

    /// Appends a `close_notify` alert to `out`.
    pub(super) fn end(&mut self, out: &mut Vec<u8>) -> Result<(), Error> {
        self.perform_action(Action::End, out)
    }

    /// Appends the alert to send to the peer after an error to `out`.
    pub(super) fn write_error_alert(&mut self, out: &mut Vec<u8>) {
        while self.side.common().wants_write() {
            // The connection has already failed.
            let _ = self.side.step(&mut self.received, Action::Nothing, &mut BytesMut::new(), out);
        }
    }

    fn perform_action(&mut self, action: Action<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        let mut plain = BytesMut::new();
        self.go_on(action, &mut plain, out)?;
        assert!(plain.is_empty(), "what had arrived was taken in when it did");
        Ok(())
    }

    fn go_on(
        &mut self,
        action: Action<'_>,
        plain: &mut BytesMut,
        out: &mut Vec<u8>,
    ) -> Result<ChannelState, Error> {
        loop {
            let (used, step) = self.side.step(&mut self.received, action, plain, out);
            self.received.advance(used);
            match step? {
                Step::Continue => {}
                Step::PeerClosed => self.has_ended = true,
                Step::Waits => break,
            }
        }
        // Data after `close_notify` is ignored. An idle connection holds no receive buffer.
        if self.has_ended || self.received.is_empty() {
            self.received = BytesMut::new();
        }
        Ok(match self.has_ended {
            true => ChannelState::Ended,
            // A server may send before the client is authenticated, which is never wanted here.
            false if self.side.common().is_handshaking() => ChannelState::Handshaking,
            false => ChannelState::Open,
        })
    }
}

impl fmt::Debug for Side {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = if let Self::Client(_) = self { "Client" } else { "Server" };
        out.debug_struct(name).finish_non_exhaustive()
    }
}

impl Side {
    fn common(&self) -> &CommonState {
        match self {
            Self::Client(connection) => connection,
            Self::Server(connection) => connection,
        }
    }

    /// Runs one step. Also returns how many bytes at the front of `received` were consumed.
    fn step(
        &mut self,
        received: &mut [u8],
        action: Action<'_>,
        plain: &mut BytesMut,
        out: &mut Vec<u8>,
    ) -> (usize, Result<Step, Error>) {
        match self {
            Self::Client(connection) => settle(connection.process_tls_records(received), action, plain, out),
            Self::Server(connection) => settle(connection.process_tls_records(received), action, plain, out),
        }
    }
}

fn settle<D>(
    status: UnbufferedStatus<'_, '_, D>,
    action: Action<'_>,
    plain: &mut BytesMut,
    out: &mut Vec<u8>,
) -> (usize, Result<Step, Error>) {
    let UnbufferedStatus { mut discard, state } = status;
    let step = state.and_then(|state| match state {
        ConnectionState::ReadTraffic(mut traffic) => {
            while let Some(record) = traffic.next_record() {
                let record = record?;
                discard += record.discard;
                plain.extend_from_slice(record.payload);
            }
            Ok(Step::Continue)
        }
        ConnectionState::EncodeTlsData(data) => encode(data, out).map(|()| Step::Continue),
        // Encoded data is sent in order, and nothing here waits for the transmission.
        ConnectionState::TransmitTlsData(data) => {
            data.done();
            Ok(Step::Continue)
        }
        ConnectionState::PeerClosed => Ok(Step::PeerClosed),
        ConnectionState::WriteTraffic(traffic) => perform_action(traffic, action, out).map(|()| Step::Waits),
        ConnectionState::BlockedHandshake | ConnectionState::Closed => Ok(Step::Waits),
        other => Err(Error::General(format!("unexpected TLS state: {other:?}"))),
    });
    (discard, step)
}

fn encode<D>(mut data: EncodeTlsData<'_, D>, out: &mut Vec<u8>) -> Result<(), Error> {
    append(out, 0, |space| {
        data.encode(space).map_err(|error| match error {
            EncodeError::InsufficientSize(size) => Some(size),
            EncodeError::AlreadyEncoded => None,
        })
    })
}

fn perform_action<D>(
    mut traffic: WriteTraffic<'_, D>,
    action: Action<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let size = |error| match error {
        EncryptError::InsufficientSize(size) => Some(size),
        EncryptError::EncryptExhausted => None,
    };
    match action {
        Action::Nothing => Ok(()),
        Action::Write(plaintext) => append(out, ciphertext_bytes(plaintext.len()), |space| {
            traffic.encrypt(plaintext, space).map_err(size)
        }),
        Action::End => append(out, 0, |space| traffic.queue_close_notify(space).map_err(size)),
    }
}

/// Maximum payload size of a record.
pub(super) const RECORD_BYTES: usize = 16 * 1024;
/// Maximum size of a record on the wire: its header, its payload, and the cipher expansion that TLS 1.2 allows.
const WIRE_BYTES_MAX: usize = 5 + RECORD_BYTES + 2048;
/// Maximum overhead per record with any of rustls's ciphers.
const RECORD_HEAD_BYTES: usize = 32;

/// Returns the maximum ciphertext size for `plain` bytes.
pub(super) const fn ciphertext_bytes(plain: usize) -> usize {
    plain + plain.div_ceil(RECORD_BYTES) * RECORD_HEAD_BYTES
}

/// Lets `write` append to `out`, first offering it `expected` bytes. On failure, `write` returns the size it needs, or `None` if it cannot
/// write at all.
fn append(
    out: &mut Vec<u8>,
    expected: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, Option<InsufficientSizeError>>,
) -> Result<(), Error> {
    let before = out.len();
    out.resize(before + expected, 0);
    let written = write(&mut out[before..]).or_else(|problem| {
        let InsufficientSizeError { required_size } = problem.ok_or(Error::EncryptError)?;
        out.resize(before + required_size, 0);
        write(&mut out[before..]).map_err(|_| Error::EncryptError)
    });
    out.truncate(before + written.as_ref().copied().unwrap_or_default());
    written.map(drop)
}
