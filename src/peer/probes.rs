//! Probes: short-lived connections that identify the process at an address. They do not affect the links between two nodes.

use core::time::Duration;

use bytes::BytesMut;
use ringmain_shard::effect::{DialToken, Effect, Effects};
use ringmain_shard::event::{ConnectionId, Received};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::frame;
use ringmain_wire::peer::{Identify, Identity, Kind, Peer, encode};

use super::instances::Verification;
use super::{Links, PEER_CONNECT_TIMEOUT, Proof, host_of};

/// How long the response may take once the connection is established.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum response size, enough for the addresses of all members.
const RESPONSE_BYTES_MAX: u32 = 128 << 10;

/// Why an address is probed.
#[derive(Debug)]
pub(super) enum Purpose {
    /// To decide whether a new process of a node is the only one.
    Verify(Verification),
    /// To learn where the members are now.
    Seed { host: String, port: u16 },
    /// To test that a node can be reached by its name.
    TestName { node: NodeId, name: String },
    /// To notify the node that its name works.
    ConfirmName(String),
    /// To test that a connected shard accepts new connections.
    TestPort(Peer),
}

/// What a probe has found.
#[derive(Debug)]
pub(super) enum Outcome {
    /// A node has responded.
    Identified(Identity),
    /// A process has accepted the connection and does not respond.
    Unresponsive,
    /// Nothing listens there, or nothing that understands the request.
    Vacant,
}

/// The probes of one shard, by stage. Each purpose limits how many it starts.
#[derive(Debug, Default)]
pub(super) struct Probes {
    queued: Vec<(Purpose, String)>,
    dialling: SortedMap<DialToken, Purpose>,
    connected: SortedMap<ConnectionId, Probe>,
    finished: Vec<(Purpose, Outcome)>,
}

#[derive(Debug)]
struct Probe {
    purpose: Purpose,
    proof: Proof,
    deadline: Mono,
    response: BytesMut,
}

impl Probes {
    pub(super) fn has_dial(&self, dial: DialToken) -> bool {
        self.dialling.contains_key(&dial)
    }

    #[inline]
    pub(super) fn has(&self, connection: ConnectionId) -> bool {
        self.connected.contains_key(&connection)
    }

    /// When the next response is overdue.
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.connected.values().map(|probe| probe.deadline).min()
    }

    /// Abandons all probes, and returns the connections to close.
    pub(super) fn abandon(&mut self) -> impl Iterator<Item = ConnectionId> + use<> {
        core::mem::take(self).connected.into_keys()
    }
}

impl Links {
    /// Starts a probe of `address` with the next poll.
    pub(super) fn probe(&mut self, now: Mono, purpose: Purpose, address: String) {
        self.probes.queued.push((purpose, address));
        self.expect(Some(now));
    }

    /// Ends overdue probes, acts on the outcomes, and dials the queued ones.
    pub(super) fn poll_probes<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        for (connection, probe) in self.probes.connected.extract_if(.., |_, probe| probe.deadline <= now) {
            effects.push(Effect::Close { connection });
            self.probes.finished.push((probe.purpose, Outcome::Unresponsive));
        }
        for (purpose, outcome) in core::mem::take(&mut self.probes.finished) {
            match purpose {
                Purpose::Verify(verification) => {
                    self.continue_verification(now, verification, outcome, effects);
                }
                Purpose::Seed { host, port } => self.handle_seed_probed(now, (host, port), outcome),
                Purpose::TestName { node, name } => self.handle_name_tested(now, node, name, &outcome),
                Purpose::ConfirmName(_) => {}
                Purpose::TestPort(to) => self.handle_port_tested(now, to, &outcome),
            }
        }
        for (purpose, address) in self.probes.queued.drain(..) {
            self.dial_counter += 1;
            let dial = DialToken(self.dial_counter);
            self.probes.dialling.insert(dial, purpose);
            effects.push(Effect::Connect { dial, address, within: PEER_CONNECT_TIMEOUT });
        }
    }

    pub(super) fn handle_probe_connected<M>(
        &mut self,
        now: Mono,
        dial: DialToken,
        (connection, proof): (ConnectionId, Proof),
        effects: &mut Effects<M>,
    ) {
        let Some(purpose) = self.probes.dialling.remove(&dial) else { return };
        let confirmed_name =
            if let Purpose::ConfirmName(name) = &purpose { name.clone() } else { String::new() };
        let request = Identify { node: self.this.node, cluster: self.this.cluster, confirmed_name };
        effects.push(Effect::Receive { connection, into: None });
        effects.push(Effect::Send { connection, segments: encode(Kind::Identify, &request, []) });
        let deadline = now + RESPONSE_TIMEOUT;
        self.probes
            .connected
            .insert(connection, Probe { purpose, proof, deadline, response: BytesMut::new() });
        self.expect(Some(deadline));
    }

    pub(super) fn handle_probe_failed(&mut self, now: Mono, dial: DialToken) {
        if let Some(purpose) = self.probes.dialling.remove(&dial) {
            self.probes.finished.push((purpose, Outcome::Vacant));
            self.expect(Some(now));
        }
    }

    pub(super) fn handle_probe_received<M>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        data: &Received<'_>,
        effects: &mut Effects<M>,
    ) {
        let Some(probe) = self.probes.connected.get_mut(&connection) else { return };
        let mut identity = None;
        if let Received::Lent(bytes @ [_, ..]) = data {
            probe.response.extend_from_slice(bytes);
            match frame::split(&probe.response, RESPONSE_BYTES_MAX) {
                Ok(None) => return effects.push(Effect::Receive { connection, into: None }),
                Ok(Some((frame, _))) if frame.header.api == Kind::Identity.number() => {
                    identity = frame::decode::<Identity>(frame.body).ok();
                }
                Ok(Some(_)) | Err(_) => {}
            }
        }
        let proof = probe.proof;
        let proven = identity.filter(|identity| self.check_identity(identity.from.node, proof).is_ok());
        effects.push(Effect::Close { connection });
        self.finish_probe(now, connection, proven.map_or(Outcome::Vacant, Outcome::Identified));
    }

    /// Records the outcome of the probe on `connection`, if there is one.
    pub(super) fn finish_probe(&mut self, now: Mono, connection: ConnectionId, outcome: Outcome) {
        if let Some(probe) = self.probes.connected.remove(&connection) {
            self.probes.finished.push((probe.purpose, outcome));
            self.expect(Some(now));
        }
    }

    /// Responds to the probe of another node, and closes its connection.
    pub(super) fn handle_identify<M>(
        &mut self,
        connection: ConnectionId,
        body: &[u8],
        effects: &mut Effects<M>,
    ) {
        if let Some(identity) = self.identify(connection, body) {
            effects.push(Effect::Send { connection, segments: encode(Kind::Identity, &identity, []) });
        }
        self.close_connection(connection, effects);
    }

    fn identify(&mut self, connection: ConnectionId, body: &[u8]) -> Option<Identity> {
        let request: Identify = frame::decode(body).ok()?;
        let (proof, ends) = self.incoming.get(&connection).map(|incoming| (incoming.proof, incoming.ends))?;
        self.check_identity(request.node, proof).ok()?;
        self.check_not_blocked(request.node).ok()?;
        let mut addresses = Vec::new();
        let is_proven = proof != Proof::Plain || !self.roster.needs_certificate;
        if is_proven && request.cluster.is_some() && request.cluster == self.this.cluster {
            self.confirm_name(&request.confirmed_name);
            // Use the local address, not the dialled name, which may resolve to several nodes.
            let own = ends.zip(self.this.ports.first());
            addresses.extend(own.map(|(ends, &port)| (self.this.node, host_of(ends.local.ip()), port)));
            let reached = self.nodes.iter().filter(|(node, _)| self.reaches(**node));
            let reached = reached.map(|(_, known)| known.addresses.tried());
            addresses.extend(reached.map(|address| (address.node, address.host.clone(), address.port)));
        }
        Some(Identity { from: self.this.clone(), instance: self.instance.id, addresses })
    }
}
