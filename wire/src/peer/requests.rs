//! Requests that a node forwards to the node that leads their subject, and the responses.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs, TopicId};
use crate::native::messages::ConfigEntry;
use crate::native::permissions::AlterAclsRequest;
use crate::native::quotas::QuotaEntry;
use crate::native::users::AlterUserRequest;

/// Body of [`Kind::Produce`](super::Kind::Produce); the batch is the payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ProduceOn {
    /// The sender's request ID.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// Whether to respond once the leader has the batch, without waiting for a majority.
    pub leader_only: bool,
}

/// Body of [`Kind::Produced`](super::Kind::Produced).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ProducedOn {
    /// The ID of the request.
    pub request: u64,
    /// [`ErrorCode`](crate::native::errors::ErrorCode) number; the rest is empty unless 0.
    pub error: u16,
    /// Human-readable details of the error.
    pub message: Option<String>,
    /// Whether too few replicas are in sync or have the batch.
    pub lacks_replicas: bool,
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// First offset that is still stored.
    pub log_start: Offset,
    /// Whether an earlier attempt had already stored the batch.
    pub duplicate: bool,
    /// The timestamp assigned to the records; -1 if they kept their own.
    pub append_time: TimestampMs,
}

/// Body of [`Kind::ThrottleUpdate`](super::Kind::ThrottleUpdate). It replaces the sender's previous one and is valid for five seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ThrottleUpdate {
    /// The partitions whose producers must be throttled; empty when throttling ends.
    pub partitions: Vec<PartitionId>,
    /// The total rate that each shard of the receiving node may forward to these partitions. A batch costs its size plus 4 KiB.
    pub work_per_second: u64,
}

/// Body of [`Kind::Find`](super::Kind::Find): looks up an offset in a partition that the receiver leads or has a replica of.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FindOn {
    /// The sender's request ID.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// What to find.
    pub sought: Sought,
}

/// The target of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Sought {
    /// The high watermark, which only the leader knows for certain.
    End,
    /// The log start.
    Start,
    /// The first record at or after this time.
    Time(TimestampMs),
    /// The first record with the largest timestamp.
    LatestTime,
    /// Where this leader epoch ends.
    EpochEnd(LeaderEpoch),
    /// The high watermark as far as the receiver knows it.
    KnownEnd,
}

/// Body of [`Kind::Found`](super::Kind::Found).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FoundOn {
    /// The ID of the request.
    pub request: u64,
    /// [`ErrorCode`](crate::native::errors::ErrorCode) number; the rest is empty unless 0.
    pub error: u16,
    /// The offset; -1 if no record is at or after the timestamp.
    pub offset: Offset,
    /// That record's timestamp; -1 for the start or end, or if there is no record.
    pub timestamp: TimestampMs,
    /// Leader epoch of that offset; -1 when there is none.
    pub leader_epoch: LeaderEpoch,
}

/// Body of [`Kind::Read`](super::Kind::Read): reads a partition of which the sender has no replica, or waits for more records to be
/// committed in one that it follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReadOn {
    /// The sender's request ID.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// The first offset to read; the batch that contains it is returned whole.
    pub offset: Offset,
    /// Size limit; at least one batch is returned if available. 0 requests only the high watermark and log start.
    pub bytes_max: u32,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// How long to wait for records.
    pub wait_ms: u32,
}

/// Body of [`Kind::Records`](super::Kind::Records); whole batches are the payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RecordsOn {
    /// The ID of the request.
    pub request: u64,
    /// [`ErrorCode`](crate::native::errors::ErrorCode) number.
    pub error: u16,
    /// Records below this offset are committed; -1 if unknown.
    pub high_watermark: Offset,
    /// First offset that is still stored; -1 if unknown.
    pub log_start: Offset,
}

/// Body of [`Kind::PeerGroupRequest`](super::Kind::PeerGroupRequest): a forwarded native request, whose body is the payload. That protocol is already
/// compatible across versions, so nodes reuse it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PeerGroupRequest {
    /// The sender's request ID.
    pub request: u64,
    /// Number of its [`Api`](crate::native::frame::Api).
    pub api: u16,
    /// The client's correlation ID.
    pub correlation: u32,
}

/// Body of [`Kind::PeerGroupResponse`](super::Kind::PeerGroupResponse). The payload is the response frame for the client, or empty if no response
/// is available.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PeerGroupResponse {
    /// The ID of the request.
    pub request: u64,
}

/// Body of [`Kind::Decide`](super::Kind::Decide): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Decide {
    /// The sender's request ID.
    pub request: u64,
    /// The requested change.
    pub operation: ControllerOperation,
}

/// Body of [`Kind::DecideUser`](super::Kind::DecideUser): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideUser {
    /// The sender's request ID, from the same sequence as those of [`Decide`].
    pub request: u64,
    /// The requested change to the user.
    pub user: AlterUserRequest,
    /// Unpredictable random bytes, in case the change needs them.
    pub chance: Vec<u8>,
}

/// Body of [`Kind::DecideAcls`](super::Kind::DecideAcls): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideAcls {
    /// The sender's request ID, from the same sequence as those of [`Decide`].
    pub request: u64,
    /// The requested ACL changes.
    pub acls: AlterAclsRequest,
}

/// Body of [`Kind::DecideQuota`](super::Kind::DecideQuota): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideQuota {
    /// The sender's request ID, from the same sequence as those of [`Decide`].
    pub request: u64,
    /// The requested quota changes.
    pub quota: QuotaEntry,
}

/// A request to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum ControllerOperation {
    /// Create a topic.
    Create {
        /// Its name.
        name: String,
        /// The number of partitions.
        partitions: u32,
        /// Replicas per partition; 0 for the default.
        replication_factor: u16,
        /// Settings that differ from the defaults.
        configs: Vec<ConfigEntry>,
        /// Whether to validate the request without creating the topic.
        validate_only: bool,
    },
    /// Change a topic's settings.
    Alter {
        /// Its name.
        name: String,
        /// Settings to set.
        set: Vec<ConfigEntry>,
        /// Settings to reset to their defaults.
        unset: Vec<String>,
        /// Changes to list-valued settings.
        lists: Vec<ListChange>,
        /// Whether settings that are not listed are reset to their defaults.
        replaces_all: bool,
    },
    /// Increase a topic's partition count.
    AddPartitions {
        /// Its name.
        name: String,
        /// The new number of partitions.
        partitions: u32,
    },
    /// Delete a topic.
    Delete {
        /// Its name.
        name: String,
    },
    /// Reserve producer IDs.
    ProducerIds {
        /// The number of IDs.
        count: u32,
    },
    /// Delete a topic by ID, so that a newer topic with the same name is not affected.
    DeleteById {
        /// Its name.
        name: String,
        /// Its id.
        id: TopicId,
    },
}

/// A change to a list-valued setting. The resulting value depends on concurrent changes, so the controller computes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ListChange {
    /// Its key.
    pub key: String,
    /// The value to start from if the topic has not set one.
    pub default: String,
    /// Comma-separated values.
    pub values: String,
    /// Whether to add the values or remove them.
    pub adds: bool,
}

/// Body of [`Kind::Decided`](super::Kind::Decided).
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecidedOn {
    /// The ID of the request.
    pub request: u64,
    /// The end offset of the metadata that contains the decision. The receiver responds once it has reached that offset.
    pub metadata: Offset,
    /// The decision.
    pub outcome: Outcome,
}

/// What the controller decided.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Outcome {
    /// The topic is in the requested state.
    Topic(TopicId),
    /// The topic was deleted.
    Deleted(TopicId),
    /// The producer IDs reserved for the requester, as a half-open range.
    ProducerIds(i64, i64),
    /// The request is valid.
    Valid,
    /// The request was rejected.
    Refused {
        /// [`ErrorCode`](crate::native::errors::ErrorCode) number.
        code: u16,
        /// What was wrong, and what to do about it.
        message: String,
    },
}
