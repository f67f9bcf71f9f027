//! What nodes want to know of each other for those who look after them.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{TimestampMs, TopicId};
use crate::native::cluster::PartitionReplicas;
use crate::native::hot::ShardHeat;

/// Body of [`Kind::AskReplicas`](super::Kind::AskReplicas).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AskReplicas {
    /// Numbers it among those of the sender.
    pub request: u64,
    /// The topic.
    pub topic: TopicId,
}

/// Body of [`Kind::Replicas`](super::Kind::Replicas).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Replicas {
    /// The request.
    pub request: u64,
    /// Those partitions of the topic that the sender leads.
    pub partitions: Vec<PartitionReplicas>,
}

/// Body of [`Kind::AskHeat`](super::Kind::AskHeat).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AskHeat {
    /// Numbers it among those of the sender.
    pub request: u64,
}

/// Body of [`Kind::HeatTold`](super::Kind::HeatTold).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct HeatTold {
    /// The request.
    pub request: u64,
    /// With all topics and keys: the receiver leaves out what its client may not see.
    pub heat: ShardHeat,
}

/// Body of [`Kind::Clock`](super::Kind::Clock).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Clock {
    /// The time by which the sender dates records.
    pub wall: TimestampMs,
}

/// Body of [`Kind::SyncReport`](super::Kind::SyncReport). Every shard sends one each second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SyncReport {
    /// The sender's replicas have caught up and vote, and so do all replicas of the partitions that it leads.
    pub is_in_sync: bool,
}
