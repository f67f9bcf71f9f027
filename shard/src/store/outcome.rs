//! What becomes of batches, at once and in the end.

use crate::reason::Reason;
use ringmain_wire::batch::CoordinatorPosition;
use ringmain_wire::ids::{Offset, PartitionId};

use super::Ticket;
use crate::partition::producers::Newcomers;

/// What whoever sends a batch waits for, where its partition has several copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// This one is on stable storage.
    Stable,
    /// So are as many as have to be.
    Committed,
}

/// On which terms a producer sends its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// What it waits for.
    pub until: Until,
    /// How it may begin where it is not remembered.
    pub newcomers: Newcomers,
    /// Where the coordinator of its transaction has said that the partition belongs to that, if it was asked.
    pub enrolled: Option<CoordinatorPosition>,
}

/// What became of a produced batch at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProduceOutcome {
    /// It is in the log; the ticket, if there is one, completes when it is durable.
    Waiting,
    /// It had been appended before and is durable.
    Duplicate(Appended),
    /// Nothing of it is in the log.
    Refused(Reason),
}

/// What became of a marker at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marked {
    /// It is in the log; its ticket completes when it is committed.
    Waiting,
    /// It was committed before, and is the last of what its producer has there.
    Before,
    /// It has nothing to end.
    Needless,
}

/// Where a batch landed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// First offset of the partition that is still stored.
    pub log_start: Offset,
    /// An earlier attempt had put it there.
    pub duplicate: bool,
}

/// The end of a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Completion {
    /// Who waited.
    pub ticket: Ticket,
    /// What came of it. An error says that the outcome is unknown, never that nothing was stored.
    pub result: Result<Appended, Reason>,
}

/// Something on the disk that is not as it should be, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageFault {
    /// Whose it is, or was.
    pub partition: PartitionId,
    /// The file or directory, relative to the data directory.
    pub path: String,
    /// What is wrong with it and where, and what follows from that.
    pub problem: String,
}
