//! Tracks which nodes are peers, and their addresses. The peers given at startup are contacted first; after that, the set follows the
//! metadata. A node that does not know a member yet learns of it when that member connects.

use core::net::IpAddr;
use std::collections::{BTreeMap, VecDeque};

use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::peer::{Hello, Instance, Introduction, Peer, QuorumStatus, Reason, Refusal, UpgradeHold};

use super::addresses::{Addresses, Source, ip_of};
use super::instances::{Greeting, Process};
use super::{LinkEvent, Links, Loss, PeerAddress, Proof, host_of};

/// Maximum number of peers: far more than a cluster has members.
const PEERS_MAX: usize = 256;

/// Returns the ID of the replicas on the data directory with this disk ID.
pub const fn replica_id_of(disk: [u8; 16]) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = disk;
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

/// What is known of another node.
#[derive(Debug)]
pub(super) struct PeerNode {
    pub(super) addresses: Addresses,
    /// The process regarded as this node; all zeroes before first contact.
    pub(super) process: Process,
    /// Processes that were found to run on copies of its data directory, the latest first.
    pub(super) duplicates: VecDeque<Process>,
    /// The newest protocol version that both nodes support; 0 before first contact.
    pub(super) version: u16,
    pub(super) hold: UpgradeHold,
    pub(super) software: String,
    /// The DNS name that it wants to be known by; empty if it has none.
    pub(super) name: String,
    /// The port of each shard; empty before first contact.
    pub(super) ports: Vec<u16>,
}

impl PeerNode {
    fn new(addresses: Addresses) -> Self {
        Self {
            addresses,
            process: Process::default(),
            duplicates: VecDeque::new(),
            version: 0,
            hold: UpgradeHold::default(),
            software: String::new(),
            name: String::new(),
            ports: Vec::new(),
        }
    }
}

/// What is known about the cluster's members besides their addresses.
#[derive(Debug, Default)]
pub(super) struct MembershipState {
    /// Nodes that have left, with the disks that they had; `None` until the metadata has node addresses.
    removed: Option<BTreeMap<NodeId, u64>>,
    /// The cluster that peers belong to, for a node that does not know its own yet.
    peer_cluster_id: Option<[u8; 16]>,
    /// A peer has reported that this node was decommissioned.
    pub(super) is_dismissed: bool,
    /// New peers must present a node certificate.
    pub(super) needs_certificate: bool,
    /// The claim of a cluster that regards this node, which is not in it, as its member: see [`Links::poll_claim`].
    claimed_from: Option<String>,
    /// The id of that cluster.
    claimant: Option<[u8; 16]>,
    /// What that cluster has reported with its claim.
    claimant_quorum: QuorumStatus,
    /// What this node reports about its own cluster.
    pub(super) quorum: QuorumStatus,
    /// The entry of this node in `--peers`; its host is empty if that is not known.
    own_address: Option<PeerAddress>,
    /// The metadata has a different address for this node than `--peers`. This may be a restored copy whose metadata describes the original
    /// cluster, so its addresses are ignored for the nodes in `--peers`.
    is_relocated: bool,
}

impl Links {
    /// Sets whether only nodes with a certificate may become members.
    #[must_use]
    pub fn with_certificates_needed(mut self, are_needed: bool) -> Self {
        self.roster.needs_certificate = are_needed;
        self
    }

    /// Sets the host that this node listens on. Peers dial it there instead of at the source address of its connections.
    pub fn set_host(&mut self, host: &str) {
        host.clone_into(&mut self.instance.host);
    }

    /// Whether a peer has reported that this node was decommissioned.
    pub const fn is_dismissed(&self) -> bool {
        self.roster.is_dismissed
    }

    /// Returns the host at which a node is currently connected.
    pub fn working_host(&self, node: NodeId) -> Option<&str> {
        Some(&self.nodes.get(&node).filter(|_| self.reaches(node))?.addresses.tried().host)
    }

    /// Applies the membership from the metadata: the addresses of `members`, and the `removed` nodes that have left.
    pub fn follow<M>(
        &mut self,
        now: Mono,
        members: impl Iterator<Item = PeerAddress>,
        removed: &BTreeMap<NodeId, u64>,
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
                self.record_address(now, Source::Metadata, address);
            }
        }
        for (&node, &disk) in removed {
            // The ID may have been reused by a later member that the local metadata does not have yet.
            if self
                .nodes
                .get(&node)
                .is_some_and(|known| known.version == 0 || replica_id_of(known.process.disk) == disk)
            {
                self.remove_peer_node(node, effects);
            }
        }
        self.roster.removed = Some(removed.clone());
    }

    /// Records a possible address of a node.
    pub(super) fn record_address(&mut self, now: Mono, source: Source, address: PeerAddress) {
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
        // The first shard listens at the node's address, and reports the ports of the others.
        self.add(Peer { node, shard: ShardId(0) }, now);
    }

    fn remove_peer_node<M>(&mut self, node: NodeId, effects: &mut Effects<M>) {
        self.nodes.remove(&node);
        self.problems.handle_resolved(node);
        self.dials.retain(|_, to| to.node != node);
        let mut connections: SortedSet<ConnectionId> =
            self.incoming_of(node).map(|(connection, _)| connection).collect();
        for (peer, link) in self.links.extract_if(.., |to, _| to.node == node) {
            connections.extend(link.connection());
            self.events.push_back(LinkEvent::Lost { peer, loss: Loss::Refused });
        }
        connections.into_iter().for_each(|connection| self.close_connection(connection, effects));
    }

    /// Whether the sender of a hello is a peer, or a member that this node does not know yet.
    pub(super) fn is_peer(&self, hello: &Hello, proof: Proof) -> bool {
        let ours = self.this.cluster.or(self.roster.peer_cluster_id);
        let is_proven = proof != Proof::Plain || !self.roster.needs_certificate;
        self.nodes.contains_key(&hello.from.node)
            || ours.is_some() && hello.from.cluster == ours && is_proven && self.nodes.len() < PEERS_MAX
    }

    /// Whether [`poll_claim`](Self::poll_claim) has a claim to return.
    pub(super) const fn is_claimed(&self) -> bool {
        self.roster.claimed_from.is_some()
    }

    /// Refuses a node that has left this cluster.
    pub(super) fn check_not_removed(&self, from: &Introduction) -> Result<(), Refusal> {
        let disk = self.roster.removed.as_ref().and_then(|removed| removed.get(&from.node));
        if disk == Some(&replica_id_of(from.disk)) {
            let message = format!("node {} has been decommissioned", from.node);
            return Err(Refusal { reason: Reason::Dismissed.number(), message });
        }
        Ok(())
    }

    /// Returns a cluster's claim since the last call, as `ID@ADDRESS`: the member that it expects here, and where the claiming node
    /// listens.
    pub const fn poll_claim(&mut self) -> Option<String> {
        self.roster.claimed_from.take()
    }

    /// Returns the id of the cluster that has made the latest claim.
    pub const fn claimant(&self) -> Option<[u8; 16]> {
        self.roster.claimant
    }

    /// Returns whether the cluster that has made the latest claim had a controller then.
    pub const fn claimant_has_controller(&self) -> bool {
        self.roster.claimant_quorum.has_controller
    }

    /// Sets whether this node's cluster has a controller, which its later claims report.
    pub const fn set_has_controller(&mut self, has_controller: bool) {
        self.roster.quorum.has_controller = has_controller;
    }

    /// Refuses a cluster that expects its member here and finds a node without peers: the member has lost its disk, and with it its ID and
    /// its seeds. So may all nodes in `--peers` have, and then they found another cluster.
    /// Claims from nodes that could not become peers are ignored.
    pub(super) fn check_claim(
        &mut self,
        hello: &Hello,
        quorum: QuorumStatus,
        proof: Proof,
        host: Option<&str>,
    ) -> Result<(), Refusal> {
        let (here, from) = (self.this.node, &hello.from);
        let is_alone = self.nodes.is_empty() && self.this.cluster.is_none();
        // The ports of the other shards may be ephemeral, and be reused by unrelated nodes.
        let is_claim = from.cluster.is_some() && hello.shard == ShardId(0);
        let is_refounded = self.roster.own_address.is_some()
            && hello.node == here
            && from.node != here
            && !self.nodes.contains_key(&from.node)
            && self.this.cluster.is_some_and(|own| Some(own) != from.cluster);
        if !(is_alone || is_refounded) || !is_claim || proof == Proof::Plain && self.roster.needs_certificate
        {
            return Ok(());
        }
        let address = host.zip(from.ports.first()).map(|(host, port)| format!("{host}:{port}"));
        self.roster.claimed_from =
            Some(format!("{}@{}", hello.node, address.as_deref().unwrap_or("ADDRESS")));
        self.roster.claimant = from.cluster;
        self.roster.claimant_quorum = quorum;
        let state = if is_alone { "runs alone" } else { "is in another cluster" };
        let message = format!("node {here} {state}, and a cluster looks for its member at that address");
        Err(Refusal { reason: Reason::Cluster.number(), message })
    }

    /// Records the address of a peer that has connected from `remote`. In a cluster with static membership, only the configured addresses
    /// count.
    pub(super) fn record_observed_address(&mut self, now: Mono, greeting: &Greeting, remote: Option<IpAddr>) {
        let from = &greeting.from;
        let host = listening_host(&greeting.instance, remote);
        self.roster.peer_cluster_id = self.roster.peer_cluster_id.or(from.cluster);
        if let Some((host, &port)) = host.zip(from.ports.first())
            && (self.roster.removed.is_some() || !self.nodes.contains_key(&from.node))
        {
            self.record_address(now, Source::Observed, PeerAddress { node: from.node, host, port });
        }
    }
}

/// Returns the host at which a process that connected from `remote` listens: the IP address that it has bound, if that is reachable from
/// here.
pub(super) fn listening_host(instance: &Instance, remote: Option<IpAddr>) -> Option<String> {
    let is_reachable =
        |bound: &IpAddr| !bound.is_loopback() || remote.is_some_and(|remote| remote.is_loopback());
    ip_of(&instance.host).filter(is_reachable).or(remote).map(host_of)
}
