//! AlterShareGroupOffsets and DeleteShareGroupOffsets. The result for each topic is prepared with the request, and is sent unless the
//! coordinator refuses the whole change.

use ringmain_access::permissions::Resource;
use ringmain_metadata::catalog::Topic;
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::{self, PendingChange};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::queues;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, TopicId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::alter_share_group_offsets::{
    self, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ResponsePartition,
};
use ringmain_wire::kafka::delete_share_group_offsets::{
    self, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use ringmain_wire::native::queues::{QueueAction, QueueError, QueueGroupRequest, QueueGroupResponse};

use super::errors::{OK, invalid, status};
use super::partition_id;
use crate::kafka::needs::{is_permitted, is_topic_permitted};
use crate::kafka::response_context::SavedRequest;
use crate::kafka::topics::NO_TOPIC;
use crate::kafka::{Closing, IncomingRequest, respond};

pub(in crate::kafka) type AlteredTopic = alter_share_group_offsets::ResponseTopic<'static>;
pub(in crate::kafka) type DeletedTopic = delete_share_group_offsets::ResponseTopic<'static>;

const DENIED: QueueGroupResponse = QueueGroupResponse::Failed(QueueError::GroupNotPermitted);

pub(in crate::kafka) fn kafka_alter_share_group_offsets(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let AlterShareGroupOffsetsRequest { group_id: group, topics } = incoming.decode()?;
    if !is_permitted(host.authorizer(), incoming, Resource::group(group)) {
        return Ok(respond(&mut host.clients, incoming, &altered(group, Vec::new(), &DENIED)));
    }
    let (mut offsets, mut results) = (SortedMap::new(), Vec::new());
    for requested in topics {
        let topic = permitted_topic(host, incoming, requested.topic_name);
        let topic_id = topic.map_or(NO_TOPIC, |topic| topic.id);
        let partitions = requested.partitions.iter().map(|partition| {
            let id = partition_id(topic_id, partition.partition_index);
            let (error_code, error_message) = match topic {
                Err(error) => status(group, error),
                Ok(topic) if id.index.get() >= topic.partitions => {
                    status(group, QueueError::UnknownPartition)
                }
                Ok(_) if partition.start_offset < 0 => invalid("The start offset cannot be negative."),
                Ok(_) => {
                    offsets.insert(id, Offset(partition.start_offset));
                    OK
                }
            };
            ResponsePartition { partition_index: partition.partition_index, error_code, error_message }
        });
        results.push(AlteredTopic {
            topic_name: requested.topic_name.to_owned().into(),
            topic_id,
            partitions: partitions.collect(),
        });
    }
    let request = QueueGroupRequest {
        group: group.to_owned(),
        action: QueueAction::AlterOffsets(offsets.into_iter().collect()),
    };
    let change =
        PendingChange::begin(host, incoming.from, || audit::queues::describe(&host.state.catalog, &request));
    let context = incoming.keep(SavedRequest::ShareAlterOffsets(group.to_owned(), results, change));
    Ok(queues::group_requests(host, incoming.from, context, vec![request]))
}

pub(super) fn altered(
    group: &str,
    responses: Vec<AlteredTopic>,
    response: &QueueGroupResponse,
) -> AlterShareGroupOffsetsResponse<'static> {
    if let QueueGroupResponse::Failed(error) = response {
        let (error_code, error_message) = status(group, *error);
        return AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
    }
    AlterShareGroupOffsetsResponse { responses, ..Default::default() }
}

pub(in crate::kafka) fn kafka_delete_share_group_offsets(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let DeleteShareGroupOffsetsRequest { group_id: group, topics } = incoming.decode()?;
    if !is_permitted(host.authorizer(), incoming, Resource::group(group)) {
        return Ok(respond(&mut host.clients, incoming, &deleted(group, Vec::new(), &DENIED, &DENIED)));
    }
    let (mut ids, mut results) = (SortedSet::new(), Vec::new());
    for requested in topics {
        let id = permitted_topic(host, incoming, requested.topic_name).map(|topic| topic.id);
        ids.extend(id);
        let (error_code, error_message) = id.err().map_or(OK, |error| status(group, error));
        let topic_name = requested.topic_name.to_owned().into();
        results.push(DeletedTopic {
            topic_name,
            topic_id: id.unwrap_or(NO_TOPIC),
            error_code,
            error_message,
        });
    }
    // The description shows which topics have nothing to delete, which Kafka reports as an error.
    let [describe, delete] = [QueueAction::Describe, QueueAction::DeleteOffsets(ids.into_iter().collect())]
        .map(|action| QueueGroupRequest { group: group.to_owned(), action });
    let change =
        PendingChange::begin(host, incoming.from, || audit::queues::describe(&host.state.catalog, &delete));
    let context = incoming.keep(SavedRequest::ShareDeleteOffsets(group.to_owned(), results, change));
    Ok(queues::group_requests(host, incoming.from, context, vec![describe, delete]))
}

pub(super) fn deleted(
    group: &str,
    mut responses: Vec<DeletedTopic>,
    before: &QueueGroupResponse,
    response: &QueueGroupResponse,
) -> DeleteShareGroupOffsetsResponse<'static> {
    if let QueueGroupResponse::Failed(error) = response {
        let (error_code, error_message) = status(group, *error);
        return DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
    }
    if let QueueGroupResponse::Described(before) = before {
        let stored: SortedSet<TopicId> =
            before.partitions.iter().map(|progress| progress.partition.topic).collect();
        for topic in &mut responses {
            if topic.error_code == KafkaError::None && !stored.contains(&topic.topic_id) {
                topic.topic_id = NO_TOPIC;
                topic.error_code = KafkaError::UnknownTopicOrPartition;
                topic.error_message = Some("There is no offset information to delete.".into());
            }
        }
    }
    DeleteShareGroupOffsetsResponse { responses, ..Default::default() }
}

fn permitted_topic<'a>(
    host: &'a ShardHost,
    incoming: &IncomingRequest<'_>,
    name: &str,
) -> Result<&'a Topic, QueueError> {
    if !is_topic_permitted(host.authorizer(), incoming, name) {
        return Err(QueueError::TopicNotPermitted);
    }
    host.state.catalog.by_name(name).ok_or(QueueError::UnknownPartition)
}
