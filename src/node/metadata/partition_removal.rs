//! Removes the partitions of deleted topics, which are no longer reachable. A topic may have very many, so a shard removes them
//! incrementally.

use std::collections::VecDeque;

use ringmain_coordinators::groups::Allowance;
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;

use crate::host::ShardHost;
use crate::host::mail::Mail;

/// The cost, in steps, of removing one partition.
const PARTITION_STEPS: usize = 2;

/// The partitions still to be removed, in the order in which their topics were deleted.
#[derive(Debug, Default)]
pub(crate) struct Leaving(VecDeque<PartitionId>);

impl Leaving {
    /// Returns an immediate deadline if any partition is queued.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.0.is_empty()).then_some(Mono(0))
    }
}

impl ShardHost {
    /// Queues the partitions of a deleted topic and removes as many as this iteration has time for.
    pub(crate) fn queue_partition_removal(
        &mut self,
        partitions: Vec<PartitionId>,
        effects: &mut Effects<Mail>,
    ) {
        self.metadata_work.leaving.0.extend(partitions);
        self.state.timers.wake(Task::PartitionRemovals);
        let mut left = self.clients.turns.left();
        self.remove_queued_partitions(&mut left, effects);
        self.clients.turns.set_budget(left);
    }

    /// Continues removing the queued partitions.
    pub(crate) fn poll_partition_removals(&mut self, effects: &mut Effects<Mail>) {
        // During shutdown, remove them all rather than leaving them to the next start.
        let steps = if self.life.is_serving() { self.clients.turns.steps() } else { usize::MAX };
        self.remove_queued_partitions(&mut Allowance::new(steps), effects);
    }

    fn remove_queued_partitions(&mut self, left: &mut Allowance, effects: &mut Effects<Mail>) {
        while left.is_left()
            && let Some(id) = self.metadata_work.leaving.0.pop_front()
        {
            left.spend(PARTITION_STEPS);
            if let Some(cluster) = &mut self.state.cluster {
                cluster.leaders.forget(id);
                cluster.replicas.remove(id);
            }
            if self.state.owner(id) == self.state.identity.shard {
                self.state.store.remove(id, effects);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_metadata::catalog::Record;
    use ringmain_wire::ids::TopicId;

    use crate::host::testing::TestNode;

    #[test]
    fn a_wide_topic_is_gone_at_once_and_its_partitions_turn_by_turn() {
        const PARTITIONS: usize = 5_000;
        let mut node = TestNode::new(1, |host| host);
        let before = node.shard(0).store().partitions().count();
        let id = TopicId([1; 16]);
        node.apply(&Record::CreateTopic {
            id,
            name: "wide".to_owned(),
            partitions: PARTITIONS as u32,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        node.pass(Duration::ZERO);
        assert_eq!(node.shard(0).store().partitions().count(), before + PARTITIONS);
        node.shard_mut(0).apply(&Record::DeleteTopic { id }, None, &mut Vec::new());
        assert!(node.shard(0).catalog().by_id(id).is_none());
        let left = node.shard(0).store().partitions().count() - before;
        assert!((PARTITIONS / 2..PARTITIONS).contains(&left), "{left} are left after one turn");
        node.pass(Duration::ZERO);
        assert_eq!(node.shard(0).store().partitions().count(), before);
    }
}
