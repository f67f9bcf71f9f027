//! Maps internal error reasons to Kafka error codes. The code alone determines whether a client retries, refreshes its metadata first, or
//! fails.

use ringmain_access::permissions::Kind;
use ringmain_metadata::controller::Command;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::mutations::Mutations;
use ringmain_shard::reason::Reason;
use ringmain_wire::kafka::ErrorCode as KafkaError;

/// Returns the Kafka error code that makes a client react correctly to `reason`.
pub(super) const fn code_of(reason: Reason) -> KafkaError {
    match reason {
        Reason::InvalidRequest => KafkaError::InvalidRequest,
        Reason::Unsupported => KafkaError::UnsupportedVersion,
        Reason::UserExists => KafkaError::DuplicateResource,
        Reason::UnknownUser => KafkaError::ResourceNotFound,
        // Only topic authorization failures get here. Others are rejected by the request handlers.
        Reason::NotPermitted => KafkaError::TopicAuthorizationFailed,
        Reason::InvalidTopicName => KafkaError::InvalidTopic,
        Reason::InvalidConfig => KafkaError::InvalidConfig,
        Reason::InvalidPartitions => KafkaError::InvalidPartitions,
        Reason::TopicExists => KafkaError::TopicAlreadyExists,
        Reason::UnknownTopicOrPartition => KafkaError::UnknownTopicOrPartition,
        Reason::OffsetOutOfRange => KafkaError::OffsetOutOfRange,
        Reason::InvalidBatch => KafkaError::InvalidRecord,
        Reason::CorruptBatch => KafkaError::CorruptMessage,
        Reason::MessageTooLarge => KafkaError::MessageTooLarge,
        Reason::OutOfOrderSequence => KafkaError::OutOfOrderSequenceNumber,
        Reason::ProducerFenced => KafkaError::InvalidProducerEpoch,
        Reason::UnknownProducer => KafkaError::UnknownProducerId,
        Reason::DuplicateSequence => KafkaError::DuplicateSequenceNumber,
        Reason::InvalidTransactionState => KafkaError::InvalidTxnState,
        Reason::TransactionAbortable => KafkaError::TransactionAbortable,
        Reason::UnknownTransaction => KafkaError::InvalidProducerIdMapping,
        // Kafka uses the same code: all producers retry the batch after it.
        Reason::NotEnrolled => KafkaError::NotEnoughReplicas,
        Reason::InvalidTimestamp => KafkaError::InvalidTimestamp,
        // The clients of a node that is shutting down should look for the new leader.
        Reason::NotLeader | Reason::ShuttingDown => KafkaError::NotLeaderOrFollower,
        Reason::UnknownLeaderEpoch => KafkaError::UnknownLeaderEpoch,
        Reason::FencedLeaderEpoch => KafkaError::FencedLeaderEpoch,
        Reason::TooFewReplicas | Reason::MinIsrUnsatisfiable => KafkaError::NotEnoughReplicas,
        Reason::StoredOnTooFewReplicas => KafkaError::NotEnoughReplicasAfterAppend,
        // Clients retry after a backoff.
        Reason::TimedOut | Reason::OverBudget => KafkaError::RequestTimedOut,
        Reason::DiskFull | Reason::StorageFailed => KafkaError::KafkaStorageError,
        // No client action can fix these errors.
        Reason::PartitionDamaged | Reason::Internal => KafkaError::UnknownServerError,
    }
}

/// Returns the error code for a controller request. If there is no controller, the code makes clients look for the next one and retry.
pub(super) const fn code_of_decision(reason: Reason) -> KafkaError {
    match reason {
        Reason::NotLeader | Reason::ShuttingDown => KafkaError::NotController,
        reason => code_of(reason),
    }
}

/// The reason why part of a request was rejected locally, before being forwarded. Uses Kafka's wording where Kafka's tools print the
/// message.
#[derive(Clone, Debug)]
pub(super) struct Refused {
    pub(super) code: KafkaError,
    pub(super) message: String,
}

impl Refused {
    pub(super) fn invalid_config(message: String) -> Self {
        Self::new(KafkaError::InvalidConfig, message)
    }

    pub(super) fn new(code: KafkaError, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The client has exceeded its quota for creating or deleting partitions.
    pub(super) fn throttled() -> Self {
        Self::new(KafkaError::ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
    }

    /// The client is not authorized for the operation on a resource of this kind.
    pub(super) fn denied(kind: Kind) -> Self {
        match kind {
            Kind::Topic => Self::new(KafkaError::TopicAuthorizationFailed, "Topic authorization failed."),
            Kind::Group => Self::new(KafkaError::GroupAuthorizationFailed, "Group authorization failed."),
            _ => Self::new(KafkaError::ClusterAuthorizationFailed, "Cluster authorization failed."),
        }
    }
}

/// Returns the command for a requested topic change, unless the change was already rejected or now exceeds the client's quota.
pub(super) fn admit_topic<T: Clone>(
    state: &ShardState,
    mutations: &mut Mutations,
    wanted: &mut Result<T, Refused>,
    command: impl FnOnce(T) -> Command,
) -> Option<Command> {
    let command = command(wanted.as_ref().ok()?.clone());
    if mutations.admit(&state.catalog, &command) {
        return Some(command);
    }
    *wanted = Err(Refused::throttled());
    None
}

/// Replaces an unknown-topic error if the controller may know the topic, so that the client looks for the controller and retries.
pub(super) fn map_unknown_topic(state: &ShardState, refused: Refused) -> Refused {
    let is_unknown = matches!(refused.code, KafkaError::UnknownTopicOrPartition | KafkaError::UnknownTopicId);
    match state.refuse_if_metadata_stale() {
        Some(refusal) if is_unknown => Refused::new(code_of_decision(refusal.reason), refusal.message),
        _ => refused,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_finds_no_controller_looks_for_it_and_who_finds_no_leader_for_that() {
        assert_eq!(code_of_decision(Reason::NotLeader), KafkaError::NotController);
        assert_eq!(code_of_decision(Reason::InvalidConfig), KafkaError::InvalidConfig);
        assert_eq!(code_of(Reason::NotLeader), KafkaError::NotLeaderOrFollower);
    }
}
