//! Increases the partition count of topics.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    CreatePartitions => CreatePartitionsRequest<'a>, CreatePartitionsResponse<'a>;

    /// The request.
    pub struct CreatePartitionsRequest<'a> {
        topics: Vec<CreatePartitionsTopic<'a>>,
        timeout_ms: i32,
        /// Whether to validate the request without applying it.
        validate_only: bool,
    }

    /// An element of [`CreatePartitionsRequest::topics`].
    pub struct CreatePartitionsTopic<'a> {
        name: &'a str,
        /// The new total, not the increment.
        count: i32,
        /// The brokers of each new partition; None lets the cluster choose.
        assignments: Option<Vec<CreatePartitionsAssignment>>,
    }

    /// An element of [`CreatePartitionsTopic::assignments`].
    pub struct CreatePartitionsAssignment {
        broker_ids: Vec<i32>,
    }

    /// The response.
    pub struct CreatePartitionsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        results: Vec<CreatePartitionsTopicResult<'a>>,
    }

    /// An element of [`CreatePartitionsResponse::results`].
    pub struct CreatePartitionsTopicResult<'a> {
        name: Cow<'a, str>,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
