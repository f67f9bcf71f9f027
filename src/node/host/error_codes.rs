//! Maps internal reasons to the error codes that native clients and other nodes receive. Released clients know the set of codes, so none
//! is ever added.

use ringmain_shard::reason::Reason;
use ringmain_wire::native::errors::ErrorCode;

/// Returns the error code sent to native clients.
pub const fn code_of(reason: Reason) -> ErrorCode {
    match reason {
        // Released clients have no code for a missing permission. The message has a distinctive prefix instead.
        Reason::Unsupported | Reason::NotPermitted => ErrorCode::Unsupported,
        // These had no code of their own when the codes were released; the message has the details.
        Reason::InvalidRequest | Reason::UserExists | Reason::UnknownUser => ErrorCode::InvalidRequest,
        Reason::InvalidTransactionState | Reason::TransactionAbortable | Reason::UnknownTransaction => {
            ErrorCode::InvalidRequest
        }
        Reason::InvalidTopicName => ErrorCode::InvalidTopicName,
        Reason::InvalidConfig | Reason::MinIsrUnsatisfiable => ErrorCode::InvalidConfig,
        Reason::InvalidPartitions => ErrorCode::InvalidPartitions,
        Reason::TopicExists => ErrorCode::TopicExists,
        Reason::UnknownTopicOrPartition => ErrorCode::UnknownTopicOrPartition,
        Reason::OffsetOutOfRange => ErrorCode::OffsetOutOfRange,
        Reason::InvalidBatch => ErrorCode::InvalidBatch,
        Reason::CorruptBatch => ErrorCode::CorruptBatch,
        Reason::MessageTooLarge => ErrorCode::MessageTooLarge,
        Reason::OutOfOrderSequence => ErrorCode::OutOfOrderSequence,
        Reason::ProducerFenced => ErrorCode::ProducerFenced,
        Reason::UnknownProducer => ErrorCode::UnknownProducer,
        Reason::DuplicateSequence => ErrorCode::DuplicateSequence,
        Reason::InvalidTimestamp => ErrorCode::InvalidTimestamp,
        Reason::NotLeader => ErrorCode::NotLeader,
        Reason::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
        Reason::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        Reason::ShuttingDown => ErrorCode::ShuttingDown,
        Reason::TimedOut | Reason::StoredOnTooFewReplicas => ErrorCode::TimedOut,
        Reason::OverBudget | Reason::TooFewReplicas | Reason::NotEnrolled => ErrorCode::OverBudget,
        Reason::DiskFull => ErrorCode::DiskFull,
        Reason::PartitionDamaged => ErrorCode::PartitionDamaged,
        Reason::StorageFailed => ErrorCode::StorageFailed,
        Reason::Internal => ErrorCode::Internal,
    }
}
