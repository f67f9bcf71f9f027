//! Describes the log directories of a broker.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};

table! {
    DescribeLogDirs => DescribeLogDirsRequest<'a>, DescribeLogDirsResponse<'a>;

    /// The request.
    pub struct DescribeLogDirsRequest<'a> {
        /// None requests all.
        topics: Option<Vec<DescribableLogDirTopic<'a>>>,
    }

    /// An element of [`DescribeLogDirsRequest::topics`].
    pub struct DescribableLogDirTopic<'a> {
        topic: &'a str,
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct DescribeLogDirsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode [3..],
        results: Vec<DescribeLogDirsResult<'a>>,
    }

    /// An element of [`DescribeLogDirsResponse::results`].
    pub struct DescribeLogDirsResult<'a> {
        error_code: ErrorCode,
        log_dir: Cow<'a, str>,
        topics: Elements<DescribeLogDirsTopic<'a>>,
        /// Size of the volume; -1 if unknown.
        total_bytes: i64 [4.., else -1],
        /// Usable space on the volume; -1 if unknown.
        usable_bytes: i64 [4.., else -1],
        /// Whether the directory is closed to new partitions.
        is_cordoned: bool [5..],
    }

    /// An element of [`DescribeLogDirsResult::topics`].
    pub struct DescribeLogDirsTopic<'a> {
        name: Cow<'a, str>,
        partitions: Vec<DescribeLogDirsPartition>,
    }

    /// An element of [`DescribeLogDirsTopic::partitions`].
    pub struct DescribeLogDirsPartition {
        partition_index: i32,
        partition_size: i64,
        /// The replica's lag behind the high watermark, or a future replica's lag behind the current one.
        offset_lag: i64,
        /// Whether this is a future replica, which will replace the current one.
        is_future_key: bool,
    }
}
