//! Detects new partitions that would stay unassigned because the leader does not notice them.
//!
//! In the classic protocol the leader watches the topics and rejoins when they gain partitions. A static member that restarts remains the
//! leader without assigning: it either assumes that the partitions it then finds are assigned, or is not told that it is the leader.

use core::ops::Range;

use ringmain_wire::collections::SortedSet;
use ringmain_wire::consumer_protocol::{Shares, decode_assignment};
use ringmain_wire::ids::PartitionIndex;

use super::rebalance::Cause;
use super::{Membership, Phase};
use crate::groups::Topics;
use crate::groups::context::Context;

/// The assignment of each member.
struct Assigned(Vec<Shares>);

impl Assigned {
    fn lacks(&self, topic: &str, mut partitions: Range<u32>) -> bool {
        let shares = self.0.iter().filter_map(|shares| shares.get(topic));
        let covered: SortedSet<PartitionIndex> = shares.flatten().copied().collect();
        partitions.any(|index| !covered.contains(&PartitionIndex(index)))
    }
}

impl Membership {
    /// Returns whether any partition of the subscribed topics is unassigned, as far as the subscriptions are known.
    pub(super) fn has_unassigned_partition(&self, topics: &dyn Topics) -> bool {
        let partitions = |name| 0..topics.find(name).map_or(0, |topic| topic.partitions);
        let read = self.topics().zip(self.assigned());
        read.is_some_and(|(read, assigned)| {
            read.into_iter().any(|name| assigned.lacks(name, partitions(name)))
        })
    }

    /// Returns whether the leader may not notice when a topic gains partitions.
    pub(in crate::groups) fn may_miss_growth(&self) -> bool {
        self.leader_rejoined && matches!(self.phase, Phase::Stable { .. })
    }

    /// Handles new partitions of a topic: starts a rebalance if the leader may not notice them.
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

    /// Decodes the assignments. Returns `None` if any is in a format that only its assignor understands.
    fn assigned(&self) -> Option<Assigned> {
        let members = self.members.values();
        members.map(|member| decode_assignment(&member.assignment)).collect::<Option<_>>().map(Assigned)
    }
}
