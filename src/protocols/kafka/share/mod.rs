//! The share group APIs (KIP-932). Their handlers authorize requests and translate them for [`ringmain_node::queues`].

pub(super) mod describe;
mod errors;
pub(super) mod fetch;
pub(super) mod heartbeat;
pub(super) mod offsets;
#[cfg(test)]
mod tests;

use ringmain_node::host::ShardHost;
use ringmain_node::host::audit;
use ringmain_node::host::connection::ResponseKey;
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::queues::QueueGroupResponse;

use super::long_lists::complete_with_list;
use super::response_context::{ResponseContext, SavedRequest};

fn partition_id(topic: TopicId, index: i32) -> PartitionId {
    PartitionId::new(topic, PartitionIndex(index.cast_unsigned()))
}

/// Groups the partition indexes of a sorted assignment by topic.
fn by_topic(partitions: &[PartitionId]) -> impl Iterator<Item = (TopicId, Vec<i32>)> {
    let topics = partitions.chunk_by(|one, other| one.topic == other.topic);
    topics.map(|ids| (ids[0].topic, ids.iter().map(|id| id.index.get().cast_signed()).collect()))
}

/// Responds to a request once its coordinators have responded.
pub(super) fn complete(
    host: &mut ShardHost,
    key: ResponseKey,
    mut context: ResponseContext,
    responses: Vec<QueueGroupResponse>,
) {
    let bytes = match (context.take_saved_request(), &responses[..]) {
        (SavedRequest::ShareHeartbeat { group, member }, [response]) => {
            context.encode(&heartbeat::response(&group, &member, response))
        }
        (SavedRequest::ShareDescribe(mut list), _) => {
            list.groups.responses = responses.into();
            return complete_with_list(host, key, context.version, context.correlation_id, *list);
        }
        (SavedRequest::ShareOffsets(mut list), _) => {
            list.0.responses = responses.into();
            return complete_with_list(host, key, context.version, context.correlation_id, *list);
        }
        (SavedRequest::ShareAlterOffsets(group, topics, change), [response]) => {
            host.access.audit.finish(change, audit::queues::outcome(response));
            context.encode(&offsets::altered(&group, topics, response))
        }
        (SavedRequest::ShareDeleteOffsets(group, topics, change), [before, response]) => {
            host.access.audit.finish(change, audit::queues::outcome(response));
            context.encode(&offsets::deleted(&group, topics, before, response))
        }
        (saved, responses) => unreachable!("{responses:?} are not the responses to {saved:?}"),
    };
    host.clients.respond_owned(key, bytes);
}
