//! Partitions that nobody would read because the leader does not see that they came.
//!
//! In the classic protocol the leader watches the topics, and joins again when they have grown. A static member that comes back leads on
//! without assigning: it takes the partitions that it finds then for assigned, or is not told that it leads.

use core::ops::Range;
use std::collections::BTreeSet;

use ringmain_wire::consumer_protocol::{Shares, decode_assignment};
use ringmain_wire::ids::PartitionIndex;

use super::rebalance::Cause;
use super::{Membership, Phase};
use crate::groups::Topics;
use crate::groups::context::Context;

/// What each member is assigned.
struct Assigned(Vec<Shares>);

impl Assigned {
    fn lacks(&self, topic: &str, mut partitions: Range<u32>) -> bool {
        let shares = self.0.iter().filter_map(|shares| shares.get(topic));
        let covered: BTreeSet<PartitionIndex> = shares.flatten().copied().collect();
        partitions.any(|index| !covered.contains(&PartitionIndex(index)))
    }
}

impl Membership {
    /// Whether some partition of the topics that are read is assigned to nobody, as far as members say what they read.
    pub(super) fn lacks_reader(&self, topics: &dyn Topics) -> bool {
        let partitions = |name| 0..topics.find(name).map_or(0, |topic| topic.partitions);
        let read = self.topics().zip(self.assigned());
        read.is_some_and(|(read, assigned)| {
            read.into_iter().any(|name| assigned.lacks(name, partitions(name)))
        })
    }

    /// Whether the leader may not see that a topic has grown.
    pub(in crate::groups) fn may_miss_growth(&self) -> bool {
        self.leader_came_back && matches!(self.phase, Phase::Stable { .. })
    }

    /// A topic has these partitions more: begins a rebalance where the leader may not see that.
    pub(in crate::groups) fn handle_grown(
        &mut self,
        cx: &mut Context<'_>,
        topic: &str,
        partitions: Range<u32>,
    ) {
        let Some(leader) = self.leader.clone().filter(|_| self.may_miss_growth()) else { return };
        let is_read = self.topics().is_some_and(|topics| topics.contains(topic));
        if is_read && self.assigned().is_some_and(|assigned| assigned.lacks(topic, partitions)) {
            self.rebalance(cx, &leader, Cause::NewPartitions, None);
        }
    }

    /// None if a member has something that only its assignor understands.
    fn assigned(&self) -> Option<Assigned> {
        let members = self.members.values();
        members.map(|member| decode_assignment(&member.assignment)).collect::<Option<_>>().map(Assigned)
    }
}
