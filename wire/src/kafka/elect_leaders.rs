//! Elects leaders of partitions.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    ElectLeaders => ElectLeadersRequest<'a>, ElectLeadersResponse<'a>;

    /// The request.
    pub struct ElectLeadersRequest<'a> {
        /// 0: the preferred replica. 1: any live replica, if none is in sync.
        election_type: i8 [1..],
        /// None means all partitions.
        topic_partitions: Option<Vec<TopicPartitions<'a>>>,
        timeout_ms: i32 [.., else 60_000],
    }

    /// An element of [`ElectLeadersRequest::topic_partitions`].
    pub struct TopicPartitions<'a> {
        topic: &'a str,
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct ElectLeadersResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode [1..],
        replica_election_results: Vec<ReplicaElectionResult<'a>>,
    }

    /// An element of [`ElectLeadersResponse::replica_election_results`].
    pub struct ReplicaElectionResult<'a> {
        topic: Cow<'a, str>,
        partition_result: Vec<PartitionResult<'a>>,
    }

    /// An element of [`ReplicaElectionResult::partition_result`].
    pub struct PartitionResult<'a> {
        partition_id: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
