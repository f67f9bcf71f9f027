//! Connects share groups ([`ringmain_queues`]) to a shard.
//!
//! All input is queued and handled at the end of the iteration, so a response never arrives before its request has been registered.
//!
//! Reading order: `clients` (their requests and responses), `dispatch` (how a request reaches a leader or coordinator), `partitions` (reads,
//! appends and deliveries).

mod clients;
mod dead_letters;
mod dispatch;
mod partitions;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_peer::Peer;
use ringmain_queues::{
    ClientFetch, ClientId, Event, FetchEffect, FetchStep, Fetched, Fetches, Handle, Key, Leader,
};
use ringmain_service::port::Sender;
use ringmain_shard::effect::Effects;
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::time::earliest;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, PartitionIndex, ShardId, TopicId};
use ringmain_wire::peer::queues::{LeaderOperation, ShareOperation, ShareReply};

use self::clients::ClientRequests;
pub(crate) use self::clients::handle_disconnect;
pub use self::clients::{fetch, group_requests};
pub(crate) use self::dead_letters::Letters;
pub(crate) use self::dispatch::{
    handle_peer_request, handle_peer_response, is_for_queues, send_to_coordinator,
};
use self::partitions::{Held, Partitions};
pub(crate) use self::partitions::{handle_appended, handle_found_time, handle_read};
use crate::cluster::leader_confirmation::AwaitingConfirmation;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::lifecycle::Lifecycle;
use crate::host::mail::Mail;

/// The most steps in one iteration of the event loop.
const STEPS_MAX: usize = 1_000;

/// Who waits for the response to a request.
#[derive(Debug)]
pub(crate) enum Origin {
    Nobody,
    Service(Sender<ShareReply>),
    /// A client's request to coordinators, and the index of the group in it.
    Client(u64, usize),
    /// Like `Client`, for a leader's part of the group's description.
    Description(u64, usize),
    /// The coordinator of this partition of the offsets topic, which asks where a consumer group's partition ends.
    EndLookup(PartitionIndex, Key),
    Fetch(FetchStep),
    Store(Handle),
    Append(Handle),
    /// A client's request about a key index.
    KeyRequest(crate::keys::RequestId),
    /// A survey of a topic's keys.
    KeySurvey(crate::keys::SurveyRequest),
    /// A scheduler, and its number for a batch.
    Delivery(crate::keys::SlotId, u64),
    Shard(ShardId, u64),
    /// A request of another node, with the share partition and the id if it is a fetch.
    Peer(Peer, u64, Option<(Key, u64)>),
}

/// A request to the leader of a partition.
#[derive(Debug)]
struct Request {
    key: Key,
    operation: ShareOperation,
    batch: Bytes,
    /// Whether it is sent on if another node is the leader.
    may_forward: bool,
}

#[derive(Debug)]
enum Task {
    Route(Origin, Request),
    Respond(u64, ShareReply, Vec<Bytes>),
    Event(Handle, Event),
    Fetch(ClientFetch),
    Fetched(u64, Fetched),
    Disconnect(ClientId),
    LeadershipChange,
}

/// A task for the share groups of another shard.
#[derive(Debug)]
pub struct QueueMessage(Task);

/// The share group state of one shard.
#[derive(Debug)]
pub(crate) struct Queues {
    leader: Leader,
    fetches: Fetches,
    clients: ClientRequests,
    tasks: VecDeque<Task>,
    /// The requests in progress, by ticket.
    origins: SortedMap<u64, Origin>,
    last_ticket: u64,
    /// The replies of local coordinators that wait for their records to be committed, by ticket.
    uncommitted: SortedMap<u64, ShareReply>,
    unconfirmed: AwaitingConfirmation<Held>,
    /// The queues' topics and their dead-letter topics, if the controller has confirmed that the latter inherit the former's ACLs.
    protected: SortedSet<(TopicId, TopicId)>,
    is_closing: bool,
}

impl Queues {
    pub(crate) fn new(shard: ShardId, seed: u64) -> Self {
        Self {
            leader: Leader::default(),
            fetches: Fetches::default(),
            clients: ClientRequests::default(),
            tasks: VecDeque::new(),
            origins: SortedMap::new(),
            // Leaders tell the fetches of all shards and nodes apart by their tickets.
            last_ticket: (seed ^ u64::from(shard.get()) << 48) >> 1,
            uncommitted: SortedMap::new(),
            unconfirmed: AwaitingConfirmation::default(),
            protected: SortedSet::new(),
            is_closing: false,
        }
    }

    /// Returns whether a response waits for followers to confirm that this node still leads.
    pub(crate) fn awaits_confirmation(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Returns whether there is work that waits for nothing.
    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    #[inline]
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let tasks = (!self.tasks.is_empty()).then_some(Mono(0));
        earliest([tasks, self.leader.deadline(), self.fetches.deadline(), self.unconfirmed.deadline()])
    }

    /// Returns whether nothing waits for another shard.
    pub(crate) fn is_idle(&self) -> bool {
        self.tasks.is_empty() && self.origins.is_empty() && self.clients.is_idle()
    }

    pub(crate) fn memory(&self) -> MemoryOwner {
        let (bytes, bytes_max) = self.leader.memory();
        MemoryOwner { name: "queues", bytes, bytes_max: Some(bytes_max) }
    }

    pub(crate) fn counters(&self) -> [(&'static str, u64); 8] {
        let counters = self.leader.counters();
        [
            ("queue_records_delivered", self.clients.delivered),
            ("queue_records_accepted", counters.accepted),
            ("queue_records_released", counters.released),
            ("queue_records_failed", counters.failed),
            ("queue_records_dropped", counters.dropped),
            ("queue_records_expired", counters.expired),
            ("queue_dead_letters", counters.dead_letters),
            ("queue_dead_letters_stuck", self.leader.stuck_dead_letters() as u64),
        ]
    }

    /// Records that partitions may have been deleted or may have changed leaders.
    pub(crate) fn note_moved(&mut self) {
        if self.leader.deadline().is_some() && !matches!(self.tasks.back(), Some(Task::LeadershipChange)) {
            self.tasks.push_back(Task::LeadershipChange);
        }
    }

    pub(crate) fn handle_messages(&mut self, messages: Vec<QueueMessage>) {
        self.tasks.extend(messages.into_iter().map(|message| message.0));
    }

    /// Responds to the request with this ticket.
    pub(crate) fn respond(&mut self, ticket: u64, reply: impl Into<ShareReply>) {
        self.tasks.push_back(Task::Respond(ticket, reply.into(), Vec::new()));
    }

    /// Sends a request to a partition's leader, and ignores the response.
    pub(crate) fn notify(&mut self, key: Key, operation: LeaderOperation) {
        self.send(Origin::Nobody, key, ShareOperation::Leader(operation), true);
    }

    /// Responds to a lookup that has found a record.
    pub(crate) fn respond_with_batch(&mut self, ticket: u64, batch: Bytes) {
        self.tasks.push_back(Task::Respond(ticket, ShareReply::Done, vec![batch]));
    }

    /// Sends a request that concerns no group to a partition's leader.
    pub(crate) fn send_without_group(
        &mut self,
        origin: Origin,
        partition: PartitionId,
        operation: ShareOperation,
        payload: Bytes,
    ) {
        let key = Key { partition, group: Arc::default() };
        self.tasks
            .push_back(Task::Route(origin, Request { key, operation, batch: payload, may_forward: true }));
    }

    fn send(&mut self, origin: Origin, key: Key, operation: ShareOperation, may_forward: bool) {
        self.tasks
            .push_back(Task::Route(origin, Request { key, operation, batch: Bytes::new(), may_forward }));
    }

    const fn next_ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.last_ticket
    }

    fn register(&mut self, origin: Origin) -> u64 {
        let ticket = self.next_ticket();
        self.origins.insert(ticket, origin);
        ticket
    }
}

/// Does the share groups' work of an iteration. Returns whether there was any.
pub(crate) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) -> bool {
    if !host.life.is_serving() && !core::mem::replace(&mut host.data.queues.is_closing, true) {
        host.data.queues.note_moved();
        host.abandon_requests_where(now.mono, |_, request| is_for_queues(request), effects);
    }
    if !host.data.queues.unconfirmed.is_empty() {
        partitions::poll_unconfirmed(host, now.mono);
    }
    if host.data.queues.deadline().is_none_or(|due| now.mono < due) {
        return false;
    }
    for _ in 0..STEPS_MAX {
        let queues = &mut host.data.queues;
        if let Some(effect) = queues.leader.poll_effect() {
            partitions::execute(host, now, effect, effects);
        } else if let Some(task) = queues.tasks.pop_front() {
            run(host, now, task, effects);
        } else if queues.fetches.deadline().is_some_and(|due| due <= now.mono) {
            poll_fetches(host, now.mono);
        } else if !queues.leader.handle_time(now, &Partitions::new(&host.state, host.life)) {
            break;
        }
    }
    poll_fetches(host, now.mono);
    true
}

impl Queues {
    /// Has leadership transfers wait until the locks in their partitions are stored.
    pub(crate) fn prepare_transfers(&mut self, now: Now, state: &mut ShardState, life: Lifecycle) {
        let Some(cluster) = &mut state.cluster else { return };
        cluster.replicas.transfers.wait_for_host = self.leader.is_in_use();
        let mut prepared = cluster.replicas.transfers.unprepared();
        // A delivery that is not confirmed yet may have to be given back.
        prepared.retain(|&id| {
            self.leader.prepare_transfer(now, &Partitions::new(state, life), id)
                && !self.unconfirmed.has_responses_of(id)
        });
        if let Some(cluster) = state.cluster.as_mut().filter(|_| !prepared.is_empty()) {
            prepared.into_iter().for_each(|id| cluster.replicas.transfers.handle_prepared(id));
            cluster.replicas.check_transfers(now.mono, &mut state.store);
        }
    }
}

fn run(host: &mut ShardHost, now: Now, task: Task, effects: &mut Effects<Mail>) {
    let (queues, partitions) = (&mut host.data.queues, Partitions::new(&host.state, host.life));
    match task {
        Task::Route(origin, request) => dispatch::route_request(host, now, origin, request, effects),
        Task::Respond(ticket, reply, batches) => {
            dispatch::route_response(host, now, ticket, reply, batches);
        }
        Task::Event(handle, event) => queues.leader.handle_event(now, &partitions, &handle, event),
        Task::Fetch(fetch) => queues.fetches.handle_fetch(fetch),
        Task::Fetched(ticket, fetched) => clients::finish_fetch(host, now.mono, ticket, fetched),
        Task::Disconnect(client) => queues.fetches.handle_disconnect(client),
        Task::LeadershipChange => queues.leader.handle_leadership_change(&partitions),
    }
}

fn poll_fetches(host: &mut ShardHost, now: Mono) {
    while let Some(effect) = host.data.queues.fetches.poll_effect(now) {
        match effect {
            FetchEffect::Send { step, key, operation, may_forward } => {
                host.data.queues.send(
                    step.map_or(Origin::Nobody, Origin::Fetch),
                    key,
                    ShareOperation::Leader(operation),
                    may_forward,
                );
            }
            FetchEffect::Respond(shard, ticket, fetched) => {
                run_on(host, shard, Task::Fetched(ticket, fetched));
            }
        }
    }
}

/// Queues a task on a shard of this node.
fn run_on(host: &mut ShardHost, shard: ShardId, task: Task) {
    if shard == host.state.identity.shard {
        host.data.queues.tasks.push_back(task);
    } else {
        host.peers.queue_outbox.push(shard, QueueMessage(task));
    }
}
