//! Relays requests to a remote shard that this shard has no connection to: a local shard that has one carries them there, and the responses
//! back. A request's number identifies its shard. The carrier tracks it like one of its own.
//!
//! Records are never relayed. They go to their partition's owner first, which is connected to the owners on other nodes.

use core::time::Duration;

use bytes::Bytes;
use ringmain_peer::Peer;
use ringmain_shard::time::Mono;
use ringmain_wire::native::cluster::PartitionReplicas;
use ringmain_wire::native::hot::ShardHeat;
use ringmain_wire::native::traffic::Traffic;
use ringmain_wire::peer::ShardStatus;

use super::remote::{RemoteRequest, requesting_shard_of};
use crate::host::ShardHost;
use crate::host::mail::ShardReport;
use crate::metadata::messages::MetadataMessage;

/// A relay message in an envelope between shards.
#[derive(Debug)]
pub enum RelayMail {
    /// A frame to send to another node.
    Carry {
        /// The destination.
        to: Peer,
        /// The sender's request number and deadline, if it expects a response.
        request: Option<(u64, Mono)>,
        /// The frame.
        frame: Vec<Bytes>,
    },
    /// The result of the request with this number.
    Response(u64, Relayed),
}

/// The result of a relayed request.
#[derive(Debug)]
pub enum Relayed {
    /// No response arrived, and none will.
    NoResponse,
    /// The state of replicas.
    Replicas(Vec<PartitionReplicas>),
    /// The response frame for a client's group request.
    Group(Bytes),
    /// A shard's busiest partitions.
    Heat(ShardHeat),
    /// What a shard stores and leads.
    Status(Box<ShardStatus>),
    /// What a shard has served.
    Traffic(Box<Traffic>),
}

impl ShardHost {
    /// Sends a frame to any shard of another node. Returns false if there is no route.
    pub(crate) fn send_to_any(&mut self, to: Peer, request: Option<(u64, Mono)>, frame: Vec<Bytes>) -> bool {
        let Some(links) = &mut self.state.links else { return false };
        let carrier = links.sending_shard(to);
        if carrier == self.state.identity.shard {
            return links.send(to, frame).is_ok();
        }
        let can = links.reaches(to.node) && self.life.is_serving();
        if can {
            self.peers
                .metadata_outbox
                .push(carrier, MetadataMessage::Relay(RelayMail::Carry { to, request, frame }));
        }
        can
    }

    /// Sends each peer the frame that `encode_request` builds from a new request number, and tracks it as `awaited`. Returns how many were sent.
    pub(super) fn query_peers(
        &mut self,
        peers: Vec<Peer>,
        within: Duration,
        encode_request: impl Fn(u64) -> Vec<Bytes>,
        awaited: impl Fn() -> RemoteRequest,
    ) -> usize {
        let mut sent = 0;
        for peer in peers {
            let Some(cluster) = &mut self.state.cluster else { break };
            let (request, due) = (cluster.remote.next_number(), cluster.now + within);
            if self.send_to_any(peer, Some((request, due)), encode_request(request))
                && let Some(cluster) = &mut self.state.cluster
            {
                cluster.remote.insert(request, peer, due, awaited());
                sent += 1;
            }
        }
        sent
    }

    /// Handles another node's response to a request from any shard of this node.
    pub(crate) fn handle_relayed(&mut self, request: u64, relayed: Relayed) {
        let is_carried = |request: &RemoteRequest| matches!(request, RemoteRequest::Carried);
        if self
            .state
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.remote.respond(request, is_carried))
            .is_some()
        {
            return self.return_to_requester(request, relayed);
        }
        match relayed {
            Relayed::Replicas(partitions) => self.complete_replicas_query(request, partitions),
            Relayed::Group(frame) => self.complete_forwarded_group_request(request, frame),
            Relayed::Heat(heat) => self.complete_heat_query(request, Some(heat)),
            Relayed::Status(status) => {
                super::shard_status::complete(self, request, ShardReport::Status(Some(status)));
            }
            Relayed::Traffic(traffic) => {
                super::shard_status::complete(self, request, ShardReport::Traffic(traffic));
            }
            Relayed::NoResponse => {
                // Treat it as an empty response. The number matches only one of these kinds.
                self.complete_replicas_query(request, Vec::new());
                self.complete_forwarded_group_request(request, Bytes::new());
                self.complete_heat_query(request, None);
                super::shard_status::complete(self, request, ShardReport::Status(None));
            }
        }
    }

    /// Passes a result to the shard that made the request.
    pub(super) fn return_to_requester(&mut self, request: u64, relayed: Relayed) {
        self.peers.metadata_outbox.push(
            requesting_shard_of(request),
            MetadataMessage::Relay(RelayMail::Response(request, relayed)),
        );
    }

    /// Handles a relay message from another shard of this node.
    pub(crate) fn handle_relay_mail(&mut self, now: Mono, message: RelayMail) {
        let (Some(cluster), Some(links)) = (&mut self.state.cluster, &mut self.state.links) else { return };
        match message {
            // If the frame is lost, any request that depends on it times out.
            RelayMail::Carry { to, request: None, frame } => {
                let _ = links.send(to, frame);
            }
            RelayMail::Carry { to, request: Some((request, due)), frame } => {
                // Do not send a late request: its client may have continued through another node, and a stale commit would rewind its
                // group.
                let is_late = due <= now || cluster.replicas.may_be_delayed(now);
                if !is_late && links.send(to, frame).is_ok() {
                    cluster.remote.insert(request, to, due, RemoteRequest::Carried);
                } else {
                    self.return_to_requester(request, Relayed::NoResponse);
                }
            }
            RelayMail::Response(request, relayed) => self.handle_relayed(request, relayed),
        }
    }
}
