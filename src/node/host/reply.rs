//! Delivers the results of request handlers to the client's protocol, which encodes them. Handlers do not know the protocols.

use core::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_access::permissions::Resource;
use ringmain_access::quotas::Key;
use ringmain_access::scram;
use ringmain_coordinators::groups::{self, GroupError, GroupSummary};
use ringmain_metadata::controller::{Decision, Refusal};
use ringmain_scheduling::stages::ProduceTimes;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ProducerId;
use ringmain_wire::native::frame::{Api, NativeHeader};
use ringmain_wire::native::groups::GroupListing;
use ringmain_wire::native::keys::KeyStatus;
use ringmain_wire::native::queues::{QueueFetchResponse, QueueGroupResponse};
use ringmain_wire::peer::TransactionReply;

use super::ShardHost;
use super::components::ShardState;
use super::connection::{EncodedResponse, ResponseKey, Segment};
use super::mail::ShardQuery;
use super::permissions::AclEvaluator;
use super::stats::ShardReports;
use super::views::Authorizer;
use crate::data::list_offsets::Listed;
use crate::data::partition_tasks::TaskResult;
use crate::data::{FetchedPart, ProducedPart};

/// Up to this size, copying the records of a fetch response costs less than borrowing them until it is sent.
const COPIED_BYTES_MAX: usize = 8 << 10;

/// The destination and context of a pending response.
#[derive(Debug)]
pub struct Reply {
    /// The response slot.
    pub(crate) key: ResponseKey,
    pub(crate) context: ResponseContext,
}

/// The parts of a request that determine how its response is encoded.
#[derive(Debug)]
pub struct ResponseContext {
    /// Set for a native request. It is all that its response needs, so the encoder has no size and is not allocated.
    pub native: Option<NativeHeader>,
    /// Encodes the response for its protocol.
    pub encoder: Box<dyn ResponseEncoder>,
}

/// The result of a request, before it is encoded.
pub enum Response<'a> {
    /// The result of each batch, and the timings of the request.
    Produced(&'a mut Vec<ProducedPart>, ProduceTimes),
    /// The result and the batches of each partition.
    Fetched(Vec<(FetchedPart, Vec<Segment>)>),
    /// The result of each offset lookup.
    Offsets(Vec<Listed>),
    /// The result of each partition task.
    Tasks(Vec<TaskResult>),
    /// A new producer id.
    ProducerId(Result<ProducerId, &'a Refusal>),
    /// The controller has decided on all of the request's commands, and every shard has applied them.
    Decisions(Vec<Decision>),
    /// The responses of transaction coordinators.
    Transactions(Vec<TransactionReply>),
    /// The response of a group coordinator.
    Group(groups::GroupReply),
    /// The encoded response of a group coordinator on another node.
    GroupFrame(Bytes),
    /// All groups have been listed. Contains those that [`ResponseEncoder::add_group`] did not take, and why any are missing.
    GroupList(Vec<GroupListing>, Option<GroupError>),
    /// All per-group requests of a multi-group request have completed.
    MultiGroupDone,
    /// The result of a share group's fetch, with the batches of each partition.
    QueueFetch(QueueFetchResponse, Vec<Vec<Segment>>),
    /// The responses of share groups' coordinators, in the order of the requests.
    QueueGroups(Vec<QueueGroupResponse>),
    /// A batch with the latest record of a key, or no bytes. An error also ends a query of the status.
    Lookup(Result<Vec<u8>, Refusal>),
    /// The status of a key index.
    KeyStatus(KeyStatus),
    /// A password was checked at this time: the user, or the reason for the rejection.
    Password(Mono, Result<Arc<str>, scram::Refusal>),
    /// A query, and the shards' responses to it.
    Reports(ShardQuery, Box<ShardReports>),
}

/// A protocol's side of a pending request.
pub trait ResponseEncoder: Debug {
    /// Encodes the response and puts it into its slot.
    fn respond(
        self: Box<Self>,
        host: &mut ShardHost,
        key: ResponseKey,
        native: Option<NativeHeader>,
        response: Response<'_>,
    );

    /// Returns whether the protocol has refused some batches of a produce request itself.
    fn has_refused_batches(&self) -> bool {
        false
    }

    /// Adds the next group to a listing. Returns false if the protocol takes all groups at the end instead.
    fn add_group(&mut self, _group: &GroupSummary) -> bool {
        false
    }

    /// Returns the next per-group request, if the request covers several groups.
    fn next_group_request(&mut self) -> Option<groups::Request> {
        None
    }

    /// Returns an error if the client is not authorized for a per-group request.
    fn reject_group_request(&self, _: Authorizer<'_>, _: &groups::Request) -> Option<GroupError> {
        unreachable!("{self:?} has no per-group requests")
    }

    /// Records the response to the next per-group request.
    fn record_group_response(&mut self, _: &groups::GroupReply, _: AclEvaluator<'_>) {
        unreachable!("{self:?} has no per-group requests")
    }
}

/// A response that waits for a change in the cluster.
pub trait PendingResponse: Debug {
    /// Returns whether the change has happened or the request has timed out.
    fn is_ready(&self, state: &ShardState, now: Mono) -> bool;

    /// Encodes the response and puts it into its slot.
    fn respond(self: Box<Self>, host: &mut ShardHost);
}

/// Responds to the requests for leader elections that have completed or timed out, and to all of them during shutdown.
pub fn poll_pending_elections(host: &mut ShardHost, now: Mono) {
    for pending in core::mem::take(&mut host.clients.pending_elections) {
        if pending.is_ready(&host.state, now) || !host.life.is_serving() {
            pending.respond(host);
        } else {
            host.clients.pending_elections.push(pending);
        }
    }
}

impl ResponseContext {
    /// Returns the API of a native request; those name topics by ID.
    pub(crate) fn native_api(&self) -> Option<Api> {
        Api::from_number(self.native?.api)
    }

    /// Whether the client addressed the leader directly, so that the request must not be forwarded.
    pub(crate) fn is_for_leader(&self) -> bool {
        self.native.is_some_and(|header| header.api == Api::ProduceToLeader.number())
    }
}

impl Reply {
    /// Sends the response, without what the client is not authorized to see.
    #[inline(always)]
    pub(crate) fn respond(self, host: &mut ShardHost, mut response: Response<'_>) {
        match &mut response {
            Response::Fetched(parts) => self.withhold_revoked(host, parts),
            Response::Transactions(replies) => {
                // The client may have disconnected.
                let Some(from) = host.clients.requester(self.key.connection) else { return };
                let acls = host.authorizer().evaluator();
                for reply in replies {
                    if let TransactionReply::Refused(_, Some(message)) = reply {
                        crate::keys::hide_current_offset(acls, from, message);
                    }
                    let TransactionReply::Described(all) = reply else { continue };
                    all.retain(|it| acls.shows(from, Resource::transactional_id(&it.id)));
                    all.iter_mut().for_each(|it| {
                        it.topics.retain(|topic| acls.shows(from, Resource::topic(&topic.name)));
                    });
                }
            }
            _ => {}
        }
        self.context.encoder.respond(host, self.key, self.context.native, response);
    }

    /// Drops the records of a fetch whose permission was revoked, or whose session has expired, while it waited.
    fn withhold_revoked(&self, host: &mut ShardHost, parts: &mut [(FetchedPart, Vec<Segment>)]) {
        let connection = host.clients.connections.get_mut(&self.key.connection);
        if connection.is_some_and(|connection| {
            core::mem::take(&mut connection.admission.is_fetch_revoked)
                || connection.admission.is_over(host.stages.event_began())
        }) {
            let withheld = parts.iter_mut().flat_map(|(part, segments)| {
                (part.bytes, part.aborted) = (0, Vec::new());
                core::mem::take(segments)
            });
            host.release(withheld.map(|segment| (segment.owner, segment.bytes)));
        }
    }
}

/// Sends a fetch response that consists of `head` and then `segments`, and charges it to the client's quota.
pub fn send_fetch_response(
    host: &mut ShardHost,
    key: ResponseKey,
    mut head: Vec<u8>,
    mut segments: Vec<Segment>,
) {
    let bytes = head.len() + segments.iter().map(|segment| segment.bytes.len()).sum::<usize>();
    if host.state.has_quotas() {
        host.charge(host.stages.event_began(), key.connection, Key::Consume, bytes);
    }
    if bytes > COPIED_BYTES_MAX {
        if !head.is_empty() {
            segments.insert(0, Segment::made(head.into()));
        }
        return host.respond(key, segments);
    }
    head.reserve(bytes - head.len());
    let mut has_records = false;
    host.release(segments.drain(..).map(|Segment { bytes, owner }| {
        head.extend_from_slice(&bytes);
        has_records |= owner.is_some();
        (owner, bytes)
    }));
    host.requests.spares.segments.put(segments);
    host.clients.respond(key, EncodedResponse::Buffered { bytes: head, has_records, times: None });
}
