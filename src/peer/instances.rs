//! Ensures that only one process acts as each node. A restart, a move to another address and a copy of a running node's data directory all
//! look alike in a hello, so the frames of a new process stay unread until the known addresses of its node have been probed:
//!
//! - The new process responds there: it has restarted, and is accepted.
//! - Another process of the node responds: the new one is refused. A directory is locked by its process, so if both have the same disk ID,
//!   the new one runs on a copy. It then stops dialling that address, and cannot replace the original when that restarts.
//! - No process of the node is there, and none is still sending: it has moved, and is accepted.
//!
//! The hello is welcomed before that, because two nodes that verify each other would otherwise both wait.

use core::time::Duration;

use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::NodeId;
use ringmain_wire::peer::{Instance, Introduction, Reason, Refusal, UpgradeHold};

use super::addresses::Source;
use super::incoming::Incoming;
use super::probes::{Outcome, Purpose};
use super::{Links, Loss, PeerAddress};

/// A process on another disk is refused without a probe if the current one sent anything within this time.
const LIVENESS_WINDOW: Duration = Duration::from_secs(5);
/// A process that cannot be dialled remains the current one if it sent anything within this time.
const ACTIVITY_WINDOW: Duration = Duration::from_millis(900);
/// Maximum number of duplicate processes remembered per node. One that is forgotten is merely verified again.
const DUPLICATES_MAX: usize = 8;

/// One process of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Process {
    /// The id of its data directory.
    pub(super) disk: [u8; 16],
    /// How many times a process has been started on that directory.
    pub(super) generation: u32,
    /// See [`Instance::id`].
    pub(super) instance: u64,
}

impl Process {
    pub(super) const fn of(from: &Introduction, instance: u64) -> Self {
        Self { disk: from.disk, generation: from.generation, instance }
    }

    /// Whether `self` is a later run on the directory of `other`.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        self.disk == other.disk && self.generation > other.generation
    }
}

/// What a peer reported about itself in a hello or a welcome.
#[derive(Clone, Debug)]
pub(super) struct Greeting {
    pub(super) from: Introduction,
    pub(super) instance: Instance,
    /// The negotiated protocol version.
    pub(super) version: u16,
    pub(super) hold: UpgradeHold,
}

impl Greeting {
    pub(super) const fn process(&self) -> Process {
        Process::of(&self.from, self.instance.id)
    }
}

/// The search for a node's running process, on behalf of a new one.
#[derive(Debug)]
pub(super) struct Verification {
    node: NodeId,
    candidate: Process,
    /// The address that is being probed.
    source: Source,
    /// The addresses left to probe, in reverse order.
    remaining: Vec<(Source, PeerAddress)>,
}

impl Links {
    /// Sets the id of this process, which is random and the same on all its shards.
    pub fn set_instance(&mut self, id: u64) {
        self.instance.id = id.max(1);
    }

    /// Returns the ID of the process that this shard regards as `node`, which may be its own node; 0 if there is none.
    pub fn instance_of(&self, node: NodeId) -> u64 {
        let own = if node == self.this.node { self.instance.id } else { 0 };
        self.nodes.get(&node).map_or(own, |known| known.process.instance)
    }

    /// Refuses a process that is known not to be the current one of its node.
    pub(super) fn check_process(&self, now: Mono, greeting: &Greeting) -> Result<(), Refusal> {
        let refuse = |reason: Reason, message: String| Err(Refusal { reason: reason.number(), message });
        let (node, process) = (greeting.from.node, greeting.process());
        if let Some(known) = self.nodes.get(&node).filter(|known| known.duplicates.contains(&process)) {
            let address = known.addresses.tried();
            let message = format!(
                "node {node} runs at {address}, and a second instance was started on a copy of its data directory"
            );
            return refuse(Reason::Duplicate, message);
        }
        for (_, incoming) in self.incoming_of(node) {
            if incoming.process.disk != process.disk && now.since(incoming.heard) < LIVENESS_WINDOW {
                return refuse(Reason::SameNode, format!("two nodes have the id {node}"));
            }
            if !self.needs_verification(greeting) && incoming.process.supersedes(&process) {
                return refuse(Reason::Outdated, format!("a later start of node {node} is connected"));
            }
        }
        Ok(())
    }

    /// Refuses a node that has found this process to run on a copied data directory.
    pub(super) fn check_not_blocked(&self, node: NodeId) -> Result<(), Refusal> {
        if self.nodes.get(&node).is_some_and(|known| known.addresses.are_all_blocked()) {
            let message = format!("a copy of node {} runs at this address", self.this.node);
            return Err(Refusal { reason: Reason::Outdated.number(), message });
        }
        Ok(())
    }

    /// Whether a process is new to this shard and can be verified, which takes an instance id.
    pub(super) fn needs_verification(&self, greeting: &Greeting) -> bool {
        self.nodes.get(&greeting.from.node).is_some_and(|known| {
            known.process != greeting.process() && (greeting.instance.id != 0 || known.process.instance != 0)
        })
    }

    /// Leaves `connection` unread until the process of `greeting` is verified.
    pub(super) fn verify(&mut self, now: Mono, connection: ConnectionId, greeting: Greeting) {
        let (node, candidate) = (greeting.from.node, greeting.process());
        let is_under_way = !self.unverified(node, candidate).is_empty();
        let Some((incoming, known)) = self.incoming.get_mut(&connection).zip(self.nodes.get(&node)) else {
            return;
        };
        incoming.unverified = Some(Box::new(greeting));
        let mut remaining = known.addresses.candidates();
        remaining.reverse();
        if !is_under_way && let Some((source, address)) = remaining.pop() {
            let verification = Verification { node, candidate, source, remaining };
            self.probe(now, Purpose::Verify(verification), address.to_string());
        }
    }

    /// Acts on the probe of one address.
    pub(super) fn continue_verification<M>(
        &mut self,
        now: Mono,
        mut verification: Verification,
        outcome: Outcome,
        effects: &mut Effects<M>,
    ) {
        let Verification { node, candidate, source, .. } = verification;
        let cluster = self.this.cluster;
        let Some(known) = self.nodes.get_mut(&node).filter(|known| known.process != candidate) else {
            return;
        };
        match outcome {
            Outcome::Identified(identity) if identity.from.node == node => {
                let found = Process::of(&identity.from, identity.instance);
                if found == candidate {
                    self.accept_verified(now, node, candidate, effects);
                    return self.prefer_address(now, node, source);
                }
                if found.disk == candidate.disk {
                    known.duplicates.truncate(DUPLICATES_MAX - 1);
                    known.duplicates.push_front(candidate);
                    return self.close_unverified(node, candidate, effects);
                }
                if cluster.is_some() && identity.from.cluster == cluster {
                    return self.close_unverified(node, candidate, effects);
                }
            }
            // A frozen process still owns its node ID. The candidate retries.
            Outcome::Unresponsive if known.process.disk == candidate.disk => {
                return self.close_unverified(node, candidate, effects);
            }
            Outcome::Identified(_) | Outcome::Unresponsive | Outcome::Vacant => {}
        }
        if let Some((source, address)) = verification.remaining.pop() {
            self.probe(now, Purpose::Verify(Verification { source, ..verification }), address.to_string());
        } else if self.incoming_of(node).any(|(_, incoming)| now.since(incoming.heard) < ACTIVITY_WINDOW) {
            self.close_unverified(node, candidate, effects);
        } else {
            self.accept_verified(now, node, candidate, effects);
            self.prefer_address(now, node, Source::Observed);
        }
    }

    /// Makes `process` the current one of `node`, and closes all connections with other processes of that node.
    pub(super) fn replace_process<M>(
        &mut self,
        now: Mono,
        node: NodeId,
        process: Process,
        effects: &mut Effects<M>,
    ) {
        let Some(known) = self.nodes.get_mut(&node).filter(|known| known.process != process) else { return };
        known.process = process;
        self.reset_discovery(now);
        let stale = self.incoming_of(node).filter(|(_, incoming)| incoming.process != process);
        for connection in stale.map(|(connection, _)| connection).collect::<Vec<_>>() {
            self.close_connection(connection, effects);
        }
        // After a power failure, nothing else closes these until TCP times out.
        let stale = self.links.iter().filter(|(to, link)| to.node == node && link.is_up_with_other(process));
        let stale: Vec<_> = stale.filter_map(|(&to, link)| Some((to, link.connection()?))).collect();
        for (to, connection) in stale {
            self.close_connection(connection, effects);
            self.lose(now, to, Loss::Closed);
        }
    }

    /// Starts to read the connections that wait for the verification of `process`.
    pub(super) fn accept_verified<M>(
        &mut self,
        now: Mono,
        node: NodeId,
        process: Process,
        effects: &mut Effects<M>,
    ) {
        for connection in self.unverified(node, process) {
            let Some(incoming) = self.incoming.get_mut(&connection) else { continue };
            let (proof, Some(greeting)) = (incoming.proof, incoming.unverified.take()) else { continue };
            if self.check_identity(node, proof).is_err() {
                self.close_connection(connection, effects);
                continue;
            }
            self.accept(now, connection, &greeting, effects);
            effects.extend(self.incoming.get_mut(&connection).map(|incoming| incoming.receive(connection)));
        }
    }

    fn close_unverified<M>(&mut self, node: NodeId, process: Process, effects: &mut Effects<M>) {
        self.unverified(node, process)
            .into_iter()
            .for_each(|connection| self.close_connection(connection, effects));
    }

    /// The connections that wait for the verification of `process`.
    fn unverified(&self, node: NodeId, process: Process) -> Vec<ConnectionId> {
        let is_match = |greeting: &Greeting| greeting.from.node == node && greeting.process() == process;
        let waiting =
            self.incoming.iter().filter(|(_, incoming)| incoming.unverified.as_deref().is_some_and(is_match));
        waiting.map(|(&connection, _)| connection).collect()
    }

    /// The accepted connections from the shards of `node`.
    pub(super) fn incoming_of(&self, node: NodeId) -> impl Iterator<Item = (ConnectionId, &Incoming)> {
        let all = self.incoming.iter().map(|(&connection, incoming)| (connection, incoming));
        all.filter(move |(_, incoming)| incoming.from().is_some_and(|from| from.peer.node == node))
    }
}
