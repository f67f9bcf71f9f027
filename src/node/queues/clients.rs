//! The requests of this shard's clients, independent of their protocol. The protocol handlers have authorized them.

use std::sync::Arc;
use std::time::Duration;

use ringmain_access::permissions::{Operation, Resource};
use ringmain_coordinators::groups::partition_of;
use ringmain_metadata::offsets_topic::TEXT_BYTES_MAX;
use ringmain_queues::{ClientFetch, Fetched, Key, SessionRequest};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, ShardId};
use ringmain_wire::native::queues::{
    JobFailure, MEMBER_ID_BYTES_MAX, QueueAction, QueueError, QueueFetchRequest, QueueFetchResponse,
    QueueGroupRequest, QueueGroupResponse, QueuePartition,
};
use ringmain_wire::peer::queues::{
    CoordinatorOperation, LeaderOperation, ShareOperation, ShareReply, ShareSnapshot,
};

use super::{Origin, Queues, Task, dispatch, run_on};
use crate::host::ShardHost;
use crate::host::connection::{Phase, Segment};
use crate::host::lending::Allowance;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;

/// How long a connection is not read after a fetch that found no capacity, since clients retry at once.
const OVERLOAD_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct ClientRequests {
    fetches: SortedMap<u64, PendingFetch>,
    groups: SortedMap<u64, PendingGroups>,
    /// The shards that have served fetches of each connection.
    shards: SortedMap<ConnectionId, SortedSet<ShardId>>,
    /// The number of records sent to clients.
    pub(super) delivered: u64,
}

impl ClientRequests {
    pub(super) fn is_idle(&self) -> bool {
        self.fetches.is_empty()
    }
}

#[derive(Debug)]
struct PendingFetch {
    reply: Reply,
    group: Arc<str>,
}

#[derive(Debug)]
struct PendingGroups {
    reply: Reply,
    responses: Vec<(Arc<str>, QueueGroupResponse)>,
    missing: usize,
    may_forward: bool,
    /// What has not been sent to the coordinators yet, by the index of the group. Seeks first wait for their partitions' leaders: a queue
    /// would skip the records that are written below an offset beyond the end.
    actions: SortedMap<usize, QueueAction>,
}

fn check_group(group: &str) -> Result<(), QueueError> {
    if (1..=TEXT_BYTES_MAX).contains(&group.len()) { Ok(()) } else { Err(QueueError::InvalidGroupName) }
}

/// Acknowledges and acquires records. `session` is set for a Kafka client.
pub fn fetch(
    host: &mut ShardHost,
    from: &Requester,
    context: ResponseContext,
    mut request: QueueFetchRequest,
    mut session: Option<SessionRequest>,
    failure: Option<JobFailure>,
) -> Flow {
    if let Some(records_max) = host.state.catalog.share_settings(&request.group).records_max {
        request.records_max = request.records_max.min(records_max);
        session.iter_mut().for_each(|session| session.whole_batches = false);
    }
    // A connection holds at most one response with records.
    if request.records_max > 0 && !host.clients.can_fetch(from.connection) {
        return Flow::Wait;
    }
    let Some(connection) = host.clients.connections.get_mut(&from.connection) else { return Flow::Next };
    let reply = Reply { key: connection.reserve_response(), context };
    match host.data.lending.allowance() {
        Allowance::Bytes(bytes) => {
            request.bytes_max = request.bytes_max.min(bytes.min(connection.records_bytes_max()) as u32);
        }
        Allowance::Wait if request.records_max == 0 => {}
        Allowance::Wait => {
            request.records_max = 0;
            host.mute_until(from.connection, host.stages.event_began() + OVERLOAD_DELAY);
        }
    }
    let (queues, here) = (&mut host.data.queues, host.state.identity.shard);
    let (ticket, group) = (queues.next_ticket(), request.group.as_str().into());
    let is_valid = (1..=MEMBER_ID_BYTES_MAX).contains(&request.member.len())
        && failure.as_ref().is_none_or(|failure| failure.is_valid() && !request.is_last);
    let refusal = (!is_valid).then_some(QueueError::InvalidRequest);
    queues.clients.fetches.insert(ticket, PendingFetch { reply, group });
    if let Some(error) = check_group(&request.group).err().or(refusal) {
        queues.tasks.push_back(Task::Fetched(ticket, Err(error)));
        return Flow::Next;
    }
    // A member may use its session through several connections, which other shards may have accepted.
    let shard = match session {
        Some(_) => ShardId(partition_of(&request.member, host.state.identity.shards.into()) as u16),
        None => here,
    };
    queues.clients.shards.entry(from.connection).or_default().insert(shard);
    run_on(
        host,
        shard,
        Task::Fetch(ClientFetch { client: (here, from.connection), ticket, request, session, failure }),
    );
    Flow::Next
}

pub(super) fn finish_fetch(host: &mut ShardHost, now: Mono, ticket: u64, fetched: Fetched) {
    let PendingFetch { reply, group } =
        host.data.queues.clients.fetches.remove(&ticket).expect("each fetch gets one response");
    let (connection, owner) = (reply.key.connection, Some(host.state.identity.shard));
    let lock_ms = host.state.catalog.share_settings(&group).lock_duration.as_millis() as u32;
    let mut response =
        QueueFetchResponse { error: fetched.as_ref().err().copied(), lock_ms, partitions: Vec::new() };
    if response.error == Some(QueueError::SessionLimitReached) {
        host.mute_until(connection, now + OVERLOAD_DELAY);
    }
    let mut segments = Vec::new();
    for (mut result, mut batches) in fetched.unwrap_or_default() {
        if !result.acquired.is_empty()
            && let Err(error) = check_recipient(host, now, connection, &group, result.partition)
        {
            let key = Key { partition: result.partition, group: group.clone() };
            host.data.queues.notify(key, LeaderOperation::GiveBack(ticket));
            result.acquired.clear();
            (result.fetch_error, result.length, batches) = (Some(error), 0, Vec::new());
        }
        host.data.queues.clients.delivered +=
            result.acquired.iter().map(|range| range.records()).sum::<u64>();
        host.data.lending.acquire(result.length as usize);
        let exists = |id| host.state.catalog.visible(id).is_some();
        host.clients.turns.traffic.handle_fetched(result.partition.topic, result.length as usize, exists);
        segments.push(batches.into_iter().map(|bytes| Segment { bytes, owner }).collect());
        response.partitions.push(result);
    }
    reply.respond(host, Response::QueueFetch(response, segments));
}

/// Checks that a client is still connected and may still read a partition. Its session may have added that long ago.
fn check_recipient(
    host: &ShardHost,
    now: Mono,
    id: ConnectionId,
    group: &str,
    partition: PartitionId,
) -> Result<(), QueueError> {
    let connection = host
        .clients
        .connections
        .get(&id)
        .filter(|connection| connection.phase() != Phase::Closing && !connection.admission.is_over(now));
    let (from, authorizer) = (connection.ok_or(QueueError::NotLeader)?.client(), host.authorizer());
    let topic =
        host.state.catalog.visible_topic_of(partition).filter(|_| !authorizer.withholds_records(from));
    let topic = Resource::topic(&topic.ok_or(QueueError::NotLeader)?.name);
    let check = |resource, error| {
        authorizer.evaluator().grants(from, Operation::Read, resource).then_some(()).ok_or(error)
    };
    check(topic, QueueError::TopicNotPermitted)?;
    check(Resource::group(group), QueueError::GroupNotPermitted)
}

/// Ends the fetches and share sessions of a connection that is closing.
pub(crate) fn handle_disconnect(host: &mut ShardHost, connection: ConnectionId) {
    for shard in host.data.queues.clients.shards.remove(&connection).unwrap_or_default() {
        run_on(host, shard, Task::Disconnect((host.state.identity.shard, connection)));
    }
}

/// Sends requests to coordinators. Only native ones are forwarded to other nodes, because Kafka clients connect to coordinators themselves.
pub fn group_requests(
    host: &mut ShardHost,
    from: &Requester,
    context: ResponseContext,
    requests: Vec<QueueGroupRequest>,
) -> Flow {
    let Some(connection) = host.clients.connections.get_mut(&from.connection) else { return Flow::Next };
    let (ticket, may_forward) = (host.data.queues.next_ticket(), context.native.is_some());
    let mut pending = PendingGroups {
        reply: Reply { key: connection.reserve_response(), context },
        responses: Vec::new(),
        missing: 0,
        may_forward,
        actions: SortedMap::new(),
    };
    for (index, QueueGroupRequest { group, mut action }) in requests.into_iter().enumerate() {
        let (error, group) = (check_group(&group).err(), Arc::<str>::from(group));
        pending
            .responses
            .push((group.clone(), QueueGroupResponse::Failed(error.unwrap_or(QueueError::Unavailable))));
        if error.is_some() {
            continue;
        }
        if let QueueAction::AlterOffsets(offsets) = &mut action {
            // The last offset of a partition counts. The coordinator refuses invalid ones.
            *offsets = SortedMap::from_iter(offsets.drain(..)).into_iter().collect();
            for &(partition, offset) in &*offsets {
                if offset > Offset::ZERO && host.state.catalog.visible_topic_of(partition).is_some() {
                    let (key, state) =
                        (Key { partition, group: group.clone() }, ShareSnapshot::starting_at(offset));
                    pending.describe(&mut host.data.queues, (ticket, index), key, (0, state));
                }
            }
        }
        pending.actions.insert(index, action);
    }
    respond_if_complete(host, ticket, pending);
    Flow::Next
}

impl PendingGroups {
    /// Asks a partition's leader for the progress with this token and state.
    fn describe(
        &mut self,
        queues: &mut Queues,
        (ticket, index): (u64, usize),
        key: Key,
        (token, state): (u64, ShareSnapshot),
    ) {
        let operation = ShareOperation::Leader(LeaderOperation::Describe(token, state));
        queues.send(Origin::Description(ticket, index), key, operation, true);
        self.missing += 1;
    }
}

/// Handles a coordinator's reply. For a description, it asks the partitions' leaders for their progress.
pub(super) fn handle_group_reply(host: &mut ShardHost, ticket: u64, index: usize, reply: ShareReply) {
    let mut pending = take_pending(&mut host.data.queues, ticket);
    match reply {
        ShareReply::Client(response, states) => {
            if let QueueGroupResponse::Described(description) = &response {
                for (described, state) in description.partitions.iter().zip(states) {
                    let key =
                        Key { partition: described.partition, group: pending.responses[index].0.clone() };
                    pending.describe(&mut host.data.queues, (ticket, index), key, state);
                }
            }
            pending.responses[index].1 = response;
        }
        ShareReply::Failed(error) => pending.responses[index].1 = QueueGroupResponse::Failed(error),
        _ => {}
    }
    respond_if_complete(host, ticket, pending);
}

/// Handles a leader's part of a description. If it has failed, the coordinator's figures remain, without a lag, and a seek fails.
pub(super) fn handle_progress(host: &mut ShardHost, ticket: u64, index: usize, reply: ShareReply) {
    let mut pending = take_pending(&mut host.data.queues, ticket);
    let has_timers = matches!(reply, ShareReply::Progress(_));
    if let Some(QueueAction::AlterOffsets(offsets)) = pending.actions.get_mut(&index) {
        if let ShareReply::Progress(progress) | ShareReply::Truncated(progress) = reply {
            if let Ok(position) = offsets.binary_search_by_key(&progress.partition, |&(id, _)| id) {
                offsets[position].1 = offsets[position].1.min(progress.start);
            }
        } else {
            pending.actions.remove(&index);
            let error = if let ShareReply::Failed(error) = reply { error } else { QueueError::Unavailable };
            pending.responses[index].1 = QueueGroupResponse::Failed(error);
        }
    } else if let (
        ShareReply::Progress(progress) | ShareReply::Truncated(progress),
        QueueGroupResponse::Described(description),
    ) = (reply, &mut pending.responses[index].1)
        && let Ok(position) =
            description.partitions.binary_search_by_key(&progress.partition, |it| it.partition)
    {
        // A leader that has not loaded the state knows no locks and delays.
        let stored = &mut description.partitions[position];
        let (locked, delayed) = (progress.locked.max(stored.locked), progress.delayed.max(stored.delayed));
        *stored = if has_timers { QueuePartition { locked, delayed, ..progress } } else { progress };
    }
    respond_if_complete(host, ticket, pending);
}

/// Takes a request for which a reply has arrived, and counts that reply.
fn take_pending(queues: &mut Queues, ticket: u64) -> PendingGroups {
    let pending = queues.clients.groups.remove(&ticket).expect("it is kept until all replies have arrived");
    PendingGroups { missing: pending.missing - 1, ..pending }
}

fn respond_if_complete(host: &mut ShardHost, ticket: u64, mut pending: PendingGroups) {
    if pending.missing == 0 {
        for (index, action) in core::mem::take(&mut pending.actions) {
            let (group, operation) =
                (pending.responses[index].0.clone(), CoordinatorOperation::Client(action));
            dispatch::send_to_coordinator(
                host,
                Origin::Client(ticket, index),
                group,
                operation,
                pending.may_forward,
            );
            pending.missing += 1;
        }
    }
    if pending.missing > 0 {
        host.data.queues.clients.groups.insert(ticket, pending);
    } else {
        let responses = pending.responses.into_iter().map(|(_, response)| response).collect();
        pending.reply.respond(host, Response::QueueGroups(responses));
    }
}
