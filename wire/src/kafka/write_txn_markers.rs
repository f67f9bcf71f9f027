//! Ends a transaction in the partitions that it wrote to.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    WriteTxnMarkers => WriteTxnMarkersRequest<'a>, WriteTxnMarkersResponse<'a>;

    /// The request.
    pub struct WriteTxnMarkersRequest<'a> {
        markers: Vec<WritableTxnMarker<'a>>,
    }

    /// An element of [`WriteTxnMarkersRequest::markers`].
    pub struct WritableTxnMarker<'a> {
        producer_id: i64,
        producer_epoch: i16,
        /// Whether the transaction is committed, not aborted.
        transaction_result: bool,
        topics: Vec<WritableTxnMarkerTopic<'a>>,
        coordinator_epoch: i32,
        /// The `transaction.version` of the transaction.
        transaction_version: i8 [2..],
    }

    /// An element of [`WritableTxnMarker::topics`].
    pub struct WritableTxnMarkerTopic<'a> {
        name: &'a str,
        partition_indexes: Vec<i32>,
    }

    /// The response.
    pub struct WriteTxnMarkersResponse<'a> {
        markers: Vec<WritableTxnMarkerResult<'a>>,
    }

    /// An element of [`WriteTxnMarkersResponse::markers`].
    pub struct WritableTxnMarkerResult<'a> {
        producer_id: i64,
        topics: Vec<WritableTxnMarkerTopicResult<'a>>,
    }

    /// An element of [`WritableTxnMarkerResult::topics`].
    pub struct WritableTxnMarkerTopicResult<'a> {
        name: Cow<'a, str>,
        partitions: Vec<WritableTxnMarkerPartitionResult>,
    }

    /// An element of [`WritableTxnMarkerTopicResult::partitions`].
    pub struct WritableTxnMarkerPartitionResult {
        partition_index: i32,
        error_code: ErrorCode,
    }
}
