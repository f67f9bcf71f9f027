//! Routes a request to the leader of a partition: in a cross-shard message to the local shard that owns the partition, and from there in a
//! frame to the node that leads it. The response returns the same way. The requester retries if none arrives.

use core::time::Duration;

use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_scheduling::outbox::MailEnvelope;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::time::Now;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::frame;
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::{
    PeerTransactionRequest, PeerTransactionResponse, TransactionOperation, TransactionReply,
};

use super::Transactions;
use super::{ForwardScope, LeaderRequest, Origin, Slot, Task};
use crate::cluster::remote::RemoteRequest;
use crate::host::ShardHost;
use crate::host::mail::Mail;

/// How long another node may take to respond. This is longer than a coordinator keeps any request waiting.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// One message in an envelope between shards.
#[derive(Debug)]
pub enum TransactionPost {
    /// A request to the owner of a partition, with the sender's request number.
    Ask(u64, LeaderRequest),
    /// The owner's response.
    Answer(u64, TransactionReply),
}

impl Transactions {
    /// Handles a request from another node. It is not forwarded again, because that node knows the leader better, or soon will.
    pub(crate) fn handle_peer_transaction_request(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(PeerTransactionRequest { request, partition, operation }) = frame::decode(frame.body) else {
            return;
        };
        let leader_request = LeaderRequest {
            is_epoch_bumped: false,
            partition,
            reach: ForwardScope::Node,
            operation,
            batch: frame.keep(frame.payload),
        };
        self.tasks.push_back(Task::Request(Origin::Peer(from, request), leader_request));
    }

    /// Handles an envelope from another shard.
    pub(crate) fn handle_transaction_messages(
        &mut self,
        from: ShardId,
        envelope: MailEnvelope<TransactionPost>,
    ) {
        for message in self.shard_outbox.open(from, envelope) {
            match message {
                TransactionPost::Ask(number, leader_request) => {
                    self.tasks.push_back(Task::Request(Origin::Shard(from, number), leader_request));
                }
                TransactionPost::Answer(number, response) => {
                    self.respond_by_number(number, response);
                }
            }
        }
    }

    /// Sends the queued messages.
    pub(super) fn poll_transaction_outbox(&mut self, effects: &mut Effects<Mail>) {
        for (to, envelope) in self.shard_outbox.poll_envelopes() {
            effects.push(Effect::Mail { to, mail: Mail::Transactions { letter: envelope } });
        }
    }
}

impl ShardHost {
    /// Moves a request one hop towards its partition's leader.
    pub(super) fn route_leader_request(
        &mut self,
        now: Now,
        origin: Origin,
        leader_request: LeaderRequest,
        effects: &mut Effects<Mail>,
    ) {
        if self.transactions.is_closing {
            return self.transactions.respond(origin, Code::NotLeader);
        }
        let (partition, owner) = (leader_request.partition, self.state.owner(leader_request.partition));
        if owner != self.state.identity.shard {
            let number = self.transactions.wait(origin);
            return self.transactions.shard_outbox.push(owner, TransactionPost::Ask(number, leader_request));
        }
        self.create_queued_partitions([partition]);
        match (self.state.remote_leader(partition), leader_request.reach) {
            (Ok(None), _) => match leader_request.operation {
                TransactionOperation::About(id, action) => {
                    self.submit_to_transaction_slot(now, origin, partition, (&id, action), effects);
                }
                TransactionOperation::List { only_open } => {
                    let listed =
                        self.serving_slot(now, partition, effects).map(|it| it.list(now.wall, only_open));
                    self.transactions.respond(
                        origin,
                        listed.map_or_else(TransactionReply::from, TransactionReply::Described),
                    );
                }
                TransactionOperation::Mark(marker) => {
                    let here =
                        self.state.store.partition(partition).filter(|_| leader_request.is_epoch_bumped);
                    let open = here.and_then(|here| here.transactions().open_of(marker.producer));
                    // The marker is late, and belongs to the transaction before. The last epoch cannot be bumped.
                    if open.is_some_and(|open| open.epoch == marker.epoch) && marker.epoch.get() < i16::MAX {
                        self.transactions.respond(origin, Code::Fenced);
                    } else {
                        self.write_marker(now, origin, partition, marker);
                    }
                }
                TransactionOperation::Append(id) => {
                    self.append_native_batch(now, origin, partition, &id, &leader_request.batch);
                }
            },
            (Ok(Some(peer)), ForwardScope::Cluster) => {
                self.send_leader_request(now, origin, peer, leader_request);
            }
            _ => self.transactions.respond(origin, Code::NotLeader),
        }
    }

    fn send_leader_request(&mut self, now: Now, origin: Origin, peer: Peer, leader_request: LeaderRequest) {
        let (Some(cluster), Some(links)) = (&mut self.state.cluster, &mut self.state.links) else {
            return self.transactions.respond(origin, Code::NotLeader);
        };
        let (request, LeaderRequest { partition, operation, batch, .. }) =
            (cluster.remote.next_number(), leader_request);
        let frame = encode(
            Kind::PeerTransactionRequest,
            &PeerTransactionRequest { request, partition, operation },
            [batch],
        );
        if links.send(peer, frame).is_ok() {
            cluster.remote.insert(
                request,
                peer,
                now.mono + RESPONSE_TIMEOUT,
                RemoteRequest::Transaction(origin),
            );
        } else {
            self.transactions.respond(origin, Code::NotLeader);
        }
    }

    /// Moves a response one hop back towards its requester.
    pub(super) fn route_response(
        &mut self,
        now: Now,
        origin: Origin,
        response: TransactionReply,
        effects: &mut Effects<Mail>,
    ) {
        match origin {
            Origin::Client(number, position) => {
                self.handle_response_for_client(now, number, position, response, effects);
            }
            Origin::Nobody => {}
            Origin::Gate(key) => self.release_held_batches(now, key, &response, effects),
            Origin::Coordinator(id, delivery) => {
                if let Some(coordinator) = self.transactions.slots.get(id).and_then(Slot::coordinator) {
                    coordinator.handle_delivered(now.mono, *delivery, response == TransactionReply::Marked);
                }
            }
            Origin::Shard(shard, number) => {
                self.transactions.shard_outbox.push(shard, TransactionPost::Answer(number, response));
            }
            Origin::Peer(peer, request) => {
                let Some(links) = &mut self.state.links else { return };
                let frame = |response| {
                    encode(Kind::PeerTransactionResponse, &PeerTransactionResponse { request, response }, [])
                };
                if links.send(peer, frame(response)).is_err() {
                    // If the link is lost, the other node has abandoned the request. If it is full, the other node retries.
                    let _ = links.send(peer, frame(Code::Unavailable.into()));
                }
            }
        }
    }

    /// Handles the response of another node.
    pub(crate) fn handle_peer_transaction_response(&mut self, frame: &PeerFrame<'_>) {
        let Ok(PeerTransactionResponse { request, response }) = frame::decode(frame.body) else { return };
        let is_transaction = |request: &RemoteRequest| matches!(request, RemoteRequest::Transaction(_));
        let pending =
            self.state.cluster.as_mut().and_then(|cluster| cluster.remote.respond(request, is_transaction));
        if let Some(RemoteRequest::Transaction(origin)) = pending {
            self.transactions.respond(origin, response);
        }
    }
}
