//! Deletes records below an offset.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DeleteRecords => DeleteRecordsRequest<'a>, DeleteRecordsResponse<'a>;

    /// The request.
    pub struct DeleteRecordsRequest<'a> {
        topics: Vec<DeleteRecordsTopic<'a>>,
        timeout_ms: i32,
    }

    /// An element of [`DeleteRecordsRequest::topics`].
    pub struct DeleteRecordsTopic<'a> {
        name: &'a str,
        partitions: Vec<DeleteRecordsPartition>,
    }

    /// An element of [`DeleteRecordsTopic::partitions`].
    pub struct DeleteRecordsPartition {
        partition_index: i32,
        /// Records below this offset are deleted; -1 means the high watermark.
        offset: i64,
    }

    /// The response.
    pub struct DeleteRecordsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        topics: Vec<DeleteRecordsTopicResult<'a>>,
    }

    /// An element of [`DeleteRecordsResponse::topics`].
    pub struct DeleteRecordsTopicResult<'a> {
        name: Cow<'a, str>,
        partitions: Vec<DeleteRecordsPartitionResult>,
    }

    /// An element of [`DeleteRecordsTopicResult::partitions`].
    pub struct DeleteRecordsPartitionResult {
        partition_index: i32,
        /// The new log start offset.
        low_watermark: i64,
        error_code: ErrorCode,
    }
}
