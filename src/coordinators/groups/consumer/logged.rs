//! The logged state of a consumer protocol group: writes records for its changes and rebuilds the group from them.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::BinaryHeap;
use std::sync::Arc;

use ringmain_base::time::Now;
use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_wire::collections::{SortedMap, SortedSet};

use super::{ConsumerGroup, HeldSince, Member, Partitions, Step};
use crate::groups::context::Context;
use crate::groups::journal::AppendAction;
use crate::groups::record::{ConsumerRecord, Record};
use crate::groups::{ClassicMember, Name};

/// The metadata that a member reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberMetadata {
    /// The id that a static member keeps across restarts.
    pub(in crate::groups) instance: Option<String>,
    pub(in crate::groups) rack: Option<String>,
    pub(in crate::groups) client_id: String,
    pub(in crate::groups) client_host: String,
    /// The authenticated user, if any.
    pub(in crate::groups) user: Option<Name>,
    pub(in crate::groups) topics: SortedSet<String>,
    pub(in crate::groups) pattern: Option<String>,
    /// The time that the member may take to release partitions.
    pub(in crate::groups) rebalance_timeout: Duration,
    pub(in crate::groups) assignor: Option<String>,
    /// Set for a classic protocol member.
    pub(in crate::groups) classic: Option<ClassicMember>,
}

/// A member's current epoch and assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    pub(in crate::groups) epoch: i32,
    pub(in crate::groups) epoch_before: i32,
    pub(in crate::groups) step: Step,
    pub(in crate::groups) assigned: Partitions,
    pub(in crate::groups) revoking: Partitions,
    pub(in crate::groups) held_since: HeldSince,
}

/// The changes that have not been logged yet.
#[derive(Debug, Default)]
pub(super) struct UnloggedChanges {
    /// The tombstone of the classic protocol generation. The whole group is logged after it, because it invalidates all earlier records.
    generation: bool,
    pub(super) epoch: bool,
    pub(super) target_epoch: bool,
    members: SortedMap<Name, DirtyRecords>,
    removed: SortedSet<Name>,
}

/// Which of a member's records have to be logged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DirtyRecords {
    pub(super) about: bool,
    pub(super) target: bool,
    pub(super) current: bool,
}

impl UnloggedChanges {
    pub(super) fn member(&mut self, id: &Name) -> &mut DirtyRecords {
        self.members.entry(id.clone()).or_default()
    }

    /// Marks all records of a member that is new under this id.
    pub(super) fn mark_all(&mut self, id: &Name) {
        self.removed.remove(id);
        *self.member(id) = DirtyRecords { about: true, target: true, current: true };
    }

    pub(super) fn removed(&mut self, id: &Name) {
        self.members.remove(id);
        self.removed.insert(id.clone());
    }
}

impl Member {
    pub(super) fn current(&self) -> Current {
        Current {
            epoch: self.epoch,
            epoch_before: self.epoch_before,
            step: self.step,
            assigned: self.assigned.clone(),
            revoking: self.revoking.clone(),
            held_since: self.held_since.clone(),
        }
    }
}

impl ConsumerGroup {
    /// Logs all pending changes atomically.
    pub(in crate::groups) fn log_changes(&mut self, cx: &mut Context<'_>) {
        let UnloggedChanges { generation, epoch, target_epoch, members, removed } =
            core::mem::take(&mut self.unlogged);
        let mut records = Vec::new();
        // Log departed members first, so that their partitions are free before others get them.
        records.extend(removed.iter().flat_map(member_tombstones));
        if epoch {
            records.push(ConsumerRecord::Epoch(Some(self.epoch)));
        }
        for (id, parts) in members {
            let Some(member) = self.members.get(&id) else { continue };
            if parts.about {
                let about = Some(member.about.clone());
                records.push(ConsumerRecord::Member { member: id.clone(), about });
            }
            if parts.target {
                let partitions = Some(Partitions::clone(&member.target));
                records.push(ConsumerRecord::Target { member: id.clone(), partitions });
            }
            if parts.current {
                let current = Some(member.current());
                records.push(ConsumerRecord::Current { member: id, current });
            }
        }
        if target_epoch {
            records.push(ConsumerRecord::TargetEpoch(Some(self.target_epoch)));
        }
        if !records.is_empty() {
            let group = &self.name;
            let end = generation.then(|| Record::Group { group: group.clone(), generation: None });
            let records = records.into_iter().map(|record| Record::Consumer { group: group.clone(), record });
            cx.out.journal.push(cx.now.wall, end.into_iter().chain(records).collect(), AppendAction::Nothing);
        }
    }

    /// Makes the next change log the whole group, e.g. because the log has it under the other protocol.
    pub(in crate::groups) fn forget_log(&mut self) {
        self.unlogged.generation = true;
        self.unlogged.epoch = true;
        self.unlogged.target_epoch = true;
        self.members.keys().for_each(|id| self.unlogged.mark_all(id));
    }

    /// Handles a failed append of `record`, which will be written again with its then-current value.
    pub(in crate::groups) fn handle_refused(&mut self, record: &ConsumerRecord) {
        let (id, part): (_, fn(&mut DirtyRecords) -> &mut bool) = match record {
            ConsumerRecord::Epoch(_) => return self.unlogged.epoch = true,
            ConsumerRecord::TargetEpoch(_) => return self.unlogged.target_epoch = true,
            ConsumerRecord::Member { member, .. } => (member, |parts| &mut parts.about),
            ConsumerRecord::Target { member, .. } => (member, |parts| &mut parts.target),
            ConsumerRecord::Current { member, .. } => (member, |parts| &mut parts.current),
        };
        if self.members.contains_key(id) {
            *part(self.unlogged.member(id)) = true;
        } else {
            self.unlogged.removed(id);
        }
    }

    /// Returns the tombstones that remove an empty group from the log.
    pub(in crate::groups) fn tombstones(&self) -> impl Iterator<Item = Record> + '_ {
        // The tombstones of the last members may have failed to be appended.
        let members = self.unlogged.removed.iter().flat_map(member_tombstones);
        let members = members.map(|record| Record::Consumer { group: self.name.clone(), record });
        members.chain(end_of_group(&self.name))
    }
}

/// Returns the tombstones of a consumer protocol group, excluding those of its members.
pub(in crate::groups) fn end_of_group(name: &Name) -> [Record; 2] {
    [ConsumerRecord::TargetEpoch(None), ConsumerRecord::Epoch(None)]
        .map(|record| Record::Consumer { group: name.clone(), record })
}

/// Returns the tombstones of a member.
fn member_tombstones(id: &Name) -> [ConsumerRecord; 3] {
    [
        ConsumerRecord::Current { member: id.clone(), current: None },
        ConsumerRecord::Target { member: id.clone(), partitions: None },
        ConsumerRecord::Member { member: id.clone(), about: None },
    ]
}

/// The records of one group that have been read so far.
#[derive(Debug, Default)]
pub(in crate::groups) struct ConsumerRecords {
    epoch: Option<i32>,
    target_epoch: i32,
    members: SortedMap<Name, LoggedMember>,
    read: u64,
}

#[derive(Debug, Default)]
struct LoggedMember {
    about: Option<MemberMetadata>,
    target: Partitions,
    current: Current,
    /// The sequence number of the member's latest `Current` record in the log.
    number: u64,
}

impl ConsumerRecords {
    /// Returns whether the log holds no consumer protocol group of this name.
    pub(in crate::groups) fn is_void(&self) -> bool {
        self.epoch.is_none() && self.members.is_empty()
    }

    pub(in crate::groups) fn apply(&mut self, record: ConsumerRecord) {
        self.read += 1;
        match record {
            ConsumerRecord::Epoch(epoch) => self.epoch = epoch,
            ConsumerRecord::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or(0),
            ConsumerRecord::Member { member, about: Some(about) } => {
                self.members.entry(member).or_default().about = Some(about);
            }
            ConsumerRecord::Member { member, about: None } => drop(self.members.remove(&member)),
            ConsumerRecord::Target { member, partitions: Some(partitions) } => {
                self.members.entry(member).or_default().target = partitions;
            }
            ConsumerRecord::Current { member, current: Some(current) } => {
                let logged = self.members.entry(member).or_default();
                (logged.current, logged.number) = (current, self.read);
            }
            // These are removed together with the member.
            ConsumerRecord::Target { .. } | ConsumerRecord::Current { .. } => {}
        }
    }

    /// Begins to build the group from its records, or returns `None` if there is none.
    pub(in crate::groups) fn restore(
        self,
        name: &Name,
        own_times: OwnTimes,
        now: Now,
    ) -> Option<Restoration> {
        let mut group = Box::new(ConsumerGroup::new(name.clone(), now.wall, self.epoch?));
        group.own_times = own_times;
        // Some appends may have failed, and the coordinator may have been lost before it wrote them again.
        let epochs = self.members.values().map(|logged| logged.current.epoch).chain([self.target_epoch]);
        group.epoch = epochs.fold(group.epoch, i32::max);
        group.target_epoch = self.target_epoch;
        // If two members hold a partition, the later record wins: the earlier member's release was not logged.
        let order = self.members.iter().map(|(id, logged)| (logged.number, Reverse(id.clone()))).collect();
        Some(Restoration { group, members: self.members, order, is_inconsistent: false })
    }
}

/// A group that is being built from its records. It may have thousands of members, so they are added one at a time.
#[derive(Debug)]
pub(in crate::groups) struct Restoration {
    group: Box<ConsumerGroup>,
    /// The members that have not been added yet.
    members: SortedMap<Name, LoggedMember>,
    order: BinaryHeap<(u64, Reverse<Name>)>,
    /// Whether a member's assignment differs from its target: it got it after the append of a newer target had failed.
    is_inconsistent: bool,
}

impl Restoration {
    /// Adds the next member, whose session timeout starts now. Returns whether there was one.
    pub(in crate::groups) fn add_next(&mut self, cx: &mut Context<'_>) -> bool {
        let Some((_, Reverse(id))) = self.order.pop() else { return false };
        let Some(LoggedMember { about: Some(about), target, current, .. }) = self.members.remove(&id) else {
            return true;
        };
        let group = &mut self.group;
        if about.instance.as_ref().is_some_and(|instance| group.instances.contains_key(instance)) {
            // Another member has taken over the instance id, and this member's removal was not logged.
            group.unlogged.removed(&id);
            return true;
        }
        let Current { epoch, epoch_before, step, mut assigned, mut revoking, held_since } = current;
        for partitions in [&mut assigned, &mut revoking] {
            partitions.retain(|partition| !group.holders.contains_key(partition));
            group.holders.extend(partitions.iter().map(|&partition| (partition, id.clone())));
        }
        if let Some(instance) = &about.instance {
            group.instances.insert(instance.clone(), id.clone());
        }
        let timeout = about.rebalance_timeout;
        let mut member = Member {
            interest: group.interests.take(&about),
            about,
            epoch,
            epoch_before,
            step,
            assigned,
            revoking,
            held_since,
            target: Arc::new(target),
            ..Member::default()
        };
        member.update_held_since();
        self.is_inconsistent |= member.epoch > group.target_epoch
            || member.is_at(group.target_epoch) && member.assigned != *member.target;
        group.members.insert(id.clone(), member);
        group.count(&id);
        group.record_heartbeat(cx, &id);
        if step == Step::Revoking {
            cx.out.timers.set(group.revocation(&id), cx.now.mono + timeout);
        }
        true
    }

    /// Returns the group, once all members have been added.
    pub(in crate::groups) fn finish(mut self) -> Box<ConsumerGroup> {
        if self.is_inconsistent {
            // A new epoch recomputes all targets.
            self.group.epoch += 1;
            self.group.unlogged.epoch = true;
        }
        self.group
    }
}
