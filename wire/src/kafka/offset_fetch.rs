//! Reads the committed offsets of consumer groups.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};
use crate::ids::TopicId;

table! {
    OffsetFetch => OffsetFetchRequest<'a>, OffsetFetchResponse<'a>;

    /// The request.
    pub struct OffsetFetchRequest<'a> {
        group_id: &'a str [..=7],
        /// The topics to return; `None` requests all.
        topics: Option<Vec<OffsetFetchRequestTopic<'a>>> [..=7, null 2..=7],
        groups: Vec<OffsetFetchRequestGroup<'a>> [8..],
        /// Whether to refuse while a transaction with offsets of the group is open.
        require_stable: bool [7..],
    }

    /// An element of [`OffsetFetchRequest::topics`].
    pub struct OffsetFetchRequestTopic<'a> {
        name: &'a str,
        partition_indexes: Vec<i32>,
    }

    /// An element of [`OffsetFetchRequest::groups`].
    pub struct OffsetFetchRequestGroup<'a> {
        group_id: &'a str,
        member_id: Option<&'a str> [9..],
        member_epoch: i32 [9.., else -1],
        /// The topics to return; `None` requests all.
        topics: Option<Vec<OffsetFetchRequestTopics<'a>>>,
    }

    /// An element of [`OffsetFetchRequestGroup::topics`].
    pub struct OffsetFetchRequestTopics<'a> {
        name: &'a str [..=9],
        topic_id: TopicId [10..],
        partition_indexes: Vec<i32>,
    }

    /// The response.
    pub struct OffsetFetchResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [3..],
        topics: Vec<OffsetFetchResponseTopic<'a>> [..=7],
        error_code: ErrorCode [2..=7],
        groups: Elements<OffsetFetchResponseGroup<'a>> [8..],
    }

    /// An element of [`OffsetFetchResponse::topics`].
    pub struct OffsetFetchResponseTopic<'a> {
        name: Cow<'a, str>,
        partitions: Vec<OffsetFetchResponsePartition<'a>>,
    }

    /// An element of [`OffsetFetchResponseTopic::partitions`].
    pub struct OffsetFetchResponsePartition<'a> {
        partition_index: i32,
        /// -1 if there is none.
        committed_offset: i64,
        /// The leader epoch of the last record that was read; -1 if unknown.
        committed_leader_epoch: i32 [5.., else -1],
        metadata: Option<Cow<'a, str>>,
        error_code: ErrorCode,
    }

    /// An element of [`OffsetFetchResponse::groups`].
    pub struct OffsetFetchResponseGroup<'a> {
        group_id: Cow<'a, str>,
        topics: Vec<OffsetFetchResponseTopics<'a>>,
        error_code: ErrorCode,
    }

    /// An element of [`OffsetFetchResponseGroup::topics`].
    pub struct OffsetFetchResponseTopics<'a> {
        name: Cow<'a, str> [..=9],
        topic_id: TopicId [10..],
        partitions: Vec<OffsetFetchResponsePartitions<'a>>,
    }

    /// An element of [`OffsetFetchResponseTopics::partitions`].
    pub struct OffsetFetchResponsePartitions<'a> {
        partition_index: i32,
        /// -1 if there is none.
        committed_offset: i64,
        /// The leader epoch of the last record that was read; -1 if unknown.
        committed_leader_epoch: i32 [.., else -1],
        metadata: Option<Cow<'a, str>>,
        error_code: ErrorCode,
    }
}
