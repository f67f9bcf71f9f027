//! The share groups of a coordinator in memory.

use ringmain_metadata::catalog::Catalog;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::queues::{
    QueueDescription, QueueGroupResponse, QueuePartition, SHARE_PROTOCOL_TYPE,
};
use ringmain_wire::peer::queues::ShareReply;

use super::members::Members;
use crate::groups::record::{ShareRecord, StoredPartition};
use crate::groups::{GroupState, GroupSummary, GroupType, Name};

/// An estimate of the memory of a group or partition, without its name, members and unfinished records.
pub(super) const ENTRY_BYTES: usize = 192;

#[derive(Debug, Default)]
pub(in crate::groups) struct ShareGroup {
    pub(super) members: Members,
    pub(super) partitions: SortedMap<PartitionId, StoredPartition>,
    /// The partitions whose latest record is a tombstone that is not committed yet.
    pub(super) deleting: SortedSet<PartitionId>,
    /// The group's own latest record is not a tombstone.
    pub(super) is_logged: bool,
    partition_bytes: usize,
}

impl ShareGroup {
    pub(super) fn partitions_of(
        &self,
        topic: TopicId,
    ) -> impl Iterator<Item = (&PartitionId, &StoredPartition)> {
        self.partitions.range(
            PartitionId::new(topic, PartitionIndex(0))..=PartitionId::new(topic, PartitionIndex(u32::MAX)),
        )
    }

    pub(in crate::groups) fn summary(&self, name: &Name) -> GroupSummary {
        let (members, protocol_type) = (self.members.count(), Some(SHARE_PROTOCOL_TYPE.to_owned()));
        let state = if members == 0 { GroupState::Empty } else { GroupState::Stable };
        GroupSummary { group: name.clone(), state, kind: GroupType::Consumer, protocol_type, members }
    }

    /// Describes the group as far as the coordinator knows it. The partitions' leaders add the rest.
    pub(super) fn describe(&self, catalog: &Catalog) -> ShareReply {
        let describe =
            |(&partition, StoredPartition { state, token, .. }): (&PartitionId, &StoredPartition)| {
                let described = QueuePartition {
                    partition,
                    topic: catalog.visible_topic_of(partition)?.name.clone(),
                    start: state.start(),
                    lag: None,
                    locked: 0,
                    delayed: 0,
                    pending_dead_letters: state.pending_dead_letters(),
                    expired: state.expired,
                    problem: None,
                };
                Some((described, (*token, state.clone())))
            };
        let (partitions, states) = self.partitions.iter().filter_map(describe).unzip();
        let description =
            QueueDescription { epoch: self.members.epoch, members: self.members.describe(), partitions };
        ShareReply::Client(QueueGroupResponse::Described(description), states)
    }
}

#[derive(Debug, Default)]
pub(in crate::groups) struct ShareGroups {
    pub(in crate::groups) by_name: SortedMap<Name, ShareGroup>,
    pub(in crate::groups) bytes: usize,
    /// The share partitions with pending dead letters.
    pub(super) with_dead_letters: SortedSet<(Name, PartitionId)>,
    /// Those whose leaders are to be reminded now.
    pub(super) reminders: Vec<(Name, PartitionId)>,
}

impl ShareGroups {
    /// Changes a group. It is created if it is missing, and removed if nothing is left of it.
    pub(super) fn update<T>(&mut self, name: &Name, change: impl FnOnce(&mut ShareGroup) -> T) -> T {
        let bytes =
            |group: &ShareGroup| ENTRY_BYTES + name.len() + group.members.bytes + group.partition_bytes;
        self.bytes -= self.by_name.get(name).map_or(0, bytes);
        let group = self.by_name.entry(name.clone()).or_default();
        let result = change(group);
        if group.is_logged || group.members.count() > 0 || !group.partitions.is_empty() {
            self.bytes += bytes(group);
        } else {
            self.by_name.remove(name);
        }
        result
    }

    pub(in crate::groups) fn apply(&mut self, name: &Name, record: ShareRecord) {
        let (partition, stored) = match record {
            ShareRecord::Group(exists) => return self.update(name, |group| group.is_logged = exists),
            ShareRecord::Partition(partition, stored) => (partition, stored),
        };
        if stored.as_ref().is_some_and(|stored| stored.state.pending_dead_letters() > 0) {
            self.with_dead_letters.insert((name.clone(), partition));
        } else {
            self.with_dead_letters.remove(&(name.clone(), partition));
        }
        let bytes = |stored: &StoredPartition| ENTRY_BYTES + size_of_val(stored.state.unfinished.as_slice());
        self.update(name, |group| {
            group.deleting.remove(&partition);
            group.partition_bytes -= group.partitions.remove(&partition).as_ref().map_or(0, bytes);
            group.partition_bytes += stored.as_ref().map_or(0, bytes);
            group.partitions.extend(stored.map(|stored| (partition, stored)));
        });
    }

    /// Applies a committed tombstone, unless the partition has been written again since.
    pub(in crate::groups) fn handle_committed(&mut self, name: &Name, record: ShareRecord) {
        if let ShareRecord::Partition(partition, None) = &record
            && self.by_name.get(name).is_some_and(|group| group.deleting.contains(partition))
        {
            self.apply(name, record);
        }
    }
}
