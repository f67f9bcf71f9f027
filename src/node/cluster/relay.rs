//! Questions for a shard of another node with which this one has no connection: a shard of this node that has one carries them there, and
//! the answers back. The number of a request says whose it is. The carrier watches over it as over one of its own.
//!
//! Records never go this way. They come to the owner of their partition first, which is connected with the other owners.

use core::time::Duration;

use bytes::Bytes;
use ringmain_shard::time::Mono;
use ringmain_wire::native::cluster::PartitionReplicas;
use ringmain_wire::native::hot::ShardHeat;

use super::remote::{RemoteRequest, asker_of};
use crate::host::ShardHost;
use crate::metadata::post::MetadataPost;
use crate::peer::Peer;

/// One line of a letter between shards.
#[derive(Debug)]
pub enum RelayPost {
    /// To be sent to another node.
    Carry {
        /// To whom.
        to: Peer,
        /// The sender's number for it, and until when it waits for an answer, if it does.
        request: Option<(u64, Mono)>,
        /// What.
        frame: Vec<Bytes>,
    },
    /// What came of the request of that number.
    Back(u64, Relayed),
}

/// What came of a request.
#[derive(Debug)]
pub enum Relayed {
    /// Nothing, and nothing will.
    Unanswered,
    /// How replicas stand.
    Replicas(Vec<PartitionReplicas>),
    /// The frame for a client that has asked about groups.
    Group(Bytes),
    /// What takes most of a shard.
    Heat(ShardHeat),
}

impl ShardHost {
    /// Sends a frame to any shard of another node. False if there is no way there.
    pub(crate) fn send_to_any(&mut self, to: Peer, request: Option<(u64, Mono)>, frame: Vec<Bytes>) -> bool {
        let Some(links) = &mut self.state.links else { return false };
        let carrier = links.carrier_to(to);
        if carrier == self.state.identity.shard {
            return links.send(to, frame).is_ok();
        }
        let can = links.reaches(to.node) && self.life.is_serving();
        if can {
            self.peers
                .metadata_post
                .push(carrier, MetadataPost::Relay(RelayPost::Carry { to, request, frame }));
        }
        can
    }

    /// Sends each of them the `question` of a number of its own, whose answer is `awaited`. Gives how many there was a way to.
    pub(super) fn ask_each(
        &mut self,
        peers: Vec<Peer>,
        within: Duration,
        question: impl Fn(u64) -> Vec<Bytes>,
        awaited: impl Fn() -> RemoteRequest,
    ) -> usize {
        let mut asked = 0;
        for peer in peers {
            let Some(cluster) = &mut self.state.cluster else { break };
            let (request, due) = (cluster.remote.next_number(), cluster.now + within);
            if self.send_to_any(peer, Some((request, due)), question(request))
                && let Some(cluster) = &mut self.state.cluster
            {
                cluster.remote.insert(request, peer, due, awaited());
                asked += 1;
            }
        }
        asked
    }

    /// Another node has answered a request of this one, whichever shard has made it.
    pub(crate) fn handle_relayed(&mut self, request: u64, relayed: Relayed) {
        let is_carried = |request: &RemoteRequest| matches!(request, RemoteRequest::Carried);
        if self
            .state
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.remote.answer(request, is_carried))
            .is_some()
        {
            return self.carry_back(request, relayed);
        }
        match relayed {
            Relayed::Replicas(partitions) => self.handle_replicas_told(request, partitions),
            Relayed::Group(frame) => self.handle_group_told(request, frame),
            Relayed::Heat(heat) => self.handle_heat_told(request, Some(heat)),
            Relayed::Unanswered => {
                // As if the other node knew nothing; the number is that of one of them.
                self.handle_replicas_told(request, Vec::new());
                self.handle_group_told(request, Bytes::new());
                self.handle_heat_told(request, None);
            }
        }
    }

    /// Tells the shard whose request that is.
    pub(super) fn carry_back(&mut self, request: u64, relayed: Relayed) {
        self.peers
            .metadata_post
            .push(asker_of(request), MetadataPost::Relay(RelayPost::Back(request, relayed)));
    }

    /// Another shard of this node has written.
    pub(crate) fn handle_relay_post(&mut self, now: Mono, line: RelayPost) {
        let (Some(cluster), Some(links)) = (&mut self.state.cluster, &mut self.state.links) else { return };
        match line {
            // Who waits for what comes of it is told after a while that nothing has.
            RelayPost::Carry { to, request: None, frame } => {
                let _ = links.send(to, frame);
            }
            RelayPost::Carry { to, request: Some((request, due)), frame } => {
                // Its client may have gone on through another node meanwhile, and an old commit would take its group back.
                let is_late = due <= now || cluster.replicas.reads_late(now);
                if !is_late && links.send(to, frame).is_ok() {
                    cluster.remote.insert(request, to, due, RemoteRequest::Carried);
                } else {
                    self.carry_back(request, Relayed::Unanswered);
                }
            }
            RelayPost::Back(request, relayed) => self.handle_relayed(request, relayed),
        }
    }
}
