//! Messages about what retention spares, and what it has deleted.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use crate::ids::{Offset, PartitionIndex, TimestampMs};

bodies! {
    /// Response to [`Api::RetentionHold`](super::frame::Api::RetentionHold), whose request names a topic.
    pub struct RetentionHoldResponse {
        /// When the hold ends, if there is one.
        pub until: Option<TimestampMs>,
    }
    /// The deleted records of one partition of a dead-letter topic.
    pub struct DeletedLetters {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: PartitionIndex,
        /// The first offset that is left.
        pub start: Offset,
    }
    /// Response to [`Api::DeletedLetters`](super::frame::Api::DeletedLetters), whose request has no body.
    pub struct DeletedLettersResponse {
        /// The partitions. Those of one topic are adjacent.
        pub partitions: Vec<DeletedLetters>,
    }
}
