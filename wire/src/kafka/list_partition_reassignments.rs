//! Lists the partition reassignments in progress.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    ListPartitionReassignments => ListPartitionReassignmentsRequest<'a>, ListPartitionReassignmentsResponse<'a>;

    /// The request.
    pub struct ListPartitionReassignmentsRequest<'a> {
        timeout_ms: i32 [.., else 60_000],
        /// The topics to return; `None` requests all.
        topics: Option<Vec<ListPartitionReassignmentsTopics<'a>>>,
    }

    /// An element of [`ListPartitionReassignmentsRequest::topics`].
    pub struct ListPartitionReassignmentsTopics<'a> {
        name: &'a str,
        partition_indexes: Vec<i32>,
    }

    /// The response.
    pub struct ListPartitionReassignmentsResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        topics: Vec<OngoingTopicReassignment<'a>>,
    }

    /// An element of [`ListPartitionReassignmentsResponse::topics`].
    pub struct OngoingTopicReassignment<'a> {
        name: Cow<'a, str>,
        partitions: Vec<OngoingPartitionReassignment>,
    }

    /// An element of [`OngoingTopicReassignment::partitions`].
    pub struct OngoingPartitionReassignment {
        partition_index: i32,
        replicas: Vec<i32>,
        adding_replicas: Vec<i32>,
        removing_replicas: Vec<i32>,
    }
}
