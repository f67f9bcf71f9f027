//! Drives handshakes from a new TCP connection to one that the host can use, and notifies the host of failures.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rustls::ServerConfig;
use rustls::pki_types::ServerName;

use super::channel::ChannelState;
use super::failures::Problem;
use super::pending_handshakes::{Arriving, Dial, Direction, HandshakeOutput, PeerKind, Stage, Start};
use super::session::{End, Inbox, Session};
use super::{CloseNotice, Entry, TlsHost};
use ringmain_shard::computation::{Computation, ComputationError, ComputationToken, Outcome};
use ringmain_shard::effect::{DialToken, Effect, Effects};
use ringmain_shard::event::{ConnectionId, DialError, Encryption, Ends, Event, Listener};
use ringmain_shard::host::Host;
use ringmain_shard::time::Now;

/// The handshake timeout for accepted connections.
pub(super) const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum bytes that a peer may send during the handshake. Certificates take most of it.
const TLS_HANDSHAKE_BYTES_MAX: usize = 128 * 1024;
/// The first byte of a TLS handshake record. No frame or request of the other protocols begins with it.
const HANDSHAKE: u8 = 0x16;
/// The first byte of a TLS alert record, which rejects a handshake.
const ALERT: u8 = 0x15;

impl<H: Host> TlsHost<H> {
    pub(super) fn handle_accepted(
        &mut self,
        now: Now,
        id: ConnectionId,
        listener: Listener,
        ends: Option<Ends>,
        config: Arc<ServerConfig>,
        effects: &mut Effects<H::Mail>,
    ) {
        let until = now.mono + TLS_HANDSHAKE_TIMEOUT;
        let arriving = Arriving::new(Direction::Accepted(listener, ends), until, Start::Accepting(config));
        let peer_kind = arriving.peer_kind();
        self.arrivals.pending_set(peer_kind).enter(until, id);
        self.due.insert((until, id));
        self.table.insert(id, Entry::Arriving(Box::new(arriving)));
        effects.push(Effect::Receive { connection: id, into: None });
        self.evict_pending(now, peer_kind, effects);
    }

    /// Closes pending connections until the limits are met.
    fn evict_pending(&mut self, now: Now, peer_kind: PeerKind, effects: &mut Effects<H::Mail>) {
        while let Some(id) = self.arrivals.pending_set(peer_kind).surplus() {
            self.abort_handshake(now, id, &Problem::Overloaded, effects);
        }
    }

    /// Handles that an outgoing TCP connection requested by the host is established.
    pub(super) fn handle_connected(
        &mut self,
        now: Now,
        token: DialToken,
        id: ConnectionId,
        effects: &mut Effects<H::Mail>,
    ) {
        let dialled = self.dials.remove(&token).filter(|dial| !dial.is_plain);
        let Some((dial, nodes)) = dialled.zip(self.config.nodes.as_ref()) else {
            let event = Event::Connected { dial: token, connection: id, encryption: None };
            return self.report(now, event, effects);
        };
        let start = Start::Dialling(Arc::clone(&nodes.client), server_name(&dial.address));
        let until = dial.until;
        let arriving = Arriving::new(Direction::Dialled(token, dial), until, start);
        let priority = arriving.priority();
        self.due.insert((until, id));
        self.table.insert(id, Entry::Arriving(Box::new(arriving)));
        self.arrivals.wait(priority, id);
        self.poll_steps(effects);
    }

    /// Handles bytes received on a connection that is not usable yet. An empty slice means end of stream.
    pub(super) fn handle_handshake_bytes(
        &mut self,
        now: Now,
        id: ConnectionId,
        arrived: &[u8],
        effects: &mut Effects<H::Mail>,
    ) {
        let Some(Entry::Arriving(arriving)) = self.table.get_mut(id) else { return };
        let Some(&first) = arrived.first() else {
            return self.abort_handshake(now, id, &Problem::Gone, effects);
        };
        let is_first = arriving.first.replace(arriving.first.unwrap_or(first)).is_none();
        arriving.received_bytes += arrived.len();
        let peer_kind = arriving.peer_kind();
        if let Direction::Accepted(..) = arriving.direction {
            self.arrivals.pending_set(peer_kind).note_received(arriving.until, id, arrived.len());
        }
        match arriving.direction {
            Direction::Accepted(listener, ends) if is_first && first != HANDSHAKE => {
                self.end_handshake_phase(id, Entry::Plain(Inbox::of(arrived)));
                let event = Event::Accepted { connection: id, listener, ends, encryption: None };
                self.report(now, event, effects);
            }
            _ if arriving.received_bytes > TLS_HANDSHAKE_BYTES_MAX => {
                self.abort_handshake(now, id, &Problem::TooLarge, effects);
            }
            _ => {
                arriving.arrived.extend_from_slice(arrived);
                let priority = arriving.priority();
                self.arrivals.wait(priority, id);
                self.evict_pending(now, peer_kind, effects);
                self.poll_steps(effects);
            }
        }
    }

    /// Hands the next handshake steps to the threads.
    fn poll_steps(&mut self, effects: &mut Effects<H::Mail>) {
        while let Some(id) = self.arrivals.poll_next() {
            let Some(Entry::Arriving(arriving)) = self.table.get_mut(id) else { continue };
            let Stage::Waits(start) = core::mem::replace(&mut arriving.stage, Stage::Computing) else {
                unreachable!("{id:?} waits for one step at a time")
            };
            let arrived = core::mem::take(&mut arriving.arrived);
            self.arrivals.handle_started();
            let computation = Computation::new(move || start.step_handshake(&arrived));
            effects.push(Effect::Compute { token: ComputationToken::Handshake(id), computation });
        }
    }

    /// Handles the result of a handshake step.
    pub(super) fn handle_computed(
        &mut self,
        now: Now,
        id: ConnectionId,
        result: Result<Outcome, ComputationError>,
        effects: &mut Effects<H::Mail>,
    ) {
        self.arrivals.handle_computed();
        self.poll_steps(effects);
        let Some(Entry::Arriving(arriving)) = self.table.get_mut(id) else { return };
        let output: Result<HandshakeOutput, rustls::Error> = match result {
            Ok(outcome) => *outcome.downcast().expect("what the step gives"),
            Err(problem) => {
                return self.abort_handshake(now, id, &Problem::ComputationError(problem), effects);
            }
        };
        let HandshakeOutput { channel, plain, due, status } = match output {
            Ok(output) => output,
            Err(error) => return self.abort_handshake(now, id, &Problem::Rejected(error), effects),
        };
        arriving.due.extend_from_slice(&due);
        match status {
            Ok(ChannelState::Handshaking) => {
                arriving.stage = Stage::Waits(Start::Continuing(channel));
                effects.extend(arriving.poll_send(id));
                effects.push(Effect::Receive { connection: id, into: None });
            }
            Ok(status) => {
                let certificates = channel.certificates().into_iter().map(Bytes::copy_from_slice).collect();
                let server_name = channel.server_name();
                let encryption = Some(Encryption { certificates, server_name });
                let due = core::mem::take(&mut arriving.due);
                let session = Session::new(channel, plain, status, due, arriving.is_sending);
                let Some(direction) = self.end_handshake_phase(id, Entry::Open(Box::new(session))) else {
                    return;
                };
                self.config.counters.completed.fetch_add(1, Ordering::Relaxed);
                self.send_next(id, effects);
                let event = match direction {
                    Direction::Accepted(listener, ends) => {
                        Event::Accepted { connection: id, listener, ends, encryption }
                    }
                    Direction::Dialled(dial, Dial { address, .. }) => {
                        self.tls_peers.insert(address);
                        Event::Connected { dial, connection: id, encryption }
                    }
                };
                self.report(now, event, effects);
            }
            Err(error) => {
                // The pending bytes include the alert, which is sent unless another send is in flight.
                effects.extend(arriving.poll_send(id));
                self.abort_handshake(now, id, &Problem::Rejected(error), effects);
            }
        }
    }

    /// Ends a connection's handshake phase, successful or not, by replacing its entry with `entry`. Returns how the connection originated.
    fn end_handshake_phase(&mut self, id: ConnectionId, entry: Entry) -> Option<Direction> {
        let Entry::Arriving(arriving) = core::mem::replace(self.table.get_mut(id)?, entry) else {
            unreachable!("{id:?} has arrived before")
        };
        self.due.remove(&(arriving.until, id));
        if let Direction::Accepted(..) = arriving.direction {
            self.arrivals.pending_set(arriving.peer_kind()).leave(
                arriving.until,
                id,
                arriving.received_bytes,
            );
        }
        Some(arriving.direction)
    }

    /// Aborts a handshake and closes its connection.
    fn abort_handshake(
        &mut self,
        now: Now,
        id: ConnectionId,
        problem: &Problem,
        effects: &mut Effects<H::Mail>,
    ) {
        let notice = self.record_failure(now, id, problem);
        if let Some(entry) = self.table.get_mut(id) {
            *entry = Entry::Closing(notice);
            effects.push(Effect::Close { connection: id });
        }
    }

    /// Records a failed handshake. Returns what the host is notified of once the connection is closed.
    fn record_failure(&mut self, now: Now, id: ConnectionId, problem: &Problem) -> CloseNotice {
        let Some(Entry::Arriving(arriving)) = self.table.get_mut(id) else { return CloseNotice::Silent };
        let speaks_tls = matches!(arriving.first, Some(HANDSHAKE | ALERT));
        // Only the peer's response shows that it does not support TLS.
        let may_be_plain = self.config.nodes.as_ref().is_some_and(|nodes| nodes.allows_plaintext)
            && !speaks_tls
            && !matches!(problem, Problem::Late | Problem::ComputationError(_));
        match self.end_handshake_phase(id, Entry::Closing(CloseNotice::Silent)) {
            Some(Direction::Dialled(token, dial))
                if may_be_plain && !self.tls_peers.contains(&dial.address) =>
            {
                CloseNotice::Redial(token, dial)
            }
            Some(Direction::Dialled(token, _)) => CloseNotice::Failed(token, problem.into()),
            Some(Direction::Accepted(_, ends)) => {
                let counters = &self.config.counters;
                if let Problem::Overloaded = problem {
                    counters.refused.fetch_add(1, Ordering::Relaxed);
                } else if speaks_tls {
                    counters.failed.fetch_add(1, Ordering::Relaxed);
                }
                if speaks_tls {
                    self.failures.report(now.mono, ends, problem);
                }
                CloseNotice::Silent
            }
            None => CloseNotice::Silent,
        }
    }

    /// Closes a connection whose deadline has passed.
    pub(super) fn cut(&mut self, now: Now, id: ConnectionId, effects: &mut Effects<H::Mail>) {
        match self.table.get_mut(id) {
            Some(Entry::Arriving(_)) => self.abort_handshake(now, id, &Problem::Late, effects),
            Some(Entry::Open(session)) => {
                if let End::Requested(cut_at) = core::mem::replace(&mut session.end, End::Notified) {
                    self.due.remove(&(cut_at, id));
                    effects.push(Effect::Close { connection: id });
                }
            }
            _ => unreachable!("nothing is due on {id:?}"),
        }
    }

    /// Handles the close of a connection that is encrypted, or was not known to be plaintext.
    pub(super) fn handle_closed(
        &mut self,
        now: Now,
        id: ConnectionId,
        unsent: Vec<Bytes>,
        effects: &mut Effects<H::Mail>,
    ) {
        if let Some(Entry::Arriving(_)) = self.table.get_mut(id) {
            let notice = self.record_failure(now, id, &Problem::Gone);
            self.table.remove(id);
            return self.deliver_close_notice(now, id, notice, effects);
        }
        let notice = match self.table.remove(id) {
            Some(Entry::Closing(notice)) => notice,
            Some(Entry::Open(session)) => {
                if let End::Requested(cut_at) = session.end {
                    self.due.remove(&(cut_at, id));
                }
                CloseNotice::Closed(session.into_unsent())
            }
            _ => CloseNotice::Closed(unsent),
        };
        self.deliver_close_notice(now, id, notice, effects);
    }

    fn deliver_close_notice(
        &mut self,
        now: Now,
        id: ConnectionId,
        notice: CloseNotice,
        effects: &mut Effects<H::Mail>,
    ) {
        match notice {
            CloseNotice::Silent => {}
            CloseNotice::Closed(unsent) => {
                self.report(now, Event::Closed { connection: id, unsent }, effects);
            }
            CloseNotice::Redial(dial, Dial { address, until, .. }) if until > now.mono => {
                self.dials.insert(dial, Dial { address: address.clone(), until, is_plain: true });
                effects.push(Effect::Connect { dial, address, within: until.since(now.mono) });
            }
            CloseNotice::Redial(dial, _) => {
                self.report(now, Event::ConnectFailed { dial, error: DialError::TimedOut }, effects);
            }
            CloseNotice::Failed(dial, error) => {
                self.report(now, Event::ConnectFailed { dial, error }, effects);
            }
        }
    }
}

/// Returns the TLS server name for `HOST:PORT`. Some addresses, such as a link-local one with a zone, are not valid in TLS. Nodes are
/// identified by their certificates, so any name will do then.
fn server_name(address: &str) -> ServerName<'static> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned())
        .unwrap_or_else(|_| ServerName::try_from("node").expect("letters are a name"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_address_that_can_be_dialled_has_a_name() {
        for (address, name) in [
            ("[::1]:33092", "::1"),
            ("10.0.0.1:33092", "10.0.0.1"),
            ("broker-1:33092", "broker-1"),
            ("[fe80::1%eth0]:33092", "node"),
        ] {
            assert_eq!(server_name(address).to_str(), name, "{address}");
        }
    }
}
