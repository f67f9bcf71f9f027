//! Counts the records that retention or `DeleteRecords` has deleted before a group or queue had finished them.
//!
//! A group has lost the deleted records from its committed offset on. A commit beyond them stores their number with the new offset, and
//! later commits carry it on until an operator acknowledges it. Both the offset and the [`LogStart`] are durable, so nothing else has to be
//! written when records are deleted. A queue's count is part of its state.

use core::ops::Bound;

use ringmain_base::time::Now;
use ringmain_metadata::log_starts::LogStart;
use ringmain_metadata::mirror::is_copied;
use ringmain_scheduling::allowance::Allowance;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex};
use ringmain_wire::native::groups::GroupLoss;
use ringmain_wire::plural::counted;

use super::coordinator::Coordinator;
use super::group::Group;
use super::journal::AppendAction;
use super::record::Record;
use super::{AcknowledgeLosses, Committed, GroupError, GroupSummary, ListGroups, Name, Ticket, Topics};

/// What is stored with a committed offset about lost records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// The lost records that the group has moved past.
    pub records: u64,
    /// The group does not lose the offsets below this one. They had been deleted when it began or was set back among them, or they are older
    /// than its placeholder.
    pub counts_from: Offset,
}

/// A coordinator's incremental search for groups that have lost records.
#[derive(Debug, Default)]
pub(super) struct LossScan {
    /// The groups that had lost records when they were last scanned, with the number that was logged.
    overtaken: SortedMap<Name, u64>,
    /// Where the current pass continues.
    next: Option<Bound<Name>>,
    /// Whether another pass has to follow it.
    is_wanted: bool,
    /// Whether a pass has ended.
    has_result: bool,
}

impl LossScan {
    pub(super) const fn has_work(&self) -> bool {
        self.is_wanted || self.next.is_some()
    }

    /// Returns whether a group may have a loss that nobody has acknowledged.
    pub(super) fn may_have_lost(&self, group: &str) -> bool {
        self.overtaken.contains_key(group)
    }
}

impl Committed {
    /// Returns the records that the group has lost in a partition that begins at `start`.
    pub(super) fn lost(&self, start: LogStart) -> u64 {
        let from = self.offset.max(self.loss.counts_from).max(Offset::ZERO);
        self.loss.records.saturating_add(offsets_between(from, start.records_end))
    }
}

/// Returns the number of offsets from `from` up to `end`.
pub(super) fn offsets_between(from: Offset, end: Offset) -> u64 {
    u64::try_from(end.get().saturating_sub(from.get())).unwrap_or(0)
}

impl Loss {
    /// Returns what is stored with a commit of `next` that follows `before`.
    pub(super) fn after_commit(before: Option<&Committed>, next: Offset, start: LogStart) -> Self {
        match before {
            // The consumer is working through records that it had fetched in time.
            Some(before) if before.offset <= next && next < start.records_end => before.loss,
            _ => Self {
                records: before.map_or(0, |before| before.lost(start)),
                counts_from: if next < start.records_end { start.records_end } else { Offset::ZERO },
            },
        }
    }

    /// Returns the value of its header, unless there is nothing to store.
    pub(super) fn encode(self) -> Option<[u8; 16]> {
        let both = u128::from(self.records) << 64 | u128::from(self.counts_from.get().cast_unsigned());
        (both != 0).then(|| both.to_be_bytes())
    }

    /// The inverse of [`encode`](Self::encode).
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let (records, counts_from) = value.split_first_chunk()?;
        let counts_from = Offset(i64::from_be_bytes(counts_from.try_into().ok()?));
        Some(Self { records: u64::from_be_bytes(*records), counts_from })
    }
}

impl Coordinator {
    /// Looks through all groups for lost records, and logs those that have lost more. Call this when a partition's start has moved.
    pub const fn check_losses(&mut self) {
        self.losses.is_wanted = true;
    }

    /// Lists the first `count` of the requested groups that have lost records.
    ///
    /// # Errors
    /// Returns [`GroupError::Loading`] until the groups have been scanned once.
    pub fn list_overtaken(
        &self,
        list: &ListGroups,
        count: usize,
        topics: &dyn Topics,
    ) -> Result<Vec<GroupSummary>, GroupError> {
        if self.losses.has_work() && !self.losses.has_result && self.groups() > 0 {
            return Err(GroupError::Loading);
        }
        let is_listed = |name: &&Name| {
            name.starts_with(&list.prefix)
                && list.after.as_ref().is_none_or(|after| after < *name)
                && self.losses_of(name, topics).iter().any(|loss| loss.records > 0)
        };
        let summary = |name: &Name| {
            let share = || self.shares.by_name.get(name).map(|group| group.summary(name));
            self.groups.get(name).map(Group::summary).or_else(share)
        };
        Ok(self.losses.overtaken.keys().filter(is_listed).filter_map(summary).take(count).collect())
    }

    /// Returns the partitions in which a group or queue has lost records, is below the start, or has a placeholder.
    pub(super) fn losses_of(&self, name: &str, topics: &dyn Topics) -> Vec<GroupLoss> {
        if let Some(queue) = self.shares.by_name.get(name) {
            return queue.losses(topics);
        }
        let Some(group) = self.groups.get(name) else { return Vec::new() };
        let loss = |(topic, partition, committed): (&str, PartitionIndex, &Committed)| {
            let start = start_for(committed, topic, partition, topics)?;
            let records = committed.lost(start);
            let owed_from = committed.is_placeholder().then_some(committed.loss.counts_from);
            let is_below_start = committed.offset.max(Offset::ZERO) < start.offset;
            (records > 0 || is_below_start || owed_from.is_some()).then(|| GroupLoss {
                topic: topic.to_owned(),
                partition,
                records,
                log_start: start.offset,
                records_end: start.records_end,
                owed_from,
            })
        };
        group.offsets.iter().filter_map(loss).collect()
    }

    /// Continues the scan as far as the allowance permits.
    pub(super) fn scan_losses(&mut self, topics: &dyn Topics, left: &mut Allowance) {
        while left.is_left() && self.losses.has_work() {
            let from = self.losses.next.take().unwrap_or_else(|| {
                self.losses.is_wanted = false;
                Bound::Unbounded
            });
            let range = (from.as_ref(), Bound::Unbounded);
            let group = self.groups.range::<Name, _>(range).next();
            let group = group.map(|(name, group)| (name, group.offsets.count_max()));
            let queue = self.shares.by_name.range::<Name, _>(range).next();
            let queue = queue.map(|(name, queue)| (name, queue.partition_count()));
            let Some((name, partitions)) = group.into_iter().chain(queue).min() else {
                let Self { losses, groups, shares, .. } = self;
                losses
                    .overtaken
                    .retain(|name, _| groups.contains_key(name) || shares.by_name.contains_key(name));
                losses.has_result = true;
                continue;
            };
            let name = name.clone();
            left.spend(1 + partitions);
            self.scan_group(&name, topics);
            self.losses.next = Some(Bound::Excluded(name));
        }
    }

    fn scan_group(&mut self, name: &Name, topics: &dyn Topics) {
        // Its first commit may have gone to an earlier coordinator or release.
        if self.groups.get(name).is_some_and(Group::has_consumers) {
            self.end_lookups.note(name);
        }
        let losses = self.losses_of(name, topics);
        let records = losses.iter().map(|loss| loss.records).fold(0, u64::saturating_add);
        let Some(most) = losses.iter().max_by_key(|loss| loss.records).filter(|_| records > 0) else {
            self.losses.overtaken.remove(name);
            return;
        };
        if self.losses.overtaken.insert(name.clone(), records).is_none_or(|logged| logged < records) {
            tracing::warn!(
                "group {name:?} has lost {} to retention, DeleteRecords or compaction, most in {}/{}; see `ringmain group explain`",
                counted(records, "record"),
                most.topic,
                most.partition
            );
        }
    }

    /// Returns the offset that a commit follows. One in flight matters only if there is a loss, which that may have acknowledged.
    pub(super) fn commit_before<'a>(
        &'a self,
        name: &str,
        (topic, partition): (&str, PartitionIndex),
        held: Option<&'a Committed>,
        start: LogStart,
    ) -> Option<&'a Committed> {
        if held.is_none_or(|held| held.lost(start) == 0) { held } else { self.latest(name, topic, partition) }
    }

    /// Returns a partition's offset as it will be when the appends in flight have succeeded.
    fn latest(&self, name: &str, topic: &str, partition: PartitionIndex) -> Option<&Committed> {
        let mut latest = self.groups.get(name).and_then(|group| group.offsets.get(topic, partition));
        for (record, is_transactional) in self.out.journal.unapplied() {
            if let Record::Offset { group, topic: of, partition: index, committed } = record
                && !is_transactional
                && (*index, &**group, of.as_str()) == (partition, name, topic)
            {
                latest = committed.as_ref();
            }
        }
        latest
    }

    /// Clears the losses in some partitions, and moves the group to their starts if it is below them.
    pub(super) fn acknowledge_losses(
        &mut self,
        now: Now,
        ticket: Ticket,
        AcknowledgeLosses { group, partitions }: AcknowledgeLosses,
        topics: &dyn Topics,
    ) -> Result<(), GroupError> {
        let name = Name::from(group);
        let then = AppendAction::Commit(ticket, vec![Ok(()); partitions.len()]);
        let wanted = SortedSet::from_iter(partitions);
        let mut losses = self.losses_of(&name, topics);
        losses.retain(|loss| wanted.contains(&(loss.topic.clone(), loss.partition)));
        if self.shares.by_name.contains_key(&name) {
            self.acknowledge_share_losses(now, &name, &losses, topics, then)?;
        } else {
            if !self.groups.contains_key(&name) {
                return Err(GroupError::UnknownGroup);
            }
            // This would replace the offsets of a transaction, whose records would then be processed twice. The client retries.
            let is_of_group = |record: &Record| *record.group() == name;
            if self.pending.of(&name).next().is_some()
                || self.out.journal.unapplied_transactional().any(is_of_group)
            {
                return Err(GroupError::Loading);
            }
            let records = losses.into_iter().filter_map(|loss| self.acknowledged(now, &name, loss, topics));
            let records = Vec::from_iter(records);
            self.write(now, records, then);
        }
        // A further loss is logged, even if it is smaller.
        if let Some(logged) = self.losses.overtaken.get_mut(&name) {
            *logged = 0;
        }
        Ok(())
    }

    /// Returns the record that clears one loss of a consumer group.
    fn acknowledged(&self, now: Now, name: &Name, loss: GroupLoss, topics: &dyn Topics) -> Option<Record> {
        let GroupLoss { topic, partition, log_start, .. } = loss;
        let latest = self.latest(name, &topic, partition)?;
        let mut committed = latest.rewound(&topic, partition, topics).unwrap_or_else(|| latest.clone());
        let Loss { counts_from, .. } = core::mem::take(&mut committed.loss);
        if committed.is_placeholder() {
            // An offset would override the consumers' `auto.offset.reset`.
            committed.loss.counts_from = counts_from.max(log_start);
        } else if committed.offset < log_start {
            (committed.offset, committed.leader_epoch, committed.at) = (log_start, LeaderEpoch(-1), now.wall);
        }
        Some(Record::Offset { group: name.clone(), topic, partition, committed: Some(committed) })
    }
}

/// Returns the start of the partition that an offset belongs to, unless its topic is gone.
fn start_for(
    committed: &Committed,
    topic: &str,
    partition: PartitionIndex,
    topics: &dyn Topics,
) -> Option<LogStart> {
    let id = topics.find(topic)?.id;
    committed
        .topic_id
        .is_none_or(|of| of == id)
        .then(|| start_by_epochs([committed.leader_epoch], PartitionId::new(id, partition), topics))
}

/// Returns the start that counts for offsets with these leader epochs. A group that has got one from a mirror reads at its source.
pub(super) fn start_by_epochs(
    epochs: impl IntoIterator<Item = LeaderEpoch>,
    partition: PartitionId,
    topics: &dyn Topics,
) -> LogStart {
    let reads_at_source = epochs.into_iter().any(is_copied) && topics.is_mirrored(partition.topic);
    if reads_at_source { LogStart::default() } else { topics.log_start(partition) }
}
