//! Gives a producer its id and epoch.

use super::ErrorCode;
use super::codec::table;

table! {
    InitProducerId => InitProducerIdRequest<'a>, InitProducerIdResponse;

    /// The request.
    pub struct InitProducerIdRequest<'a> {
        /// None if the producer is not transactional.
        transactional_id: Option<&'a str>,
        transaction_timeout_ms: i32,
        /// The producer's current ID; -1 for a new producer.
        producer_id: i64 [3.., else -1],
        producer_epoch: i16 [3.., else -1],
    }

    /// The response.
    pub struct InitProducerIdResponse {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 [.., else -1],
        producer_epoch: i16,
    }
}
