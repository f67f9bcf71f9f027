//! The `tracing` span that covers a fetch from request to response.

use tracing::Span;
use tracing::field::{Empty, display};

use crate::error::ClientError;

/// Starts the span for a fetch of `partitions` partitions. It has no parent, because fetches run ahead of the reader.
pub(super) fn begin(partitions: usize) -> Span {
    tracing::debug_span!(target: "ringmain_client", parent: None, "fetch", partitions, bytes = Empty, error = Empty)
}

/// Ends the span, recording the bytes of batches received and any error.
pub(super) fn end(span: Span, bytes: usize, error: Option<&ClientError>) {
    span.record("bytes", bytes).record("error", error.map(display));
}
