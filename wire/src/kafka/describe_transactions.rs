//! Describes transactions.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DescribeTransactions => DescribeTransactionsRequest<'a>, DescribeTransactionsResponse<'a>;

    /// The request.
    pub struct DescribeTransactionsRequest<'a> {
        transactional_ids: Vec<&'a str>,
    }

    /// The response.
    pub struct DescribeTransactionsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        transaction_states: Vec<TransactionState<'a>>,
    }

    /// An element of [`DescribeTransactionsResponse::transaction_states`].
    pub struct TransactionState<'a> {
        error_code: ErrorCode,
        /// The producer's transactional id.
        transactional_id: Cow<'a, str>,
        transaction_state: Cow<'a, str>,
        transaction_timeout_ms: i32,
        transaction_start_time_ms: i64,
        producer_id: i64,
        producer_epoch: i16,
        topics: Vec<TopicData<'a>>,
    }

    /// An element of [`TransactionState::topics`].
    pub struct TopicData<'a> {
        topic: Cow<'a, str>,
        partitions: Vec<i32>,
    }
}
