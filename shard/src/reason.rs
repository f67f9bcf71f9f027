//! Why something is refused or has failed, inside a broker. Each protocol says it in words of its own, at its edge, so that a new
//! reason changes none of them.

use core::fmt;

/// Why something is refused or has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    // The request itself: sent again unchanged, it fails again.
    /// It asks for what this version does not do.
    Unsupported,
    /// A value is outside what is allowed.
    InvalidRequest,
    /// A topic name with characters or a length that are not allowed, or one that belongs to the broker.
    InvalidTopicName,
    /// A topic setting with an unknown key, a key without effect, or a value that is not allowed.
    InvalidConfig,
    /// A partition count or replication factor that is not allowed.
    InvalidPartitions,
    /// A topic of that name exists.
    TopicExists,
    /// No such topic or partition.
    UnknownTopicOrPartition,
    /// The offset lies below the log start or above the end.
    OffsetOutOfRange,
    /// A batch that breaks the rules of its format.
    InvalidBatch,
    /// A batch whose checksum is wrong.
    CorruptBatch,
    /// A batch above the size that is allowed.
    MessageTooLarge,
    /// The producer's sequence leaves a gap.
    OutOfOrderSequence,
    /// A newer incarnation of this producer exists.
    ProducerFenced,
    /// Nothing is known of this producer on this partition and its sequence does not begin at 0.
    UnknownProducer,
    /// A duplicate of a batch older than the ones remembered; it was stored, its offset is no longer known.
    DuplicateSequence,
    /// A timestamp outside the allowed window.
    InvalidTimestamp,
    /// The topic wants records on more copies than it has.
    NeverEnoughCopies,
    /// A user of that name exists.
    UserExists,
    /// No such user, or it cannot log in so.
    UnknownUser,
    /// Whoever asks may not do that.
    NotPermitted,
    /// A batch that does not fit the transaction which its producer has open, or the lack of one.
    InvalidTransactionState,
    /// The same, for a producer that can abort its transaction and go on.
    TransactionAbortable,
    /// The transactional id has expired, or belongs to another producer.
    UnknownTransaction,

    // The state of the broker: the same request may succeed later or elsewhere.
    /// This shard or node does not lead the partition.
    NotLeader,
    /// The client knows a newer leader epoch than this node.
    UnknownLeaderEpoch,
    /// The client's leader epoch is outdated.
    FencedLeaderEpoch,
    /// The node is stopping.
    ShuttingDown,
    /// It took too long. A batch may or may not be stored.
    TimedOut,
    /// Memory, room in the log or descriptors are used up.
    OverBudget,
    /// The disk has no room for more records.
    DiskFull,
    /// Too few copies of the partition keep up: nothing was stored.
    TooFewCopies,
    /// It is stored, and on fewer copies than the topic wants.
    StoredOnTooFewCopies,
    /// No coordinator has said of late that the partition belongs to the batch's transaction: nothing was stored.
    NotEnrolled,

    // The broker cannot go on with it.
    /// The partition was found damaged and is read-only until it is repaired.
    PartitionDamaged,
    /// Storage failed; the node is stopping.
    StorageFailed,
    /// A bug, or something that a newer node says.
    Internal,
}

impl Reason {
    /// Whether the same request may succeed later, or on another node.
    pub const fn may_pass(self) -> bool {
        matches!(
            self,
            Self::NotLeader
                | Self::UnknownLeaderEpoch
                | Self::FencedLeaderEpoch
                | Self::ShuttingDown
                | Self::TimedOut
                | Self::OverBudget
                | Self::DiskFull
                | Self::TooFewCopies
                | Self::StoredOnTooFewCopies
                | Self::NotEnrolled
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Unsupported => "this version does not do that",
            Self::InvalidRequest => "the request is not valid",
            Self::InvalidTopicName => "the topic's name is not allowed",
            Self::InvalidConfig => "a setting is not valid",
            Self::InvalidPartitions => "the number of partitions or copies is not allowed",
            Self::TopicExists => "the topic exists",
            Self::UnknownTopicOrPartition => "there is no such topic or partition",
            Self::OffsetOutOfRange => "the offset is out of range",
            Self::InvalidBatch => "the batch is not valid",
            Self::CorruptBatch => "the batch's checksum is wrong",
            Self::MessageTooLarge => "the batch is too large",
            Self::OutOfOrderSequence => "the producer's sequence leaves a gap",
            Self::ProducerFenced => "a newer incarnation of the producer exists",
            Self::UnknownProducer => "the producer is unknown",
            Self::DuplicateSequence => "the batch was stored before",
            Self::InvalidTimestamp => "a timestamp is outside the allowed window",
            Self::NeverEnoughCopies => "the topic wants more copies than it has",
            Self::UserExists => "the user exists",
            Self::UnknownUser => "there is no such user",
            Self::NotPermitted => "it is not permitted",
            Self::InvalidTransactionState | Self::TransactionAbortable => {
                "the batch does not fit its producer's transaction"
            }
            Self::UnknownTransaction => "the transactional id has expired, or belongs to another producer",
            Self::NotEnrolled => "the coordinator of the transaction has not confirmed it",
            Self::NotLeader => "another node leads the partition",
            Self::UnknownLeaderEpoch => "the leader epoch is not known here yet",
            Self::FencedLeaderEpoch => "the leader epoch is outdated",
            Self::ShuttingDown => "the node is stopping",
            Self::TimedOut => "it took too long",
            Self::OverBudget => "memory, room in the log or descriptors are used up",
            Self::DiskFull => "the disk is full",
            Self::TooFewCopies => "too few copies of the partition keep up",
            Self::StoredOnTooFewCopies => "it is stored on too few copies",
            Self::PartitionDamaged => "the partition is damaged",
            Self::StorageFailed => "storage has failed",
            Self::Internal => "an error inside the broker",
        })
    }
}
