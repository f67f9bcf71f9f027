//! A simulated event loop with one connection, which checks that the host's effects follow the rules.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use super::frames::Frames;
use super::{Certificates, Dice};
use crate::TlsHost;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{ConnectionId, Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::time::{Mono, Now};

pub(super) struct Ring {
    pub(super) host: TlsHost<Frames>,
    /// The connection.
    pub(super) id: ConnectionId,
    pub(super) now: Now,
    pub(super) dice: Dice,
    /// The pending receive, with the host's buffer if it supplied one.
    receives: Option<Option<BytesMut>>,
    sending: Option<Vec<Bytes>>,
    /// Bytes of the pending send that the other end has received.
    sent: usize,
    pub(super) closes: bool,
    pub(super) is_closed: bool,
    /// Bytes in transit to the host and to the other end.
    pub(super) to_host: VecDeque<u8>,
    pub(super) to_client: Vec<u8>,
    /// Whether the other end has stopped sending.
    pub(super) has_ended: bool,
    reported_end: bool,
    /// The size of the largest send.
    pub(super) largest_send: usize,
    /// Effects that do not belong to a connection.
    pub(super) others: Vec<Effect<()>>,
}

impl Ring {
    /// Creates an event loop that has just accepted a connection.
    pub(super) fn accept(certificates: &Certificates, listener: Listener, seed: u64) -> Self {
        let mut ring = Self::with(TlsHost::new(Frames::default(), certificates.layer()), seed);
        let event = Event::Accepted { connection: ring.id, listener, ends: None, encryption: None };
        ring.report(event);
        ring
    }

    pub(super) fn with(host: TlsHost<Frames>, seed: u64) -> Self {
        Self {
            host,
            id: ConnectionId { slot: 0, generation: 0 },
            now: Now { mono: Mono(1_000_000), ..Now::default() },
            dice: Dice::new(seed),
            receives: None,
            sending: None,
            sent: 0,
            closes: false,
            is_closed: false,
            to_host: VecDeque::new(),
            to_client: Vec::new(),
            has_ended: false,
            reported_end: false,
            largest_send: 0,
            others: Vec::new(),
        }
    }

    pub(super) fn report(&mut self, event: Event<'_, ()>) {
        let mut effects = Effects::new();
        self.host.handle(self.now, event, &mut effects);
        self.carry_out(effects);
    }

    fn carry_out(&mut self, effects: Effects<()>) {
        for effect in effects {
            match effect {
                Effect::Receive { connection, into } => {
                    assert!(
                        connection == self.id && self.receives.is_none() && !self.closes && !self.is_closed
                    );
                    assert!(!self.reported_end, "nothing comes behind the end");
                    self.receives = Some(into);
                }
                Effect::Send { connection, segments } => {
                    assert!(
                        connection == self.id && self.sending.is_none() && !self.closes && !self.is_closed
                    );
                    assert!(!segments.is_empty() && segments.iter().all(|segment| !segment.is_empty()));
                    self.largest_send = self.largest_send.max(segments.iter().map(Bytes::len).sum());
                    (self.sending, self.sent) = (Some(segments), 0);
                }
                Effect::Close { connection } => {
                    assert!(connection == self.id && !self.is_closed);
                    self.closes = true;
                }
                Effect::Compute { token, computation } => {
                    let result = computation.carry_out();
                    self.report(Event::Computed { token, result });
                }
                other => self.others.push(other),
            }
        }
    }

    /// Does part of the pending work. Returns false if there is none.
    pub(super) fn turn(&mut self) -> bool {
        let mut has_worked = false;
        if !self.closes
            && (!self.to_host.is_empty() || self.has_ended)
            && let Some(into) = self.receives.take()
        {
            let room = into.as_ref().map_or(16 * 1024, |buffer| buffer.capacity() - buffer.len());
            let length = self.dice.length(room).min(self.to_host.len());
            let arrived: Vec<u8> = self.to_host.drain(..length).collect();
            self.reported_end = arrived.is_empty();
            let data = match into {
                None => Received::Lent(&arrived),
                Some(mut buffer) => {
                    buffer.extend_from_slice(&arrived);
                    Received::Filled(buffer)
                }
            };
            self.report(Event::Received { connection: self.id, data });
            has_worked = true;
        }
        if let Some(segments) = &self.sending {
            let bytes = segments.concat();
            let length = self.dice.length(200_000).min(bytes.len() - self.sent);
            self.to_client.extend_from_slice(&bytes[self.sent..self.sent + length]);
            self.sent += length;
            if self.sent == bytes.len() {
                let segments = self.sending.take().expect("looked at above");
                self.report(Event::Sent { connection: self.id, segments });
            }
            has_worked = true;
        }
        if self.closes && !self.is_closed && self.sending.is_none() {
            self.close();
            has_worked = true;
        }
        let mut effects = Effects::new();
        let is_due = self.host.deadline().is_some_and(|deadline| deadline <= self.now.mono);
        self.host.finish_turn(self.now, &mut effects);
        self.carry_out(effects);
        has_worked || is_due
    }

    /// Closes the connection, regardless of operations in flight.
    pub(super) fn close(&mut self) {
        (self.is_closed, self.receives) = (true, None);
        let unsent = self.sending.take().unwrap_or_default();
        self.report(Event::Closed { connection: self.id, unsent });
    }

    /// Returns the inner host, with the events it has received.
    pub(super) fn inner(&self) -> &Frames {
        &self.host.inner
    }
}
