//! ListPartitionReassignments: lists the partitions that are being reassigned.

use std::borrow::Cow;

use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::RequestContext;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::NodeId;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};

use super::brokers::broker_id;
use super::respond;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_list_partition_reassignments(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
) -> Result<Flow, Closing> {
    let request: ListPartitionReassignmentsRequest<'_> = incoming.decode()?;
    if context.state.refuse_to_list().is_some() {
        // A tool that received an empty list would remove the throttles.
        let error_code = KafkaError::NotController;
        return Ok(respond(
            context.clients,
            incoming,
            &ListPartitionReassignmentsResponse { error_code, ..Default::default() },
        ));
    }
    let wanted: Option<SortedSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        topics
            .iter()
            .flat_map(|topic| topic.partition_indexes.iter().map(|&index| (topic.name, index)))
            .collect()
    });
    let mut topics: SortedMap<&str, Vec<OngoingPartitionReassignment>> = SortedMap::new();
    for &id in context.state.catalog.layout().moving() {
        let Some(topic) = context.state.catalog.visible_topic_of(id) else { continue };
        let (name, partition_index) = (topic.name.as_str(), id.index.get().cast_signed());
        if wanted.as_ref().is_some_and(|wanted| !wanted.contains(&(name, partition_index))) {
            continue;
        }
        let replicas = topic.replicas(id.index);
        let but = |nodes: &[NodeId]| {
            replicas.iter().filter(|node| !nodes.contains(node)).copied().map(broker_id).collect()
        };
        topics.entry(name).or_default().push(OngoingPartitionReassignment {
            partition_index,
            replicas: but(&[]),
            adding_replicas: but(&topic.placements.settled(id.index)),
            removing_replicas: but(&topic.placements.target(id.index)),
        });
    }
    let topic = |(name, partitions): (&str, _)| OngoingTopicReassignment {
        name: Cow::Owned(name.to_owned()),
        partitions,
    };
    let topics = topics.into_iter().map(topic).collect();
    Ok(respond(
        context.clients,
        incoming,
        &ListPartitionReassignmentsResponse { topics, ..Default::default() },
    ))
}
