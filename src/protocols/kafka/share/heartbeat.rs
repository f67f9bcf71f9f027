//! ShareGroupHeartbeat: joins, stays in or leaves a share group.

use ringmain_access::permissions::Resource;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::queues;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::consumer_group_heartbeat::{Assignment, TopicPartitions};
use ringmain_wire::kafka::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ringmain_wire::native::queues::{
    QueueAction, QueueError, QueueGroupRequest, QueueGroupResponse, QueueHeartbeat,
};

use super::by_topic;
use super::errors::{Status, invalid, status};
use crate::kafka::needs::{is_permitted, is_topic_permitted};
use crate::kafka::response_context::SavedRequest;
use crate::kafka::settings::client_host;
use crate::kafka::{Closing, IncomingRequest, respond};

pub(in crate::kafka) fn kafka_share_group_heartbeat(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ShareGroupHeartbeatRequest<'_> = incoming.decode()?;
    if let Some(status) = refusal(host, incoming, &request) {
        return Ok(respond(&mut host.clients, incoming, &failed(status)));
    }
    let (group, member) = (request.group_id.to_owned(), request.member_id.to_owned());
    let action = QueueAction::Heartbeat(QueueHeartbeat {
        member: member.clone(),
        epoch: request.member_epoch,
        topics: request.subscribed_topic_names.map(|names| names.into_iter().map(str::to_owned).collect()),
        client_id: incoming.header.client_id.to_string(),
        client_host: client_host(incoming.from),
        rack: request.rack_id.map(str::to_owned),
        reads_all: false,
    });
    let context = incoming.keep(SavedRequest::ShareHeartbeat { group: group.clone(), member });
    Ok(queues::group_requests(host, incoming.from, context, vec![QueueGroupRequest { group, action }]))
}

fn refusal(
    host: &ShardHost,
    incoming: &IncomingRequest<'_>,
    request: &ShareGroupHeartbeatRequest<'_>,
) -> Option<Status> {
    let (group, topics) = (request.group_id, request.subscribed_topic_names.as_deref().unwrap_or_default());
    Some(if !is_permitted(host.authorizer(), incoming, Resource::group(group)) {
        status(group, QueueError::GroupNotPermitted)
    } else if !topics.iter().all(|topic| is_topic_permitted(host.authorizer(), incoming, topic)) {
        status(group, QueueError::TopicNotPermitted)
    } else if group.trim().is_empty() {
        invalid("GroupId can't be empty.")
    } else if request.rack_id.is_some_and(|rack| rack.trim().is_empty()) {
        invalid("RackId can't be empty.")
    } else if request.member_epoch == 0 && topics.is_empty() {
        invalid("SubscribedTopicNames must be set in first request.")
    } else if request.member_epoch < -1 {
        invalid("MemberEpoch is invalid.")
    } else {
        return None;
    })
}

fn failed((error_code, error_message): Status) -> ShareGroupHeartbeatResponse<'static> {
    ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
}

pub(super) fn response<'a>(
    group: &str,
    member: &'a str,
    response: &QueueGroupResponse,
) -> ShareGroupHeartbeatResponse<'a> {
    let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions };
    match response {
        QueueGroupResponse::Member { epoch, heartbeat_ms, assignment } => ShareGroupHeartbeatResponse {
            member_id: Some(member.into()),
            member_epoch: *epoch,
            heartbeat_interval_ms: heartbeat_ms.cast_signed(),
            assignment: assignment
                .as_deref()
                .map(|ids| Assignment { topic_partitions: by_topic(ids).map(topic).collect() }),
            ..Default::default()
        },
        QueueGroupResponse::Failed(error) => failed(status(group, *error)),
        other => unreachable!("{other:?} is not the response to a heartbeat"),
    }
}
