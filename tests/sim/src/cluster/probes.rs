//! Probes: single native requests to a chosen node, each on its own connection. Ordinary clients avoid a stale node, whereas probes target
//! it. `deleted_topics` and `access` send them and check the responses.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ringmain_client::core::ConnectionId;
use ringmain_shard::effect::DialToken;
use ringmain_wire::ids::{Offset, TopicId};
use ringmain_wire::native::frame::{self, Api, Body, PROTOCOL_VERSION};
use ringmain_wire::native::messages::HelloRequest;
use ringmain_wire::native::users::{LoginRequest, LoginResponse};
use ringmain_wire::scram::{AwaitsChallenge, Mechanism};

use super::node::CLIENT_PORT;
use super::plan::{Fault, Plan};
use super::wires::{Dial, Who};
use super::{SimEvent, Step, World, access, deleted_topics};
use crate::random::Random;
use crate::{MICROSECOND, SECOND};

/// The first connection id of probes. On wires they belong to the first client, and are disconnected together with it.
const NAMES_FROM: u64 = 1 << 50;
/// Longer than it takes to acknowledge a revocation while a node is disconnected.
const TIMEOUT: u64 = 6 * SECOND;
/// The password of every user.
pub(super) const PASSWORD: &str = "pencil";
/// Kafka's code for SCRAM-SHA-256.
pub(super) const SCRAM_SHA_256: u8 = 1;

/// Returns whether a client connection belongs to a probe.
pub(super) const fn is_probe(name: ConnectionId) -> bool {
    name.0 >= NAMES_FROM
}

/// Why a probe is sent.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Topic(deleted_topics::Stage),
    Access(access::Stage),
    /// The share group is described.
    Queue,
    /// A key is looked up that has been committed at this offset.
    Lookup(Offset),
    /// The transient topic with this number is undeleted.
    Undelete {
        number: usize,
        id: TopicId,
    },
}

/// An event of the probe with this id.
#[derive(Clone, Copy, Debug)]
pub(super) enum Happening {
    Leave(u64),
    Return(u64),
}

/// The probes in flight, and their results so far.
#[derive(Debug, Default)]
pub(super) struct Probes {
    open: BTreeMap<u64, Probe>,
    made: u64,
    /// Whether the cluster has acknowledged the ACLs that `access` checks.
    pub(super) has_permissions: bool,
}

#[derive(Debug)]
struct Probe {
    node: usize,
    purpose: Purpose,
    /// The authentication that precedes the request, until its challenge arrives.
    login: Option<AwaitsChallenge>,
    api: Api,
    request: Bytes,
    wire: Option<u64>,
    unsent: Vec<Bytes>,
    is_sending: bool,
    received: BytesMut,
    /// The body of the response, if the request was executed.
    response: Option<Vec<u8>>,
}

fn framed(api: Api, body: &impl Body) -> Bytes {
    frame::encode(api.number(), false, 0, 0, body, 0)
}

fn login_frame(message: String) -> Bytes {
    framed(Api::Login, &LoginRequest { mechanism: SCRAM_SHA_256, message: message.into_bytes() })
}

impl Plan {
    /// Adds faults that leave a node with stale metadata to some runs.
    pub(super) fn draw_stale_nodes(&mut self, seed: u64) {
        let mut random = Random::new(seed, 0x57a1_e00b);
        let faults = [
            Fault::DeleteBehindCut,
            Fault::DeleteUserWhileAway,
            Fault::StartEmptyAndCutOff,
            Fault::StartWithoutAuth,
        ];
        self.faults.extend(faults.into_iter().filter(|_| random.chance(120)));
    }
}

impl Probes {
    /// Returns a unique number for names of topics and users.
    pub(super) const fn next_number(&mut self) -> u64 {
        self.made += 1;
        self.made
    }
}

impl World {
    /// Sends a request to a node after `delay`, as `user` or unauthenticated.
    pub(super) fn probe(
        &mut self,
        delay: u64,
        (node, user): (usize, Option<&str>),
        (api, body): (Api, &impl Body),
        purpose: Purpose,
    ) {
        let name = NAMES_FROM + self.probes.next_number();
        let login = user
            .map(|user| AwaitsChallenge::new(Mechanism::Sha256, user, PASSWORD.as_bytes(), name.to_string()));
        let request = framed(api, body);
        let (version_min, version_max) = (PROTOCOL_VERSION, PROTOCOL_VERSION);
        let hello = framed(Api::Hello, &HelloRequest { version_min, version_max, ..HelloRequest::default() });
        let second = login.as_ref().map_or_else(|| request.clone(), |login| login_frame(login.message()));
        let (unsent, received) = (vec![hello, second], BytesMut::new());
        let probe = Probe {
            node,
            purpose,
            login,
            api,
            request,
            wire: None,
            unsent,
            is_sending: false,
            received,
            response: None,
        };
        self.probes.open.insert(name, probe);
        self.after(delay, SimEvent::Probe(Happening::Leave(name)));
    }

    pub(super) fn handle_probe(&mut self, happening: Happening) -> Step {
        match happening {
            Happening::Leave(name) => {
                let Some(&Probe { node, purpose, .. }) = self.probes.open.get(&name) else { return Ok(()) };
                match purpose {
                    Purpose::Topic(stage) => self.before_topic_probe(stage),
                    Purpose::Undelete { .. } | Purpose::Queue | Purpose::Lookup(_) => {}
                    Purpose::Access(stage) => self.before_access_probe(stage),
                }
                let from = Who::Client { client: 0, name: ConnectionId(name) };
                self.dial(Dial { from, token: DialToken(0), node, port: CLIENT_PORT }, TIMEOUT);
                self.after(TIMEOUT, SimEvent::Probe(Happening::Return(name)));
                Ok(())
            }
            Happening::Return(name) => {
                let Some(Probe { node, purpose, wire, response, .. }) = self.probes.open.remove(&name) else {
                    return Ok(());
                };
                wire.into_iter().for_each(|wire| self.cut(wire));
                match purpose {
                    Purpose::Topic(stage) => self.evaluate_topic_probe(node, stage, response.as_deref()),
                    Purpose::Undelete { number, id } => {
                        self.handle_undeleted(number, id, response.is_some());
                        Ok(())
                    }
                    Purpose::Access(stage) => self.evaluate_access_probe(node, stage, response.is_some()),
                    Purpose::Lookup(least) => self.check_lookup(least, response.as_deref()),
                    Purpose::Queue => self.check_queue_description(response.as_deref()),
                }
            }
        }
    }

    pub(super) fn probe_connected(&mut self, name: ConnectionId, wire: u64) {
        let Some(probe) = self.probes.open.get_mut(&name.0) else { return self.cut(wire) };
        probe.wire = Some(wire);
        self.probe_sent(name);
    }

    /// Handles a completed send by sending the next frames, if there are any.
    pub(super) fn probe_sent(&mut self, name: ConnectionId) {
        let Some(probe) = self.probes.open.get_mut(&name.0) else { return };
        probe.is_sending = !probe.unsent.is_empty();
        if let Some(wire) = probe.wire.filter(|_| probe.is_sending) {
            let frames = core::mem::take(&mut probe.unsent);
            self.send((wire, 0), frames);
        }
    }

    pub(super) fn probe_received(&mut self, name: ConnectionId, bytes: &[u8]) {
        let Some(probe) = self.probes.open.get_mut(&name.0) else { return };
        probe.received.extend_from_slice(bytes);
        while let Some((frame, length)) = frame::split(&probe.received, u32::MAX).expect("nodes send frames")
        {
            if frame.header.error != 0 || frame.header.api == probe.api.number() {
                probe.response = (frame.header.error == 0).then(|| frame.body.to_vec());
                return self.after(MICROSECOND, SimEvent::Probe(Happening::Return(name.0)));
            }
            if let Some(login) = probe.login.take_if(|_| frame.header.api == Api::Login.number()) {
                let LoginResponse { message } = frame::decode(frame.body).expect("a response to a login");
                let (_, proof) = login.handle_challenge(&message).expect("a challenge");
                probe.unsent = vec![login_frame(proof), probe.request.clone()];
            }
            drop(probe.received.split_to(length));
        }
        if !probe.is_sending {
            self.probe_sent(name);
        }
    }

    /// Handles a probe's connection that has closed or was never established.
    pub(super) fn probe_closed(&mut self, name: ConnectionId) {
        self.probes.open.entry(name.0).and_modify(|probe| probe.wire = None);
        self.after(MICROSECOND, SimEvent::Probe(Happening::Return(name.0)));
    }
}

/// Runs clusters with only `fault` until the situation `checked` occurs. Panics if an invariant is violated first.
pub(super) fn assert_survives(fault: Fault, checked: &str) {
    let mut met = 0;
    for seed in 0..20 {
        let mut world = World::new(seed, None);
        world.plan.faults = vec![fault];
        (world.plan.active, world.plan.fault_gap_max) = (4 * SECOND, 2 * SECOND);
        world.plan.action_gap_max = SECOND / 5;
        let outcome = super::finish(world);
        assert!(
            outcome.failure.is_none(),
            "seed {seed}: {:?}",
            outcome.failure.map(|(violation, _)| violation)
        );
        met += u32::from(outcome.met.contains_key(checked));
        if met == 3 {
            return;
        }
    }
    panic!("{checked:?} was met in {met} runs only");
}
