//! AlterReplicaLogDirs: accepts only the broker's single directory, which the rollback plans of `kafka-reassign-partitions` name.

use ringmain_node::host::components::Clients;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::RequestContext;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use super::respond;
use super::{Closing, IncomingRequest};

/// Responds to an unauthorized request with an error for each partition.
pub(super) fn refuse(clients: &mut Clients, incoming: &IncomingRequest<'_>) -> Result<Flow, Closing> {
    let request: AlterReplicaLogDirsRequest<'_> = incoming.decode()?;
    Ok(respond(clients, incoming, &response(&request, |_, _, _| KafkaError::ClusterAuthorizationFailed)))
}

pub(super) fn kafka_alter_replica_log_dirs(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
) -> Result<Flow, Closing> {
    let request: AlterReplicaLogDirsRequest<'_> = incoming.decode()?;
    let response = response(&request, |path, topic, index| {
        let id = context
            .state
            .catalog
            .by_name(topic)
            .map(|topic| PartitionId::new(topic.id, PartitionIndex(index.cast_unsigned())));
        let is_here = |id| {
            context.state.catalog.topic_of(id).is_some()
                && context.state.catalog.has_replica(context.state.identity.node, id)
        };
        if path != context.kafka.data_dir {
            KafkaError::LogDirNotFound
        } else if id.is_some_and(is_here) {
            KafkaError::None
        } else {
            // The tool retries on this error: the replica may be about to be created.
            KafkaError::ReplicaNotAvailable
        }
    });
    Ok(respond(context.clients, incoming, &response))
}

fn response<'a>(
    request: &AlterReplicaLogDirsRequest<'a>,
    evaluator: impl Fn(&str, &str, i32) -> KafkaError,
) -> AlterReplicaLogDirsResponse<'a> {
    let topics = request
        .dirs
        .iter()
        .flat_map(|directory| directory.topics.iter().map(|topic| (directory.path, topic)));
    let results = topics.map(|(path, topic)| {
        let result = |&partition_index: &i32| AlterReplicaLogDirPartitionResult {
            partition_index,
            error_code: evaluator(path, topic.name, partition_index),
        };
        AlterReplicaLogDirTopicResult {
            topic_name: topic.name.into(),
            partitions: topic.partitions.iter().map(result).collect(),
        }
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
}
