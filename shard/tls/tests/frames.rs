//! A host that echoes each frame. A frame is a four-byte length followed by that many bytes.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};
use ringmain_wire::collections::SortedMap;

use ringmain_shard::effect::{DialToken, Effect, Effects};
use ringmain_shard::event::{ConnectionId, DialError, Encryption, Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::time::{Mono, Now};

/// Frames of at least this size are received into their own buffer.
const LARGE_BYTES: usize = 1000;

/// Largest frame.
const LENGTH_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Frames {
    pub(super) connections: SortedMap<ConnectionId, Client>,
    /// The accepted connections, and the closed ones with their unsent amounts, as reported to the host.
    pub(super) accepted: Vec<(Listener, Option<Encryption>)>,
    pub(super) closed: Vec<(ConnectionId, usize)>,
    pub(super) has_begun: bool,
    /// The errors of failed dials.
    pub(super) failed: Vec<DialError>,
}

#[derive(Debug, Default)]
pub(super) struct Client {
    received: BytesMut,
    /// The length of the receive buffer when it was handed to the event loop.
    before: usize,
    responses: VecDeque<Vec<Bytes>>,
    sending: Option<Vec<Bytes>>,
    has_ended: bool,
}

impl Client {
    /// Extracts complete frames, sends the first response, and requests more bytes.
    fn poll(&mut self, connection: ConnectionId, receives: bool, effects: &mut Effects<()>) {
        // A client that announces a longer frame is using another protocol.
        self.has_ended |= self.length().is_some_and(|length| length > LENGTH_MAX);
        while let Some(length) = self.length().filter(|&length| length <= self.received.len()) {
            let frame = self.received.split_to(length).freeze();
            let middle = length / 2;
            // Send in several slices, as records are laid out in memory.
            let segments = [frame.slice(..4), frame.slice(4..middle.max(4)), frame.slice(middle.max(4)..)];
            self.responses.push_back(segments.into_iter().filter(|segment| !segment.is_empty()).collect());
        }
        if self.sending.is_none()
            && let Some(response) = self.responses.pop_front()
        {
            self.sending = Some(response.clone());
            effects.push(Effect::Send { connection, segments: response });
        }
        if self.has_ended {
            if self.sending.is_none() {
                effects.push(Effect::Close { connection });
            }
        } else if receives {
            let into = self.length().filter(|&length| length >= LARGE_BYTES).map(|length| {
                let mut buffer = BytesMut::with_capacity(length);
                buffer.extend_from_slice(&self.received);
                self.before = buffer.len();
                self.received = BytesMut::new();
                buffer
            });
            effects.push(Effect::Receive { connection, into });
        }
    }

    fn length(&self) -> Option<usize> {
        let head = self.received.first_chunk::<4>()?;
        Some(4 + u32::from_be_bytes(*head) as usize)
    }
}

impl Host for Frames {
    type Mail = ();

    fn begin(&mut self, _: Now) {
        self.has_begun = true;
    }

    fn handle(&mut self, _: Now, event: Event<'_, ()>, effects: &mut Effects<()>) {
        match event {
            Event::Accepted { connection, listener, encryption, .. } => {
                self.accepted.push((listener, encryption));
                let before = self.connections.insert(connection, Client::default());
                assert!(before.is_none(), "told of once");
                effects.push(Effect::Receive { connection, into: None });
            }
            Event::Connected { connection, encryption, .. } => {
                self.accepted.push((Listener::Peer, encryption));
                self.connections.insert(connection, Client::default());
                effects.push(Effect::Receive { connection, into: None });
            }
            // Tests use the shutdown event to make the host dial.
            Event::Shutdown => {
                let address = "[::1]:33092".to_owned();
                effects.push(Effect::Connect { dial: DialToken(7), address, within: Duration::from_secs(1) });
            }
            Event::ConnectFailed { dial: DialToken(7), error } => self.failed.push(error),
            Event::Received { connection, data } => {
                let client = self.connections.get_mut(&connection).expect("known");
                match data {
                    Received::Lent(bytes) => {
                        client.has_ended = bytes.is_empty();
                        client.received.extend_from_slice(bytes);
                    }
                    Received::Filled(buffer) => {
                        client.has_ended = buffer.len() == client.before;
                        client.received = buffer;
                    }
                }
                client.poll(connection, true, effects);
            }
            Event::Sent { connection, segments } => {
                let client = self.connections.get_mut(&connection).expect("known");
                assert_eq!(client.sending.take(), Some(segments), "the very memory that it sent");
                client.poll(connection, false, effects);
            }
            Event::Closed { connection, unsent } => {
                let client = self.connections.remove(&connection).expect("told of once");
                assert_eq!(client.sending.unwrap_or_default(), unsent, "all that was not sent comes back");
                self.closed.push((connection, unsent.iter().map(Buf::remaining).sum()));
            }
            other => panic!("not asked for: {other:?}"),
        }
    }

    fn finish_turn(&mut self, _: Now, _: &mut Effects<()>) {}

    fn deadline(&self) -> Option<Mono> {
        None
    }
}
