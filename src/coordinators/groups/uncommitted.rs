//! Gives a group a position in the partitions where it has not committed, so that it can [lose](super::losses) records there too.
//!
//! Some clients commit only where they have received records. Once a subscribed group has an offset in a topic, the coordinator therefore
//! stores the end of each other partition as a *placeholder*: the offset -1, which no fetch shows. The group is owed the later records.
//! Whether it wants the earlier ones depends on `auto.offset.reset`, which consumers do not send.

use core::time::Duration;

use ringmain_base::time::Now;
use ringmain_scheduling::allowance::Allowance;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex};

use super::coordinator::Coordinator;
use super::journal::AppendAction;
use super::offsets::cost;
use super::record::Record;
use super::timers::Timer;
use super::{Committed, GROUP_BYTES_MAX, Loss, Name, Topics};

const NO_OFFSET: Offset = Offset(-1);
/// The delay after which lookups are repeated if they have failed, or their placeholders were not stored.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// A coordinator's lookups of the ends of partitions.
#[derive(Debug, Default)]
pub(super) struct EndLookups {
    /// The groups that may lack placeholders.
    due: SortedSet<Name>,
    /// The groups whose lookups are under way.
    started: SortedMap<Name, Round>,
    unsent: Vec<(Name, PartitionId)>,
}

/// The lookups for one group.
#[derive(Debug, Default)]
struct Round {
    awaited: SortedSet<PartitionId>,
    ends: SortedMap<PartitionId, Offset>,
}

impl EndLookups {
    pub(super) fn has_work(&self) -> bool {
        !self.due.is_empty()
    }

    /// Notes a group that may lack a position in some partition.
    pub(super) fn note(&mut self, group: &Name) {
        self.due.insert(group.clone());
    }
}

impl Committed {
    /// Returns whether this stands for no offset, as it does for Kafka's clients. Its [`Loss::counts_from`] is the group's position.
    pub(super) fn is_placeholder(&self) -> bool {
        self.offset == NO_OFFSET && self.metadata.is_empty()
    }
}

impl Coordinator {
    /// Returns a group, and a partition whose end [`handle_end`](Self::handle_end) has to be given.
    pub fn poll_end_lookup(&mut self) -> Option<(Name, PartitionId)> {
        self.end_lookups.unsent.pop()
    }

    /// Handles the result of a lookup, which is `None` if the leader has not responded.
    pub fn handle_end(
        &mut self,
        now: Now,
        name: &Name,
        (partition, end): (PartitionId, Option<Offset>),
        topics: &dyn Topics,
    ) {
        let Some(round) = self.end_lookups.started.get_mut(name) else { return };
        if !round.awaited.remove(&partition) {
            return;
        }
        round.ends.extend(end.map(|end| (partition, end)));
        if !round.awaited.is_empty() {
            return;
        }
        let ends = core::mem::take(&mut round.ends);
        self.end_lookups.started.remove(name);
        let mut records = Vec::new();
        for (topic, id, mut placeholder) in self.missing_placeholders(name, topics) {
            let Some(&end) = ends.get(&id) else { continue };
            placeholder.loss.counts_from = end;
            let (group, committed) = (name.clone(), Some(placeholder));
            records.push(Record::Offset { group, topic, partition: id.index, committed });
        }
        self.write(now, records, AppendAction::Nothing);
        self.out.timers.set(Timer::EndLookups { group: name.clone() }, now.mono + RETRY_AFTER);
    }

    /// Starts the lookups of the groups that are due, as far as the allowance permits.
    pub(super) fn look_up_ends(&mut self, topics: &dyn Topics, left: &mut Allowance) {
        while left.is_left()
            && let Some(name) = self.end_lookups.due.pop_first()
        {
            let missing = self.missing_placeholders(&name, topics);
            let held = self.groups.get(&name).map_or(0, |group| group.offsets.count_max());
            left.spend(1 + held + missing.len());
            for (_, id, _) in missing {
                let round = self.end_lookups.started.entry(name.clone()).or_default();
                if !round.ends.contains_key(&id) && round.awaited.insert(id) {
                    self.end_lookups.unsent.push((name.clone(), id));
                }
            }
        }
    }

    /// Returns the partitions in which a group needs a placeholder and has room for it, each with its topic and all but the position.
    fn missing_placeholders(
        &self,
        name: &Name,
        topics: &dyn Topics,
    ) -> Vec<(String, PartitionId, Committed)> {
        let mut missing = Vec::new();
        let Some(group) = self.groups.get(name).filter(|_| topics.stores_losses()) else { return missing };
        // A placeholder would outlive the offsets that are being deleted.
        let is_deletion = |record: &Record| matches!(record, Record::Offset { committed: None, .. });
        if self.out.journal.unapplied_of(name).any(is_deletion) {
            return missing;
        }
        let mut taken = None;
        let mut room = self.free_bytes.min(GROUP_BYTES_MAX.saturating_sub(group.logged_bytes()));
        for topic in group.offsets.topics() {
            let held = group.offsets.count_of(topic);
            let Some(shape) = topics.find(topic).filter(|it| held < it.partitions as usize) else { continue };
            let of_this_topic = |it: &&Committed| it.topic_id.is_none_or(|id| id == shape.id);
            // With that time, a placeholder expires no later than the offsets.
            let oldest = group.offsets.commits_of(topic).filter(of_this_topic).map(|it| it.at).min();
            let Some(at) = oldest.filter(|_| group.follows(topic)) else { continue };
            let placeholder = Committed {
                offset: NO_OFFSET,
                leader_epoch: LeaderEpoch(-1),
                metadata: String::new(),
                at,
                expires: None,
                topic_id: Some(shape.id),
                loss: Loss::default(),
            };
            let taken = taken.get_or_insert_with(|| self.partitions(name));
            for index in (0..shape.partitions).map(PartitionIndex) {
                if !taken.contains(&(topic.clone(), index))
                    && let Some(rest) = room.checked_sub(cost(name, topic, ""))
                {
                    room = rest;
                    missing.push((topic.clone(), PartitionId::new(shape.id, index), placeholder.clone()));
                }
            }
        }
        missing
    }
}
