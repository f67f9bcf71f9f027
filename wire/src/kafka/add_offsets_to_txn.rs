//! Adds the offsets of a group to a transaction.

use super::ErrorCode;
use super::codec::table;

table! {
    AddOffsetsToTxn => AddOffsetsToTxnRequest<'a>, AddOffsetsToTxnResponse;

    /// The request.
    pub struct AddOffsetsToTxnRequest<'a> {
        /// The producer's transactional id.
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        group_id: &'a str,
    }

    /// The response.
    pub struct AddOffsetsToTxnResponse {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
    }
}
