//! Moves replicas between log directories of a broker.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    AlterReplicaLogDirs => AlterReplicaLogDirsRequest<'a>, AlterReplicaLogDirsResponse<'a>;

    /// The request.
    pub struct AlterReplicaLogDirsRequest<'a> {
        dirs: Vec<AlterReplicaLogDir<'a>>,
    }

    /// An element of [`AlterReplicaLogDirsRequest::dirs`].
    pub struct AlterReplicaLogDir<'a> {
        path: &'a str,
        topics: Vec<AlterReplicaLogDirTopic<'a>>,
    }

    /// An element of [`AlterReplicaLogDir::topics`].
    pub struct AlterReplicaLogDirTopic<'a> {
        name: &'a str,
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct AlterReplicaLogDirsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        results: Vec<AlterReplicaLogDirTopicResult<'a>>,
    }

    /// An element of [`AlterReplicaLogDirsResponse::results`].
    pub struct AlterReplicaLogDirTopicResult<'a> {
        topic_name: Cow<'a, str>,
        partitions: Vec<AlterReplicaLogDirPartitionResult>,
    }

    /// An element of [`AlterReplicaLogDirTopicResult::partitions`].
    pub struct AlterReplicaLogDirPartitionResult {
        partition_index: i32,
        error_code: ErrorCode,
    }
}
