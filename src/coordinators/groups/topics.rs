//! Topics, as far as groups have to know of them.

use core::ops::Range;

use ringmain_access::permissions::Caller;
use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_wire::ids::{PartitionIndex, TimestampMs, TopicId};

/// The topics that there are.
pub trait Topics {
    /// A topic by its name.
    fn find(&self, name: &str) -> Option<TopicShape>;

    /// The names of topics that a pattern may mean, in their order: the first `count` behind `after`.
    fn names(&self, after: Option<&str>, count: usize) -> Vec<String>;

    /// Whether a pattern may mean that topic.
    fn is_for_patterns(&self, name: &str) -> bool;

    /// Whether somebody may know of that topic.
    fn shows(&self, reader: Caller<'_>, name: &str) -> bool;

    /// What the group of that name has set for itself. It stands with the topic that groups are kept in.
    fn own_times(&self, group: &str) -> OwnTimes;

    /// Whether a partition is there.
    fn has(&self, name: &str, partition: PartitionIndex) -> bool {
        self.find(name).is_some_and(|topic| partition.get() < topic.partitions)
    }
}

/// A topic that a group may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicShape {
    /// Its id.
    pub id: TopicId,
    /// Partitions.
    pub partitions: u32,
}

/// A change of a topic that committed offsets must follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicChange {
    /// It is new. Offsets do not care; members may read all topics whose names look so.
    Created {
        /// Its name.
        topic: String,
    },
    /// It is gone, and with it what was committed: another topic of this name begins anew.
    Deleted {
        /// Its name.
        topic: String,
        /// Its id; none for whichever topic offsets are of that do not say so.
        id: Option<TopicId>,
        /// When, by the clock of who decided it. None where it was just now.
        at: Option<TimestampMs>,
    },
    /// It has further partitions. Who reads the topic reads them from their first record on, whatever its clients do
    /// where nothing was committed: what is written before they look would be skipped otherwise.
    Grown {
        /// Its name.
        topic: String,
        /// Its id.
        id: TopicId,
        /// The indexes of the new partitions.
        partitions: Range<u32>,
    },
}

impl TopicChange {
    /// The name of the topic.
    pub fn topic(&self) -> &str {
        match self {
            Self::Created { topic } | Self::Deleted { topic, .. } | Self::Grown { topic, .. } => topic,
        }
    }
}
