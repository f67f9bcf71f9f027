//! Replication messages between the replicas of partitions, with many partitions per frame. Batches are in the payload, in the order in
//! which the parts refer to them.
//!
//! The two messages that every record causes also have frames of their own. Their bodies have no pointers, so there is nothing to validate.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionId};

/// Body of [`Kind::Replication`](super::Kind::Replication).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Replication {
    /// The messages, in the order in which they were sent.
    pub parts: Vec<ReplicationPart>,
}

/// Body of [`Kind::Append`](super::Kind::Append): a [`ReplicationMessage::Append`] whose entries are the batches in the payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AppendHeader {
    /// The leader, and the position that the batches follow.
    pub previous: ReplicaPosition,
    /// Records below this offset are committed.
    pub high_watermark: Offset,
    /// Records below this offset may be deleted.
    pub log_start: Offset,
    /// Tombstones below this offset may have been removed from the leader's log.
    pub forgotten_upto: Offset,
}

/// A position in the sender's log. As the body of [`Kind::Durable`](super::Kind::Durable), it is a [`ReplicationMessage::Durable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReplicaPosition {
    /// The partition.
    pub partition: PartitionId,
    /// The newest epoch that the replica knows.
    pub epoch: LeaderEpoch,
    /// Distinguishes this replica from earlier replicas on the same node.
    pub replica: u64,
    /// The round of the append.
    pub round: u32,
    /// The position.
    pub position: LogPosition,
}

/// Body of [`Kind::Held`](super::Kind::Held): for partitions whose records are compacted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Held {
    /// For each partition, the offset below which every replica has the log on stable storage.
    pub partitions: Vec<(PartitionId, Offset)>,
}

/// A message from one replica.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReplicationPart {
    /// The partition.
    pub partition: PartitionId,
    /// The newest epoch that the replica knows or is a candidate for.
    pub epoch: LeaderEpoch,
    /// Distinguishes this replica from earlier replicas on the same node.
    pub copy: u64,
    /// The message.
    pub word: ReplicationMessage,
}

/// A position in a partition's log: the epoch of the preceding entry and the offset of the following one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LogPosition {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The offset.
    pub offset: Offset,
}

/// The types of replication messages.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum ReplicationMessage {
    /// Entries of the leader's log.
    Append {
        /// Echoed in responses.
        round: u32,
        /// The position that the entries follow.
        previous: LogPosition,
        /// The entries.
        entries: Vec<ReplicationEntry>,
        /// Records below this offset are committed.
        high_watermark: Offset,
        /// Records below this offset may be deleted.
        log_start: Offset,
        /// Tombstones below this offset may have been removed from the leader's log.
        forgotten_upto: Offset,
    },
    /// The receiver must restart its log.
    Restart {
        /// Echoed in responses.
        round: u32,
        /// Length of the state in the payload to restart from.
        length: u32,
        /// Whether to discard whatever the receiver has, because it is damaged.
        replaces: bool,
    },
    /// The sender's log durably matches the leader's up to `position`.
    Durable {
        /// The round of the append.
        round: u32,
        /// The end of the matching log.
        position: LogPosition,
    },
    /// The sender's log lacks the position that an append follows.
    Lacks {
        /// The round of the append.
        round: u32,
        /// The largest position in the sender's log that does not exceed the missing one.
        position: LogPosition,
    },
    /// The sender knows a newer epoch.
    Outdated {
        /// The round of the append.
        round: u32,
    },
    /// Part of the sender's log is damaged or may have been deleted, so the sender must restart its log.
    Damaged {
        /// The round of the last append.
        round: u32,
    },
    /// Requests a vote.
    RequestVote {
        /// The end of the candidate's log.
        position: LogPosition,
        /// False for a pre-vote.
        is_real: bool,
    },
    /// The response to a vote request.
    Voted {
        /// Whether the vote is granted, or would be for a pre-vote.
        granted: bool,
        /// Copied from the request.
        is_real: bool,
    },
    /// The leader is stepping down: the receiver must start an election for the next epoch immediately.
    TimeoutNow,
    /// A granted vote of a replica that may have lost acknowledged records in a power failure. Nodes of version 20 cannot read it, and
    /// get [`Voted`](Self::Voted).
    VotedInDoubt {
        /// Copied from the request.
        is_real: bool,
    },
}

/// An entry of a partition's log.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum ReplicationEntry {
    /// The start of an epoch.
    EpochStart {
        /// The epoch.
        epoch: LeaderEpoch,
        /// The voters from this epoch on, as node and replica ID; empty if unchanged.
        voters: Vec<(NodeId, u64)>,
    },
    /// A batch, which takes the next `length` bytes of the payload.
    Batch {
        /// The size of the batch in bytes.
        length: u32,
    },
}
