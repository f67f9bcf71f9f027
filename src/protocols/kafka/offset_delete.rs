//! OffsetDelete: deletes a group's offsets for topics that no member consumes.

use ringmain_coordinators::groups::{DeleteOffsets, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

use super::groups::kafka_forward_unless_refused;
use super::groups::refuse_group;
use super::groups::{Named, NamedTopic, Results, code};
use super::needs::is_topic_permitted;
use super::response_context::SavedRequest;
use super::topics::{DENIED, NO_TOPIC};
use super::{Closing, IncomingRequest};

pub(super) fn kafka_offset_delete(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: OffsetDeleteRequest<'_> = incoming.decode()?;
    let refusal = refuse_group(host.authorizer(), incoming, request.group_id);
    let (mut named, mut partitions) = (Named::default(), Vec::new());
    for OffsetDeleteRequestTopic { name, partitions: parts } in &request.topics {
        let is_denied = refusal.is_none() && !is_topic_permitted(host.authorizer(), incoming, name);
        let topic = host.state.catalog.by_name(name);
        let refuse = |index: PartitionIndex| {
            // The coordinator may know topics that this node does not.
            let exists =
                topic.is_some_and(|topic| index.get() < topic.partitions) || host.state.may_lack_topics();
            if is_denied { Some(DENIED) } else { (!exists).then_some(KafkaError::UnknownTopicOrPartition) }
        };
        let index =
            |part: &OffsetDeleteRequestPartition| PartitionIndex(part.partition_index.cast_unsigned());
        named.push(name, NO_TOPIC, parts.iter().map(|part| (part.partition_index, refuse(index(part)))));
        let incoming = parts.iter().map(index).filter(|&index| refuse(index).is_none());
        partitions.extend(incoming.map(|index| ((*name).to_owned(), index)));
    }
    let delete = DeleteOffsets { group: request.group_id.to_owned(), partitions };
    let delete = Request::DeleteOffsets(delete);
    kafka_forward_unless_refused(host, refusal, incoming, SavedRequest::OffsetDelete(named), delete, effects)
}

impl Named {
    pub(super) fn deleted(&self, results: &Results) -> OffsetDeleteResponse<'_> {
        if results.is_err() {
            return OffsetDeleteResponse { error_code: code(results), ..Default::default() };
        }
        let mut codes = self.codes(results);
        let topic = |(name, _, partitions): &'_ NamedTopic| OffsetDeleteResponseTopic {
            name: name.clone().into(),
            partitions: partitions
                .iter()
                .zip(&mut codes)
                .map(|(&partition_index, error_code)| OffsetDeleteResponsePartition {
                    partition_index,
                    error_code,
                })
                .collect(),
        };
        OffsetDeleteResponse { topics: self.topics.iter().map(topic).collect(), ..Default::default() }
    }
}
