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
    use ringmain_scheduling::control_plane::Input;
    use ringmain_shard::host::Host;
    use ringmain_wire::ids::{PartitionIndex, TopicId};

    use super::*;
    use crate::host::requests::ticket;
    use crate::host::testing::TestNode;

    fn create_topic(node: &mut TestNode, partitions: usize) -> TopicId {
        let id = TopicId([1; 16]);
        node.apply(&Record::CreateTopic {
            id,
            name: "orders".to_owned(),
            partitions: partitions as u32,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        node.pass(Duration::ZERO);
        id
    }

    #[test]
    fn a_wide_topic_is_gone_at_once_and_its_partitions_turn_by_turn() {
        const PARTITIONS: usize = 5_000;
        let mut node = TestNode::new(1, |host| host);
        let before = node.shard(0).store().partitions().count();
        let id = create_topic(&mut node, PARTITIONS);
        assert_eq!(node.shard(0).store().partitions().count(), before + PARTITIONS);
        node.shard_mut(0).apply(&Record::DeleteTopic { id }, None, &mut Vec::new());
        assert!(node.shard(0).catalog().by_id(id).is_none());
        let left = node.shard(0).store().partitions().count() - before;
        assert!((PARTITIONS / 2..PARTITIONS).contains(&left), "{left} are left after one turn");
        node.pass(Duration::ZERO);
        assert_eq!(node.shard(0).store().partitions().count(), before);
    }

    /// Returns a node whose last iteration has removed a watched partition, after it had handled the store's results.
    fn node_with_woken_watcher() -> TestNode {
        let mut node = TestNode::new(1, |host| host);
        let id = create_topic(&mut node, 1);
        let (now, effects) = (node.now, &mut Vec::new());
        let host = node.shard_mut(0);
        host.state.store.watch(PartitionId::new(id, PartitionIndex(0)), ticket(1, 0));
        host.clients.turns.set_budget(Allowance::new(0));
        host.apply(&Record::DeleteTopic { id }, None, effects);
        host.finish_turn(now, effects);
        assert!(host.store().has_results());
        node
    }

    #[test]
    fn a_watcher_woken_late_in_an_iteration_does_not_wait_for_an_event() {
        let node = node_with_woken_watcher();
        assert!(node.shard(0).deadline().is_some_and(|due| due <= node.now.mono));
    }

    #[test]
    fn a_watcher_woken_late_in_an_iteration_is_handled_in_the_next() {
        let mut node = node_with_woken_watcher();
        let now = node.now;
        let host = node.shard_mut(0);
        host.clients.turns.control.note(Input::Sent);
        host.finish_turn(now, &mut Vec::new());
        assert!(!host.store().has_results());
    }
}
