//! The border between reasons and the codes of the native protocol, which released clients know: none is ever added there.

use ringmain_shard::reason::Reason;
use ringmain_wire::native::errors::ErrorCode;

/// What native clients are told.
pub(crate) const fn code_of(reason: Reason) -> ErrorCode {
    match reason {
        // Released clients know no code for want of permission. The message begins with words of its own.
        Reason::Unsupported | Reason::NotPermitted => ErrorCode::Unsupported,
        // None of their own was there when these codes were released: the message says more.
        Reason::InvalidRequest | Reason::UserExists | Reason::UnknownUser => ErrorCode::InvalidRequest,
        Reason::InvalidTransactionState | Reason::TransactionAbortable | Reason::UnknownTransaction => {
            ErrorCode::InvalidRequest
        }
        Reason::InvalidTopicName => ErrorCode::InvalidTopicName,
        Reason::InvalidConfig | Reason::NeverEnoughCopies => ErrorCode::InvalidConfig,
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
        Reason::TimedOut | Reason::StoredOnTooFewCopies => ErrorCode::TimedOut,
        Reason::OverBudget | Reason::TooFewCopies | Reason::NotEnrolled => ErrorCode::OverBudget,
        Reason::DiskFull => ErrorCode::DiskFull,
        Reason::PartitionDamaged => ErrorCode::PartitionDamaged,
        Reason::StorageFailed => ErrorCode::StorageFailed,
        Reason::Internal => ErrorCode::Internal,
    }
}
