//! Native message bodies for queues, which Kafka calls share groups. Any node accepts these requests.
//!
//! The broker translates Kafka's share group requests into these too. Errors are reported in the body as a [`QueueError`].
#![expect(missing_docs, reason = "rkyv generates types with undocumented fields")]

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{Offset, PartitionId, TopicId};

/// The protocol type of a share group in lists of groups.
pub const SHARE_PROTOCOL_TYPE: &str = "share";
/// The maximum length of a member id, in bytes.
pub const MEMBER_ID_BYTES_MAX: usize = 36;

/// The headers that the broker appends to a dead letter, as named in KIP-1191. Numbers are decimal text.
pub mod dead_letter {
    /// The prefix of all of them.
    pub const PREFIX: &str = "__dlq.errors.";
    /// The record's topic.
    pub const TOPIC: &str = "__dlq.errors.topic";
    /// The record's partition.
    pub const PARTITION: &str = "__dlq.errors.partition";
    /// The record's offset.
    pub const OFFSET: &str = "__dlq.errors.offset";
    /// The share group.
    pub const GROUP: &str = "__dlq.errors.group";
    /// How often the record was delivered.
    pub const DELIVERY_COUNT: &str = "__dlq.errors.delivery.count";
    /// Why it is a dead letter.
    pub const MESSAGE: &str = "__dlq.errors.message";
    /// Present if the letter lacks the record's key, value and headers; says why. Kafka has no such header.
    pub const OMITTED: &str = "__dlq.errors.record.omitted";
    /// Present if the record's topic inherited ACLs; has the value of that setting. Kafka has no such header.
    pub const INHERITED: &str = "__dlq.errors.acl.inherit.from";
    /// The last error text that a worker has given. Kafka has no such header.
    pub const WORKER_ERROR: &str = "__dlq.errors.worker.message";
    /// On a redriven record: `TOPIC/GROUP`, the only queue of that topic that delivers it. It has no effect where it is passed on to.
    pub const ONLY_GROUP: &str = "__dlq.errors.only.group";
    /// The id of the record's topic. Kafka has no such header.
    pub const TOPIC_ID: &str = "__dlq.errors.topic.id";
    /// Present if the record's topic was encrypted. Kafka has no such header.
    pub const ENCRYPTED: &str = "__dlq.errors.encryption";
}

/// Why a request, or its part for one partition, has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages below describe them")]
pub enum QueueError {
    NotLeader,
    Loading,
    Unavailable,
    UnknownPartition,
    Unreadable,
    LockNotHeld,
    InvalidRequest,
    InvalidGroupName,
    UnknownGroup,
    NotShareGroup,
    NotEmpty,
    Full,
    UnknownMember,
    FencedMemberEpoch,
    SessionNotFound,
    InvalidSessionEpoch,
    SessionLimitReached,
    GroupNotPermitted,
    TopicNotPermitted,
    UpgradeIncomplete,
    CompactedTopic,
}

impl QueueError {
    /// Returns whether the same request may succeed later.
    pub const fn is_retriable(self) -> bool {
        matches!(self, Self::NotLeader | Self::Loading | Self::Unavailable)
    }
}

impl fmt::Display for QueueError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::NotLeader => "the partition's leader or the group's coordinator has changed; try again",
            Self::Loading => "the group's coordinator is still reading its log; try again",
            Self::Unavailable => "the group's state cannot be read or stored at the moment; see `ringmain cluster health`, and try again",
            Self::UnknownPartition => "there is no such topic or partition",
            Self::Unreadable => "the partition cannot be read; `ringmain cluster health` says why",
            Self::LockNotHeld => {
                "the record's lock has expired, is not this worker's or may not be renewed, so it may be delivered again"
            },
            Self::InvalidRequest => "the request has an invalid member id, epoch or range of offsets",
            Self::InvalidGroupName => "a group has a name of 1 to 32767 bytes",
            Self::UnknownGroup => "there is no such group",
            Self::NotShareGroup => "a consumer group has this name; a queue needs another one",
            Self::NotEmpty => "the group has members; stop its workers first",
            Self::Full => "the group's coordinator has no capacity for more members or partitions",
            Self::UnknownMember => "the group does not know this member; join again",
            Self::FencedMemberEpoch => "the member's epoch is not its current one; join again",
            Self::SessionNotFound => "the share session does not exist",
            Self::InvalidSessionEpoch => "the share session has another epoch",
            Self::SessionLimitReached => "the node has too many share sessions",
            Self::GroupNotPermitted => "that is not permitted with this group",
            Self::TopicNotPermitted => "that is not permitted with this topic",
            Self::CompactedTopic => {
                "a queue cannot begin or go back in a compacted topic, where a job is removed once its key is written again; \
                 use a consumer group, or a topic with cleanup.policy=delete"
            }
            Self::UpgradeIncomplete => {
                "not every node has reported that it supports queues; start all nodes with a release that does"
            }
        })
    }
}

impl core::error::Error for QueueError {}

/// What a worker has done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum AcknowledgeType {
    /// It has processed the record.
    Accept,
    /// It has failed, and the record is to be retried.
    Release,
    /// The record can never be processed.
    Reject,
    /// It needs more time: the lock starts again.
    Renew,
    /// The record never reached the application. It is available at once, and the delivery does not count.
    Undelivered,
}

/// The acknowledgement of a range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// What applies to all of them.
    pub kind: AcknowledgeType,
}

/// A range of records that is locked for a worker. Every offset in it has a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AcquiredRange {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// The number of this delivery, from 1.
    pub delivery_count: u16,
}

impl AcquiredRange {
    /// Returns the number of records.
    pub const fn records(self) -> u64 {
        self.last.0.abs_diff(self.first.0).saturating_add(1)
    }
}

/// Precedes the offset at the end of a [`QueuePartition::problem`] that names a key.
pub const BLOCKING_OFFSET: &str = " have the key of offset ";

/// Begins a [`QueuePartition::problem`] that means that the coordinator does not store the partition's state.
pub const STATE_NOT_STORED: &str = "the queue's state has not been stored";

/// Begins one that means that the log is damaged, or its tier unavailable, at the offset that follows.
pub const UNREADABLE_OFFSET: &str = "the log cannot be read at offset ";

/// Begins one that means that no job is delivered until the lock on the offset that follows ends.
pub const UNKNOWN_KEY_OFFSET: &str = "the log no longer has the key of the locked job at offset ";

/// The problem of a partition whose jobs wait because of that setting.
pub const TOPIC_READ_ONLY: &str = "the topic has read.only=true";

/// What a worker says about the records that it releases or rejects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobFailure {
    /// Replaces the group's backoff. At most [`Self::DELAY_MS_MAX`].
    pub delay_ms: Option<u32>,
    /// The text for the dead letter. At most [`Self::ERROR_BYTES_MAX`].
    pub error: Option<String>,
}

impl JobFailure {
    /// The longest delay.
    pub const DELAY_MS_MAX: u32 = 3_600_000;
    /// The longest text.
    pub const ERROR_BYTES_MAX: usize = 1024;

    /// Sets the delay before the next delivery, which is cut to an hour.
    #[must_use]
    pub fn after(self, delay: core::time::Duration) -> Self {
        Self { delay_ms: Some(delay.as_millis().min(Self::DELAY_MS_MAX.into()) as u32), ..self }
    }

    /// Sets the text, which is cut to 1 KiB.
    #[must_use]
    pub fn because(self, error: &str) -> Self {
        let end = (0..=Self::ERROR_BYTES_MAX).rev().find(|&end| error.is_char_boundary(end)).unwrap_or(0);
        Self { error: Some(error[..end].to_owned()), ..self }
    }

    /// Returns whether it is within the limits.
    pub fn is_valid(&self) -> bool {
        self.delay_ms <= Some(Self::DELAY_MS_MAX)
            && self.error.as_ref().is_none_or(|it| it.len() <= Self::ERROR_BYTES_MAX)
    }
}

/// A [`QueueFetchRequest`] whose acknowledgements come with a [`JobFailure`]. It has the same response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueFailRequest {
    /// The acknowledgements.
    pub fetch: QueueFetchRequest,
    /// Applies to all records that they release or reject.
    pub failure: JobFailure,
}

/// Acknowledges records and acquires others. The response is sent when both are done, and the acknowledgements are durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueFetchRequest {
    /// The share group.
    pub group: String,
    /// The holder of the locks. It need not have joined the group.
    pub member: String,
    /// The partitions, each once and with its acknowledgements in ascending order. These apply together or not at all.
    pub partitions: Vec<(PartitionId, Vec<Acknowledgement>)>,
    /// The most records to acquire from those partitions; 0 only acknowledges.
    pub records_max: u32,
    /// The most bytes to return, beyond the first batch.
    pub bytes_max: u32,
    /// How long to wait for the first record.
    pub wait_ms: u32,
    /// Set in a member's first request: the leaders check that the group's offsets have not been reset.
    pub is_first: bool,
    /// Releases all other records that the member holds in those partitions, and acquires none.
    pub is_last: bool,
}

/// The response to a [`QueueFetchRequest`]. The payload has the batches of its partitions, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueFetchResponse {
    /// Set if the whole request has failed.
    pub error: Option<QueueError>,
    /// How long the locks last.
    pub lock_ms: u32,
    /// The partitions that had acknowledgements, or have records or an error, in ascending order.
    pub partitions: Vec<QueueFetchResult>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueFetchResult {
    /// The partition.
    pub partition: PartitionId,
    /// Why its acknowledgements are not confirmed. After a retriable error they may still take effect.
    pub acknowledge_error: Option<QueueError>,
    /// Why nothing could be acquired.
    pub fetch_error: Option<QueueError>,
    /// The acquired records, in ascending order. The batches may contain others, which the worker must skip.
    pub acquired: Vec<AcquiredRange>,
    /// The length of its batches.
    pub length: u32,
}

/// A request to a share group's coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueGroupRequest {
    /// The share group.
    pub group: String,
    /// What to do.
    pub action: QueueAction,
}

/// What a [`QueueGroupRequest`] does.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum QueueAction {
    /// Joins, stays in or leaves the group.
    Heartbeat(QueueHeartbeat),
    /// Describes the members and the partitions.
    Describe,
    /// Sets start offsets and discards those partitions' delivery state. The group must be empty, and is created if it is missing.
    AlterOffsets(Vec<(PartitionId, Offset)>),
    /// Discards the state of these topics. The group must be empty.
    DeleteOffsets(Vec<TopicId>),
}

/// A member's heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueHeartbeat {
    /// The id that the member has chosen.
    pub member: String,
    /// The member's epoch; 0 joins and -1 leaves.
    pub epoch: i32,
    /// The subscribed topics. They are required to join, and `None` leaves them unchanged.
    pub topics: Option<Vec<String>>,
    /// The client's name.
    pub client_id: String,
    /// The client's address. The broker sets it.
    pub client_host: String,
    /// The client's rack.
    pub rack: Option<String>,
    /// The member fetches from all partitions through one node, as native clients do.
    pub reads_all: bool,
}

/// The response to a [`QueueGroupRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum QueueGroupResponse {
    /// The request has failed.
    Failed(QueueError),
    /// The response to a heartbeat.
    Member {
        /// The epoch for the next heartbeat.
        epoch: i32,
        /// When the next heartbeat is due.
        heartbeat_ms: u32,
        /// The member's partitions in ascending order, if they may have changed.
        assignment: Option<Vec<PartitionId>>,
    },
    /// The group's description.
    Described(QueueDescription),
    /// The change is durable.
    Done,
}

/// A share group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueDescription {
    /// Rises when members or assignments change.
    pub epoch: i32,
    /// The members, ordered by id.
    pub members: Vec<QueueMember>,
    /// The partitions that have a start offset, in ascending order.
    pub partitions: Vec<QueuePartition>,
}

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueueMember {
    /// Its identity, current epoch and subscription.
    pub heartbeat: QueueHeartbeat,
    /// Its partitions, in ascending order.
    pub assignment: Vec<PartitionId>,
}

/// A share group's progress in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QueuePartition {
    /// The partition.
    pub partition: PartitionId,
    /// The name of its topic.
    pub topic: String,
    /// The first unfinished offset.
    pub start: Offset,
    /// The number of unfinished offsets, or `None` if the leader has not responded.
    pub lag: Option<u64>,
    /// The records that workers hold.
    pub locked: u32,
    /// The records that wait for their backoff to end.
    pub delayed: u32,
    /// The records whose dead letters are not written yet.
    pub pending_dead_letters: u32,
    /// The unfinished offsets that retention has removed.
    pub expired: u64,
    /// Why dead letters cannot be written, and what to do. If there are none: why no further records are delivered.
    pub problem: Option<String>,
}
