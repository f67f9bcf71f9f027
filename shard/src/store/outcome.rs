//! The immediate and final outcomes of appending a batch.

use crate::reason::Reason;
use ringmain_wire::batch::CoordinatorPosition;
use ringmain_wire::ids::{Offset, PartitionId};

use super::Ticket;
use crate::partition::producers::NewProducerPolicy;

/// What a producer waits for in a replicated partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The batch is on stable storage on this replica.
    Stable,
    /// The batch is on stable storage on the required number of replicas.
    Committed,
}

/// The conditions under which a producer's batches are appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// What the producer waits for.
    pub until: Until,
    /// How a producer that is unknown to the partition may start.
    pub newcomers: NewProducerPolicy,
    /// The position at which the transaction coordinator confirmed that the partition is part of the transaction, if it was queried.
    pub enrolled: Option<CoordinatorPosition>,
}

/// The immediate outcome of producing a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProduceOutcome {
    /// The batch is in the log. The ticket, if any, completes when it is durable.
    Waiting,
    /// The batch was appended before and is durable.
    Duplicate(Appended),
    /// The batch was rejected, and nothing was appended.
    Refused(Reason),
}

/// The immediate outcome of appending a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marked {
    /// The marker is in the log. Its ticket completes when it is committed.
    Waiting,
    /// The marker was committed earlier, and is its producer's last batch in the partition.
    Before,
    /// There is no transaction for the marker to end.
    Needless,
}

/// The location of an appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// First offset of the partition that is still stored.
    pub log_start: Offset,
    /// Whether an earlier attempt had already appended the batch.
    pub duplicate: bool,
}

/// The result for a waiting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Completion {
    /// The request that waited.
    pub ticket: Ticket,
    /// The result. An error means that the outcome is unknown, never that nothing was stored.
    pub result: Result<Appended, Reason>,
}

/// A storage problem to report to the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageFault {
    /// The partition that the file belongs or belonged to.
    pub partition: PartitionId,
    /// The file or directory, relative to the data directory.
    pub path: String,
    /// A description of the problem, its location and its consequences.
    pub problem: String,
}
