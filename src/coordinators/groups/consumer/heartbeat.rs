//! Handles the heartbeats with which members join, stay in and leave a group.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, TopicId};

use super::assignor::Assignor;
use super::interests::InterestId;
use super::pattern::compile;
use super::rounds::{Heard, PendingHeartbeat, Waiter};
use super::{
    ConsumerGroup, Member, MemberMetadata, Partitions, REBALANCE_TIMEOUT_DEFAULT, STATIC_LEAVE_EPOCH, Step,
    member_bytes,
};
use crate::groups::context::Context;
use crate::groups::record::TEXT_BYTES_MAX;
use crate::groups::{Cause, ConsumerHeard, ConsumerHeartbeat, GroupError, Name, Topics};

/// The epoch with which a member joins. A lower epoch means that it leaves.
pub(super) const JOIN_EPOCH: i32 = 0;

impl ConsumerGroup {
    /// Handles a heartbeat. One that has to wait gets its response from [`work`](Self::work).
    pub(in crate::groups) fn heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        beat: ConsumerHeartbeat,
        waiter: Waiter,
    ) -> Result<Option<Heard>, GroupError> {
        self.own_times = topics.own_times(&self.name);
        if beat.epoch < JOIN_EPOCH {
            let heard = self.leave(cx, &beat)?;
            self.log_changes(cx);
            return Ok(Some((waiter, Ok(heard))));
        }
        let beat = self.apply_heartbeat(cx, beat, waiter)?;
        Ok(self.respond_or_wait(cx, beat))
    }

    /// Handles a member that leaves, permanently or temporarily.
    fn leave(&mut self, cx: &mut Context<'_>, beat: &ConsumerHeartbeat) -> Result<ConsumerHeard, GroupError> {
        let id = self.find(&beat.member, beat.instance.as_deref())?;
        if beat.epoch == STATIC_LEAVE_EPOCH {
            self.record_heartbeat(cx, &id);
            cx.out.timers.clear(self.revocation(&id));
            self.drop_revoked(&id);
            if let Some(member) = self.members.get_mut(&id) {
                (member.epoch, member.step) = (STATIC_LEAVE_EPOCH, Step::Stable);
            }
            self.unlogged.member(&id).current = true;
        } else {
            self.remove(cx, &id, Cause::Left);
        }
        Ok(ConsumerHeard {
            member: id,
            epoch: beat.epoch,
            heartbeat_every: cx.settings.consumer_times(self.own_times).0,
            assignment: None,
        })
    }

    /// Applies the heartbeat of a joining or existing member.
    fn apply_heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        beat: ConsumerHeartbeat,
        waiter: Waiter,
    ) -> Result<PendingHeartbeat, GroupError> {
        let (id, is_new) = self.identify_member(cx, &beat)?;
        let is_full = beat.rebalance_timeout.is_some()
            && (beat.topics.is_some() || beat.pattern.is_some())
            && beat.partitions.is_some();
        let sends_full_assignment = is_full || beat.epoch == JOIN_EPOCH;
        let reported = beat.partitions.clone();
        let member = self.members.get_mut(&id).expect("it was recognized");
        let previous_assignment = member.assigned.clone();
        let change = member.about.update(beat);
        if change.is_subscription {
            let before = member.interest;
            member.interest = self.interests.take(&member.about);
            self.interests.leave(before);
            self.interests.remove_unused();
        }
        if change.is_any {
            self.unlogged.member(&id).about = true;
            self.count(&id);
        }
        if is_new {
            self.rebalance(cx.now, &id, Cause::Joined);
        } else if change.is_subscription {
            self.rebalance(cx.now, &id, Cause::Changed);
        }
        self.record_heartbeat(cx, &id);
        Ok(PendingHeartbeat { waiter, member: id, sends_full_assignment, reported, previous_assignment })
    }

    /// Identifies the member that sent a heartbeat and returns whether it is new.
    fn identify_member(
        &mut self,
        cx: &mut Context<'_>,
        beat: &ConsumerHeartbeat,
    ) -> Result<(Name, bool), GroupError> {
        let id = Name::from(beat.member.as_str());
        let joins = beat.epoch == JOIN_EPOCH;
        let known = match &beat.instance {
            Some(instance) => self.instances.get(instance).cloned(),
            None => self.members.get_key_value(&id).map(|(id, _)| id.clone()),
        };
        let Some(known) = known else {
            if !joins {
                return Err(GroupError::UnknownMember);
            }
            if self.members.len() >= cx.settings.members_max {
                return Err(GroupError::Full);
            }
            // The id may belong to a member with no instance id or a different one.
            self.take(cx, &id);
            if self.members.is_empty() {
                self.since = cx.now.wall;
            }
            self.insert(id.clone(), Member { about: MemberMetadata::new(beat), ..Member::default() });
            return Ok((id, true));
        };
        if known != id {
            let before = &self.members[&known];
            // Classic protocol members do not announce that they will return.
            let is_released = before.epoch == STATIC_LEAVE_EPOCH
                || before.about.classic.is_some()
                || beat.classic.is_some();
            match joins {
                false => return Err(GroupError::FencedInstance),
                true if !is_released => return Err(GroupError::UnreleasedInstance),
                true => self.replace(cx, &known, &id),
            }
        }
        if joins {
            // A joining member owns nothing: its revoked partitions are free, and its assigned ones are given to it again.
            self.drop_revoked(&id);
            if let Some(member) = self.members.get_mut(&id) {
                (member.epoch, member.epoch_before, member.step) = (JOIN_EPOCH, JOIN_EPOCH, Step::Stable);
                member.held_since.clear();
            }
            self.unlogged.member(&id).current = true;
        } else {
            self.members[&id].check_epoch(beat.epoch, beat.partitions.as_ref())?;
        }
        Ok((id, false))
    }

    pub(super) fn insert(&mut self, id: Name, mut member: Member) {
        (member.interest, member.counted) = (self.interests.take(&member.about), (0, 0));
        if let Some(instance) = &member.about.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        for &partition in member.assigned.iter().chain(&member.revoking) {
            self.holders.insert(partition, id.clone());
        }
        self.unlogged.mark_all(&id);
        self.members.insert(id.clone(), member);
        self.count(&id);
    }

    /// Handles a static member that has returned under a new id.
    fn replace(&mut self, cx: &mut Context<'_>, before: &Name, id: &Name) {
        self.rounds.rename(before, id);
        // If another member has the new id, that member is considered gone.
        if self.take(cx, id).is_some() {
            self.rebalance(cx.now, id, Cause::Left);
        }
        if let Some(member) = self.take(cx, before) {
            self.insert(id.clone(), member);
        }
    }

    fn drop_revoked(&mut self, id: &Name) {
        let Some(member) = self.members.get_mut(id) else { return };
        for partition in core::mem::take(&mut member.revoking) {
            self.holders.remove(&partition);
            member.held_since.remove(&partition);
        }
    }

    /// Returns whether the targets contain every partition of the subscribed topics exactly once, and give no member a partition that it
    /// does not subscribe to.
    pub(super) fn covers_targets(&self) -> bool {
        let targets: Partitions =
            self.members.values().flat_map(|member| member.target.iter()).copied().collect();
        let count: usize = self.members.values().map(|member| member.target.len()).sum();
        let partitions: usize = self.interests.topics().map(|(_, topic)| topic.partitions as usize).sum();
        let mut reads: SortedMap<InterestId, SortedMap<TopicId, u32>> = SortedMap::new();
        for Member { interest, .. } in self.members.values() {
            reads.entry(*interest).or_insert_with(|| {
                let reads = self.interests.reads(*interest);
                reads.values().map(|topic| (topic.id, topic.partitions)).collect()
            });
        }
        let reads_its_target = |member: &Member| {
            let reads = &reads[&member.interest];
            let is_read = |partition: &PartitionId| {
                reads.get(&partition.topic).is_some_and(|&partitions| partition.index.get() < partitions)
            };
            member.target.iter().all(is_read)
        };
        count == partitions && targets.len() == count && self.members.values().all(reads_its_target)
    }
}

/// Validates a heartbeat independently of any group.
pub(in crate::groups) fn check_heartbeat(beat: &ConsumerHeartbeat) -> Result<(), GroupError> {
    let ConsumerHeartbeat {
        group, member, instance, rack, client_id, client_host, pattern, assignor, ..
    } = beat;
    let texts = [instance, rack, pattern, assignor].into_iter().flatten();
    let texts = texts.chain(beat.topics.iter().flatten()).chain([group, member, client_id, client_host]);
    if texts.into_iter().any(|text| text.len() > TEXT_BYTES_MAX) {
        return Err(GroupError::TooLarge);
    }
    let wrong = match beat.epoch {
        _ if group.is_empty() => "the group id must not be empty",
        _ if member.is_empty() => "the member id must not be empty",
        JOIN_EPOCH if beat.rebalance_timeout.is_none() => "a joining member must have a rebalance timeout",
        JOIN_EPOCH if beat.topics.is_none() && pattern.is_none() => {
            "a joining member must subscribe to topics or a pattern"
        }
        JOIN_EPOCH if beat.partitions.as_ref().is_some_and(|owned| !owned.is_empty()) => {
            "a joining member must not own partitions"
        }
        STATIC_LEAVE_EPOCH if instance.is_none() => "only a member with an instance id can leave temporarily",
        ..STATIC_LEAVE_EPOCH => "the member epoch is invalid",
        _ => "",
    };
    if !wrong.is_empty() {
        return Err(GroupError::InvalidRequest(wrong));
    }
    if assignor.as_deref().is_some_and(|assignor| Assignor::of(assignor).is_none()) {
        return Err(GroupError::UnknownAssignor);
    }
    // Check this before touching the group, so that a member that cannot join does not change the group's protocol.
    pattern.as_deref().map_or(Ok(None), compile).map(drop)
}

/// Returns the memory that a member will use according to its heartbeat, excluding partitions.
pub(in crate::groups) fn heartbeat_bytes(beat: &ConsumerHeartbeat) -> usize {
    let mut about = MemberMetadata::new(beat);
    about.update(beat.clone());
    member_bytes(&beat.group, &beat.member, &about)
}

impl Member {
    /// Checks that `epoch` is the member's current epoch, or its previous one if it may have missed the last response.
    fn check_epoch(&self, epoch: i32, owned: Option<&Partitions>) -> Result<(), GroupError> {
        let has_only_its_own = || owned.is_some_and(|owned| owned.is_subset(&self.assigned));
        if epoch == self.epoch || (epoch < self.epoch && epoch == self.epoch_before && has_only_its_own()) {
            Ok(())
        } else {
            Err(GroupError::FencedMemberEpoch)
        }
    }
}

/// What a heartbeat has changed in a member's metadata.
#[derive(Clone, Copy, Debug, Default)]
struct MetadataChanges {
    is_any: bool,
    is_subscription: bool,
}

impl MemberMetadata {
    fn new(beat: &ConsumerHeartbeat) -> Self {
        Self {
            instance: beat.instance.clone(),
            rebalance_timeout: REBALANCE_TIMEOUT_DEFAULT,
            ..Self::default()
        }
    }

    /// Applies the fields of a heartbeat. Absent fields stay unchanged.
    fn update(&mut self, beat: ConsumerHeartbeat) -> MetadataChanges {
        let ConsumerHeartbeat {
            rack,
            client_id,
            client_host,
            user,
            rebalance_timeout,
            topics,
            pattern,
            assignor,
            classic,
            ..
        } = beat;
        let topics = topics.map(|topics| topics.into_iter().collect());
        let pattern = pattern.map(|pattern| Some(pattern).filter(|pattern| !pattern.is_empty()));
        let is_named = set(&mut self.topics, topics) | set(&mut self.pattern, pattern);
        let is_user = set(&mut self.user, Some(user));
        // A different user may be authorized to see different topics.
        let is_subscription = is_named || is_user && self.pattern.is_some();
        let is_other_change = is_user
            | set(&mut self.rack, rack.map(Some))
            | set(&mut self.client_id, Some(client_id))
            | set(&mut self.client_host, Some(client_host))
            | set(&mut self.rebalance_timeout, rebalance_timeout)
            | set(&mut self.assignor, assignor.map(Some))
            | set(&mut self.classic, Some(classic));
        MetadataChanges { is_any: is_subscription || is_other_change, is_subscription }
    }
}

/// Sets `field` if there is a value, and returns whether it changed.
fn set<T: PartialEq>(field: &mut T, value: Option<T>) -> bool {
    match value {
        Some(value) if *field != value => {
            *field = value;
            true
        }
        _ => false,
    }
}
