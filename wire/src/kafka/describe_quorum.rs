//! Describes the voters of the metadata log and their progress.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DescribeQuorum => DescribeQuorumRequest<'a>, DescribeQuorumResponse<'a>;

    /// The request.
    pub struct DescribeQuorumRequest<'a> {
        topics: Vec<RequestedTopic<'a>>,
    }

    /// An element of [`DescribeQuorumRequest::topics`].
    pub struct RequestedTopic<'a> {
        topic_name: &'a str,
        partitions: Vec<RequestedPartition>,
    }

    /// An element of [`RequestedTopic::partitions`].
    pub struct RequestedPartition {
        partition_index: i32,
    }

    /// The response.
    pub struct DescribeQuorumResponse<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>> [2..],
        topics: Vec<TopicData<'a>>,
        nodes: Vec<Node<'a>> [2..],
    }

    /// An element of [`DescribeQuorumResponse::topics`].
    pub struct TopicData<'a> {
        topic_name: Cow<'a, str>,
        partitions: Vec<PartitionData<'a>>,
    }

    /// An element of [`TopicData::partitions`].
    pub struct PartitionData<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>> [2..],
        leader_id: i32,
        leader_epoch: i32,
        high_watermark: i64,
        current_voters: Vec<ReplicaState>,
        observers: Vec<ReplicaState>,
    }

    /// An element of [`PartitionData::current_voters`].
    pub struct ReplicaState {
        replica_id: i32,
        replica_directory_id: [u8; 16] [2..],
        log_end_offset: i64,
        last_fetch_timestamp: i64 [1.., else -1],
        last_caught_up_timestamp: i64 [1.., else -1],
    }

    /// An element of [`DescribeQuorumResponse::nodes`].
    pub struct Node<'a> {
        node_id: i32,
        listeners: Vec<Listener<'a>>,
    }

    /// An element of [`Node::listeners`].
    pub struct Listener<'a> {
        name: Cow<'a, str>,
        host: Cow<'a, str>,
        port: u16,
    }
}
