//! Lists the transactions that a node coordinates.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    ListTransactions => ListTransactionsRequest<'a>, ListTransactionsResponse<'a>;

    /// The request.
    pub struct ListTransactionsRequest<'a> {
        state_filters: Vec<&'a str>,
        producer_id_filters: Vec<i64>,
        /// Selects only transactions that have been open for this many milliseconds; negative for all.
        duration_filter: i64 [1.., else -1],
        transactional_id_pattern: Option<&'a str> [2..],
    }

    /// The response.
    pub struct ListTransactionsResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        unknown_state_filters: Vec<Cow<'a, str>>,
        transaction_states: Vec<TransactionState<'a>>,
    }

    /// An element of [`ListTransactionsResponse::transaction_states`].
    pub struct TransactionState<'a> {
        /// The transactional ID.
        transactional_id: Cow<'a, str>,
        producer_id: i64,
        transaction_state: Cow<'a, str>,
    }
}
