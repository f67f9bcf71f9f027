//! Which nodes are peers, and where they are looked for. Those that the node was started with say whom to ask first; then nodes come and go
//! with the metadata. One that has yet to hear of a member learns of it when that one connects.

use core::net::IpAddr;
use std::collections::{BTreeMap, VecDeque};

use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::peer::{Hello, Instance, Introduction, LAYOUT_VERSION, Peer, Reason, Refusal};

use super::addresses::{Addresses, Source, ip_of};
use super::instances::{Greeting, Process};
use super::{LinkEvent, Links, Loss, PeerAddress, Proof, host_of};

/// Most peers: far more than a cluster has members.
const PEERS_MAX: usize = 256;

/// What the copies on a data directory of this name are called.
pub const fn copy_of(disk: [u8; 16]) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = disk;
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

/// What is known of another node.
#[derive(Debug)]
pub(super) struct PeerNode {
    pub(super) addresses: Addresses,
    /// The process that is taken for it; all zeroes before it was heard.
    pub(super) process: Process,
    /// Processes that were found to run on copies of its data directory, the latest first.
    pub(super) duplicates: VecDeque<Process>,
    /// Of the protocol, the newest that both nodes speak; 0 before it was heard.
    pub(super) version: u16,
    pub(super) software: String,
    /// The DNS name that it wants to be known by; empty if it has none.
    pub(super) name: String,
    /// By shard; none before it was heard.
    pub(super) ports: Vec<u16>,
}

impl PeerNode {
    fn new(addresses: Addresses) -> Self {
        Self {
            addresses,
            process: Process::default(),
            duplicates: VecDeque::new(),
            version: 0,
            software: String::new(),
            name: String::new(),
            ports: Vec::new(),
        }
    }
}

/// What is known of the members of the cluster besides where they are.
#[derive(Debug, Default)]
pub(super) struct Roster {
    /// Nodes that have left, with the disks that they had; none before the metadata says where nodes are.
    former: Option<BTreeMap<NodeId, u64>>,
    /// The cluster that peers are in, for a node that has yet to learn it.
    heard_of: Option<[u8; 16]>,
    /// A peer has said that this node has left.
    pub(super) is_dismissed: bool,
    /// Nobody becomes a peer without the certificate of a node.
    pub(super) needs_certificate: bool,
    /// The claim of a cluster that takes this node, which has no peers, for its member: see [`Links::poll_claim`].
    claimed_from: Option<String>,
    /// The entry of this node in `--peers`; its host is empty if that is not known.
    own_address: Option<PeerAddress>,
    /// The metadata has this node at another address than `--peers`. This may be a restored copy, whose metadata describes the original
    /// cluster, so the addresses in it do not count for the nodes in `--peers`.
    is_relocated: bool,
}

impl Links {
    /// The same where only nodes with a certificate become members, if so asked.
    #[must_use]
    pub fn with_certificates_needed(mut self, are_needed: bool) -> Self {
        self.roster.needs_certificate = are_needed;
        self
    }

    /// Sets the host that this node listens on. Peers dial it there instead of at the source address of its connections.
    pub fn set_host(&mut self, host: &str) {
        host.clone_into(&mut self.instance.host);
    }

    /// Whether a peer has said that this node has been decommissioned.
    pub const fn is_dismissed(&self) -> bool {
        self.roster.is_dismissed
    }

    /// The host at which a node is reached now.
    pub fn working_host(&self, node: NodeId) -> Option<&str> {
        Some(&self.nodes.get(&node).filter(|_| self.reaches(node))?.addresses.tried().host)
    }

    /// The metadata says that members are there, and that these nodes have left.
    pub fn follow<M>(
        &mut self,
        now: Mono,
        members: impl Iterator<Item = PeerAddress>,
        former: &BTreeMap<NodeId, u64>,
        effects: &mut Effects<M>,
    ) {
        let (own, others): (Vec<_>, Vec<_>) = members.partition(|address| address.node == self.this.node);
        if let Some(recorded) = own.first() {
            self.confirm_name(&recorded.host);
            self.roster.is_relocated |= self.roster.own_address.as_ref().is_some_and(|given| {
                given.port != recorded.port || !given.host.is_empty() && given.host != recorded.host
            });
        }
        for address in others {
            let is_given = self
                .nodes
                .get(&address.node)
                .is_some_and(|known| known.addresses.get(Source::Given).is_some());
            if !(self.roster.is_relocated && is_given) {
                self.note_address(now, Source::Metadata, address);
            }
        }
        for (&node, &disk) in former {
            // Its number may be that of a later member, of which the metadata here has yet to tell.
            if self
                .nodes
                .get(&node)
                .is_some_and(|known| known.version == 0 || copy_of(known.process.disk) == disk)
            {
                self.part_with(node, effects);
            }
        }
        self.roster.former = Some(former.clone());
    }

    /// A node may be found there.
    pub(super) fn note_address(&mut self, now: Mono, source: Source, address: PeerAddress) {
        let node = address.node;
        if self.is_closed {
            return;
        }
        if node == self.this.node {
            self.roster.own_address = Some(address);
            return;
        }
        if let Some(known) = self.nodes.get_mut(&node) {
            known.addresses.insert(source, address);
            return;
        }
        self.nodes.insert(node, PeerNode::new(Addresses::new(source, address)));
        // The first shard listens where the node is found, and says where the others do.
        self.add(Peer { node, shard: ShardId(0) }, now);
    }

    fn part_with<M>(&mut self, node: NodeId, effects: &mut Effects<M>) {
        self.nodes.remove(&node);
        self.problems.handle_over(node);
        self.dials.retain(|_, to| to.node != node);
        let mut connections: Vec<ConnectionId> =
            self.incoming_of(node).map(|(connection, _)| connection).collect();
        for (peer, link) in self.links.extract_if(.., |to, _| to.node == node) {
            connections.extend(link.connection());
            self.events.push_back(LinkEvent::Lost { peer, loss: Loss::Refused });
        }
        connections.into_iter().for_each(|connection| self.hang_up(connection, effects));
    }

    /// Whether who says hello is a peer, or a member of which this node has yet to hear.
    pub(super) fn is_peer(&self, hello: &Hello, proof: Proof) -> bool {
        let ours = self.this.cluster.or(self.roster.heard_of);
        let is_proven = proof != Proof::Plain || !self.roster.needs_certificate;
        self.nodes.contains_key(&hello.from.node)
            || ours.is_some()
                && hello.from.cluster == ours
                && hello.version_max >= LAYOUT_VERSION
                && is_proven
                && self.nodes.len() < PEERS_MAX
    }

    /// Whether [`poll_claim`](Self::poll_claim) has something to tell.
    pub(super) const fn is_claimed(&self) -> bool {
        self.roster.claimed_from.is_some()
    }

    /// Refuses a node that has left this cluster.
    pub(super) fn check_former(&self, from: &Introduction) -> Result<(), Refusal> {
        let disk = self.roster.former.as_ref().and_then(|former| former.get(&from.node));
        if disk == Some(&copy_of(from.disk)) {
            let message = format!("node {} has been decommissioned", from.node);
            return Err(Refusal { reason: Reason::Dismissed.number(), message });
        }
        Ok(())
    }

    /// The claim of a cluster since the last call, as `ID@ADDRESS`: the member that it expects here, and where the claiming node listens.
    pub const fn poll_claim(&mut self) -> Option<String> {
        self.roster.claimed_from.take()
    }

    /// Refuses a cluster that looks for its member here and finds a node without peers: the member has lost its disk, and with it its id
    /// and its seeds. Whoever could not become a peer is not believed.
    pub(super) fn check_claim(
        &mut self,
        hello: &Hello,
        proof: Proof,
        host: Option<&str>,
    ) -> Result<(), Refusal> {
        let (here, from) = (self.this.node, &hello.from);
        let is_alone = self.nodes.is_empty() && self.this.cluster.is_none();
        // The ports of further shards may be ephemeral, and pass to unrelated nodes.
        let is_claim = from.cluster.is_some() && hello.shard == ShardId(0);
        if !is_alone || !is_claim || proof == Proof::Plain && self.roster.needs_certificate {
            return Ok(());
        }
        let address = host.zip(from.ports.first()).map(|(host, port)| format!("{host}:{port}"));
        self.roster.claimed_from =
            Some(format!("{}@{}", hello.node, address.as_deref().unwrap_or("ADDRESS")));
        let message = format!("node {here} runs alone, and a cluster looks for its member at that address");
        Err(Refusal { reason: Reason::Cluster.number(), message })
    }

    /// A peer has connected from `remote`. In a cluster whose nodes never change, only what it was started with counts.
    pub(super) fn note_seen(&mut self, now: Mono, greeting: &Greeting, remote: Option<IpAddr>) {
        let from = &greeting.from;
        let host = listening_host(&greeting.instance, remote);
        self.roster.heard_of = self.roster.heard_of.or(from.cluster);
        if let Some((host, &port)) = host.zip(from.ports.first())
            && (self.roster.former.is_some() || !self.nodes.contains_key(&from.node))
        {
            self.note_address(now, Source::Seen, PeerAddress { node: from.node, host, port });
        }
    }
}

/// The host at which a process that has connected from `remote` listens: the IP address that it has bound, if that is reachable from here.
pub(super) fn listening_host(instance: &Instance, remote: Option<IpAddr>) -> Option<String> {
    let is_reachable =
        |bound: &IpAddr| !bound.is_loopback() || remote.is_some_and(|remote| remote.is_loopback());
    ip_of(&instance.host).filter(is_reachable).or(remote).map(host_of)
}
