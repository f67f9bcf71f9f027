//! Routes a request about a group, a transaction or a queue to the leader of its partition: to the local shard that owns the partition, and
//! from there to the node that leads it. The response returns the same way. Every request gets one, if only an error that has it retried.
//!
//! A request from another node is not forwarded again, because that node knows the leader better, or soon will.

use core::time::Duration;

use bytes::Bytes;
use ringmain_peer::Peer;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::queues::QueueError;
use ringmain_wire::native::transactions::TransactionErrorCode;

use super::remote::RemoteRequest;
use crate::groups::ForwardedGroupRequest;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::transactions::Origin as TransactionOrigin;

/// The body of a request for a partition's leader, and its frames between nodes.
pub(crate) trait Routable {
    /// The body of the response.
    type Reply;

    /// Whether another local shard [carries](super::relay) it to a peer that this one has no connection to.
    const IS_RELAYED: bool = false;

    /// Returns how long another node may take to respond.
    fn response_timeout(&self) -> Duration;

    /// Encodes the request under this number.
    fn encode(self, number: u64) -> Vec<Bytes>;

    /// Encodes the response to the request with this number. Without a `reply`, it is a small one that has the request retried.
    fn encode_reply(number: u64, reply: Option<Self::Reply>) -> Vec<Bytes>;
}

/// How a request reaches a leader on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forwarding {
    /// It stays on this node, because its client contacts other nodes itself or it has been forwarded once.
    Never,
    /// The local shard that owns the partition sends it.
    ByOwner,
    /// This shard sends it to a shard of the leader's node that it is connected to, which passes it on.
    ToNearestShard,
    /// This shard addresses the leader's shard, which needs [`Routable::IS_RELAYED`].
    ToLeaderShard,
}

/// Where a request goes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hop {
    /// This shard leads the partition.
    Here,
    /// To the shard of this node that owns the partition.
    Shard(ShardId),
    /// To another node, with [`ShardHost::forward_to_leader`].
    Node(Peer),
    /// This shard owns the partition but does not lead it, and the request can go no further.
    NotLeader,
}

/// What waits on this shard for the response of a leader on another node.
#[derive(Debug)]
pub(crate) enum Awaiting {
    Group(ForwardedGroupRequest),
    Transaction(TransactionOrigin),
    /// A share group's request with this ticket.
    Queue(u64),
}

impl ShardHost {
    /// Returns the next hop towards the leader of `partition`.
    pub(crate) fn next_hop(&mut self, partition: PartitionId, forwarding: Forwarding) -> Hop {
        let owner = self.state.owner(partition);
        if owner == self.state.identity.shard {
            self.create_queued_partitions([partition]);
            return match self.state.remote_leader(partition) {
                Ok(None) => Hop::Here,
                Ok(Some(peer)) if forwarding != Forwarding::Never => Hop::Node(peer),
                _ => Hop::NotLeader,
            };
        }
        let leader = || self.state.remote_leader(partition).ok().flatten();
        let peer = match forwarding {
            Forwarding::Never | Forwarding::ByOwner => None,
            Forwarding::ToNearestShard => {
                leader().zip(self.state.links.as_ref()).map(|(peer, links)| links.nearest_to(peer))
            }
            Forwarding::ToLeaderShard => leader(),
        };
        peer.map_or(Hop::Shard(owner), Hop::Node)
    }

    /// Sends a request to another node, and tracks it until its response. If it cannot be sent, it fails at once.
    pub(crate) fn forward_to_leader<R: Routable>(
        &mut self,
        now: Mono,
        peer: Peer,
        request: R,
        awaiting: Awaiting,
    ) {
        let Some(cluster) = &mut self.state.cluster else { return self.fail_routed(awaiting) };
        let (number, due) = (cluster.remote.next_number(), now + request.response_timeout());
        let frame = request.encode(number);
        let is_sent = if R::IS_RELAYED {
            self.send_to_any(peer, Some((number, due)), frame)
        } else {
            self.state.links.as_mut().is_some_and(|links| links.send(peer, frame).is_ok())
        };
        match &mut self.state.cluster {
            Some(cluster) if is_sent => {
                cluster.remote.insert(number, peer, due, RemoteRequest::Routed(awaiting));
            }
            _ => self.fail_routed(awaiting),
        }
    }

    /// Removes and returns what waits for the response with this number, unless it has given up or is of another kind.
    pub(crate) fn take_awaiting(&mut self, number: u64, is_such: fn(&Awaiting) -> bool) -> Option<Awaiting> {
        let is_such =
            |request: &RemoteRequest| matches!(request, RemoteRequest::Routed(awaiting) if is_such(awaiting));
        match self.state.cluster.as_mut()?.remote.respond(number, is_such)? {
            RemoteRequest::Routed(awaiting) => Some(awaiting),
            _ => None,
        }
    }

    /// Fails a request that gets no response from the other node, so that its requester looks for the leader again.
    pub(crate) fn fail_routed(&mut self, awaiting: Awaiting) {
        match awaiting {
            Awaiting::Group(waiting) => self.handle_group_no_response(waiting),
            Awaiting::Transaction(origin) => {
                self.transactions.respond(origin, TransactionErrorCode::NotLeader);
            }
            Awaiting::Queue(ticket) => self.data.queues.respond(ticket, QueueError::NotLeader),
        }
    }
}

impl ShardState {
    /// Responds to the request that another node has forwarded under `number`. Returns whether `reply` was sent.
    pub(crate) fn respond_to_node<R: Routable>(&mut self, peer: Peer, number: u64, reply: R::Reply) -> bool {
        let Some(links) = &mut self.links else { return false };
        let is_sent = links.send(peer, R::encode_reply(number, Some(reply))).is_ok();
        if !is_sent {
            // If the link is lost, the other node has abandoned the request. If it is full, the requester retries.
            let _ = links.send(peer, R::encode_reply(number, None));
        }
        is_sent
    }
}
