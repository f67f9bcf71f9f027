//! The outcomes of a controller command.

use std::ops::Range;

use ringmain_shard::reason::Reason;
use ringmain_wire::ids::TopicId;

/// What was decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decided {
    /// The topic is now as asked for; or would be, if asked only to validate.
    Topic(TopicId),
    /// The topic is gone.
    Deleted(TopicId),
    /// These producer ids are the asker's.
    ProducerIds(Range<i64>),
    /// Nothing stands in the way.
    Valid,
}

/// Why nothing was decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// What each protocol has a code for.
    pub reason: Reason,
    /// What was wrong, which input, and what to do about it.
    pub message: String,
}
