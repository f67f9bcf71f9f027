//! The protocol state of one connection: performs the handshake, encodes requests, and matches responses in request order.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body, FrameHeader, HEADER_BYTES, PROTOCOL_VERSION};
use ringmain_wire::native::impersonation::Hidden;
use ringmain_wire::native::messages::{ErrorBody, HelloRequest, HelloResponse};
use ringmain_wire::native::users::{LoginRequest, LoginResponse, OAUTHBEARER};

use super::Purpose;
use super::consumer::FetchSession;
use super::greeting::Introduction;
use crate::error::ClientError;
use ringmain_wire::scram::{AwaitsChallenge, AwaitsOutcome, ScramError};

/// Maximum response size. It exceeds the broker's request limit because a fetch response holds at least one whole batch.
const RESPONSE_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// The major and minor number of the first release that has every request of this client. The protocol version does not tell.
const RELEASE_MIN: (u32, u32) = (0, 4);

/// The first bytes that a TLS port sends in response to a plaintext handshake.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// A response together with the purpose of its request.
#[derive(Debug)]
pub(crate) struct ResponseFrame {
    pub(crate) purpose: Purpose,
    /// The body's bytes, or the error that the broker returned.
    pub(crate) body: Result<Bytes, ClientError>,
    pub(crate) payload: Bytes,
}

/// The result of receiving a frame.
#[derive(Debug)]
pub(crate) enum Inbound {
    /// The handshake needs another round trip; the next message has been queued.
    Requested,
    /// The handshake is complete: requests may be sent.
    HandshakeDone(HelloResponse),
    Response(ResponseFrame),
}

/// Framing and request order of one established connection. Owned by one client; knows no addresses.
#[derive(Debug)]
pub(crate) struct Connection {
    phase: Phase,
    received: BytesMut,
    transmit: Vec<Bytes>,
    transmit_bytes: usize,
    /// Requests in `transmit` that get no response.
    queued_one_way: Vec<Purpose>,
    /// Requests without a response that were handed to the driver but are not yet written to the socket.
    unwritten: Vec<Purpose>,
    /// The deadline for writing `unwritten` to the socket.
    write_deadline: Duration,
    /// The last login message with a token that was sent.
    token: Option<Hidden>,
    pub(crate) fetch_session: FetchSession,
}

/// Each phase has its own type, so that a request cannot be sent before the handshake completes.
#[derive(Debug)]
enum Phase {
    AwaitingHello(AwaitingHello),
    LoggingIn(LoggingIn),
    Ready(Ready),
}

#[derive(Debug)]
struct AwaitingHello {
    deadline: Duration,
    /// The authentication step that follows the hello, if any.
    auth_step: Option<Introduction>,
}

#[derive(Debug)]
struct LoggingIn {
    deadline: Duration,
    /// The response to the hello.
    hello: HelloResponse,
    /// The message expected next from the broker.
    step: LoginStep,
}

#[derive(Debug)]
enum LoginStep {
    Challenge(AwaitsChallenge),
    Outcome(AwaitsOutcome),
    Token,
    Impersonated,
}

#[derive(Debug)]
struct Ready {
    correlation_next: u32,
    waiting: VecDeque<InFlight>,
    /// Largest frame that the broker accepts.
    frame_bytes_max: u32,
}

/// A request that is waiting for its response.
#[derive(Debug)]
struct InFlight {
    correlation: u32,
    api: Api,
    deadline: Duration,
    purpose: Purpose,
}

impl Connection {
    /// Starts the handshake on a newly established connection.
    pub(super) fn new(client_name: &str, auth_step: Option<Introduction>, deadline: Duration) -> Self {
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            client_name: client_name.to_owned(),
            client_version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let mut connection = Self {
            phase: Phase::AwaitingHello(AwaitingHello { deadline, auth_step }),
            received: BytesMut::new(),
            transmit: Vec::new(),
            transmit_bytes: 0,
            queued_one_way: Vec::new(),
            unwritten: Vec::new(),
            write_deadline: Duration::MAX,
            token: None,
            fetch_session: FetchSession::default(),
        };
        connection.push(frame::encode(Api::Hello.number(), false, 0, HELLO_CORRELATION, &hello, 0));
        connection
    }

    /// Returns whether requests can be sent.
    pub(crate) const fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Ready(_))
    }

    /// Returns the largest frame that the broker accepts, or `None` during the handshake.
    pub(crate) const fn frame_bytes_max(&self) -> Option<u32> {
        match &self.phase {
            Phase::AwaitingHello(_) | Phase::LoggingIn(_) => None,
            Phase::Ready(ready) => Some(ready.frame_bytes_max),
        }
    }

    /// Returns the number of requests waiting for a response.
    pub(crate) fn waiting(&self) -> usize {
        match &self.phase {
            Phase::AwaitingHello(_) | Phase::LoggingIn(_) => 0,
            Phase::Ready(ready) => ready.waiting.len(),
        }
    }

    /// Returns the number of bytes not yet taken by [`Connection::poll_transmit`].
    pub(crate) const fn transmit_bytes(&self) -> usize {
        self.transmit_bytes
    }

    /// Returns the deadline of the oldest pending response, or for writing requests that get no response.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        match &self.phase {
            Phase::AwaitingHello(greeting) => Some(greeting.deadline),
            Phase::LoggingIn(login) => Some(login.deadline),
            Phase::Ready(ready) => {
                let response = ready.waiting.front().map(|waiting| waiting.deadline);
                response.into_iter().chain((!self.unwritten.is_empty()).then_some(self.write_deadline)).min()
            }
        }
    }

    /// Returns the deadline of the oldest pending response.
    pub(crate) fn response_deadline(&self) -> Option<Duration> {
        match &self.phase {
            Phase::AwaitingHello(_) | Phase::LoggingIn(_) => None,
            Phase::Ready(ready) => ready.waiting.front().map(|waiting| waiting.deadline),
        }
    }

    /// Buffers received bytes. [`Connection::poll_inbound`] returns the frames that they complete.
    pub(crate) fn handle_received(&mut self, bytes: &[u8]) {
        self.received.extend_from_slice(bytes);
    }

    /// Sends a request that expects a response.
    ///
    /// # Panics
    /// Panics during the handshake.
    pub(crate) fn send<T: Body>(
        &mut self,
        api: Api,
        body: &T,
        payload: Vec<Bytes>,
        deadline: Duration,
        purpose: Purpose,
    ) {
        let correlation = self.send_frame(api, body, payload);
        let Phase::Ready(ready) = &mut self.phase else { unreachable!("send_frame has checked the phase") };
        ready.waiting.push_back(InFlight { correlation, api, deadline, purpose });
    }

    /// Logs in again if the connection is ready and has used another token, so that its session does not end with the old one.
    pub(super) fn renew_token(&mut self, message: &Hidden, deadline: Duration) {
        if self.is_ready() && self.token.as_ref() != Some(message) {
            self.token = Some(message.clone());
            let body = LoginRequest { mechanism: OAUTHBEARER, message: message.0.clone() };
            self.send(Api::Login, &body, Vec::new(), deadline, Purpose::Login);
        }
    }

    /// Has the next renewal send its token again, after the broker has refused it. The broker may not know its key yet.
    pub(super) fn forget_token(&mut self) {
        self.token = None;
    }

    /// Sends a request that gets no response. It is complete once it is written to the socket.
    ///
    /// # Panics
    /// Panics during the handshake.
    pub(crate) fn send_without_response<T: Body>(
        &mut self,
        api: Api,
        body: &T,
        payload: Vec<Bytes>,
        purpose: Purpose,
    ) {
        self.send_frame(api, body, payload);
        self.queued_one_way.push(purpose);
    }

    /// Handles the write of the last [`Connection::poll_transmit`] output to the socket. Returns the requests that this completes.
    pub(crate) fn handle_sent(&mut self) -> impl Iterator<Item = Purpose> {
        self.unwritten.drain(..)
    }

    /// Processes the next received frame. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// Returns an error if the peer violated the protocol or rejected the handshake. The connection must then be closed.
    pub(crate) fn poll_inbound(&mut self) -> Result<Option<Inbound>, ClientError> {
        if !self.is_ready() && self.received.starts_with(&TLS_ALERT) {
            let message =
                "the other side takes encrypted connections alone; give the authority of its certificate with --ca"
                    .to_owned();
            return Err(ClientError::refused(ErrorCode::Unsupported, message));
        }
        let Some((found, frame_bytes)) = frame::split(&self.received, RESPONSE_BYTES_MAX)? else {
            return Ok(None);
        };
        let header = found.header;
        if !header.is_response {
            return Err(ClientError::Protocol { violation: "a request where an answer was due" });
        }
        let mut body = self.received.split_to(frame_bytes).freeze();
        body.advance(HEADER_BYTES);
        let payload = body.split_off(header.body_length as usize);
        match &mut self.phase {
            Phase::AwaitingHello(greeting) => {
                let hello = AwaitingHello::handle_response(&header, &body)?;
                let Some(auth_step) = greeting.auth_step.take() else {
                    return Ok(Some(self.begin_serving(hello)));
                };
                let deadline = greeting.deadline;
                let step = match auth_step {
                    Introduction::Login(login) => {
                        self.send_login_message(login.message());
                        LoginStep::Challenge(login)
                    }
                    Introduction::Token(message) => {
                        let body = LoginRequest { mechanism: OAUTHBEARER, message: message.0.clone() };
                        self.token = Some(message);
                        self.push(frame::encode(Api::Login.number(), false, 0, HELLO_CORRELATION, &body, 0));
                        LoginStep::Token
                    }
                    Introduction::Impersonate(request) => {
                        let api = Api::Impersonate.number();
                        self.push(frame::encode(api, false, 0, HELLO_CORRELATION, &request, 0));
                        LoginStep::Impersonated
                    }
                };
                self.phase = Phase::LoggingIn(LoggingIn { deadline, hello, step });
                Ok(Some(Inbound::Requested))
            }
            Phase::LoggingIn(login) => {
                login.check_response(&header, &body)?;
                let hello = core::mem::take(&mut login.hello);
                let deadline = login.deadline;
                let greeting = AwaitingHello { deadline, auth_step: None };
                let step = core::mem::replace(&mut self.phase, Phase::AwaitingHello(greeting));
                let Phase::LoggingIn(LoggingIn { step, .. }) = step else { unreachable!("matched above") };
                match step {
                    LoginStep::Token | LoginStep::Impersonated => Ok(Some(self.begin_serving(hello))),
                    LoginStep::Challenge(login) => {
                        let LoginResponse { message } = frame::decode(&body)?;
                        let (login, proof) =
                            login.handle_challenge(&message).map_err(untrusted_broker_error)?;
                        self.phase =
                            Phase::LoggingIn(LoggingIn { deadline, hello, step: LoginStep::Outcome(login) });
                        self.send_login_message(proof);
                        Ok(Some(Inbound::Requested))
                    }
                    LoginStep::Outcome(login) => {
                        let LoginResponse { message } = frame::decode(&body)?;
                        login.handle_outcome(&message).map_err(untrusted_broker_error)?;
                        Ok(Some(self.begin_serving(hello)))
                    }
                }
            }
            Phase::Ready(ready) => {
                let purpose = ready.handle_response(&header)?;
                let body = if header.error == 0 { Ok(body) } else { Err(response_error(&header, &body)) };
                Ok(Some(Inbound::Response(ResponseFrame { purpose, body, payload })))
            }
        }
    }

    /// Takes all bytes to send, in order. They should be written to the socket by `write_deadline`.
    pub(crate) fn poll_transmit(&mut self, write_deadline: Duration) -> Option<Vec<Bytes>> {
        self.write_deadline = write_deadline;
        self.transmit_bytes = 0;
        self.unwritten.append(&mut self.queued_one_way);
        (!self.transmit.is_empty()).then(|| core::mem::take(&mut self.transmit))
    }

    /// Closes the connection. Returns the requests that are unsent or still waiting for a response.
    pub(crate) fn close(self) -> impl Iterator<Item = Purpose> {
        let waiting = match self.phase {
            Phase::AwaitingHello(_) | Phase::LoggingIn(_) => VecDeque::new(),
            Phase::Ready(ready) => ready.waiting,
        };
        let unsent = self.unwritten.into_iter().chain(self.queued_one_way);
        unsent.chain(waiting.into_iter().map(|waiting| waiting.purpose))
    }

    fn begin_serving(&mut self, hello: HelloResponse) -> Inbound {
        self.phase = Phase::Ready(Ready {
            correlation_next: HELLO_CORRELATION + 1,
            waiting: VecDeque::new(),
            frame_bytes_max: hello.frame_bytes_max,
        });
        Inbound::HandshakeDone(hello)
    }

    fn send_login_message(&mut self, message: String) {
        let body = LoginRequest { mechanism: SCRAM_SHA_256, message: message.into_bytes() };
        self.push(frame::encode(Api::Login.number(), false, 0, HELLO_CORRELATION, &body, 0));
    }

    fn send_frame<T: Body>(&mut self, api: Api, body: &T, payload: Vec<Bytes>) -> u32 {
        let Phase::Ready(ready) = &mut self.phase else { panic!("{api} sent during the greeting") };
        let correlation = ready.correlation_next;
        ready.correlation_next = correlation.wrapping_add(1);
        let payload_bytes: usize = payload.iter().map(Bytes::len).sum();
        let payload_bytes = u32::try_from(payload_bytes).expect("requests are bounded far below 4 GiB");
        self.push(frame::encode(api.number(), false, 0, correlation, body, payload_bytes));
        for segment in payload {
            self.push(segment);
        }
        correlation
    }

    fn push(&mut self, segment: Bytes) {
        self.transmit_bytes += segment.len();
        self.transmit.push(segment);
    }
}

const HELLO_CORRELATION: u32 = 0;
/// Kafka's number for this SASL mechanism.
const SCRAM_SHA_256: u8 = 1;

impl LoggingIn {
    fn check_response(&self, header: &FrameHeader, body: &[u8]) -> Result<(), ClientError> {
        if header.error == ErrorCode::UnsupportedVersion.number() {
            let message =
                "the broker takes no logins; connect without a user, or start it with --auth".to_owned();
            return Err(ClientError::refused(ErrorCode::Unsupported, message));
        }
        if header.error != 0 {
            return Err(response_error(header, body));
        }
        let expected_api =
            if matches!(self.step, LoginStep::Impersonated) { Api::Impersonate } else { Api::Login };
        if header.api != expected_api.number() {
            return Err(ClientError::Protocol { violation: "an unexpected response during authentication" });
        }
        Ok(())
    }
}

/// Builds the error for a broker that failed to prove that it knows the credential, or sent an invalid message.
fn untrusted_broker_error(error: ScramError) -> ClientError {
    let message = format!("the broker has not proved that it knows the user: {error}");
    ClientError::refused(ErrorCode::InvalidRequest, message)
}

impl AwaitingHello {
    fn handle_response(header: &FrameHeader, body: &[u8]) -> Result<HelloResponse, ClientError> {
        if header.error != 0 {
            return Err(response_error(header, body));
        }
        if header.api != Api::Hello.number() || header.correlation != HELLO_CORRELATION {
            return Err(ClientError::Protocol {
                violation: "the first response does not match the handshake",
            });
        }
        let hello: HelloResponse = frame::decode(body)?;
        if hello.version != PROTOCOL_VERSION {
            return Err(ClientError::refused(
                ErrorCode::UnsupportedVersion,
                format!(
                    "broker {} speaks protocol version {}, this client {PROTOCOL_VERSION}",
                    hello.broker_version, hello.version
                ),
            ));
        }
        if release_of(&hello.broker_version).is_some_and(|release| release < RELEASE_MIN) {
            let (major, minor) = RELEASE_MIN;
            let message = format!(
                "the broker runs release {}, and this client needs {major}.{minor}.0 or later; upgrade the broker, or use a \
                 client of its release",
                hello.broker_version
            );
            return Err(ClientError::refused(ErrorCode::UnsupportedVersion, message));
        }
        Ok(hello)
    }
}

/// Returns the major and minor number of a version.
fn release_of(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

impl Ready {
    fn handle_response(&mut self, header: &FrameHeader) -> Result<Purpose, ClientError> {
        let Some(waiting) = self.waiting.pop_front() else {
            return Err(ClientError::Protocol { violation: "a response without a request" });
        };
        if (waiting.correlation, waiting.api.number()) != (header.correlation, header.api) {
            // Put the request back, so that closing the connection reports it as lost.
            self.waiting.push_front(waiting);
            return Err(ClientError::Protocol {
                violation: "responses are not in the order of their requests",
            });
        }
        Ok(waiting.purpose)
    }
}

/// Returns the error that a response carries.
fn response_error(header: &FrameHeader, body: &[u8]) -> ClientError {
    match frame::decode::<ErrorBody>(body) {
        Ok(body) => ClientError::from_response(header.error, body.message),
        Err(error) => ClientError::Frame(error),
    }
}
