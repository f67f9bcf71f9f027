//! Maps reasons to and from their encoding between nodes: the native protocol's error codes, and a flag for too few replicas. A node
//! treats an unknown code as an internal error.

use ringmain_shard::reason::Reason;
use ringmain_wire::native::errors::ErrorCode;

use crate::host::error_codes::code_of;

/// Reasons without a native error code. Nodes that do not know them never send the requests that cause them.
const NON_NATIVE_REASONS: [(Reason, u16); 3] =
    [(Reason::UserExists, 1_024), (Reason::UnknownUser, 1_025), (Reason::NotPermitted, 1_026)];

/// Returns the code sent to another node.
pub(super) fn number_of(reason: Reason) -> u16 {
    let own = NON_NATIVE_REASONS.iter().find(|(own, _)| *own == reason);
    own.map_or_else(|| code_of(reason).number(), |(_, number)| *number)
}

/// Whether the flag for too few replicas is sent along with the code.
pub(super) const fn lacks_replicas(reason: Reason) -> bool {
    matches!(reason, Reason::MinIsrUnsatisfiable | Reason::TooFewReplicas | Reason::StoredOnTooFewReplicas)
}

/// Returns the reason for a code that was received with the flag for too few replicas.
pub(super) const fn too_few_replicas_reason(reason: Reason) -> Reason {
    match reason {
        Reason::TimedOut => Reason::StoredOnTooFewReplicas,
        Reason::InvalidConfig => Reason::MinIsrUnsatisfiable,
        _ => Reason::TooFewReplicas,
    }
}

/// Decodes a code from another node; `None` for success.
pub(super) fn reason_of(number: u16) -> Option<Reason> {
    if let Some((reason, _)) = NON_NATIVE_REASONS.iter().find(|(_, own)| *own == number) {
        return Some(*reason);
    }
    Some(match ErrorCode::from_number(number).unwrap_or(ErrorCode::Internal) {
        ErrorCode::None => return None,
        ErrorCode::MalformedRequest | ErrorCode::InvalidRequest => Reason::InvalidRequest,
        ErrorCode::UnsupportedVersion | ErrorCode::Unsupported => Reason::Unsupported,
        ErrorCode::InvalidTopicName => Reason::InvalidTopicName,
        ErrorCode::InvalidConfig => Reason::InvalidConfig,
        ErrorCode::InvalidPartitions => Reason::InvalidPartitions,
        ErrorCode::TopicExists => Reason::TopicExists,
        ErrorCode::UnknownTopicOrPartition => Reason::UnknownTopicOrPartition,
        ErrorCode::OffsetOutOfRange => Reason::OffsetOutOfRange,
        ErrorCode::InvalidBatch => Reason::InvalidBatch,
        ErrorCode::CorruptBatch => Reason::CorruptBatch,
        ErrorCode::MessageTooLarge => Reason::MessageTooLarge,
        ErrorCode::OutOfOrderSequence => Reason::OutOfOrderSequence,
        ErrorCode::ProducerFenced => Reason::ProducerFenced,
        ErrorCode::UnknownProducer => Reason::UnknownProducer,
        ErrorCode::DuplicateSequence => Reason::DuplicateSequence,
        ErrorCode::InvalidTimestamp => Reason::InvalidTimestamp,
        ErrorCode::NotLeader => Reason::NotLeader,
        ErrorCode::UnknownLeaderEpoch => Reason::UnknownLeaderEpoch,
        ErrorCode::FencedLeaderEpoch => Reason::FencedLeaderEpoch,
        ErrorCode::ShuttingDown => Reason::ShuttingDown,
        ErrorCode::TimedOut => Reason::TimedOut,
        ErrorCode::OverBudget => Reason::OverBudget,
        ErrorCode::DiskFull => Reason::DiskFull,
        ErrorCode::PartitionDamaged => Reason::PartitionDamaged,
        ErrorCode::StorageFailed => Reason::StorageFailed,
        ErrorCode::Internal => Reason::Internal,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_nodes_hear_the_same_reason() {
        for &code in ErrorCode::ALL {
            let Some(reason) = reason_of(code.number()) else {
                assert_eq!(code, ErrorCode::None);
                continue;
            };
            assert_eq!(reason_of(number_of(reason)), Some(reason), "{code}");
        }
        for (reason, _) in NON_NATIVE_REASONS {
            assert_eq!(reason_of(number_of(reason)), Some(reason));
        }
        for reason in [Reason::MinIsrUnsatisfiable, Reason::TooFewReplicas, Reason::StoredOnTooFewReplicas] {
            let reported = reason_of(number_of(reason)).filter(|_| lacks_replicas(reason));
            assert_eq!(reported.map(too_few_replicas_reason), Some(reason));
        }
        assert_eq!(reason_of(1_000), Some(Reason::Internal), "a newer node's");
    }
}
