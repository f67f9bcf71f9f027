//! Runs that add faults of node identity to the usual ones. The cluster has three nodes, and in most runs it has grown from one by joining.
//!
//! `addresses` gives nodes new IP addresses, `copies` starts second instances on copies of their disks, and in `founder` the first node
//! loses its disk.

mod addresses;
mod copies;
mod founder;

use ringmain_peer::PeerAddress;
use ringmain_wire::ids::NodeId;

use super::joining::EntryMode;
use super::node::{Node, PEER_PORT};
use super::plan::Fault;
use super::{ClusterOutcome, NODES, NODES_MAX, SimEvent, World, evaluation, finish};
use crate::SECOND;
use crate::random::Random;

/// The situations that runs must cover.
pub const WANTED: [&str; 4] = [addresses::CHANGED, copies::REFUSED, copies::DRILL, founder::REFUSED];

/// The state of these faults in one run.
#[derive(Debug, Default)]
pub(super) struct IdentityFaults {
    is_enabled: bool,
    /// Whether nodes are started with `--advertise` and their names.
    advertises: bool,
    addresses: addresses::Addresses,
    copies: Option<copies::Copies>,
    founder: Option<founder::LostDisk>,
}

/// How a node is started.
#[derive(Debug, Default)]
pub(super) struct Flags {
    /// `--peers`.
    pub(super) peers: Vec<PeerAddress>,
    /// `--join`.
    pub(super) seeds: Vec<(String, u16)>,
    /// The node's host in `--rpc` or `--peers`, or `None` if it listens on all addresses.
    pub(super) host: Option<String>,
    /// `--advertise`.
    pub(super) name: Option<String>,
    /// `--accept-loss`.
    pub(super) accepts_loss: bool,
    /// Whether the node's disk is unused, so that the node stops if a cluster claims it.
    pub(super) stops_if_claimed: bool,
}

/// Runs one seed with these faults.
#[must_use]
pub fn run(seed: u64) -> ClusterOutcome {
    let mut random = Random::new(seed, 0x1de_000b);
    let mut world = World::of_kind(seed, None, true);
    let founders = *random.pick(&[1, 1, 1, NODES]);
    let plan = &mut world.plan;
    if let Some(growth) = &mut plan.growth {
        (growth.founders, growth.nodes, growth.keeps_three, growth.aims) = (founders, NODES, false, false);
    }
    (plan.has_transient_topics, plan.in_sync_min) = (false, 1);
    let faults = [Fault::NewAddress, Fault::NewAddresses, Fault::SecondInstance, Fault::FounderLosesDisk];
    // Half of all faults are of one or two of these kinds.
    let kinds = [*random.pick(&faults), *random.pick(&faults)];
    plan.faults.extend(kinds.into_iter().cycle().take(plan.faults.len().max(2)));
    world.nodes = (0..NODES_MAX).map(|_| Node::draw(&mut random, plan)).collect();
    // The spare hosts for disk copies.
    world.nodes[NODES..].iter_mut().for_each(|spare| spare.is_given_up = true);
    world.identity =
        IdentityFaults { is_enabled: true, advertises: random.chance(500), ..IdentityFaults::default() };
    finish(world)
}

/// Returns the DNS name of a host.
fn name_of(node: usize) -> String {
    format!("node-{}", node + 1)
}

fn peer(node: usize, host: usize) -> PeerAddress {
    PeerAddress { node: NodeId(node as u32 + 1), host: name_of(host), port: PEER_PORT }
}

impl World {
    /// Has the other nodes join early, replacing the operator of a growing cluster. Returns false in runs without identity faults.
    pub(super) fn begin_identity_faults(&mut self) -> bool {
        if self.identity.is_enabled {
            for node in self.plan.founders()..NODES {
                self.nodes[node].entry_mode = EntryMode::Unborn;
                let at = self.random.between(SECOND / 2, 2 * SECOND);
                self.after(at, SimEvent::Birth { node });
            }
        }
        self.identity.is_enabled
    }

    /// Ends the faults that would keep the cluster from healing.
    pub(super) fn end_identity_faults(&mut self) {
        self.stop_copies();
        self.rejoin_founder();
    }

    /// Returns how many nodes the cluster can have. Additional hosts only run disk copies.
    pub(super) fn cluster_size(&self) -> usize {
        if self.identity.is_enabled { NODES } else { self.nodes.len() }
    }

    /// Returns the command line of the node on a host.
    pub(super) fn flags(&self, host: usize) -> Flags {
        if let Some(flags) = self.drill_flags(host) {
            return flags;
        }
        let (node, founders) = (self.original_of(host), self.plan.founders());
        if !self.identity.is_enabled || founders > 1 {
            let peers = (0..founders).filter(|_| node < founders).map(|node| peer(node, node)).collect();
            return Flags { peers, host: Some(name_of(node)), ..Flags::default() };
        }
        let joins = !matches!(self.nodes[node].entry_mode, EntryMode::Founder);
        Flags {
            seeds: (0..NODES).filter(|_| joins).map(|seed| (name_of(seed), PEER_PORT)).collect(),
            name: self.identity.advertises.then(|| name_of(node)),
            ..Flags::default()
        }
    }

    /// Returns whether all three nodes are running and vote on every partition.
    fn is_fully_replicated(&self) -> bool {
        evaluation::difference_of_voters(&self.nodes[..NODES], NODES).is_none()
    }
}
