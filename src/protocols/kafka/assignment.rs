//! Manual replica assignments in Kafka's requests, and Kafka's errors for them.

use ringmain_metadata::controller::Refusal;
use ringmain_metadata::layout::assignment::{Assignment, AssignmentError};
use ringmain_metadata::layout::deciding::MoveError;
use ringmain_node::host::components::ShardState;
use ringmain_wire::ids::NodeId;
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::errors::{Refused, code_of_decision};

/// Converts the broker ids of each partition.
pub(super) fn of_brokers<'a>(partitions: impl Iterator<Item = &'a Vec<i32>>) -> Assignment {
    Assignment(
        partitions
            .map(|brokers| brokers.iter().map(|broker| NodeId(broker.cast_unsigned())).collect())
            .collect(),
    )
}

/// Returns Kafka's message for an invalid list of replicas, if Kafka has that error.
pub(super) fn replica_list_message(error: &MoveError) -> Option<String> {
    let problem = match error {
        MoveError::Nowhere => "an empty replica list".to_owned(),
        MoveError::Twice(node) => format!("the broker {} more than once", node.get().cast_signed()),
        MoveError::NotMember(node) => {
            format!("broker {}, but no such broker is registered", node.get().cast_signed())
        }
        _ => return None,
    };
    Some(format!("The manual partition assignment includes {problem}."))
}

/// Returns the error for an invalid assignment. If this node may not know all brokers, the client is made to retry instead.
pub(super) fn refuse(state: &ShardState, error: AssignmentError) -> Refused {
    if let Some(stale) = state.refuse_if_metadata_stale() {
        return Refused::new(code_of_decision(stale.reason), stale.message);
    }
    let message = match &error {
        AssignmentError::Nodes(error) => replica_list_message(error),
        AssignmentError::Replicas(found, expected) => Some(format!(
            "The manual partition assignment includes a partition with {found} replica(s), but this is not consistent with \
             previous partitions, which have {expected} replica(s)."
        )),
        AssignmentError::Partitions(found, added) => Some(format!(
            "Attempted to add {added} additional partition(s), but only {found} assignment(s) were specified."
        )),
        AssignmentError::Down(index) => Some(format!(
            "All brokers specified in the manual partition assignment for partition {index} are fenced or in controlled shutdown."
        )),
        AssignmentError::TooLarge => None,
    };
    Refused::new(
        KafkaError::InvalidReplicaAssignment,
        message.unwrap_or_else(|| Refusal::from(error).message),
    )
}
