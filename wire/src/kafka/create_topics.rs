//! Creates topics.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};
use crate::ids::TopicId;

table! {
    CreateTopics => CreateTopicsRequest<'a>, CreateTopicsResponse<'a>;

    /// The request.
    pub struct CreateTopicsRequest<'a> {
        topics: Vec<CreatableTopic<'a>>,
        timeout_ms: i32 [.., else 60_000],
        /// Whether to validate the request without applying it.
        validate_only: bool,
    }

    /// An element of [`CreateTopicsRequest::topics`].
    pub struct CreatableTopic<'a> {
        name: &'a str,
        /// -1 for the broker's default, or if `assignments` is given.
        num_partitions: i32,
        /// -1 for the broker's default, or if `assignments` is given.
        replication_factor: i16,
        /// The brokers of each partition; empty lets the cluster choose.
        assignments: Vec<CreatableReplicaAssignment>,
        configs: Vec<CreatableTopicConfig<'a>>,
    }

    /// An element of [`CreatableTopic::assignments`].
    pub struct CreatableReplicaAssignment {
        partition_index: i32,
        broker_ids: Vec<i32>,
    }

    /// An element of [`CreatableTopic::configs`].
    pub struct CreatableTopicConfig<'a> {
        name: &'a str,
        value: Option<&'a str>,
    }

    /// The response.
    pub struct CreateTopicsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        topics: Elements<CreatableTopicResult<'a>>,
    }

    /// An element of [`CreateTopicsResponse::topics`].
    pub struct CreatableTopicResult<'a> {
        name: Cow<'a, str>,
        topic_id: TopicId [7..],
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        /// The reason why `configs` is omitted.
        topic_config_error_code: ErrorCode [5.., tag 0],
        num_partitions: i32 [5.., else -1],
        replication_factor: i16 [5.., else -1],
        /// The topic's settings; None if they are omitted.
        configs: Option<Vec<CreatableTopicConfigs<'a>>> [5..],
    }

    /// An element of [`CreatableTopicResult::configs`].
    pub struct CreatableTopicConfigs<'a> {
        name: Cow<'a, str>,
        value: Option<Cow<'a, str>>,
        read_only: bool,
        /// 1: topic. 2: this broker. 3: all brokers. 4: the broker's configuration file. 5: default. 8: group.
        config_source: i8 [.., else -1],
        is_sensitive: bool,
    }
}
