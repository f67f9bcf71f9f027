//! Describes the brokers, the topics, and each partition's leader and replicas.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};
use crate::ids::TopicId;

table! {
    Metadata => MetadataRequest<'a>, MetadataResponse<'a>;

    /// The request.
    pub struct MetadataRequest<'a> {
        /// `None` requests all topics; in version 0 an empty list does.
        topics: Option<Vec<MetadataRequestTopic<'a>>> [.., null 1..],
        /// Whether missing topics may be created, if the broker has auto-creation enabled.
        allow_auto_topic_creation: bool [4.., else true],
        include_cluster_authorized_operations: bool [8..=10],
        include_topic_authorized_operations: bool [8..],
    }

    /// An element of [`MetadataRequest::topics`].
    pub struct MetadataRequestTopic<'a> {
        topic_id: TopicId [10..],
        /// `None` if the topic is requested by ID.
        name: Option<&'a str> [.., null 10..],
    }

    /// The response.
    pub struct MetadataResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32 [3..],
        brokers: Vec<MetadataResponseBroker<'a>>,
        cluster_id: Option<Cow<'a, str>> [2..],
        /// One of the brokers in this response, or -1.
        controller_id: i32 [1.., else -1],
        topics: Elements<MetadataResponseTopic<'a>>,
        /// A bit set with one bit per operation; `i32::MIN` unless requested.
        cluster_authorized_operations: i32 [8..=10, else i32::MIN],
        error_code: ErrorCode [13..],
    }

    /// An element of [`MetadataResponse::brokers`].
    pub struct MetadataResponseBroker<'a> {
        node_id: i32,
        host: Cow<'a, str>,
        port: i32,
        rack: Option<Cow<'a, str>> [1..],
    }

    /// An element of [`MetadataResponse::topics`].
    pub struct MetadataResponseTopic<'a> {
        error_code: ErrorCode,
        /// `None` only if an unknown topic was requested by ID.
        name: Option<Cow<'a, str>> [.., null 12..],
        topic_id: TopicId [10..],
        is_internal: bool [1..],
        partitions: Vec<MetadataResponsePartition>,
        /// A bit set with one bit per operation; `i32::MIN` unless requested.
        topic_authorized_operations: i32 [8.., else i32::MIN],
    }

    /// An element of [`MetadataResponseTopic::partitions`].
    pub struct MetadataResponsePartition {
        error_code: ErrorCode,
        partition_index: i32,
        /// One of the brokers in this response; -1 if the leader is unknown.
        leader_id: i32,
        leader_epoch: i32 [7.., else -1],
        replica_nodes: Vec<i32>,
        /// The in-sync replicas.
        isr_nodes: Vec<i32>,
        offline_replicas: Vec<i32> [5..],
    }
}
