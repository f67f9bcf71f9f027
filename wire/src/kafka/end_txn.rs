//! Commits or aborts a transaction.

use super::ErrorCode;
use super::codec::table;

table! {
    EndTxn => EndTxnRequest<'a>, EndTxnResponse;

    /// The request.
    pub struct EndTxnRequest<'a> {
        /// The producer's transactional id.
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        /// Whether the transaction is committed, not aborted.
        committed: bool,
    }

    /// The response.
    pub struct EndTxnResponse {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 [5.., else -1],
        producer_epoch: i16 [5.., else -1],
    }
}
