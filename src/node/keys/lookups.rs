//! Looks up keys. The leader confirms its leadership, queries its index, waits until that result is committed, and reads the record.

use core::time::Duration;

use bytes::Bytes;
use ringmain_access::permissions::Operation;
use ringmain_access::quotas::Key;
use ringmain_keys::Placement;
use ringmain_metadata::controller::Refusal;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::queues::QueueError;
use ringmain_wire::peer::queues::{ShareOperation, ShareReply};

use super::background::{self, Read};
use super::held::Then;
use super::surveys::{misplaced_error, unreadable_error};
use crate::data::PartError;
use crate::data::permissions::refuse_records;
use crate::host::ShardHost;
use crate::host::components::Clients;
use crate::host::components::DataPath;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::keys::Keys;
use crate::queues::Origin;

pub(super) const LOADING: &str = "the topic's key index is still loading; try again";
/// How long a lookup waits for the index, or for the end of a transaction. Later responses on its connection wait too.
const INDEX_WAIT_MAX: Duration = Duration::from_millis(50);
/// The most lookups of one connection at a time. Their records take memory before the connection accounts for them.
const CONNECTION_LOOKUPS_MAX: usize = 64;
/// A client that leaves more than this unread has to repeat its further lookups.
const UNSENT_BYTES_MAX: usize = 16 << 20;

/// A lookup on the leader.
#[derive(Debug)]
pub(crate) struct Lookup {
    pub(super) ticket: u64,
    partition: PartitionId,
    key: Bytes,
}

/// Sends an authorized client's request to a partition's leader: a lookup of `key`, or without one a query of the status.
pub fn request(
    data: &mut DataPath,
    clients: &mut Clients,
    from: &Requester,
    context: ResponseContext,
    partition: PartitionId,
    key: Option<Bytes>,
) -> Flow {
    let Some(connection) = clients.connections.get_mut(&from.connection) else { return Flow::Next };
    let keys = &mut data.keys;
    if connection.outstanding() >= CONNECTION_LOOKUPS_MAX
        && keys.requests_of(from.connection) >= CONNECTION_LOOKUPS_MAX
    {
        return Flow::Wait;
    }
    keys.last_request += 1;
    let id = (from.connection, keys.last_request);
    keys.requests.insert(id, (Reply { key: connection.reserve_response(), context }, partition));
    let operation = if key.is_some() { ShareOperation::LookupKey } else { ShareOperation::KeyStatus };
    data.queues.send_without_group(Origin::KeyRequest(id), partition, operation, key.unwrap_or_default());
    Flow::Next
}

/// Passes the leader's response on to the client.
pub(crate) fn respond(
    host: &mut ShardHost,
    now: Mono,
    id: super::RequestId,
    response: ShareReply,
    batch: &[Bytes],
) {
    if host.data.keys.requests_of(id.0) >= CONNECTION_LOOKUPS_MAX {
        host.clients.turns.postpone(id.0);
    }
    let (reply, partition) = host.data.keys.requests.remove(&id).expect("each request gets one response");
    let Some(connection) = host.clients.connections.get(&id.0) else { return };
    let error = match response {
        ShareReply::KeyStatus(status) => return reply.respond(host, Response::KeyStatus(*status)),
        ShareReply::Done if connection.ready_bytes() > UNSENT_BYTES_MAX => Some(Reason::OverBudget.into()),
        // The client may have lost its rights meanwhile.
        ShareReply::Done if !connection.admission.is_over(now) => refuse_records(
            host.authorizer(),
            connection.client(),
            &Api::LookupKey,
            Operation::Read,
            partition,
        ),
        ShareReply::Refused(message) => Some(PartError::because(Reason::PartitionDamaged, message)),
        ShareReply::Failed(QueueError::Loading) => {
            Some(PartError::because(Reason::OverBudget, LOADING.to_owned()))
        }
        ShareReply::Failed(QueueError::Unavailable) => Some(Reason::OverBudget.into()),
        _ => Some(Reason::NotLeader.into()),
    };
    if host.state.has_quotas() {
        host.charge(now, id.0, Key::Consume, batch.iter().map(Bytes::len).sum());
    }
    let refusal = error.map(|it| Refusal { reason: it.reason, message: it.message.unwrap_or_default() });
    reply.respond(host, Response::Lookup(refusal.map_or_else(|| Ok(batch.concat()), Err)));
}

/// Starts a lookup in a partition that this shard leads.
pub(crate) fn handle_lookup(
    keys: &mut Keys,
    state: &mut ShardState,
    now: Mono,
    ticket: u64,
    partition: PartitionId,
    key: Bytes,
) {
    let end = state.store.partition(partition).map_or(Offset::ZERO, |log| log.end());
    keys.held.hold(now, state, partition, end, Then::Search(Lookup { ticket, partition, key }));
}

/// Returns the key's offset, and how far the log must be committed for that to be certain. Returns `None` until the index covers `end`.
pub(super) fn search(
    keys: &mut Keys,
    state: &ShardState,
    lookup: &Lookup,
    end: Offset,
    waited: Duration,
) -> Result<Option<(Option<Offset>, Offset)>, ShareReply> {
    let (slot, log) = keys.slots.open(state, lookup.partition).ok_or(QueueError::NotLeader)?;
    if let Some(error) = &slot.load_error {
        return Err(ShareReply::Refused(error.clone()));
    }
    let placement = keys.surveys.placement(state, lookup.partition.topic);
    if let Placement::Wrong(index) = placement {
        let id = PartitionId::new(lookup.partition.topic, index);
        return Err(ShareReply::Refused(misplaced_error(&state.catalog, id)));
    }
    if slot.index.covers(end) && placement != Placement::Unknown {
        // A commit is acknowledged a moment before its markers arrive.
        if waited < INDEX_WAIT_MAX && slot.index.locked_since(&lookup.key).is_some_and(|first| first < end) {
            return Ok(None);
        }
        keys.lookups += 1;
        let found = slot.index.get(&lookup.key, log);
        if let (None, Placement::Unreadable(index)) = (found, placement) {
            let id = PartitionId::new(lookup.partition.topic, index);
            return Err(ShareReply::Refused(unreadable_error(&state.catalog, id)));
        }
        return Ok(Some((found.map(|entry| entry.offset), slot.index.visible_at(found))));
    }
    keys.slots.wake(lookup.partition);
    if waited < INDEX_WAIT_MAX { Ok(None) } else { Err(QueueError::Loading.into()) }
}

/// Reads the record that a lookup has found.
pub(super) fn read(
    host: &mut ShardHost,
    now: Mono,
    lookup: Lookup,
    offset: Option<Offset>,
    effects: &mut Effects<Mail>,
) {
    let Some(offset) = offset else { return host.data.queues.respond(lookup.ticket, ShareReply::Done) };
    background::read(host, now, (lookup.partition, offset), Read::Lookup(lookup.ticket, offset), effects);
}

pub(super) fn handle_read(data: &mut DataPath, ticket: u64, offset: Offset, batch: Result<&[u8], Reason>) {
    let record = batch.map(|batch| ringmain_keys::extract(batch, offset, &mut data.keys.held.read_bytes));
    let cause = match record {
        Ok(Ok(Some(record))) => return data.queues.respond_with_batch(ticket, record),
        Ok(Err(error)) => error.to_string(),
        Err(reason) if !reason.may_pass() && reason != Reason::OffsetOutOfRange => reason.to_string(),
        // If compaction or retention has just removed the record, the client's retry finds what has replaced it.
        _ => return data.queues.respond(ticket, QueueError::Unavailable),
    };
    data.queues.respond(
        ticket,
        ShareReply::Refused(format!("the key's record at offset {offset} cannot be read: {cause}")),
    );
}
