//! Adds partitions to a transaction.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    AddPartitionsToTxn => AddPartitionsToTxnRequest<'a>, AddPartitionsToTxnResponse<'a>;

    /// The request.
    pub struct AddPartitionsToTxnRequest<'a> {
        transactions: Vec<AddPartitionsToTxnTransaction<'a>> [4..],
        v3_and_below_transactional_id: &'a str [..=3],
        v3_and_below_producer_id: i64 [..=3],
        v3_and_below_producer_epoch: i16 [..=3],
        v3_and_below_topics: Vec<AddPartitionsToTxnTopic<'a>> [..=3],
    }

    /// An element of [`AddPartitionsToTxnRequest::transactions`].
    pub struct AddPartitionsToTxnTransaction<'a> {
        /// The producer's transactional id.
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        /// Whether to only verify that the partitions are in the transaction.
        verify_only: bool,
        topics: Vec<AddPartitionsToTxnTopic<'a>>,
    }

    /// An element of [`AddPartitionsToTxnTransaction::topics`].
    pub struct AddPartitionsToTxnTopic<'a> {
        name: &'a str,
        partitions: Vec<i32>,
    }

    /// The response.
    pub struct AddPartitionsToTxnResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode [4..],
        results_by_transaction: Vec<AddPartitionsToTxnResult<'a>> [4..],
        results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult<'a>> [..=3],
    }

    /// An element of [`AddPartitionsToTxnResponse::results_by_transaction`].
    pub struct AddPartitionsToTxnResult<'a> {
        /// The producer's transactional id.
        transactional_id: Cow<'a, str>,
        topic_results: Vec<AddPartitionsToTxnTopicResult<'a>>,
    }

    /// An element of [`AddPartitionsToTxnResult::topic_results`].
    pub struct AddPartitionsToTxnTopicResult<'a> {
        name: Cow<'a, str>,
        results_by_partition: Vec<AddPartitionsToTxnPartitionResult>,
    }

    /// An element of [`AddPartitionsToTxnTopicResult::results_by_partition`].
    pub struct AddPartitionsToTxnPartitionResult {
        partition_index: i32,
        partition_error_code: ErrorCode,
    }
}
