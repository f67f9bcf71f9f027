//! Error codes sent in responses, grouped by who has to act on them.

use core::fmt;

/// Message prefix of an authorization failure. It has no dedicated code, so it is sent as [`ErrorCode::Unsupported`].
pub const NOT_PERMITTED: &str = "not permitted: ";

/// The error reported in a response. The number is the wire encoding and never changes its meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u16)]
pub enum ErrorCode {
    /// No error.
    None = 0,

    // Errors in the request: retrying it unchanged fails again.
    /// The frame or its body cannot be parsed.
    MalformedRequest = 1,
    /// No common protocol version, or an API that this version does not have.
    UnsupportedVersion = 2,
    /// The API is known but not supported in this version.
    Unsupported = 3,
    /// A value is outside what is allowed; the message names it.
    InvalidRequest = 4,
    /// A topic name with characters or a length that are not allowed.
    InvalidTopicName = 5,
    /// A topic setting with an unknown key, a key without effect, or a value that is not allowed.
    InvalidConfig = 6,
    /// A partition count or replication factor that is not allowed.
    InvalidPartitions = 7,
    /// A topic with that name already exists.
    TopicExists = 8,
    /// No such topic or partition.
    UnknownTopicOrPartition = 9,
    /// The offset is below the log start or beyond the log end.
    OffsetOutOfRange = 10,
    /// The batch is malformed.
    InvalidBatch = 11,
    /// The batch's checksum is wrong.
    CorruptBatch = 12,
    /// A batch or frame above the configured size.
    MessageTooLarge = 13,
    /// The producer's sequence leaves a gap.
    OutOfOrderSequence = 14,
    /// A newer incarnation of this producer exists.
    ProducerFenced = 15,
    /// The partition has no state for this producer, and its sequence does not start at 0.
    UnknownProducer = 16,
    /// A duplicate of a batch older than those tracked. It was stored, but its offset is no longer known.
    DuplicateSequence = 17,
    /// A timestamp outside the allowed window.
    InvalidTimestamp = 18,

    // Errors of broker state: the same request may succeed later or on another node.
    /// This shard or node does not lead the partition; refresh the metadata.
    NotLeader = 32,
    /// The client knows a newer leader epoch than this node.
    UnknownLeaderEpoch = 33,
    /// The client's leader epoch is outdated; refresh the metadata.
    FencedLeaderEpoch = 34,
    /// The node is stopping.
    ShuttingDown = 35,
    /// The request timed out; produced records may or may not have been stored.
    TimedOut = 36,
    /// The shard's memory or log budget, or the process's file descriptors, are exhausted; back off.
    OverBudget = 37,
    /// The disk has no space for more records; reads and deletes still work.
    DiskFull = 38,
    /// The partition was found damaged and is read-only until it is repaired.
    PartitionDamaged = 39,
    /// Storage failed; the node is stopping.
    StorageFailed = 40,
    /// A bug or a state that should not exist; the message says more.
    Internal = 63,
}

/// Who has to act on an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The request is wrong: do not send it again unchanged.
    Caller,
    /// Send it again, after a back-off and with fresh metadata.
    Retry,
    /// The broker cannot continue.
    Broker,
}

impl ErrorCode {
    /// Every code, for tables and tests.
    pub const ALL: &'static [Self] = &[
        Self::None,
        Self::MalformedRequest,
        Self::UnsupportedVersion,
        Self::Unsupported,
        Self::InvalidRequest,
        Self::InvalidTopicName,
        Self::InvalidConfig,
        Self::InvalidPartitions,
        Self::TopicExists,
        Self::UnknownTopicOrPartition,
        Self::OffsetOutOfRange,
        Self::InvalidBatch,
        Self::CorruptBatch,
        Self::MessageTooLarge,
        Self::OutOfOrderSequence,
        Self::ProducerFenced,
        Self::UnknownProducer,
        Self::DuplicateSequence,
        Self::InvalidTimestamp,
        Self::NotLeader,
        Self::UnknownLeaderEpoch,
        Self::FencedLeaderEpoch,
        Self::ShuttingDown,
        Self::TimedOut,
        Self::OverBudget,
        Self::DiskFull,
        Self::PartitionDamaged,
        Self::StorageFailed,
        Self::Internal,
    ];

    /// Returns the wire encoding.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the code for a wire number, or `None` for an unknown number from a newer broker.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.number() == number)
    }

    /// Returns who has to act on this error.
    pub const fn blame(self) -> Blame {
        match self {
            Self::NotLeader
            | Self::UnknownLeaderEpoch
            | Self::FencedLeaderEpoch
            | Self::ShuttingDown
            | Self::TimedOut
            | Self::OverBudget
            | Self::DiskFull => Blame::Retry,
            // The native protocol acknowledges a topic's creation only once every shard knows the topic, so an unknown topic is the
            // caller's error and not a propagation delay.
            Self::StorageFailed | Self::Internal | Self::PartitionDamaged => Blame::Broker,
            _ => Blame::Caller,
        }
    }

    /// A stable lower-case name, as `--format json` prints it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::MalformedRequest => "malformed_request",
            Self::UnsupportedVersion => "unsupported_version",
            Self::Unsupported => "unsupported",
            Self::InvalidRequest => "invalid_request",
            Self::InvalidTopicName => "invalid_topic_name",
            Self::InvalidConfig => "invalid_config",
            Self::InvalidPartitions => "invalid_partitions",
            Self::TopicExists => "topic_exists",
            Self::UnknownTopicOrPartition => "unknown_topic_or_partition",
            Self::OffsetOutOfRange => "offset_out_of_range",
            Self::InvalidBatch => "invalid_batch",
            Self::CorruptBatch => "corrupt_batch",
            Self::MessageTooLarge => "message_too_large",
            Self::OutOfOrderSequence => "out_of_order_sequence",
            Self::ProducerFenced => "producer_fenced",
            Self::UnknownProducer => "unknown_producer",
            Self::DuplicateSequence => "duplicate_sequence",
            Self::InvalidTimestamp => "invalid_timestamp",
            Self::NotLeader => "not_leader",
            Self::UnknownLeaderEpoch => "unknown_leader_epoch",
            Self::FencedLeaderEpoch => "fenced_leader_epoch",
            Self::ShuttingDown => "shutting_down",
            Self::TimedOut => "timed_out",
            Self::OverBudget => "over_budget",
            Self::DiskFull => "disk_full",
            Self::PartitionDamaged => "partition_damaged",
            Self::StorageFailed => "storage_failed",
            Self::Internal => "internal",
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_survives_the_wire_and_has_a_name_of_its_own() {
        let mut names = std::collections::BTreeSet::new();
        for &code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_number(code.number()), Some(code));
            assert!(names.insert(code.name()), "{code} named twice");
        }
        assert_eq!(ErrorCode::from_number(9999), None);
    }
}
