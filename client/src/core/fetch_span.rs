//! The span of a fetch, from its request to its answer, for subscribers of `tracing` that want it.

use tracing::Span;
use tracing::field::{Empty, display};

use crate::error::ClientError;

/// A fetch of so many partitions is sent. It has no parent: fetches run ahead of whoever reads.
pub(super) fn begin(partitions: usize) -> Span {
    tracing::debug_span!(target: "ringmain_client", parent: None, "fetch", partitions, bytes = Empty, error = Empty)
}

/// It is answered with so many bytes of batches.
pub(super) fn end(span: Span, bytes: usize, error: Option<&ClientError>) {
    span.record("bytes", bytes).record("error", error.map(display));
}
