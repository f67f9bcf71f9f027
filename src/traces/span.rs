//! The span data exported for a record. It has no field for a key, a value or a header.

use std::sync::Arc;

use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{Offset, PartitionIndex, ShardId};
use ringmain_wire::trace_context::TraceParent;

/// A span that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub(super) parent: TraceParent,
    pub(super) topic: Arc<str>,
    pub(super) partition: PartitionIndex,
    /// `None` for a record that is not known to be stored.
    pub(super) offset: Option<Offset>,
    pub(super) shard: ShardId,
    pub(super) start: Mono,
    pub(super) end: Mono,
    pub(super) work: SpanOperation,
}

/// The operation that a span covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SpanOperation {
    /// From the arrival of the request until the batch's result is known.
    Produce(ProduceDetails),
    /// From the end of the produce span until a fetch returns the record.
    Fetch,
}

/// The outcome and timestamps of a produced batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProduceDetails {
    /// The batch was forwarded to another node, which leads the partition.
    pub(super) is_forwarded: bool,
    /// An earlier attempt had already stored the batch.
    pub(super) is_duplicate: bool,
    pub(super) is_transactional: bool,
    pub(super) records: u32,
    pub(super) bytes: u32,
    /// When the batch was added to the log's next write.
    pub(super) appended: Option<Mono>,
    /// When that write completed.
    pub(super) written: Option<Mono>,
    /// When a majority of the replicas had the batch.
    pub(super) replicated: Option<Mono>,
    pub(super) failure: Option<Reason>,
}
