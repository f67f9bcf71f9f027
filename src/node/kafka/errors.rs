//! The border between reasons and Kafka's error codes. What a client does next depends on the code alone: whether it tries
//! again, asks for metadata first, or gives up.

use ringmain_access::permissions::Kind;
use ringmain_metadata::controller::Command;
use ringmain_shard::reason::Reason;
use ringmain_wire::kafka::ErrorCode as KafkaError;

use crate::host::components::ShardState;
use crate::host::mutations::Mutations;

/// The code that makes a client do what the reason calls for.
pub(super) const fn code_of(reason: Reason) -> KafkaError {
    match reason {
        Reason::InvalidRequest => KafkaError::InvalidRequest,
        Reason::Unsupported => KafkaError::UnsupportedVersion,
        Reason::UserExists => KafkaError::DuplicateResource,
        Reason::UnknownUser => KafkaError::ResourceNotFound,
        // Of a topic: what else may not be done is refused where it is asked for.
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
        // As Kafka says it: all producers send the batch again after this code.
        Reason::NotEnrolled => KafkaError::NotEnoughReplicas,
        Reason::InvalidTimestamp => KafkaError::InvalidTimestamp,
        // Whoever asks a node that is stopping looks for the new leader.
        Reason::NotLeader | Reason::ShuttingDown => KafkaError::NotLeaderOrFollower,
        Reason::UnknownLeaderEpoch => KafkaError::UnknownLeaderEpoch,
        Reason::FencedLeaderEpoch => KafkaError::FencedLeaderEpoch,
        Reason::TooFewCopies | Reason::NeverEnoughCopies => KafkaError::NotEnoughReplicas,
        Reason::StoredOnTooFewCopies => KafkaError::NotEnoughReplicasAfterAppend,
        // Clients send it again after a while.
        Reason::TimedOut | Reason::OverBudget => KafkaError::RequestTimedOut,
        Reason::DiskFull | Reason::StorageFailed => KafkaError::KafkaStorageError,
        // Nothing that a client could do mends it.
        Reason::PartitionDamaged | Reason::Internal => KafkaError::UnknownServerError,
    }
}

/// The same for what the controller decides on: where there is none, clients look for the next one and ask again.
pub(super) const fn code_of_decision(reason: Reason) -> KafkaError {
    match reason {
        Reason::NotLeader | Reason::ShuttingDown => KafkaError::NotController,
        reason => code_of(reason),
    }
}

/// Why a part of a request was refused before anybody else was asked, in Kafka's own words where its tools print them.
#[derive(Clone, Debug)]
pub(super) struct Refused {
    pub(super) code: KafkaError,
    pub(super) message: String,
}

impl Refused {
    pub(super) fn new(code: KafkaError, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The client has created or deleted more partitions than its quota gives.
    pub(super) fn throttled() -> Self {
        Self::new(KafkaError::ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
    }

    /// The client may not do that with a thing of that kind.
    pub(super) fn denied(kind: Kind) -> Self {
        match kind {
            Kind::Topic => Self::new(KafkaError::TopicAuthorizationFailed, "Topic authorization failed."),
            Kind::Group => Self::new(KafkaError::GroupAuthorizationFailed, "Group authorization failed."),
            _ => Self::new(KafkaError::ClusterAuthorizationFailed, "Cluster authorization failed."),
        }
    }
}

/// The command for what is wanted of a topic, unless that is refused: already, or now for its client's quota.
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

/// Why a topic is not changed: not because it is not known here, where the controller may know it. Clients look for that one then.
pub(super) fn unless_known_elsewhere(state: &ShardState, refused: Refused) -> Refused {
    let is_unknown = matches!(refused.code, KafkaError::UnknownTopicOrPartition | KafkaError::UnknownTopicId);
    match state.refuse_to_judge() {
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
