//! The view of topics that groups need.

use core::ops::Range;

use ringmain_access::permissions::Caller;
use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_metadata::log_starts::LogStart;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};

/// Access to the existing topics.
pub trait Topics {
    /// Looks up a topic by name.
    fn find(&self, name: &str) -> Option<TopicShape>;

    /// Returns the first `count` names after `after`, in order, of the topics that a pattern can match.
    fn names(&self, after: Option<&str>, count: usize) -> Vec<String>;

    /// Returns whether a pattern can match this topic.
    fn is_for_patterns(&self, name: &str) -> bool;

    /// Returns whether `reader` is authorized to see this topic.
    fn shows(&self, reader: Caller<'_>, name: &str) -> bool;

    /// Returns a group's timing overrides, which are stored with the settings of the offsets topic.
    fn own_times(&self, group: &str) -> OwnTimes;

    /// Returns the topic that last had this name, if it may still come back. Its offsets are kept, but not shown.
    fn find_hidden(&self, _name: &str) -> Option<TopicId> {
        None
    }

    /// Returns the name to which a topic's offsets move when they lose theirs, or `None` if the topic is gone for good.
    fn offsets_name(&self, _id: TopicId) -> Option<String> {
        None
    }

    /// Returns the offset from which a partition has other records than at `time` or in `epoch`, because it has lost those.
    fn reused_since(
        &self,
        _name: &str,
        _partition: PartitionIndex,
        _time: TimestampMs,
        _epoch: LeaderEpoch,
    ) -> Option<Offset> {
        None
    }

    /// Returns where a partition begins.
    fn log_start(&self, _partition: PartitionId) -> LogStart {
        LogStart::default()
    }

    /// Returns whether a topic follows a mirror's source.
    fn is_mirrored(&self, _id: TopicId) -> bool {
        false
    }

    /// Returns whether all nodes can read what is stored about lost records.
    fn stores_losses(&self) -> bool {
        false
    }

    /// Returns the name of a topic, unless it is deleted.
    fn name_of(&self, _id: TopicId) -> Option<&str> {
        None
    }

    /// Returns whether a partition exists.
    fn has(&self, name: &str, partition: PartitionIndex) -> bool {
        self.find(name).is_some_and(|topic| partition.get() < topic.partitions)
    }
}

/// A topic that a group may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicShape {
    /// The topic's id.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: u32,
}

/// A topic change that must be reflected in committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicChange {
    /// A topic was created. This does not affect offsets, but it may match a member's pattern.
    Created {
        /// The topic's name.
        topic: String,
    },
    /// A topic was deleted. Its offsets are deleted too, so that a new topic of this name starts afresh.
    Deleted {
        /// The topic's name.
        topic: String,
        /// The topic's id. `None` selects the offsets that have no topic id.
        id: Option<TopicId>,
        /// The time of the deletion by the controller's clock, or `None` if it has just happened.
        at: Option<TimestampMs>,
    },
    /// A topic has gained partitions. Groups that read the topic start them at the first record, regardless of the clients' offset reset
    /// policy. Otherwise records written before the clients notice would be skipped.
    Grown {
        /// The topic's name.
        topic: String,
        /// The topic's id.
        id: TopicId,
        /// The indexes of the new partitions.
        partitions: Range<u32>,
    },
}

impl TopicChange {
    /// Returns the name of the topic.
    pub fn topic(&self) -> &str {
        match self {
            Self::Created { topic } | Self::Deleted { topic, .. } | Self::Grown { topic, .. } => topic,
        }
    }
}
