//! Unmeasured requests to a NATS server and JetStream, sent one at a time.

use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::Value;

use super::super::{Control, ProtocolError, Socket, TargetError};
use super::message::{Message, PING, put_publish, put_subscribe};

/// The one subscription of a connection.
const INBOX: usize = 1;

/// A connection past its handshake, with no request in flight.
#[derive(Debug)]
pub(super) struct Session {
    control: Control,
    server: Server,
}

/// The server's `INFO` message.
#[derive(Debug, Deserialize)]
struct Server {
    version: String,
    /// Number of this connection.
    client_id: u64,
    #[serde(default)]
    jetstream: bool,
}

impl Session {
    /// Connects, performs the handshake, and subscribes to the connection's inbox.
    pub(super) fn connect(address: SocketAddr) -> Result<Self, TargetError> {
        let mut control = Control::connect(address)?;
        let server: Server = receive(&mut control, |message| match message {
            Message::Info(text) => parse_json(text.as_bytes()).map(Some),
            other => Err(other.unexpected()),
        })?;
        if !server.jetstream {
            return Err(refused("JetStream", "the server runs without it: start it with --jetstream"));
        }
        let mut session = Self { control, server };
        session.greet()?;
        Ok(session)
    }

    pub(super) fn version(&self) -> &str {
        &self.server.version
    }

    /// Returns the subject prefix of this connection's inbox.
    pub(super) fn inbox(&self) -> String {
        format!("_INBOX.ringmain-bench.{}.", self.server.client_id)
    }

    /// Sends a JetStream API request. `subject` is the part after `$JS.API.`.
    pub(super) fn request(&mut self, subject: &str, body: &Value) -> Result<Value, TargetError> {
        let mut request = Vec::new();
        let reply = format!("{}api", self.inbox());
        put_publish(&mut request, &format!("$JS.API.{subject}"), &reply, body.to_string().as_bytes());
        self.control.send(&request)?;
        let response: Value = receive(&mut self.control, |message| match message {
            Message::Delivery(delivery) => match delivery.status() {
                None => parse_json(delivery.payload).map(Some),
                Some(status) => Err(ProtocolError::new(format!("status {status} for {subject}"))),
            },
            Message::Ping | Message::Info(_) => Ok(None),
            other => Err(other.unexpected()),
        })?;
        match response.get("error") {
            Some(error) => Err(refused(subject, error["description"].as_str().unwrap_or("for no reason"))),
            None => Ok(response),
        }
    }

    /// Returns the underlying socket, for the client loop. It stays subscribed to [`inbox`](Self::inbox).
    pub(super) fn into_socket(self) -> Socket {
        self.control.into_socket()
    }

    /// Sends the handshake and a ping. The pong confirms that the server has processed everything.
    fn greet(&mut self) -> Result<(), TargetError> {
        let options = serde_json::json!({
            "verbose": false,
            "pedantic": false,
            "headers": true,
            "no_responders": true,
            "lang": "rust",
            "name": "ringmain-bench",
            "version": env!("CARGO_PKG_VERSION"),
        });
        let mut greeting = format!("CONNECT {options}\r\n").into_bytes();
        put_subscribe(&mut greeting, &format!("{}*", self.inbox()), INBOX);
        greeting.extend_from_slice(PING);
        self.control.send(&greeting)?;
        receive(&mut self.control, |message| match message {
            Message::Pong => Ok(Some(())),
            Message::Ping | Message::Info(_) => Ok(None),
            other => Err(other.unexpected()),
        })
    }
}

/// Waits for the first message for which `read` returns a value.
fn receive<T>(
    control: &mut Control,
    read: impl Fn(Message<'_>) -> Result<Option<T>, ProtocolError>,
) -> Result<T, TargetError> {
    loop {
        let found = control.receive(|bytes| {
            let mut rest = bytes;
            let Some(message) = Message::take(&mut rest)? else { return Ok(None) };
            Ok(Some((read(message)?, bytes.len() - rest.len())))
        })?;
        if let Some(found) = found {
            return Ok(found);
        }
    }
}

fn parse_json<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<T, ProtocolError> {
    serde_json::from_slice(bytes).map_err(|error| ProtocolError::new(error.to_string()))
}

fn refused(request: &str, message: &str) -> TargetError {
    TargetError::Refused { request: request.to_owned(), message: message.to_owned() }
}
