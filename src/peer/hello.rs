//! The handshake between nodes, on both ends of a connection, and what shards learn about each other from it.

use bytes::Bytes;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{ConnectionId, Received};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::frame;
use ringmain_wire::peer::{
    Hello, Instance, Introduction, Kind, Peer, QuorumStatus, Reason, Refusal, UpgradeHold, Welcome, encode,
};

use super::greeting::{peer_of, validate_hello, validate_welcome, with_remedy};
use super::incoming::HANDSHAKE_BYTES_MAX;
use super::instances::Greeting;
use super::link::STABLE_AFTER;
use super::members::listening_host;
use super::problems::{Party, ReportWhen};
use super::{Arrived, Links, Loss, Sender};

/// Advice for a client that connects to the peer port.
pub(super) const CLIENT_PORTS_HINT: &str = "; clients connect to the address of --native, --kafka or --http";

impl Links {
    /// Returns the payload of this shard's hellos and welcomes.
    pub(super) fn greeting_payload(&self) -> [Bytes; 3] {
        [self.instance.to_payload(), self.roster.quorum.to_payload(), self.hold.to_payload()]
    }

    /// Handles input on an outgoing connection: the response to hello, or end of stream.
    pub(super) fn handle_response<M>(
        &mut self,
        now: Mono,
        to: Peer,
        connection: ConnectionId,
        data: &Received<'_>,
        effects: &mut Effects<M>,
    ) {
        let Received::Lent(bytes @ [_, ..]) = data else {
            self.close_connection(connection, effects);
            return self.handle_end_of_stream(now, to);
        };
        let Some(response) = self.links.get_mut(&to).and_then(|link| link.handle_response(bytes)) else {
            // The peer has switched to this connection, but its last frames on the other one were lost.
            self.close_connection(connection, effects);
            return self.lose(now, to, Loss::Closed);
        };
        let validated = match frame::split(response, HANDSHAKE_BYTES_MAX) {
            Ok(None) => Ok(None),
            Ok(Some((frame, _))) => read_response(&self.this, to, &frame).map(Some),
            Err(error) => Err(not_a_node_refusal(&error)),
        };
        match validated {
            Ok(None) => effects.push(Effect::Receive { connection, into: None }),
            Ok(Some(greeting)) => {
                effects.push(Effect::Receive { connection, into: None });
                self.handle_welcome(now, to, &greeting, effects);
            }
            Err(refusal) if refusal.reason == Reason::Dismissed.number() => {
                self.close_connection(connection, effects);
                self.roster.is_dismissed = true;
                self.lose(now, to, Loss::Silent);
            }
            Err(refusal) => {
                self.close_connection(connection, effects);
                let message = format!("does not work with this node: {}", with_remedy(&refusal));
                self.record_problem(now, to, &message, ReportWhen::Immediately);
                if refusal.reason == Reason::Duplicate.number()
                    && let Some((known, link)) = self.nodes.get_mut(&to.node).zip(self.links.get(&to))
                {
                    known.addresses.block(link.source);
                }
                self.lose(now, to, Loss::Silent);
            }
        }
    }

    fn handle_welcome<M>(&mut self, now: Mono, to: Peer, greeting: &Greeting, effects: &mut Effects<M>) {
        let process = greeting.process();
        if let Some(link) = self.links.get_mut(&to) {
            link.handle_welcome(now, process, &mut self.events);
            if let Some(known) = self.nodes.get_mut(&to.node).filter(|_| to.shard == ShardId(0)) {
                // Another address may have been selected during the handshake, and only a failure of this link would move on from it.
                known.addresses.select(link.source);
            }
            let switches = self.this.node > to.node;
            // Waiting keeps two shards from closing each other's new connections for ever.
            link.switch_at = switches.then_some(now + STABLE_AFTER);
            let deadline = link.deadline();
            self.expect(deadline);
        }
        if !self.is_superseded(greeting) {
            self.record_peer_info(now, greeting, effects);
            // The peer was reached at a known address, which is all that a probe would show.
            self.accept_verified(now, to.node, process, effects);
        }
        self.clear_problem(to.node);
    }

    /// Handles the first frame of an incoming connection. Returns the sender if it is a complete, valid hello that needs no verification.
    pub(super) fn handle_greeting<M>(
        &mut self,
        now: Mono,
        arrived: &mut Arrived<'_>,
        effects: &mut Effects<M>,
    ) -> Option<Sender> {
        let connection = arrived.connection;
        let frame = arrived.greeting()?;
        let (mut party, hello) = match Kind::from_number(frame.header.api) {
            Some(Kind::Apply) => {
                self.handle_join_request(connection, frame.body, effects);
                return None;
            }
            Some(Kind::Identify) => {
                self.handle_identify(connection, frame.body, effects);
                return None;
            }
            Some(Kind::Hello) => (Party::UnknownNode, frame::decode::<Hello>(frame.body)),
            _ => (Party::Client, Err(frame::FrameError::Malformed)),
        };
        let (proof, ends) = self.incoming.get(&connection).map(|incoming| (incoming.proof, incoming.ends))?;
        let validated = hello.map_err(|error| missing_hello_refusal(&error)).and_then(|hello| {
            let instance =
                Instance::from_payload(frame.payload).map_err(|error| missing_hello_refusal(&error))?;
            let host = listening_host(&instance, ends.map(|ends| ends.remote.ip()));
            self.check_identity(hello.from.node, proof)?;
            self.check_not_removed(&hello.from)?;
            self.check_not_blocked(hello.from.node)?;
            let quorum =
                QuorumStatus::from_payload(frame.payload).map_err(|error| missing_hello_refusal(&error))?;
            self.check_claim(&hello, quorum, proof, host.as_deref())?;
            let version =
                validate_hello(&self.this, self.version_min, &hello, |_| self.is_peer(&hello, proof))?;
            self.record_certified(hello.from.node, proof, effects);
            let hold =
                UpgradeHold::from_payload(frame.payload).map_err(|error| missing_hello_refusal(&error))?;
            let greeting = Greeting { from: hello.from, instance, version, hold };
            self.check_process(now, &greeting)?;
            Ok(greeting)
        });
        match validated {
            Ok(greeting) => {
                let welcome = Welcome { version: greeting.version, from: self.this.clone() };
                let segments = encode(Kind::Welcome, &welcome, self.greeting_payload());
                effects.push(Effect::Send { connection, segments });
                self.incoming.get_mut(&connection)?.is_sending = true;
                if self.needs_verification(&greeting) {
                    self.add(Peer { node: greeting.from.node, shard: ShardId(0) }, now);
                    self.verify(now, connection, greeting);
                    return None;
                }
                self.accept(now, connection, &greeting, effects)
            }
            Err(refusal) => {
                if refusal.reason == Reason::Duplicate.number() {
                    party = Party::Duplicate;
                }
                let message = format!("is refused: {}", with_remedy(&refusal));
                if self.is_claimed() {
                    // Recorded for `cluster health` only. The code that handles the claim logs it.
                    self.problems.handle(now, party, &message, ReportWhen::Immediately);
                } else if !matches!(
                    Reason::from_number(refusal.reason),
                    Some(Reason::Outdated | Reason::Dismissed)
                ) {
                    self.log_problem(now, party, &message, ReportWhen::Immediately);
                }
                effects.push(Effect::Send { connection, segments: encode(Kind::Refusal, &refusal, []) });
                self.close_connection(connection, effects);
                None
            }
        }
    }

    /// Accepts `connection` as the one from the shard that sent `greeting`, replacing any earlier one.
    pub(super) fn accept<M>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        greeting: &Greeting,
        effects: &mut Effects<M>,
    ) -> Option<Sender> {
        let sender = Sender { peer: peer_of(&greeting.from), generation: greeting.from.generation };
        let previous = self
            .incoming_of(sender.peer.node)
            .find(|(_, incoming)| incoming.from().is_some_and(|from| from.peer == sender.peer));
        if let Some((previous, _)) = previous {
            self.close_connection(previous, effects);
        }
        let incoming = self.incoming.get_mut(&connection)?;
        incoming.greet(now, sender, greeting.process());
        let remote = incoming.ends.map(|ends| ends.remote.ip());
        self.record_observed_address(now, greeting, remote);
        // A verified process is the current one regardless of its generation: it may run on a restored directory.
        if self.needs_verification(greeting) || !self.is_superseded(greeting) {
            self.record_peer_info(now, greeting, effects);
        }
        Some(sender)
    }

    /// Whether a later run on the same directory is known, which means that the greeting was delayed.
    fn is_superseded(&self, greeting: &Greeting) -> bool {
        self.nodes.get(&greeting.from.node).is_some_and(|known| known.process.supersedes(&greeting.process()))
    }

    /// Records what a peer reported about itself, and dials its shards at their ports.
    fn record_peer_info<M>(&mut self, now: Mono, greeting: &Greeting, effects: &mut Effects<M>) {
        let from = &greeting.from;
        let Some(node) = self.nodes.get_mut(&from.node) else { return };
        (node.version, node.hold) = (greeting.version, greeting.hold);
        node.ports.clone_from(&from.ports);
        node.software.clone_from(&from.software);
        node.name.clone_from(&greeting.instance.name);
        self.replace_process(now, from.node, greeting.process(), effects);
        let shards = u16::try_from(from.ports.len()).unwrap_or(u16::MAX);
        let is_gone =
            |to: &Peer| to.node == from.node && (to.shard.get() >= shards.max(1) || !self.is_partner(*to));
        let gone: Vec<Peer> = self.links.keys().filter(|to| is_gone(to)).copied().collect();
        for to in gone {
            if let Some(connection) = self.links.remove(&to).and_then(|link| link.connection()) {
                self.close_connection(connection, effects);
            }
        }
        for to in (0..shards).map(|shard| Peer { node: from.node, shard: ShardId(shard) }) {
            if self.is_partner(to) {
                self.add(to, now);
            }
        }
    }
}

/// Parses and validates a peer's response to hello.
fn read_response(this: &Introduction, to: Peer, frame: &frame::Frame<'_>) -> Result<Greeting, Refusal> {
    let malformed = |error: frame::FrameError| not_a_node_refusal(&error);
    match Kind::from_number(frame.header.api) {
        Some(Kind::Welcome) => {
            let welcome = frame::decode::<Welcome>(frame.body).map_err(malformed)?;
            validate_welcome(this, to, &welcome)?;
            let instance = Instance::from_payload(frame.payload).map_err(malformed)?;
            let hold = UpgradeHold::from_payload(frame.payload).map_err(malformed)?;
            Ok(Greeting { from: welcome.from, instance, version: welcome.version, hold })
        }
        Some(Kind::Refusal) => Err(frame::decode::<Refusal>(frame.body).map_err(malformed)?),
        _ => Err(not_a_node_refusal(&frame::FrameError::Malformed)),
    }
}

/// Returns the refusal for an incoming connection that does not begin with a node's hello.
fn missing_hello_refusal(error: &frame::FrameError) -> Refusal {
    let message = format!("it does not speak the protocol between nodes ({error}){CLIENT_PORTS_HINT}");
    Refusal { reason: 0, message }
}

/// Returns the refusal for a dialled endpoint that does not respond like a node.
fn not_a_node_refusal(error: &frame::FrameError) -> Refusal {
    let message = format!(
        "the other end does not speak the protocol between nodes ({error}); is it a port for clients?"
    );
    Refusal { reason: 0, message }
}
