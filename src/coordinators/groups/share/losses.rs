//! The [lost records](crate::groups::losses) of share groups: those that the leader has counted, and those it has yet to come across.

use ringmain_base::time::Now;
use ringmain_metadata::log_starts::LogStart;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::groups::GroupLoss;
use ringmain_wire::peer::queues::{LeaderOperation, ShareSnapshot, UnfinishedRange};

use super::state::{ShareGroup, ShareGroups};
use crate::groups::journal::AppendAction;
use crate::groups::losses::offsets_between;
use crate::groups::record::StoredPartition;
use crate::groups::{Coordinator, GroupError, Name, Topics};

/// Returns how many of `records` consecutive offsets from `first` are below `end`.
fn count_below(first: Offset, records: u64, end: Offset) -> u64 {
    offsets_between(first, end).min(records)
}

impl StoredPartition {
    /// Returns the state of a partition that has appeared since the queue first used its topic, before any worker has asked for it.
    pub(super) const fn added(topic_partitions: u32) -> Self {
        let state = ShareSnapshot::starting_at(Offset::ZERO);
        Self { state, timers: Vec::new(), token: 0, sequence: 0, topic_partitions }
    }

    /// Returns the jobs that the queue has lost in a partition that begins at `start`. One that has failed for good gets its dead letter.
    /// A locked one counts until it is accepted, because its worker may be gone, and then nobody stores that the lock has ended.
    pub(super) fn lost(&self, start: LogStart) -> u64 {
        let end = start.records_end;
        let waiting = self.state.unfinished.iter().filter(|range| range.dead_letter.is_none());
        let waiting: u64 = waiting.map(|range| count_below(range.first, range.records.into(), end)).sum();
        self.state.expired.saturating_add(offsets_between(self.state.next, end) + waiting)
    }

    /// Drops the jobs below `start`, and the count of lost ones.
    fn forget_losses(&mut self, start: Offset) {
        let clip = |range: &mut UnfinishedRange| {
            while range.dead_letter.is_none() && range.records > 0 && range.first < start {
                (range.first, range.records) = (range.first.plus(1), range.records - 1);
            }
            range.records > 0
        };
        self.state.unfinished.retain_mut(clip);
        self.timers.retain_mut(|timer| {
            while timer.records > 0 && timer.first < start {
                (timer.first, timer.records) = (timer.first.plus(1), timer.records - 1);
            }
            timer.records > 0
        });
        (self.state.next, self.state.expired) = (self.state.next.max(start), 0);
    }
}

impl ShareGroup {
    pub(in crate::groups) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns the partitions in which the queue has lost jobs.
    pub(in crate::groups) fn losses(&self, topics: &dyn Topics) -> Vec<GroupLoss> {
        let loss = |(&id, stored): (&PartitionId, &StoredPartition)| {
            // A copied loss is for the mirror's source to report, until the promotion.
            if stored.state.leader_epoch < LeaderEpoch(0) && topics.is_mirrored(id.topic) {
                return None;
            }
            let start = topics.log_start(id);
            let records = Some(stored.lost(start)).filter(|&records| records > 0)?;
            Some(GroupLoss {
                topic: topics.name_of(id.topic)?.to_owned(),
                partition: id.index,
                records,
                log_start: start.offset,
                records_end: start.records_end,
                owed_from: None,
            })
        };
        let added = self.added(topics);
        self.partitions.iter().chain(&added).filter_map(loss).collect()
    }

    /// Returns the partitions that the queue reads from offset 0, and in which it has no stored state yet.
    fn added(&self, topics: &dyn Topics) -> SortedMap<PartitionId, StoredPartition> {
        let of_topic = |(topic, first): (TopicId, u32)| {
            let shape = topics.name_of(topic).and_then(|name| topics.find(name));
            let indexes = first..shape.map_or(0, |shape| shape.partitions);
            indexes.map(move |index| (PartitionId::new(topic, PartitionIndex(index)), first))
        };
        let all =
            self.first_uses(|name| topics.find(name).map(|shape| shape.id)).into_iter().flat_map(of_topic);
        // During the seek that sets a queue up, it knows the topic before it has the states.
        let is_being_set_up = |topic| self.resetting.keys().any(|id| id.topic == topic);
        all.filter(|(id, first)| {
            !self.partitions.contains_key(id) && (*first > 0 || !is_being_set_up(id.topic))
        })
        .map(|(id, first)| (id, StoredPartition::added(first)))
        .collect()
    }
}

impl Coordinator {
    /// Handles that jobs were redriven into these partitions. Stopped queues must move past those of others before they are deleted.
    pub fn handle_redrive(&mut self, partitions: &[PartitionId]) {
        let ShareGroups { by_name, reminders, .. } = &mut self.shares;
        for (name, group) in &*by_name {
            let read = partitions.iter().filter(|id| group.reads(id.topic));
            reminders.extend(read.map(|&id| (name.clone(), id, LeaderOperation::PassOver)));
        }
    }

    /// Stores the states of these partitions without their losses. A new token makes their leaders load those, as after a change of leader.
    pub(in crate::groups) fn acknowledge_share_losses(
        &mut self,
        now: Now,
        name: &Name,
        losses: &[GroupLoss],
        topics: &dyn Topics,
        then: AppendAction,
    ) -> Result<(), GroupError> {
        let (mut records, mut tokens) = (Vec::new(), Vec::new());
        let added = self.shares.by_name.get(name).map(|group| group.added(topics)).unwrap_or_default();
        for loss in losses {
            let Some(topic) = topics.find(&loss.topic) else { continue };
            let (id, token) = (PartitionId::new(topic.id, loss.partition), self.ids.next_random());
            self.check_not_being_replaced(name, id).map_err(|_| GroupError::Loading)?;
            let group = self.shares.by_name.get(name).ok_or(GroupError::UnknownGroup)?;
            let Some(stored) = group.partitions.get(&id).or_else(|| added.get(&id)) else { continue };
            let mut stored = StoredPartition { token, sequence: 0, ..stored.clone() };
            stored.forget_losses(loss.log_start);
            records.extend(group.replace(id, Some(stored)));
            tokens.push((id, token));
        }
        // Jobs that were redriven for another queue may follow the lost ones.
        self.shares
            .reminders
            .extend(tokens.iter().map(|&(id, _)| (name.clone(), id, LeaderOperation::PassOver)));
        self.begin_resets(name, tokens);
        self.write_share(now, name, records, then);
        Ok(())
    }
}
