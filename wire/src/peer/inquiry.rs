//! Messages with which nodes collect each other's status for operators.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, NodeId, PartitionId, TimestampMs, TopicId};
use crate::native::cluster::PartitionReplicas;
use crate::native::hot::ShardHeat;
use crate::native::status::DiskUsage;
use crate::native::traffic::Traffic;

/// Body of [`Kind::ReplicasRequest`](super::Kind::ReplicasRequest).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReplicasRequest {
    /// The sender's request ID.
    pub request: u64,
    /// The topic.
    pub topic: TopicId,
}

/// Body of [`Kind::Replicas`](super::Kind::Replicas).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Replicas {
    /// The ID of the request.
    pub request: u64,
    /// The partitions of the topic that the sender leads.
    pub partitions: Vec<PartitionReplicas>,
}

/// Body of [`Kind::HeatRequest`](super::Kind::HeatRequest).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct HeatRequest {
    /// The sender's request ID.
    pub request: u64,
}

/// Body of [`Kind::HeatResponse`](super::Kind::HeatResponse).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct HeatResponse {
    /// The ID of the request.
    pub request: u64,
    /// The load with all topics and keys. The receiver removes what its client may not see.
    pub heat: ShardHeat,
}

/// Body of [`Kind::Clock`](super::Kind::Clock).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Clock {
    /// The wall-clock time that the sender uses for record timestamps.
    pub wall: TimestampMs,
}

/// Body of [`Kind::SyncReport`](super::Kind::SyncReport). Every shard sends one each second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SyncReport {
    /// Whether the sender's replicas, and all replicas of the partitions that it leads, are caught-up voters.
    pub is_in_sync: bool,
}

/// Body of [`Kind::StatusRequest`](super::Kind::StatusRequest) and [`Kind::TrafficRequest`](super::Kind::TrafficRequest).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StatusRequest {
    /// The sender's request ID.
    pub request: u64,
}

/// Body of [`Kind::StatusResponse`](super::Kind::StatusResponse).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StatusResponse {
    /// The ID of the request.
    pub request: u64,
    /// The sender's status.
    pub status: ShardStatus,
}

/// Body of [`Kind::TrafficReport`](super::Kind::TrafficReport).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TrafficReport {
    /// The ID of the request.
    pub request: u64,
    /// The sender's totals, without APIs and topics.
    pub traffic: Traffic,
}

/// What one shard stores and leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard's node.
    pub node: NodeId,
    /// The host at which it reaches the requesting node, which may not know that itself.
    pub requester_host: Option<String>,
    /// The node's file system; `None` until it has been measured.
    pub disk: Option<DiskUsage>,
    /// The size of the batches in all its replicas.
    pub stored_bytes: u64,
    /// The partitions that it leads.
    pub led: Vec<LedPartition>,
}

/// A partition as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LedPartition {
    /// The partition.
    pub id: PartitionId,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The size of its batches.
    pub bytes: u64,
    /// The in-sync replicas, only if the partition is under-replicated.
    pub in_sync: Option<Vec<NodeId>>,
}
