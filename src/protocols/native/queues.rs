//! The native queue APIs: authorizes requests for [`ringmain_node::queues`], and encodes its responses.

use ringmain_access::permissions::{Operation, Resource};
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::{self, PendingChange};
use ringmain_node::host::connection::{ResponseKey, Segment};
use ringmain_node::host::permissions::AclEvaluator;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::reply::{Response, ResponseContext, ResponseEncoder};
use ringmain_node::host::requester::Requester;
use ringmain_node::queues;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::frame::{self, Api, Frame};
use ringmain_wire::native::queues::{
    QueueAction, QueueDescription, QueueError, QueueFailRequest, QueueFetchRequest, QueueFetchResponse,
    QueueGroupRequest, QueueGroupResponse,
};

use super::permissions::may;
use super::registry::apis;
use super::response::response_context;
use super::{NativeHeader, decode, reply};

apis! {
    QueueFetch => Named, Traffic, |host, call| native_queue_fetch(host, call.now.mono, call.from, call.frame);
    QueueFail => Named, Traffic, |host, call| native_queue_fetch(host, call.now.mono, call.from, call.frame);
    QueueGroup => Named, Audited, |host, call| native_queue_group(host, call.from, call.frame);
}

fn native_queue_fetch(host: &mut ShardHost, now: Mono, from: &Requester, frame: &Frame<'_>) -> Flow {
    let decoded = if frame.header.api == Api::QueueFail.number() {
        decode::<QueueFailRequest>(&mut host.clients, from, frame).map(|it| (it.fetch, Some(it.failure)))
    } else {
        decode::<QueueFetchRequest>(&mut host.clients, from, frame).map(|request| (request, None))
    };
    let Some((mut request, failure)) = decoded else { return Flow::Next };
    if !may(&mut host.context(), from, frame, Operation::Read, Resource::group(&request.group))
        || !may_read(host, from, frame, request.partitions.iter().map(|(id, _)| id.topic))
    {
        return Flow::Next;
    }
    if request.records_max > 0 {
        if !host.clients.can_fetch(from.connection) {
            return Flow::Wait;
        }
        let Some(quota_bytes) = host.admit_fetch(now, from.connection) else { return Flow::Wait };
        request.bytes_max = request.bytes_max.min(u32::try_from(quota_bytes).unwrap_or(u32::MAX));
    }
    queues::fetch(host, from, response_context(NativeHeader::of(frame)), request, None, failure)
}

pub(super) fn encode_fetched(
    header: NativeHeader,
    response: &QueueFetchResponse,
    batches: Vec<Vec<Segment>>,
) -> Vec<Segment> {
    let payload = response.partitions.iter().map(|result| result.length).sum();
    let head = frame::encode(header.api, true, 0, header.correlation, response, payload);
    core::iter::once(Segment::made(head)).chain(batches.into_iter().flatten()).collect()
}

fn native_queue_group(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(mut request) = decode::<QueueGroupRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let (operation, changed_topics) = match &request.action {
        QueueAction::Heartbeat(_) => (Operation::Read, Vec::new()),
        QueueAction::Describe => (Operation::Describe, Vec::new()),
        QueueAction::AlterOffsets(offsets) => {
            (Operation::Read, offsets.iter().map(|(id, _)| id.topic).collect())
        }
        QueueAction::DeleteOffsets(topics) => (Operation::Delete, topics.clone()),
    };
    if !may(&mut host.context(), from, frame, operation, Resource::group(&request.group))
        || !may_read(host, from, frame, changed_topics.iter().copied())
    {
        return Flow::Next;
    }
    // Such a topic has not been authorized, and the coordinator may know it.
    if changed_topics.iter().any(|&id| host.state.catalog.visible(id).is_none()) {
        return reply(
            &mut host.clients,
            from,
            frame,
            &QueueGroupResponse::Failed(QueueError::UnknownPartition),
        );
    }
    if let QueueAction::Heartbeat(heartbeat) = &mut request.action {
        let mut topics = heartbeat.topics.iter().flatten();
        if !topics
            .all(|name| may(&mut host.context(), from, frame, Operation::Describe, Resource::topic(name)))
        {
            return Flow::Next;
        }
        heartbeat.client_host = from.address().map_or_else(String::new, |address| format!("/{address}"));
        heartbeat.reads_all = true;
    }
    let change = PendingChange::begin(host, from, || audit::queues::describe(&host.state.catalog, &request));
    let context =
        ResponseContext { native: Some(NativeHeader::of(frame)), encoder: Box::new(GroupEncoder(change)) };
    queues::group_requests(host, from, context, vec![request])
}

/// Whether a client may read those of `topics` that exist. If not, responds with an error.
fn may_read(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    topics: impl Iterator<Item = TopicId>,
) -> bool {
    if host.authorizer().evaluator().is_open() {
        return true;
    }
    topics.collect::<SortedSet<_>>().into_iter().all(|id| {
        let name = host.state.catalog.visible(id).map(|topic| topic.name.clone());
        name.is_none_or(|name| may(&mut host.context(), from, frame, Operation::Read, Resource::topic(&name)))
    })
}

#[derive(Debug)]
struct GroupEncoder(PendingChange);

impl ResponseEncoder for GroupEncoder {
    fn respond(
        self: Box<Self>,
        host: &mut ShardHost,
        key: ResponseKey,
        native: Option<NativeHeader>,
        response: Response<'_>,
    ) {
        let (Some(header), Response::QueueGroups(mut responses)) = (native, response) else {
            unreachable!("this encoder is created for native share group requests")
        };
        let mut response = responses.pop().expect("each request has a response");
        host.access.audit.finish(self.0, audit::queues::outcome(&response));
        // The client may have disconnected.
        let Some(from) = host.clients.requester(key.connection) else { return };
        if let QueueGroupResponse::Described(description) = &mut response {
            hide_topics(host.authorizer().evaluator(), from, description);
        }
        host.clients.respond_owned(key, header.encode(&response));
    }
}

/// Removes the topics that the client may not describe.
fn hide_topics(acls: AclEvaluator<'_>, from: &Requester, description: &mut QueueDescription) {
    if !acls.is_strict() {
        return;
    }
    let is_visible = |name: &String| acls.shows(from, Resource::topic(name));
    description.partitions.retain(|partition| is_visible(&partition.topic));
    for member in &mut description.members {
        member.heartbeat.topics.iter_mut().for_each(|topics| topics.retain(is_visible));
        member
            .assignment
            .retain(|id| acls.catalog().visible(id.topic).is_some_and(|topic| is_visible(&topic.name)));
    }
}
