//! Dispatches group requests and their responses on a shard, which [`routing`](crate::cluster::routing) brings to their coordinators.

use bytes::Bytes;
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::groups::{
    Allowance, Coordinator, GroupError, GroupReply, Request, Ticket, Topics, native, partition_of,
};
use ringmain_service::port::Sender;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::batch::Marker;
use ringmain_wire::ids::{PartitionId, PartitionIndex, ShardId};
use ringmain_wire::native::frame::NativeHeader;
use ringmain_wire::native::transactions::TransactionErrorCode;
use ringmain_wire::peer::TransactionReply;

use super::forwarding::ForwardedBody;
use super::list::{GroupList, Recipient};
use super::messages::GroupPost;
use super::multi_group::MultiGroupGather;
use super::slot::Slot;
use super::{GROUPS_BYTES_MAX, RequestSender, audit};
use crate::cluster::routing::{Forwarding, Hop};
use crate::host::ShardHost;
use crate::host::audit::PendingChange;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::permissions::AclEvaluator;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::Waiting;

/// The work, in steps, that a multi-group request may do immediately.
const INITIAL_STEPS: usize = 64;

/// The coordinator responses that a client request is waiting for.
#[derive(Debug)]
pub enum GroupGather {
    /// The response to a single request. From another node it arrives as a complete frame for the client.
    One {
        /// Where the response goes.
        reply: Reply,
        /// The request, if it may have to be sent again.
        original: Option<OriginalRequest>,
        /// Its entry in the audit log.
        change: PendingChange,
    },
    /// One response for each of several groups.
    MultiGroup(Box<MultiGroupGather>),
    /// A list, from all coordinators.
    List(Box<GroupList>),
    /// The response to a mirror's commit.
    Mirror(Sender<GroupReply>),
}

/// A native request as the client sent it.
#[derive(Clone, Debug)]
pub struct OriginalRequest {
    /// Its header.
    pub header: NativeHeader,
    /// Its archived body.
    pub body: Bytes,
}

/// Requests that need the offsets topic, which does not exist yet.
#[derive(Debug, Default)]
pub(super) struct TopicCreation {
    pub(super) waiting_requests: Vec<(RequestNumber, u32, Request)>,
    /// The controller has responded.
    pub(super) is_decided: bool,
}

impl ShardHost {
    /// Sends a request of a client of this shard to its coordinator. It is forwarded to another node only if there is an `original`,
    /// because Kafka clients contact the coordinator's node themselves.
    pub fn send_group_request(
        &mut self,
        now: Now,
        from: &Requester,
        context: ResponseContext,
        request: Request,
        original: Option<OriginalRequest>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        if matches!(request, Request::List(_)) && !self.groups.lists.begin(from.connection) {
            return Flow::Wait;
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let reply = Reply { key: connection.reserve_response(), context };
        if let Request::List(list) = request {
            self.begin_list(now, Recipient::Client(reply), list, original);
        } else {
            let change = PendingChange::begin(self, from, || audit::describe(&request));
            self.send_group_request_for(now, reply, request, original, change, effects);
        }
        Flow::Next
    }

    /// Like `send_group_request`, for a single group whose response slot is already reserved.
    pub(crate) fn send_group_request_for(
        &mut self,
        now: Now,
        reply: Reply,
        request: Request,
        original: Option<OriginalRequest>,
        change: PendingChange,
        effects: &mut Effects<Mail>,
    ) {
        let number = self.requests.insert(Waiting::Groups(GroupGather::One { reply, original, change }));
        self.route_request(now, number, 0, request, effects);
    }

    /// Passes a marker that is committed in one of this shard's offsets partitions to its coordinator. The request waiting under `number`
    /// completes once the marker is applied.
    pub(crate) fn notify_groups_of_marker(
        &mut self,
        now: Now,
        number: u64,
        partition: PartitionIndex,
        marker: &Marker,
        effects: &mut Effects<Mail>,
    ) {
        let request = Request::EndTransaction(*marker);
        self.send_to_coordinator(now, RequestSender::Marker(number), Some(partition), request, effects);
    }

    /// Starts a multi-group request for a client of this shard. `context` specifies the groups.
    pub fn begin_multi_group_request(
        &mut self,
        now: Now,
        from: &Requester,
        context: ResponseContext,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let key = connection.reserve_response();
        let several =
            GroupGather::MultiGroup(Box::new(MultiGroupGather::new(from.clone(), Reply { key, context })));
        let number = self.requests.insert(Waiting::Groups(several));
        self.send_per_group_requests(now, number, &mut Allowance::new(INITIAL_STEPS), effects);
        if let Some(Waiting::Groups(GroupGather::MultiGroup(several))) = self.requests.get_mut(number)
            && !several.has_sent_all()
            && let Some(connection) = self.clients.connections.get_mut(&from.connection)
        {
            // Later requests on the connection may have to be ordered after all of these.
            connection.wait_for(key);
        }
        Flow::Next
    }

    /// Routes a request to the coordinator of its group.
    pub(super) fn route_request(
        &mut self,
        now: Now,
        number: RequestNumber,
        index: u32,
        request: Request,
        effects: &mut Effects<Mail>,
    ) {
        let Some(topic) = self.state.catalog.by_name(OFFSETS_TOPIC) else {
            // This node's metadata may be stale without it knowing, and a consumer that gets no offsets reads all records again. So the
            // controller has to confirm whether the offsets topic exists.
            if request.begins_group() || request.wants_stable() && self.state.cluster.is_some() {
                self.groups.topic_creation.waiting_requests.push((number, index, request));
            } else if self.state.may_lack_topics() {
                // The offsets topic may exist without this node knowing it.
                self.handle_group_response(number, index, request.refuse(GroupError::NotCoordinator));
            } else {
                // Without the offsets topic there are no groups, and this request creates none.
                let mut empty_coordinator = Coordinator::new(now, self.groups.settings.clone(), 0);
                empty_coordinator.handle(now, Ticket(0), request, &self.authorizer().evaluator());
                let (_, response) =
                    empty_coordinator.poll_answer().expect("nothing has to be written for that");
                self.handle_group_response(number, index, response);
            }
            return;
        };
        let group = request.group().expect("a list is no question about one group");
        let id = PartitionId::new(topic.id, PartitionIndex(partition_of(group, topic.partitions)));
        let original = if self.state.cluster.is_some() { self.original(number) } else { None };
        if original.is_some() && self.may_rewind_group(now, &request) {
            return self.handle_group_response(number, index, request.refuse(GroupError::NotCoordinator));
        }
        let forwarding = if original.is_some() { Forwarding::ToLeaderShard } else { Forwarding::Never };
        let shard = match (self.next_hop(id, forwarding), original) {
            (Hop::Node(peer), Some(original)) => {
                return self.forward_group_request(now, (number, index), peer, original, &request);
            }
            (Hop::Shard(owner), _) => owner,
            // If this shard is not the leader, its slot says why.
            _ => self.state.identity.shard,
        };
        self.send_to_shard(now, shard, (number, index), Some(id.index), request, effects);
    }

    /// Sends a request to the coordinators of a shard of this node.
    pub(super) fn send_to_shard(
        &mut self,
        now: Now,
        shard: ShardId,
        (request, position): (RequestNumber, u32),
        partition: Option<PartitionIndex>,
        operation: Request,
        effects: &mut Effects<Mail>,
    ) {
        if shard == self.state.identity.shard {
            let sender = RequestSender::Shard { shard, request, position };
            self.send_to_coordinator(now, sender, partition, operation, effects);
        } else {
            self.groups
                .group_outbox
                .push(shard, GroupPost::Ask { request, place: position, partition, ask: operation });
        }
    }

    /// Passes a request to one coordinator of this shard, or to all of them if `partition` is `None`.
    pub(super) fn dispatch_locally(
        &mut self,
        now: Now,
        sender: RequestSender,
        partition: Option<PartitionIndex>,
        request: Request,
        effects: &mut Effects<Mail>,
    ) {
        if self.groups.is_closing {
            self.respond_to_sender(sender, request.refuse(GroupError::Unavailable));
            return;
        }
        let Some(partition) = partition else {
            let Request::List(list) = request else { unreachable!("only lists are of all coordinators") };
            self.respond_to_sender(sender, GroupReply::List(self.list_local_groups(&list)));
            return;
        };
        self.reconcile_slots(now);
        if self.groups.slots.open.get(&partition).is_some_and(Slot::is_loading) {
            // An empty partition finishes loading immediately.
            self.poll_slot(now, partition, effects);
        }
        let may_lack_topics = self.state.may_lack_topics();
        let topics = AclEvaluator::new(&self.state.catalog, self.access.login_manager.logins.demand);
        if let Request::Commit(commit) | Request::CommitInTransaction(_, commit) = &request
            && may_lack_topics
            && commit.offsets.iter().any(|offset| !topics.has(&offset.topic, offset.partition))
        {
            // Consumers fail permanently if they are told that the partition does not exist.
            self.respond_to_sender(sender, request.refuse(GroupError::Loading));
            return;
        }
        let held: usize = self.groups.slots.open.values().map(Slot::held_bytes).sum();
        let Some(slot) = self.groups.slots.open.get_mut(&partition) else {
            self.respond_to_sender(sender, request.refuse(GroupError::NotCoordinator));
            return;
        };
        if let Err(error) = slot.serving() {
            if let Request::EndTransaction(marker) = &request {
                self.groups.note_missed_marker(partition, marker);
            }
            self.respond_to_sender(sender, request.refuse(error));
            return;
        }
        let Some(coordinator) = slot.coordinator() else { return };
        self.groups.tickets += 1;
        let ticket = Ticket(self.groups.tickets);
        self.groups.request_senders.insert(ticket, (sender, request.wants_stable()));
        coordinator.set_room(GROUPS_BYTES_MAX.saturating_sub(held));
        coordinator.set_may_lack_topics(may_lack_topics);
        coordinator.handle(now, ticket, request, &topics);
        self.groups.touched.insert(partition);
    }

    /// Sends a response to the sender of the request.
    pub(super) fn respond_to_sender(&mut self, sender: RequestSender, response: GroupReply) {
        let (shard, request, position) = match sender {
            RequestSender::Shard { shard, request, position } => (shard, request, position),
            RequestSender::Queue(ticket) => {
                let GroupReply::Commit(result) = response else {
                    unreachable!("a share group only waits for commits")
                };
                return self.data.queues.handle_committed(ticket, result.map(drop));
            }
            RequestSender::Marker(number) if response == GroupReply::EndTransaction(Ok(())) => {
                return self.transactions.respond_by_number(number, TransactionReply::Marked);
            }
            RequestSender::Marker(number) => {
                return self.transactions.respond_by_number(number, TransactionErrorCode::Loading);
            }
            RequestSender::Node { peer, request, header } => {
                self.state.respond_to_node::<ForwardedBody>(
                    peer,
                    request,
                    native::encode_response(header, response),
                );
                return;
            }
        };
        if shard == self.state.identity.shard {
            self.handle_group_response(request, position, response);
        } else {
            self.groups
                .group_outbox
                .push(shard, GroupPost::Answer { request, place: position, answer: response });
        }
    }

    /// Handles a coordinator's response.
    pub(super) fn handle_group_response(&mut self, number: RequestNumber, index: u32, response: GroupReply) {
        let evaluator = AclEvaluator::new(&self.state.catalog, self.access.login_manager.logins.demand);
        match (self.requests.get_mut(number), response) {
            (Some(Waiting::Groups(GroupGather::One { .. })), response) => {
                if let Some(Waiting::Groups(GroupGather::One { reply, change, .. })) =
                    self.requests.remove(number)
                {
                    audit::finish(&mut self.access.audit, change, &response);
                    reply.respond(self, Response::Group(response));
                }
            }
            (Some(Waiting::Groups(GroupGather::MultiGroup(several))), response) => {
                audit::finish(&mut self.access.audit, several.take_change(index), &response);
                several.handle_response(index, response, evaluator);
                self.advance_group_gather(number);
            }
            (Some(Waiting::Groups(GroupGather::List(list))), GroupReply::List(part)) => {
                list.handle_part(index, part);
                self.advance_group_gather(number);
            }
            (Some(Waiting::Groups(GroupGather::Mirror(_))), response) => {
                if let Some(Waiting::Groups(GroupGather::Mirror(reply))) = self.requests.remove(number) {
                    // The service may have stopped waiting.
                    let _ = reply.send(response);
                }
            }
            (_, response) => unreachable!("{response:?} answers no question"),
        }
    }

    /// Handles a response frame from a coordinator on another node.
    pub(super) fn handle_remote_group_frame(&mut self, number: RequestNumber, index: u32, frame: Bytes) {
        if let Some(Waiting::Groups(GroupGather::List(list))) = self.requests.get_mut(number) {
            list.handle_frame(index, &frame);
            self.advance_group_gather(number);
        } else if let Some(Waiting::Groups(GroupGather::One { reply, change, .. })) =
            self.requests.remove(number)
        {
            audit::finish_remote(&mut self.access.audit, change, &frame);
            reply.respond(self, Response::GroupFrame(frame));
        }
    }

    /// Returns the request as the client sent it, if it may be forwarded to another node.
    fn original(&mut self, number: RequestNumber) -> Option<OriginalRequest> {
        match self.requests.get_mut(number) {
            Some(Waiting::Groups(GroupGather::One { original, .. })) => original.clone(),
            _ => None,
        }
    }
}

/// Submits the request of a mirror. It is not forwarded to other nodes.
pub(crate) fn submit_for_mirror(
    host: &mut ShardHost,
    now: Now,
    request: Request,
    reply: Sender<GroupReply>,
    effects: &mut Effects<Mail>,
) {
    let number = host.requests.insert(Waiting::Groups(GroupGather::Mirror(reply)));
    host.route_request(now, number, 0, request, effects);
}
