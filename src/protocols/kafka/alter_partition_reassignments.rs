//! AlterPartitionReassignments: moves partitions to other brokers, or cancels their moves.

use std::borrow::Cow;

use ringmain_metadata::controller::{Command, Decision};
use ringmain_metadata::layout::deciding::{MOVES_MAX, check_move};
use ringmain_metadata::layout::{LayoutChange, Move};
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};

use super::errors::{Refused, code_of_decision};
use super::respond;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

/// The partitions of a request, each with the reason why it is not moved, if any.
#[derive(Debug)]
pub(super) struct Reassignments {
    allows_factor_change: bool,
    topics: Vec<(String, Vec<ValidatedMove>)>,
}

type ValidatedMove = (i32, Option<Refused>);

pub(super) fn kafka_alter_partition_reassignments(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: AlterPartitionReassignmentsRequest<'_> = incoming.decode()?;
    if host.state.may_lack_topics() {
        let error_code = KafkaError::NotController;
        return Ok(respond(
            &mut host.clients,
            incoming,
            &AlterPartitionReassignmentsResponse { error_code, ..Default::default() },
        ));
    }
    let (allows_factor_change, mut moves) = (request.allow_replication_factor_change, Vec::new());
    let mut topics = Vec::new();
    for topic in &request.topics {
        let validated = topic.partitions.iter().map(|partition| {
            let wanted = requested_move(&host.state, topic.name, partition, allows_factor_change);
            (partition.partition_index, wanted.map(|wanted| moves.push(wanted)).err())
        });
        topics.push((topic.name.to_owned(), validated.collect()));
    }
    let command = |moves: &[Move]| {
        Command::Layout(LayoutChange::Move { moves: moves.to_vec(), throttle: None, is_planned: false })
    };
    let commands = moves.chunks(MOVES_MAX).map(command).collect();
    let context = incoming.keep(SavedRequest::Reassign(Reassignments { allows_factor_change, topics }));
    Ok(host.submit_to_controller(incoming.from, context, commands, effects))
}

fn requested_move(
    state: &ShardState,
    name: &str,
    wanted: &ReassignablePartition,
    allows_factor_change: bool,
) -> Result<Move, Refused> {
    let unknown = || {
        Refused::new(KafkaError::UnknownTopicOrPartition, "This server does not host this topic-partition.")
    };
    let topic = state.catalog.by_name(name).ok_or_else(unknown)?;
    let partition = PartitionId::new(topic.id, PartitionIndex(wanted.partition_index.cast_unsigned()));
    state.catalog.topic_of(partition).ok_or_else(unknown)?;
    let Some(brokers) = &wanted.replicas else {
        if !state.catalog.layout().moving().contains(&partition) {
            return Err(Refused::new(
                KafkaError::NoReassignmentInProgress,
                "No partition reassignment is in progress.",
            ));
        }
        return Ok(Move { partition, nodes: None });
    };
    let nodes: Vec<NodeId> = brokers.iter().map(|broker| NodeId(broker.cast_unsigned())).collect();
    if state.is_standalone_only(&nodes) {
        return Ok(Move { partition, nodes: None });
    }
    check_move(&state.catalog, partition, &nodes).map_err(|problem| {
        let message = super::assignment::replica_list_message(&problem)
            .unwrap_or_else(|| format!("The partition is not moved: {}.", problem.message()));
        Refused::new(KafkaError::InvalidReplicaAssignment, message)
    })?;
    let before = state.catalog.target(partition).len();
    if !allows_factor_change && before != nodes.len() {
        let message = format!("The replication factor is changed from {before} to {}", nodes.len());
        return Err(Refused::new(KafkaError::InvalidReplicationFactor, message));
    }
    Ok(Move { partition, nodes: Some(nodes) })
}

impl Reassignments {
    pub(super) fn response(&self, decisions: &[Decision]) -> AlterPartitionReassignmentsResponse<'_> {
        let mut response = AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: self.allows_factor_change,
            ..Default::default()
        };
        let refusals = || decisions.iter().filter_map(|decision| decision.as_ref().err());
        if let Some(refusal) = refusals().find(|refusal| refusal.reason != Reason::InvalidRequest) {
            // Clients retry only on a request-level error, and repeating the request is harmless.
            response.error_code = code_of_decision(refusal.reason);
            response.error_message = Some(refusal.message.clone().into());
            return response;
        }
        let mut accepted = 0;
        for (name, partitions) in &self.topics {
            let partitions = partitions.iter().map(|(partition_index, refused)| {
                let problem = refused.clone().or_else(|| {
                    accepted += 1;
                    let refusal = decisions[(accepted - 1) / MOVES_MAX].as_ref().err()?;
                    Some(Refused::new(KafkaError::InvalidReplicaAssignment, refusal.message.clone()))
                });
                let (code, message) =
                    problem.map(|Refused { code, message }| (code, Cow::Owned(message))).unzip();
                ReassignablePartitionResponse {
                    partition_index: *partition_index,
                    error_code: code.unwrap_or_default(),
                    error_message: message,
                }
            });
            response.responses.push(ReassignableTopicResponse {
                name: Cow::Borrowed(name),
                partitions: partitions.collect(),
            });
        }
        response
    }
}
