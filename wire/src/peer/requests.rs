//! Requests that one node sends on to another, which leads what they are about.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs, TopicId};
use crate::native::messages::ConfigEntry;
use crate::native::permissions::AlterAclsRequest;
use crate::native::quotas::QuotaEntry;
use crate::native::users::AlterUserRequest;

/// Body of [`Kind::Produce`](super::Kind::Produce); the batch is the payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ProduceOn {
    /// Numbers it among those of the sender.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// Answered when the leader has it, not when a majority has.
    pub leader_only: bool,
}

/// Body of [`Kind::Produced`](super::Kind::Produced).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ProducedOn {
    /// The request.
    pub request: u64,
    /// [`ErrorCode`](crate::native::errors::ErrorCode) number; the rest is empty unless 0.
    pub error: u16,
    /// More, for people.
    pub message: Option<String>,
    /// Too few copies keep up, or have it.
    pub lacks_copies: bool,
    /// Offset of its first record.
    pub base_offset: Offset,
    /// First offset that is still stored.
    pub log_start: Offset,
    /// An earlier attempt had put it there.
    pub duplicate: bool,
    /// The time that its records were given; -1 if they kept their own.
    pub append_time: TimestampMs,
}

/// Body of [`Kind::PaceTold`](super::Kind::PaceTold). It takes the place of the sender's last one, and holds for five seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PaceTold {
    /// Those whose producers are to wait; none when that is over.
    pub partitions: Vec<PartitionId>,
    /// What each shard of the receiver's node may let through for all of them together. A batch counts as its bytes and 4 KiB.
    pub work_per_second: u64,
}

/// Body of [`Kind::Find`](super::Kind::Find): looks for an offset in a partition that the receiver leads or has a copy of.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FindOn {
    /// Numbers it among those of the sender.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// What to find.
    pub sought: Sought,
}

/// A place in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Sought {
    /// The high watermark, which only the leader knows for certain.
    End,
    /// The log start.
    Start,
    /// The first record at or after this time.
    Time(TimestampMs),
    /// The first record with the latest time of all.
    LatestTime,
    /// Where this leader epoch ends.
    EpochEnd(LeaderEpoch),
    /// The high watermark as far as the receiver knows it.
    KnownEnd,
}

/// Body of [`Kind::Found`](super::Kind::Found).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FoundOn {
    /// The request.
    pub request: u64,
    /// [`ErrorCode`](crate::native::errors::ErrorCode) number; the rest is empty unless 0.
    pub error: u16,
    /// The offset; -1 when no record is that late.
    pub offset: Offset,
    /// That record's time; -1 for the ends or when there is none.
    pub timestamp: TimestampMs,
    /// Leader epoch of that offset; -1 when there is none.
    pub leader_epoch: LeaderEpoch,
}

/// Body of [`Kind::Read`](super::Kind::Read): reads a partition of which the sender has no copy, or waits until more
/// of one is committed that it follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReadOn {
    /// Numbers it among those of the sender.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// The first offset wanted; the batch that holds it is given whole.
    pub offset: Offset,
    /// No more bytes than that, but one batch if there is one; with 0 only the answer's marks are wanted.
    pub bytes_max: u32,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// How long to wait for records.
    pub wait_ms: u32,
}

/// Body of [`Kind::Records`](super::Kind::Records); whole batches are the payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RecordsOn {
    /// The request.
    pub request: u64,
    /// [`ErrorCode`](crate::native::errors::ErrorCode) number.
    pub error: u16,
    /// Records below this offset are committed; -1 where that is unknown.
    pub high_watermark: Offset,
    /// First offset that is still stored; -1 where that is unknown.
    pub log_start: Offset,
}

/// Body of [`Kind::AskGroup`](super::Kind::AskGroup): a request of the native protocol, whose body is the payload. Clients and
/// brokers of different versions understand it already, so nodes do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AskGroup {
    /// Numbers it among those of the sender.
    pub request: u64,
    /// Number of its [`Api`](crate::native::frame::Api).
    pub api: u16,
    /// The client's own number for it.
    pub correlation: u32,
}

/// Body of [`Kind::GroupAnswered`](super::Kind::GroupAnswered). The payload is the frame for the client; nothing where there is
/// none to be had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct GroupAnswered {
    /// The request.
    pub request: u64,
}

/// Body of [`Kind::Decide`](super::Kind::Decide): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Decide {
    /// Numbers it among those of the sender.
    pub request: u64,
    /// What to decide on.
    pub question: Question,
}

/// Body of [`Kind::DecideUser`](super::Kind::DecideUser): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideUser {
    /// Numbers it among those of the sender, with those of [`Decide`].
    pub request: u64,
    /// What is to become of the user.
    pub user: AlterUserRequest,
    /// Bytes that nobody can guess, for whatever that needs.
    pub chance: Vec<u8>,
}

/// Body of [`Kind::DecideAcls`](super::Kind::DecideAcls): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideAcls {
    /// Numbers it among those of the sender, with those of [`Decide`].
    pub request: u64,
    /// What is to become of permissions.
    pub acls: AlterAclsRequest,
}

/// Body of [`Kind::DecideQuota`](super::Kind::DecideQuota): to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecideQuota {
    /// Numbers it among those of the sender, with those of [`Decide`].
    pub request: u64,
    /// What is to become of quotas.
    pub quota: QuotaEntry,
}

/// What the controller decides on.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Question {
    /// Create a topic.
    Create {
        /// Its name.
        name: String,
        /// Partitions.
        partitions: u32,
        /// Replicas a partition; 0 for the default.
        replication_factor: u16,
        /// Settings that differ from the defaults.
        configs: Vec<ConfigEntry>,
        /// Only say whether it would be created.
        validate_only: bool,
    },
    /// Change a topic's settings.
    Alter {
        /// Its name.
        name: String,
        /// To be set.
        set: Vec<ConfigEntry>,
        /// To be put back to their defaults.
        unset: Vec<String>,
        /// Lists that are to have other values.
        lists: Vec<ListChange>,
        /// Settings that are not named go back to their defaults.
        replaces_all: bool,
    },
    /// Raise a topic's partitions.
    AddPartitions {
        /// Its name.
        name: String,
        /// How many it shall have.
        partitions: u32,
    },
    /// Delete a topic.
    Delete {
        /// Its name.
        name: String,
    },
    /// Set producer ids aside.
    ProducerIds {
        /// How many.
        count: u32,
    },
    /// Delete a topic, and no other that has its name by now.
    DeleteById {
        /// Its name.
        name: String,
        /// Its id.
        id: TopicId,
    },
}

/// What is to become of a setting that is a list. What that means for its value depends on those who change it at the same time, so
/// the controller works it out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ListChange {
    /// Its key.
    pub key: String,
    /// What it is where the topic has not set it.
    pub default: String,
    /// Values with commas in between.
    pub values: String,
    /// They are added; else they are taken out.
    pub adds: bool,
}

/// Body of [`Kind::Decided`](super::Kind::Decided).
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecidedOn {
    /// The request.
    pub request: u64,
    /// The metadata that the decision is part of ends here: the receiver answers when it has as much.
    pub metadata: Offset,
    /// The decision.
    pub outcome: Outcome,
}

/// What the controller decided.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Outcome {
    /// The topic is as asked for.
    Topic(TopicId),
    /// The topic is gone.
    Deleted(TopicId),
    /// These producer ids are the asker's: the first, and the one behind the last.
    ProducerIds(i64, i64),
    /// Nothing stands in the way.
    Valid,
    /// Nothing was decided.
    Refused {
        /// [`ErrorCode`](crate::native::errors::ErrorCode) number.
        code: u16,
        /// What was wrong, and what to do about it.
        message: String,
    },
}
