//! What is told of a record. There is no place in it for a key, a value or a header.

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
    /// None for a record that is not known to be stored.
    pub(super) offset: Option<Offset>,
    pub(super) shard: ShardId,
    pub(super) start: Mono,
    pub(super) end: Mono,
    pub(super) work: Work,
}

/// What was done meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    /// From the arrival of its request until it is known what became of its batch.
    Produce(Production),
    /// From then until a fetch is given the record.
    Fetch,
}

/// What became of a batch, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Production {
    /// Another node leads the partition, and was sent the batch.
    pub(super) is_forwarded: bool,
    /// It had been stored by an earlier attempt.
    pub(super) is_duplicate: bool,
    pub(super) is_transactional: bool,
    pub(super) records: u32,
    pub(super) bytes: u32,
    /// It was taken into the log's next write.
    pub(super) appended: Option<Mono>,
    /// That write is done.
    pub(super) written: Option<Mono>,
    /// A majority of the copies has it.
    pub(super) replicated: Option<Mono>,
    pub(super) failure: Option<Reason>,
}
