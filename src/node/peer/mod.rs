//! The connections of one shard with the shards of other nodes: logic without IO.
//!
//! Must never import: sockets, files, clocks, randomness, threads. [`Links`] keeps a connection to its `partners` on each peer
//! node, and dials again whatever happens. Only this shard speaks on those; what the others say comes in on connections of
//! their own. So frames to one peer arrive in the order in which they were sent, or not at all: a connection that ends loses
//! what was under way, which is told and left to the protocol above. It also sends what shows that a node is alive; here
//! silence is only noticed when it keeps something from being sent.
//!
//! Reading order: `link` (the way there), `incoming` (the way back), `hello` (how both begin), `greeting` (who talks to whom),
//! `members` (who the others are), `addresses` and `discovery` (where they are), `instances` (which process is which node), `probes`,
//! `applicants` (who wants to be one), `problems` (what the log says of them).

mod addresses;
mod applicants;
mod discovery;
mod greeting;
mod hello;
mod incoming;
mod instances;
mod link;
mod members;
mod partners;
mod probes;
mod problems;
mod proof;

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use ringmain_shard::effect::{DialToken, Effect, Effects};
use ringmain_shard::event::{ConnectionId, DialError, Ends, Received};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::peer::{Hello, Instance, VERSION, VERSION_MIN};
pub use ringmain_wire::peer::{Introduction, Kind, Peer, encode};

use addresses::Source;
pub use addresses::ip_of;
pub use applicants::{Applicant, host_of};
use discovery::Discovery;
use incoming::Incoming;
pub use incoming::{Arrived, PeerFrame, Sender};
pub use link::QUEUE_BYTES_MAX;
use link::{Due, Link};
pub use members::copy_of;
use members::{PeerNode, Roster};
use probes::{Outcome, Probes};
use problems::{Party, Problems, ReportWhen};
pub use proof::Proof;

/// How long a connection may take to be made. A packet that is lost is sent again after a second, which a new attempt beats.
const DIALLED_WITHIN: Duration = Duration::from_secs(1);

/// Where nodes look for each other unless they are told another port.
pub const RPC_PORT_DEFAULT: u16 = 33_092;

/// Where another node is found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node.
    pub node: NodeId,
    /// Host, as an address or a name; one with colons stands in brackets.
    pub host: String,
    /// Port at which its first shard listens for other nodes.
    pub port: u16,
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.host, self.port)
    }
}

/// What became of the way to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// Frames to it are taken from now on.
    Up {
        /// The peer.
        peer: Peer,
        /// Its node's start.
        generation: u32,
    },
    /// They are not, or no longer; what was under way may be lost.
    Lost {
        /// The peer.
        peer: Peer,
        /// How that shows.
        loss: Loss,
    },
}

/// How it shows that a peer cannot be reached. Each is told when it becomes so, not with every attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// The connection ended; whether the peer did shows at once, because it is dialled again.
    Closed,
    /// Its host says that nobody listens: the process is gone, or not there yet.
    Refused,
    /// It does not answer, takes nothing, or does not want to talk.
    Silent,
}

/// Why a frame was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsent {
    /// There is no connection.
    Down,
    /// As much waits for it as may.
    Full,
}

/// How it stands with another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The node.
    pub node: NodeId,
    /// Where it is looked for.
    pub address: PeerAddress,
    /// Its software version; empty before it was ever heard.
    pub software: String,
    /// Its shards, as it said; 0 before it was ever heard.
    pub shards: u16,
    /// Those that this shard is connected to.
    pub connected: u16,
    /// What keeps them apart, in words.
    pub problem: Option<String>,
}

/// The connections of one shard. Owned by it; its view of the others is its own.
#[derive(Debug)]
pub struct Links {
    this: Introduction,
    instance: Instance,
    nodes: BTreeMap<NodeId, PeerNode>,
    links: BTreeMap<Peer, Link>,
    outgoing: BTreeMap<ConnectionId, Peer>,
    incoming: BTreeMap<ConnectionId, Incoming>,
    dials: BTreeMap<DialToken, Peer>,
    dialled: u64,
    events: VecDeque<LinkEvent>,
    /// Peers whose connection to this shard has ended.
    hung_up: Vec<Peer>,
    problems: Problems,
    /// Links with frames that may be sent.
    touched: Vec<Peer>,
    /// Nothing is due before.
    due: Option<Mono>,
    is_closed: bool,
    /// The oldest version of the protocol that others may speak.
    version_min: u16,
    /// They have to encrypt.
    needs_tls: bool,
    /// Peers that have shown their certificate since this node started.
    certified: BTreeSet<NodeId>,
    roster: Roster,
    applicants: VecDeque<Applicant>,
    probes: Probes,
    discovery: Discovery,
}

impl Links {
    /// Of the shard that says `this` of itself, to the shards of `peers`. An entry for its own node says where that listens.
    pub fn new(this: Introduction, peers: Vec<PeerAddress>) -> Self {
        let mut links = Self {
            this,
            instance: Instance::default(),
            nodes: BTreeMap::new(),
            links: BTreeMap::new(),
            outgoing: BTreeMap::new(),
            incoming: BTreeMap::new(),
            dials: BTreeMap::new(),
            dialled: 0,
            events: VecDeque::new(),
            hung_up: Vec::new(),
            problems: Problems::default(),
            touched: Vec::new(),
            due: None,
            is_closed: false,
            version_min: VERSION_MIN,
            needs_tls: false,
            certified: BTreeSet::new(),
            roster: Roster::default(),
            applicants: VecDeque::new(),
            probes: Probes::default(),
            discovery: Discovery::default(),
        };
        peers.into_iter().for_each(|address| links.note_address(Mono(0), Source::Given, address));
        links
    }

    /// What this shard says of itself.
    pub fn introduction(&self) -> &Introduction {
        &self.this
    }

    /// The shards of other nodes that can be sent to.
    pub fn connected(&self) -> Vec<Peer> {
        self.links.iter().filter(|(_, link)| link.is_up()).map(|(&peer, _)| peer).collect()
    }

    /// The node belongs to this cluster from now on: nodes of others are no longer talked to.
    pub fn set_cluster(&mut self, cluster: [u8; 16]) {
        self.this.cluster = Some(cluster);
    }

    /// Nodes that speak only older versions of the protocol are no longer talked to.
    pub fn set_version_min(&mut self, version: u16) {
        self.version_min = self.version_min.max(version);
    }

    /// The same, with nodes that encrypt alone, if so asked.
    #[must_use]
    pub fn with_tls_needed(self, needs_tls: bool) -> Self {
        Self { needs_tls, ..self }
    }

    /// Whether a connection is one of these.
    pub fn has(&self, connection: ConnectionId) -> bool {
        self.outgoing.contains_key(&connection)
            || self.incoming.contains_key(&connection)
            || self.probes.has(connection)
    }

    /// How many shards a node has, once it was heard.
    pub fn shards(&self, node: NodeId) -> Option<u16> {
        let shards = self.nodes.get(&node)?.ports.len();
        u16::try_from(shards).ok().filter(|&shards| shards > 0)
    }

    /// Whether another node did not speak this version of the protocol when it was heard last.
    pub fn has_older_than(&self, version: u16) -> bool {
        self.nodes.values().any(|node| (1..version).contains(&node.version))
    }

    /// The newest version of the protocol that a node spoke when it was heard last; 0 before that.
    pub fn version(&self, node: NodeId) -> u16 {
        self.nodes.get(&node).map_or(0, |node| node.version)
    }

    /// The other nodes.
    pub fn others(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    /// Whether there is a connection to any shard of a node.
    pub fn reaches(&self, node: NodeId) -> bool {
        let first = Peer { node, shard: ShardId(0) };
        let last = Peer { node, shard: ShardId(u16::MAX) };
        self.links.range(first..=last).any(|(_, link)| link.is_up())
    }

    /// Bytes of frames that a peer's connection takes now; 0 where there is none.
    pub fn room(&self, to: Peer) -> usize {
        self.links.get(&to).map_or(0, Link::room)
    }

    /// Bytes that wait to be sent, and of frames half received.
    pub fn held_bytes(&self) -> usize {
        let incoming: usize = self.incoming.values().map(Incoming::held_bytes).sum();
        incoming + self.links.values().map(Link::held_bytes).sum::<usize>()
    }

    /// How it stands with each of the other nodes.
    pub fn status(&self) -> impl Iterator<Item = PeerStatus> {
        self.nodes.values().map(|PeerNode { addresses, ports, software, .. }| {
            let address = addresses.told();
            let node = address.node;
            let connected = self.links.iter().filter(|(to, link)| to.node == node && link.is_up()).count();
            let [shards, connected] =
                [ports.len(), connected].map(|count| u16::try_from(count).unwrap_or(u16::MAX));
            let problem = self.problems.of(node).map(str::to_owned);
            PeerStatus {
                node,
                address: address.clone(),
                software: software.clone(),
                shards,
                connected,
                problem,
            }
        })
    }

    /// What is wrong with a node that connects and is refused again and again. Clients at the wrong port are not meant.
    pub fn stranger(&self, now: Mono) -> Option<String> {
        let words = self.problems.of_stranger(now)?;
        Some(format!("a connection to the port for other nodes {words}"))
    }

    /// Another node has connected, or somebody who says so.
    pub fn handle_accepted<M>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        (proof, ends): (Proof, Option<Ends>),
        effects: &mut Effects<M>,
    ) {
        if self.is_closed {
            effects.push(Effect::Close { connection });
            return;
        }
        let mut incoming = Incoming::new(now, proof, ends);
        effects.push(incoming.receive(connection));
        self.expect(incoming.deadline());
        self.incoming.insert(connection, incoming);
    }

    /// A connection that was asked for stands.
    pub fn handle_connected<M>(
        &mut self,
        now: Mono,
        dial: DialToken,
        connection: ConnectionId,
        proof: Proof,
        effects: &mut Effects<M>,
    ) {
        if self.probes.has_dial(dial) {
            return self.handle_probe_connected(now, dial, (connection, proof), effects);
        }
        let Some(to) = self.dials.remove(&dial).filter(|to| self.links.contains_key(to)) else {
            effects.push(Effect::Close { connection });
            return;
        };
        if let Err(refusal) = self.check_proof(to.node, proof) {
            effects.push(Effect::Close { connection });
            self.note(now, to, &format!("is not talked to: {}", refusal.message), ReportWhen::AtOnce);
            return self.lose(now, to, Loss::Silent);
        }
        self.note_proof(to.node, proof, effects);
        let link = self.links.get_mut(&to).expect("checked above");
        link.handle_connected(now, connection);
        let deadline = link.deadline();
        self.expect(deadline);
        self.outgoing.insert(connection, to);
        let Peer { node, shard } = to;
        let from = self.this.clone();
        let hello = Hello { version_min: self.version_min, version_max: VERSION, node, shard, from };
        effects.push(Effect::Receive { connection, into: None });
        let segments = encode(Kind::Hello, &hello, [self.instance.to_payload()]);
        effects.push(Effect::Send { connection, segments });
    }

    /// A connection that was asked for could not be made.
    pub fn handle_connect_failed(&mut self, now: Mono, dial: DialToken, error: &DialError) {
        let Some(to) = self.dials.remove(&dial) else { return self.handle_probe_failed(now, dial) };
        let loss = if *error == DialError::Refused { Loss::Refused } else { Loss::Silent };
        let report_when = match error {
            DialError::Unresolved(_) => ReportWhen::AtOnce,
            _ => ReportWhen::IfItLasts,
        };
        self.note(now, to, &format!("cannot be reached: {error}"), report_when);
        self.lose(now, to, loss);
    }

    /// Bytes have arrived on one of these connections. What other nodes say is in what is given back, for
    /// [`give_back`](Self::give_back) in the end.
    pub fn handle_received<'a, M>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        data: Received<'a>,
        effects: &mut Effects<M>,
    ) -> Option<Arrived<'a>> {
        if let Some(&to) = self.outgoing.get(&connection) {
            self.handle_answer(now, to, connection, &data, effects);
            return None;
        }
        let Some(incoming) = self.incoming.get_mut(&connection) else {
            self.handle_probe_received(now, connection, &data, effects);
            return None;
        };
        let Some(mut arrived) = incoming.handle_received(now, connection, data) else {
            self.hang_up(connection, effects);
            return None;
        };
        if arrived.from.is_none() {
            arrived.from = self.handle_greeting(now, &mut arrived, effects);
        }
        Some(arrived)
    }

    /// The frames of what has arrived are dealt with: more is received.
    pub fn give_back<M>(&mut self, now: Mono, arrived: Arrived<'_>, effects: &mut Effects<M>) {
        let connection = arrived.connection;
        let Some(incoming) = self.incoming.get_mut(&connection) else { return };
        match arrived.error {
            None => {
                incoming.put_back(arrived);
                if incoming.unverified.is_none() {
                    effects.push(incoming.receive(connection));
                }
            }
            Some(error) => {
                let (party, remedy) = match arrived.from {
                    Some(from) => (Party::Node(from.peer.node), ""),
                    None => (Party::Client, hello::PORTS_OF_CLIENTS),
                };
                let words = format!("sends data that is not of the protocol between nodes: {error}{remedy}");
                self.tell(now, party, &words, ReportWhen::AtOnce);
                self.hang_up(connection, effects);
            }
        }
    }

    /// A send is out.
    pub fn handle_sent(&mut self, connection: ConnectionId) {
        if let Some(&to) = self.outgoing.get(&connection)
            && let Some(link) = self.links.get_mut(&to)
        {
            link.handle_sent();
            self.touched.push(to);
        }
    }

    /// A connection is gone.
    pub fn handle_closed(&mut self, now: Mono, connection: ConnectionId) {
        self.end_incoming(connection);
        self.finish_probe(now, connection, Outcome::Vacant);
        if let Some(to) = self.outgoing.remove(&connection) {
            self.lose(now, to, Loss::Closed);
        }
    }

    /// Takes a frame, as [`encode`] makes it, for a peer.
    ///
    /// # Errors
    /// When there is no connection, or too much waits for it already; the frame is let go then.
    pub fn send(&mut self, to: Peer, frame: Vec<Bytes>) -> Result<(), Unsent> {
        self.links.get_mut(&to).ok_or(Unsent::Down)?.send(frame)?;
        self.touched.push(to);
        Ok(())
    }

    /// The next change of the way to a peer.
    pub fn poll_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    /// The next peer whose connection to this shard has ended: it has given up what it had asked on that.
    pub fn poll_hung_up(&mut self) -> Option<Peer> {
        self.hung_up.pop()
    }

    /// Starts what is due: connections, sends, and the end of connections whose other end is silent.
    pub fn poll<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if self.due.is_some_and(|due| due <= now) {
            self.handle_due(now, effects);
        }
        let mut touched = core::mem::take(&mut self.touched);
        // Sends are carried out one after the other: an answer does not wait for old records to another node.
        touched.sort_by_key(|to| self.links.get(to).map_or(0, Link::held_bytes));
        for to in touched.drain(..) {
            let Some(link) = self.links.get_mut(&to) else { continue };
            if let Some((connection, segments)) = link.poll_send(now) {
                let deadline = link.deadline();
                self.expect(deadline);
                effects.push(Effect::Send { connection, segments });
            }
        }
        // Its memory serves the next turn.
        self.touched = touched;
    }

    /// When [`poll`](Self::poll) is wanted next if nothing happens before.
    pub fn deadline(&self) -> Option<Mono> {
        self.due
    }

    /// Ends all connections for good.
    pub fn close<M>(&mut self, effects: &mut Effects<M>) {
        self.is_closed = true;
        self.due = None;
        self.links.clear();
        self.discovery = Discovery::default();
        let outgoing = core::mem::take(&mut self.outgoing).into_keys();
        let incoming = core::mem::take(&mut self.incoming).into_keys();
        let all = outgoing.chain(incoming).chain(self.probes.abandon());
        effects.extend(all.map(|connection| Effect::Close { connection }));
    }

    fn add(&mut self, to: Peer, now: Mono) {
        let link = self.links.entry(to).or_insert_with(|| Link::new(to, now));
        link.wake(now);
        let deadline = link.deadline();
        self.expect(deadline);
    }

    fn expect(&mut self, deadline: Option<Mono>) {
        self.due = [self.due, deadline].into_iter().flatten().min();
    }

    fn handle_due<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        self.poll_names(now);
        self.poll_probes(now, effects);
        for (&to, link) in &mut self.links {
            match link.poll_due(now, &mut self.events) {
                None => {}
                Some(Due::Dial) => {
                    let PeerNode { addresses, ports, .. } = &self.nodes[&to.node];
                    let Some((source, address)) = addresses.to_dial() else { continue };
                    link.source = source;
                    let port = match to.shard {
                        ShardId(0) => address.port,
                        shard => ports[usize::from(shard.get())],
                    };
                    self.dialled += 1;
                    let dial = DialToken(self.dialled);
                    self.dials.insert(dial, to);
                    let address = format!("{}:{port}", address.host);
                    effects.push(Effect::Connect { dial, address, within: DIALLED_WITHIN });
                }
                Some(Due::Close(connection)) => {
                    self.outgoing.remove(&connection);
                    effects.push(Effect::Close { connection });
                }
            }
        }
        let is_late = |incoming: &Incoming| incoming.deadline().is_some_and(|deadline| deadline <= now);
        for (connection, _) in self.incoming.extract_if(.., |_, incoming| is_late(incoming)) {
            effects.push(Effect::Close { connection });
        }
        let links = self.links.values().filter_map(Link::deadline);
        let probes = self.probes.deadline().into_iter().chain(self.discovery.deadline());
        self.due = links.chain(probes).chain(self.incoming.values().filter_map(Incoming::deadline)).min();
    }

    fn lose(&mut self, now: Mono, to: Peer, loss: Loss) {
        if let Some(node) =
            self.nodes.get_mut(&to.node).filter(|_| to.shard == ShardId(0) && loss != Loss::Closed)
        {
            node.addresses.try_next();
            self.probe_seeds(now);
        }
        if let Some(link) = self.links.get_mut(&to) {
            link.lose(now, loss, &mut self.events);
            let deadline = link.deadline();
            self.expect(deadline);
        }
    }

    /// Ends a connection from this side.
    fn hang_up<M>(&mut self, connection: ConnectionId, effects: &mut Effects<M>) {
        self.outgoing.remove(&connection);
        self.end_incoming(connection);
        effects.push(Effect::Close { connection });
    }

    fn end_incoming(&mut self, connection: ConnectionId) {
        let from = self.incoming.remove(&connection).and_then(|incoming| incoming.from());
        self.hung_up.extend(from.map(|sender| sender.peer));
    }

    /// Something is wrong on the way to a peer.
    fn note(&mut self, now: Mono, to: Peer, words: &str, report_when: ReportWhen) {
        let first = Peer { shard: ShardId(0), ..to };
        if to == first {
            self.tell(now, Party::Node(to.node), words, report_when);
        } else if self.links.get(&first).is_some_and(Link::is_up) {
            // Otherwise it is the node's problem, which is reported already.
            let words = format!("(shard {}) {words}", to.shard);
            self.tell(now, Party::Node(to.node), &words, ReportWhen::IfItLasts);
        }
    }

    fn tell(&mut self, now: Mono, party: Party, words: &str, report_when: ReportWhen) {
        if !self.problems.handle(now, party, words, report_when) || !self.speaks() {
            return;
        }
        let node = if let Party::Node(node) = party { self.nodes.get(&node) } else { None };
        match node.map(|node| node.addresses.told()) {
            Some(address) => tracing::warn!("node {} ({address}) {words}", address.node),
            None => tracing::warn!("a connection to the port for other nodes {words}"),
        }
    }

    /// All shards meet the same problems; one of them reports them.
    fn speaks(&self) -> bool {
        self.this.shard == ShardId(0)
    }
}

#[cfg(test)]
mod tests;
