//! Reassigns partitions to other replicas.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    AlterPartitionReassignments => AlterPartitionReassignmentsRequest<'a>, AlterPartitionReassignmentsResponse<'a>;

    /// The request.
    pub struct AlterPartitionReassignmentsRequest<'a> {
        timeout_ms: i32 [.., else 60_000],
        allow_replication_factor_change: bool [1.., else true],
        topics: Vec<ReassignableTopic<'a>>,
    }

    /// An element of [`AlterPartitionReassignmentsRequest::topics`].
    pub struct ReassignableTopic<'a> {
        name: &'a str,
        partitions: Vec<ReassignablePartition>,
    }

    /// An element of [`ReassignableTopic::partitions`].
    pub struct ReassignablePartition {
        partition_index: i32,
        /// None cancels a reassignment in progress.
        replicas: Option<Vec<i32>>,
    }

    /// The response.
    pub struct AlterPartitionReassignmentsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        allow_replication_factor_change: bool [1.., else true],
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        responses: Vec<ReassignableTopicResponse<'a>>,
    }

    /// An element of [`AlterPartitionReassignmentsResponse::responses`].
    pub struct ReassignableTopicResponse<'a> {
        name: Cow<'a, str>,
        partitions: Vec<ReassignablePartitionResponse<'a>>,
    }

    /// An element of [`ReassignableTopicResponse::partitions`].
    pub struct ReassignablePartitionResponse<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
