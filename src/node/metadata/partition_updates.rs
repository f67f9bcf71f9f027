//! Applies topic changes to partitions: creates new ones and updates the settings of existing ones. A topic may have very many partitions,
//! so a shard spreads this over event loop iterations. A request for a new partition creates it immediately.

use core::ops::Range;
use std::collections::VecDeque;

use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::catalog::{Catalog, Record, Topic};
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, PartitionIndex, ShardId, TopicId};

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// The cost, in steps, of adjusting one partition.
const PARTITION_STEPS: usize = 3;
/// The number of partitions processed between checks of the allowance. Most of them may belong to other shards.
const PARTITIONS_PER_CHUNK: u32 = 16;

/// A range of partitions of one topic.
#[derive(Debug)]
struct PartitionRange {
    topic: TopicId,
    partitions: Range<u32>,
    are_new: bool,
}

/// The partitions still to be adjusted, in the order in which the changes were decided.
#[derive(Debug, Default)]
pub(crate) struct PendingAdjustments {
    left: VecDeque<PartitionRange>,
    /// The controller is waiting for the queue to drain.
    is_awaited: bool,
}

impl PendingAdjustments {
    /// Returns an immediate deadline if any partition is queued.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.left.is_empty()).then_some(Mono(0))
    }

    fn push(&mut self, topic: TopicId, partitions: Range<u32>, are_new: bool) {
        if !partitions.is_empty() {
            self.left.push_back(PartitionRange { topic, partitions, are_new });
        }
    }

    /// Queues all partitions of a `snapshot` that has replaced the catalog `before`.
    pub(super) fn push_all(&mut self, before: &Catalog, snapshot: &Catalog) {
        for topic in snapshot.stored_topics() {
            let known = before.by_id(topic.id).map_or(0, |it| it.partitions);
            self.push(topic.id, 0..known, false);
            self.push(topic.id, known..topic.partitions, true);
        }
    }

    /// Removes and returns the next range of partitions.
    fn take_next(&mut self) -> Option<PartitionRange> {
        let part = self.left.front_mut()?;
        let (from, end) = (part.partitions.start, part.partitions.end);
        let next = PartitionRange { partitions: from..end.min(from + PARTITIONS_PER_CHUNK), ..*part };
        part.partitions.start = next.partitions.end;
        if part.partitions.is_empty() {
            self.left.pop_front();
        }
        Some(next)
    }

    /// Removes `id` from the queue if it is queued as a new partition. Returns whether it was.
    fn take(&mut self, id: PartitionId) -> bool {
        let index = id.index.get();
        let has = |part: &PartitionRange| {
            part.are_new && part.topic == id.topic && part.partitions.contains(&index)
        };
        let Some(position) = self.left.iter().position(has) else { return false };
        let Some(PartitionRange { partitions, .. }) = self.left.remove(position) else { return false };
        for rest in [index + 1..partitions.end, partitions.start..index] {
            if !rest.is_empty() {
                self.left
                    .insert(position, PartitionRange { topic: id.topic, partitions: rest, are_new: true });
            }
        }
        true
    }
}

impl ShardHost {
    /// Queues the partitions affected by a change that the catalog has applied, and adjusts as many as this iteration has time for.
    pub(super) fn adjust_partitions(&mut self, change: &Record, created: &[PartitionId]) {
        match change {
            Record::AlterTopic { id, .. } => {
                let partitions = self.state.catalog.by_id(*id).map_or(0, |topic| topic.partitions);
                self.metadata_work.adjustments.push(*id, 0..partitions, false);
            }
            Record::DeleteTopic { id } => {
                self.metadata_work.adjustments.left.retain(|part| part.topic != *id);
            }
            _ => {}
        }
        self.state.timers.wake(Task::PartitionUpdates);
        // The quotas may have changed.
        self.state.timers.wake(Task::Unmute);
        if let [first, .., last] | [first @ last] = created {
            self.metadata_work.adjustments.push(first.topic, first.index.get()..last.index.get() + 1, true);
        }
        let mut left = self.clients.turns.left();
        self.continue_adjusting(&mut left);
        self.clients.turns.set_budget(left);
    }

    /// Continues adjusting the queued partitions.
    pub(crate) fn poll_adjusting(&mut self, effects: &mut Effects<Mail>) {
        self.continue_adjusting(&mut Allowance::new(self.clients.turns.steps()));
        if self.metadata_work.adjustments.left.is_empty()
            && core::mem::take(&mut self.metadata_work.adjustments.is_awaited)
        {
            self.report_applied(effects);
        }
    }

    /// Reports to the controller that this shard has applied the current change. The report is deferred until all partitions are adjusted.
    pub(super) fn report_applied(&mut self, effects: &mut Effects<Mail>) {
        if !self.metadata_work.adjustments.left.is_empty() {
            self.metadata_work.adjustments.is_awaited = true;
        } else if self.state.identity.shard == ShardId(0) {
            self.handle_applied(effects);
        } else {
            effects.push(Effect::Mail { to: ShardId(0), mail: Mail::Applied });
        }
    }

    /// Immediately creates those of the requested partitions of this shard that are still queued as new.
    pub(crate) fn create_queued_partitions(&mut self, requested: impl IntoIterator<Item = PartitionId>) {
        if self.metadata_work.adjustments.left.is_empty() {
            return;
        }
        for id in requested {
            if self.metadata_work.adjustments.take(id) {
                let index = id.index.get();
                self.adjust(&PartitionRange { topic: id.topic, partitions: index..index + 1, are_new: true });
            }
        }
    }

    fn continue_adjusting(&mut self, left: &mut Allowance) {
        while left.is_left()
            && let Some(part) = self.metadata_work.adjustments.take_next()
        {
            left.spend(1 + PARTITION_STEPS * self.adjust(&part));
        }
    }

    /// Adjusts a range of partitions and returns how many of them this shard owns.
    fn adjust(&mut self, part: &PartitionRange) -> usize {
        // This node may have dropped all its topics in the meantime.
        if self.state.catalog.by_id(part.topic).is_none() {
            return 0;
        }
        let ids = part.partitions.clone().map(|index| PartitionId::new(part.topic, PartitionIndex(index)));
        let here: Vec<PartitionId> =
            ids.filter(|&id| self.state.owner(id) == self.state.identity.shard).collect();
        if part.are_new {
            here.iter().for_each(|&id| self.set_up_partition(id));
        }
        self.state.set_limits_of(part.topic, &here);
        here.len()
    }
}

impl ShardState {
    /// Applies a topic's settings to this shard's partitions of it.
    pub(crate) fn set_limits(&mut self, topic: TopicId) {
        let partitions = self.catalog.by_id(topic).into_iter().flat_map(Topic::partition_ids);
        let here: Vec<PartitionId> = partitions.filter(|&id| self.owner(id) == self.identity.shard).collect();
        self.set_limits_of(topic, &here);
    }

    pub(crate) fn set_limits_of(&mut self, topic: TopicId, partitions: &[PartitionId]) {
        let Some(topic) = self.catalog.by_id(topic) else { return };
        let in_sync_min = topic.min_insync_replicas();
        for &id in partitions {
            self.store
                .set_limits(id, ringmain_tier::shard::limits(self.tier_port(), &self.catalog, topic, id));
            if let Some(cluster) = &mut self.cluster {
                cluster.replicas.set_in_sync_min(id, in_sync_min, &mut self.store);
            }
        }
    }
}
