//! The outcomes of a controller command.

use std::ops::Range;

use ringmain_base::reason::Reason;
use ringmain_wire::ids::TopicId;

/// The result of a successful command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decided {
    /// The topic is now as requested, or would be if the request only validates.
    Topic(TopicId),
    /// The topic has been deleted.
    Deleted(TopicId),
    /// These producer ids now belong to the requester.
    ProducerIds(Range<i64>),
    /// The command is valid and has no other result.
    Valid,
}

/// The reason why a command was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason, which each protocol maps to an error code.
    pub reason: Reason,
    /// What was wrong, which input, and what to do about it.
    pub message: String,
}
