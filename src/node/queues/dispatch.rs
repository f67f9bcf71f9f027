//! Dispatches the requests and responses of share groups on a shard, which [`routing`](crate::cluster::routing) brings to their leaders.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ringmain_coordinators::groups::{GroupError, OFFSETS_TOPIC, partition_of};
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_queues::{Event, Key};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::native::frame;
use ringmain_wire::native::queues::{QueueAction, QueueError};
use ringmain_wire::peer::queues::{
    CoordinatorOperation, LeaderOperation, ShareOperation, ShareReply, ShareRequest, ShareResponse,
};

use super::partitions::{self, Held, Partitions};
use super::{Origin, Queues, Request, Task, clients, run_on};
use crate::cluster::remote::RemoteRequest;
use crate::cluster::routing::{Awaiting, Forwarding, Hop, Routable};
use crate::host::ShardHost;
use crate::host::lifecycle::Lifecycle;
use crate::host::mail::Mail;

/// How long another node may take to respond, beyond the wait that the request allows.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(7);

impl Routable for Request {
    type Reply = (ShareReply, Vec<Bytes>);

    fn response_timeout(&self) -> Duration {
        match &self.operation {
            ShareOperation::Leader(LeaderOperation::Acquire(acquire)) => {
                Duration::from_millis(acquire.wait_ms.into()) + RESPONSE_TIMEOUT
            }
            _ => RESPONSE_TIMEOUT,
        }
    }

    fn encode(self, request: u64) -> Vec<Bytes> {
        let Self { key, operation, batch, .. } = self;
        let body =
            ShareRequest { request, partition: key.partition, group: key.group.to_string(), operation };
        encode(Kind::ShareRequest, &body, [batch])
    }

    fn encode_reply(request: u64, reply: Option<Self::Reply>) -> Vec<Bytes> {
        let (reply, batches) = reply.unwrap_or_else(|| (QueueError::Unavailable.into(), Vec::new()));
        encode(Kind::ShareResponse, &ShareResponse { request, reply }, batches)
    }
}

/// Sends a request to a group's coordinator, and has the offsets topic created if the request needs it.
pub(crate) fn send_to_coordinator(
    host: &mut ShardHost,
    origin: Origin,
    group: Arc<str>,
    operation: CoordinatorOperation,
    may_forward: bool,
) {
    let queues = &mut host.data.queues;
    if let Some(topic) = host.state.catalog.by_name(OFFSETS_TOPIC) {
        let partition = PartitionId::new(topic.id, PartitionIndex(partition_of(&group, topic.partitions)));
        return queues.send(
            origin,
            Key { partition, group },
            ShareOperation::Coordinator(operation),
            may_forward,
        );
    }
    let creates_group = !matches!(
        operation,
        CoordinatorOperation::Client(QueueAction::Describe | QueueAction::DeleteOffsets(_))
    );
    if creates_group && !queues.is_closing {
        host.groups.request_topic();
    }
    let error = if creates_group || host.state.may_lack_topics() {
        QueueError::Loading
    } else {
        QueueError::UnknownGroup
    };
    let ticket = queues.register(origin);
    queues.respond(ticket, error);
}

pub(super) fn route_request(
    host: &mut ShardHost,
    now: Now,
    origin: Origin,
    request: Request,
    effects: &mut Effects<Mail>,
) {
    let ticket = host.data.queues.register(origin);
    if let Err(error) = dispatch(host, now, ticket, request, effects) {
        host.data.queues.respond(ticket, error);
    }
}

fn dispatch(
    host: &mut ShardHost,
    now: Now,
    ticket: u64,
    request: Request,
    effects: &mut Effects<Mail>,
) -> Result<(), QueueError> {
    if host.data.queues.is_closing {
        return Err(QueueError::NotLeader);
    }
    let partition = request.key.partition;
    let forwarding = match host.life {
        _ if !request.may_forward => Forwarding::Never,
        Lifecycle::Serving => Forwarding::ByOwner,
        // While the node stops, the owner may be closing before this shard has stored its locks.
        _ => Forwarding::ToNearestShard,
    };
    match host.next_hop(partition, forwarding) {
        Hop::Here => return execute(host, now, ticket, request, effects),
        Hop::Shard(owner) => {
            run_on(host, owner, Task::Route(Origin::Shard(host.state.identity.shard, ticket), request));
        }
        Hop::Node(peer) => host.forward_to_leader(now.mono, peer, request, Awaiting::Queue(ticket)),
        Hop::NotLeader => return Err(QueueError::NotLeader),
    }
    Ok(())
}

/// Handles a request for a partition that this shard leads.
fn execute(
    host: &mut ShardHost,
    now: Now,
    ticket: u64,
    request: Request,
    effects: &mut Effects<Mail>,
) -> Result<(), QueueError> {
    let partition = request.key.partition;
    let Request { key, operation, batch, .. } = request;
    match operation {
        ShareOperation::Leader(operation) => {
            host.data.queues.leader.handle_request(
                now,
                &Partitions::new(&host.state, host.life),
                ticket,
                &key,
                operation,
            );
        }
        ShareOperation::Coordinator(operation) => {
            let reply = crate::groups::submit_share_operation(host, now, ticket, &key, operation, effects);
            host.data.queues.uncommitted.insert(ticket, reply.map_err(|error| queue_error(&error))?);
        }
        ShareOperation::LookupKey => crate::keys::handle_lookup(
            &mut host.data.keys,
            &mut host.state,
            now.mono,
            ticket,
            partition,
            batch,
        ),
        ShareOperation::KeyStatus if batch == crate::keys::PLACEMENT => {
            let reply = crate::keys::describe_placement(&mut host.data.keys, &host.state, partition);
            host.data.queues.respond(ticket, reply);
        }
        ShareOperation::KeyStatus => {
            let status = host.data.keys.slots.status(&host.state, partition, now.wall);
            host.data.queues.respond(ticket, ShareReply::KeyStatus(Box::new(status)));
        }
        ShareOperation::Append => partitions::append(host, now, ticket, partition, &batch),
    }
    Ok(())
}

pub(super) fn route_response(
    host: &mut ShardHost,
    now: Now,
    ticket: u64,
    reply: ShareReply,
    batches: Vec<Bytes>,
) {
    let queues = &mut host.data.queues;
    match queues.origins.remove(&ticket).expect("each request gets one response") {
        Origin::Nobody => {}
        Origin::Service(sender) => crate::services::respond(sender, reply),
        Origin::Client(ticket, index) => clients::handle_group_reply(host, ticket, index, reply),
        Origin::Description(ticket, index) => clients::handle_progress(host, ticket, index, reply),
        Origin::EndLookup(index, key) => crate::groups::handle_end(host, now, index, &key, reply),
        Origin::Fetch(step) => queues.fetches.handle_reply(now.mono, step, reply, batches),
        Origin::Store(handle)
            if matches!(reply, ShareReply::Stored { state: Some(_), .. } | ShareReply::Loaded(_)) =>
        {
            partitions::hold(host, now.mono, Held::Load(handle, reply));
        }
        Origin::Store(handle) => queues.tasks.push_back(Task::Event(handle, Event::Stored(reply))),
        Origin::Append(handle) => queues.tasks.push_back(Task::Event(handle, Event::Appended(reply))),
        Origin::KeyRequest(id) => crate::keys::respond(host, now.mono, id, reply, &batches),
        Origin::KeySurvey(request) => {
            crate::keys::handle_placement(&mut host.data.keys, &host.state, now.mono, request, &reply);
        }
        Origin::Delivery(slot, number) => {
            crate::keys::handle_delivered(&mut host.data.keys, &host.state, now.mono, slot, number, reply);
        }
        Origin::Shard(shard, ticket) => run_on(host, shard, Task::Respond(ticket, reply, batches)),
        Origin::Peer(peer, request, fetch) => {
            if !host.state.respond_to_node::<Request>(peer, request, (reply, batches)) {
                fetch.into_iter().for_each(|(key, id)| queues.notify(key, LeaderOperation::GiveBack(id)));
            }
        }
    }
}

/// Handles a request from another node.
pub(crate) fn handle_peer_request(queues: &mut Queues, from: Peer, frame: &PeerFrame<'_>) {
    let Ok(ShareRequest { request: number, partition, group, operation }) = frame::decode(frame.body) else {
        return;
    };
    let request = Request {
        key: Key { partition, group: group.into() },
        operation,
        batch: frame.keep(frame.payload),
        may_forward: false,
    };
    let fetch = match &request.operation {
        ShareOperation::Leader(LeaderOperation::Acquire(acquire)) => Some((request.key.clone(), acquire.id)),
        _ => None,
    };
    queues.tasks.push_back(Task::Route(Origin::Peer(from, number, fetch), request));
}

pub(crate) fn handle_peer_response(host: &mut ShardHost, frame: &PeerFrame<'_>) {
    if let Ok(ShareResponse { request, reply }) = frame::decode(frame.body)
        && let Some(Awaiting::Queue(ticket)) =
            host.take_awaiting(request, |it| matches!(it, Awaiting::Queue(_)))
    {
        host.data.queues.tasks.push_back(Task::Respond(ticket, reply, vec![frame.keep(frame.payload)]));
    }
}

pub(crate) const fn is_for_queues(request: &RemoteRequest) -> bool {
    matches!(request, RemoteRequest::Routed(Awaiting::Queue(_)))
}

impl Queues {
    /// Ends the waiting fetches of a peer that has disconnected. They would lock the next records for nobody.
    pub(crate) fn cancel_fetches_of(&mut self, peer: Peer) {
        let fetches = self.origins.values().filter_map(|origin| match origin {
            Origin::Peer(from, _, fetch) if *from == peer => fetch.clone(),
            _ => None,
        });
        for (key, id) in fetches.collect::<Vec<_>>() {
            self.notify(key, LeaderOperation::Cancel(id));
        }
    }

    /// Sends a local coordinator's reply, now that its records are committed or have failed.
    pub(crate) fn handle_committed(&mut self, ticket: u64, result: Result<(), GroupError>) {
        let reply = self.uncommitted.remove(&ticket).expect("each request gets one response");
        self.respond(ticket, result.map_or_else(|error| queue_error(&error).into(), |()| reply));
    }
}

const fn queue_error(error: &GroupError) -> QueueError {
    match error {
        GroupError::NotCoordinator => QueueError::NotLeader,
        GroupError::Loading => QueueError::Loading,
        GroupError::TooLarge => QueueError::Full,
        _ => QueueError::Unavailable,
    }
}
