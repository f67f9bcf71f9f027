//! Hello and its answer, on both ends of a connection, and what shards learn of each other by it.

use core::time::Duration;

use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{ConnectionId, Received};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::frame;
use ringmain_wire::peer::{Hello, Introduction, Kind, Peer, Reason, Refusal, Welcome, encode};

use super::greeting::{judge_hello, judge_welcome, remedy, who};
use super::incoming::GREETING_BYTES_MAX;
use super::link::Process;
use super::problems::{Party, ReportWhen};
use super::{Arrived, Links, Loss, Sender, host_of};

/// Who was heard so lately is alive.
const ALIVE_WITHIN: Duration = Duration::from_secs(5);

/// What to do for who connects and is no node.
pub(super) const PORTS_OF_CLIENTS: &str = "; clients connect to the address of --native, --kafka or --http";

impl Links {
    /// Something has come back on a connection of this shard: the answer to hello, or its end.
    pub(super) fn handle_answer<M>(
        &mut self,
        now: Mono,
        to: Peer,
        connection: ConnectionId,
        data: &Received<'_>,
        effects: &mut Effects<M>,
    ) {
        let Received::Lent(bytes @ [_, ..]) = data else {
            self.hang_up(connection, effects);
            return self.lose(now, to, Loss::Closed);
        };
        let answer = self.links.get_mut(&to).and_then(|link| link.handle_answer(bytes));
        let judged = match answer.map(|answer| frame::split(answer, GREETING_BYTES_MAX)) {
            None | Some(Ok(None)) => Ok(None),
            Some(Ok(Some((frame, _)))) => read_answer(&self.this, to, &frame).map(Some),
            Some(Err(error)) => Err(not_a_node(&error)),
        };
        match judged {
            Ok(None) => effects.push(Effect::Receive { connection, into: None }),
            Ok(Some(welcome)) => {
                effects.push(Effect::Receive { connection, into: None });
                self.handle_welcome(now, to, &welcome, effects);
            }
            Err(refusal) if refusal.reason == Reason::Dismissed.number() => {
                self.hang_up(connection, effects);
                self.roster.is_dismissed = true;
                self.lose(now, to, Loss::Silent);
            }
            Err(refusal) => {
                self.hang_up(connection, effects);
                let words =
                    format!("does not work with this node: {}{}", refusal.message, remedy(refusal.reason));
                self.note(now, to, &words, ReportWhen::AtOnce);
                self.lose(now, to, Loss::Silent);
            }
        }
    }

    fn handle_welcome<M>(&mut self, now: Mono, to: Peer, welcome: &Welcome, effects: &mut Effects<M>) {
        if let Some(link) = self.links.get_mut(&to) {
            let process = Process { disk: welcome.from.disk, generation: welcome.from.generation };
            link.handle_welcome(now, process, &mut self.events);
        }
        self.learn(now, &welcome.from, welcome.version, effects);
        let is_whole = self.links.iter().all(|(other, link)| other.node != to.node || link.is_up());
        if is_whole && self.problems.handle_over(to.node) && self.speaks() {
            tracing::info!("node {} ({}) is connected", to.node, self.nodes[&to.node].addresses.told());
        }
    }

    /// Whoever connected says hello. Who it is, if it is whole and fits.
    pub(super) fn handle_greeting<M>(
        &mut self,
        now: Mono,
        arrived: &mut Arrived<'_>,
        effects: &mut Effects<M>,
    ) -> Option<Sender> {
        let connection = arrived.connection;
        let frame = arrived.greeting()?;
        let (party, hello) = match Kind::from_number(frame.header.api) {
            Some(Kind::Apply) => {
                self.handle_application(connection, frame.body, effects);
                return None;
            }
            Some(Kind::Hello) => (Party::Stranger, frame::decode::<Hello>(frame.body)),
            _ => (Party::Client, Err(frame::FrameError::Malformed)),
        };
        let (proof, ends) = self.incoming.get(&connection).map(|incoming| (incoming.proof, incoming.ends))?;
        let host = ends.map(|ends| host_of(ends.remote.ip()));
        let judged = hello.map_err(|error| no_hello(&error)).and_then(|hello| {
            self.check_proof(hello.from.node, proof)?;
            self.check_former(&hello.from)?;
            self.check_claim(&hello, proof, host.as_deref())?;
            let version = judge_hello(&self.this, self.version_min, &hello, |_| self.is_peer(&hello, proof))?;
            self.note_proof(hello.from.node, proof, effects);
            self.make_way(now, &hello.from, effects)?;
            Ok((version, hello.from))
        });
        match judged {
            Ok((version, from)) => {
                let sender = Sender { peer: who(&from), generation: from.generation };
                self.incoming.get_mut(&connection)?.greet(sender, from.disk);
                let welcome = Welcome { version, from: self.this.clone() };
                effects.push(Effect::Send { connection, segments: encode(Kind::Welcome, &welcome, []) });
                self.note_seen(now, &from, host);
                self.learn(now, &from, version, effects);
                Some(sender)
            }
            Err(refusal) => {
                let words = format!("is refused: {}{}", refusal.message, remedy(refusal.reason));
                if self.is_claimed() {
                    // For `cluster health`. The log is told by who takes the claim.
                    self.problems.handle(now, party, &words, ReportWhen::AtOnce);
                } else if !matches!(
                    Reason::from_number(refusal.reason),
                    Some(Reason::Outdated | Reason::Dismissed)
                ) {
                    self.tell(now, party, &words, ReportWhen::AtOnce);
                }
                effects.push(Effect::Send { connection, segments: encode(Kind::Refusal, &refusal, []) });
                self.hang_up(connection, effects);
                None
            }
        }
    }

    /// Ends the connection that `from` takes the place of. Refused if its owner lives on, or is a later start.
    fn make_way<M>(
        &mut self,
        now: Mono,
        from: &Introduction,
        effects: &mut Effects<M>,
    ) -> Result<(), Refusal> {
        let refuse = |reason: Reason, message: String| Err(Refusal { reason: reason.number(), message });
        let mut former = None;
        for (&connection, incoming) in &self.incoming {
            let Some(sender) = incoming.from().filter(|sender| sender.peer.node == from.node) else {
                continue;
            };
            if incoming.disk != from.disk && now.since(incoming.heard) < ALIVE_WITHIN {
                return refuse(Reason::SameNode, format!("two nodes have the id {}", from.node));
            }
            if incoming.disk == from.disk && sender.generation > from.generation {
                return refuse(Reason::Outdated, format!("a later start of node {} is connected", from.node));
            }
            if sender.peer == who(from) {
                former = Some(connection);
            }
        }
        if let Some(connection) = former {
            self.hang_up(connection, effects);
        }
        Ok(())
    }

    /// A peer has said who it is: its shards are dialled where they listen.
    fn learn<M>(&mut self, now: Mono, from: &Introduction, version: u16, effects: &mut Effects<M>) {
        let Some(node) = self.nodes.get_mut(&from.node) else { return };
        if node.disk == from.disk && node.generation > from.generation {
            return;
        }
        node.disk = from.disk;
        node.generation = from.generation;
        node.version = version;
        node.ports.clone_from(&from.ports);
        node.software.clone_from(&from.software);
        let shards = u16::try_from(from.ports.len()).unwrap_or(u16::MAX);
        let is_gone =
            |to: &Peer| to.node == from.node && (to.shard.get() >= shards.max(1) || !self.is_partner(*to));
        let gone: Vec<Peer> = self.links.keys().filter(|to| is_gone(to)).copied().collect();
        for to in gone {
            if let Some(connection) = self.links.remove(&to).and_then(|link| link.connection()) {
                self.hang_up(connection, effects);
            }
        }
        for to in (0..shards).map(|shard| Peer { node: from.node, shard: ShardId(shard) }) {
            if self.is_partner(to) {
                self.add(to, now);
            }
        }
    }
}

/// What a peer answers to hello.
fn read_answer(this: &Introduction, to: Peer, frame: &frame::Frame<'_>) -> Result<Welcome, Refusal> {
    let malformed = |error: frame::FrameError| not_a_node(&error);
    match Kind::from_number(frame.header.api) {
        Some(Kind::Welcome) => {
            let welcome = frame::decode::<Welcome>(frame.body).map_err(malformed)?;
            judge_welcome(this, to, &welcome)?;
            Ok(welcome)
        }
        Some(Kind::Refusal) => Err(frame::decode::<Refusal>(frame.body).map_err(malformed)?),
        _ => Err(not_a_node(&frame::FrameError::Malformed)),
    }
}

/// Somebody has connected and does not begin as nodes do.
fn no_hello(error: &frame::FrameError) -> Refusal {
    let message = format!("it does not speak the protocol between nodes ({error}){PORTS_OF_CLIENTS}");
    Refusal { reason: 0, message }
}

/// What was dialled does not answer as nodes do.
fn not_a_node(error: &frame::FrameError) -> Refusal {
    let message = format!(
        "the other end does not speak the protocol between nodes ({error}); is it a port for clients?"
    );
    Refusal { reason: 0, message }
}
