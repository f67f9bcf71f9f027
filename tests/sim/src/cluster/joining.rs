//! Simulates `serve --join`: before it starts, a non-founding node asks one member after another to admit it, until one agrees.

use bytes::BytesMut;
use ringmain_client::core::ConnectionId;
use ringmain_peer::replica_id_of;
use ringmain_server::boot::{Booted, name_disk, owner};
use ringmain_shard::effect::DialToken;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::frame;
use ringmain_wire::peer::{Admission, Application, Kind, Site, VERSION, encode};

use super::node::{BOOT_ERRORS, PEER_PORT};
use super::wires::{Dial, Who};
use super::{SimEvent, World};
use crate::directory::SimDirectory;
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

/// On wires, a joining node appears as the client whose number is this value plus the node's own.
pub(super) const APPLICANTS: usize = 100;
/// Time after which the next member is tried.
const REQUEST_INTERVAL: u64 = 700 * MILLISECOND;

/// How a node enters the cluster.
#[derive(Debug)]
pub(super) enum EntryMode {
    Founder,
    /// The node has not been started yet.
    Unborn,
    /// The node requests to join if its disk does not have the other nodes' addresses.
    Joiner,
    RequestKind {
        disk: [u8; 16],
        wire: Option<u64>,
        response: BytesMut,
    },
    Admitted {
        disk: [u8; 16],
        admission: Admission,
    },
}

impl World {
    /// Returns the admission that a starting node received, which may set the id of its new disk. Returns `None` if it must request
    /// admission first.
    #[expect(clippy::option_option, reason = "it may start without having been told anything")]
    pub(super) fn admission(&mut self, node: usize, new_disk: &mut [u8; 16]) -> Option<Option<Admission>> {
        let found = &mut self.nodes[node];
        match core::mem::replace(&mut found.entry_mode, EntryMode::Joiner) {
            EntryMode::Admitted { disk, admission } => {
                *new_disk = disk;
                Some(Some(admission))
            }
            EntryMode::Joiner => {
                let is_new =
                    owner(&mut SimDirectory::new(&mut found.disk, &mut self.random, None, 0)).is_none();
                if is_new {
                    self.apply_as_new(node, *new_disk);
                }
                (!is_new).then_some(None)
            }
            other => {
                let starts = matches!(other, EntryMode::Founder);
                found.entry_mode = other;
                starts.then_some(None)
            }
        }
    }

    /// Returns whether the node went down before it learned the other nodes' addresses.
    pub(super) fn must_request_join_again(&mut self, node: usize, booted: &Booted) -> bool {
        let disk =
            ReplicaId { node: booted.superblock.node_id, copy: replica_id_of(booted.superblock.disk_id) };
        let requests =
            !booted.catalog.shows_the_way(disk) && matches!(self.nodes[node].entry_mode, EntryMode::Joiner);
        if requests {
            self.apply(node, booted.superblock.disk_id);
        }
        requests
    }

    /// Requests to join as a new node, always under an id that is stored on its disk.
    fn apply_as_new(&mut self, node: usize, drawn: [u8; 16]) {
        let found = &mut self.nodes[node];
        found.disk.full = found.trouble.full_until > self.now;
        let errors = if found.trouble.fails_until > self.now { BOOT_ERRORS } else { 0 };
        let mut random = Random::new(u128::from_le_bytes(drawn) as u64, 0);
        match name_disk(&mut SimDirectory::new(&mut found.disk, &mut random, None, errors), drawn) {
            Ok(disk) => self.apply(node, disk),
            Err(_) => {
                self.report("start fails for its disk", [node as u64 + 1, 0, 0]);
                self.after(200 * MILLISECOND, SimEvent::Boot { node });
            }
        }
    }

    fn apply(&mut self, node: usize, disk: [u8; 16]) {
        self.nodes[node].is_off = false;
        self.nodes[node].entry_mode = EntryMode::RequestKind { disk, wire: None, response: BytesMut::new() };
        self.after(0, SimEvent::Apply { node });
    }

    /// Abandons the pending join request and tries any other member.
    pub(super) fn request_to_join(&mut self, node: usize) {
        let EntryMode::RequestKind { wire, .. } = &mut self.nodes[node].entry_mode else { return };
        if let Some(wire) = wire.take() {
            self.cut(wire);
        }
        let others = self.cluster_size() - 1;
        let requested = (node + 1 + self.random.below(others as u64) as usize) % self.cluster_size();
        let from = Who::Client { client: APPLICANTS + node, name: ConnectionId(0) };
        self.dial(Dial { from, token: DialToken(0), node: requested, port: PEER_PORT }, SECOND / 2);
        let is_there = !self.nodes[requested].is_down();
        self.after(if is_there { REQUEST_INTERVAL } else { 20 * MILLISECOND }, SimEvent::Apply { node });
    }

    pub(super) fn applicant_connected(&mut self, node: usize, made: u64) {
        let host = self.flags(node).host.unwrap_or_default();
        let EntryMode::RequestKind { disk, wire: wire @ None, response } = &mut self.nodes[node].entry_mode
        else {
            return self.cut(made);
        };
        *wire = Some(made);
        response.clear();
        let site = Site { host, port: PEER_PORT, rack: None };
        let application =
            Application { version_max: VERSION, node: Some(NodeId(node as u32 + 1)), disk: *disk, site };
        self.send((made, 0), encode(Kind::Apply, &application, []));
    }

    pub(super) fn applicant_received(&mut self, node: usize, bytes: &[u8]) {
        let EntryMode::RequestKind { disk, response, .. } = &mut self.nodes[node].entry_mode else { return };
        response.extend_from_slice(bytes);
        let Ok(Some((frame, _))) = frame::split(response, u32::MAX) else { return };
        if Kind::from_number(frame.header.api) == Some(Kind::Admitted) {
            let admission = frame::decode(frame.body).expect("nodes say what can be read");
            self.nodes[node].entry_mode = EntryMode::Admitted { disk: *disk, admission };
            self.report("node admitted", [node as u64 + 1, 0, 0]);
            self.after(10 * MILLISECOND, SimEvent::Boot { node });
        }
    }
}
