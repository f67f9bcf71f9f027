//! The complete state of one group, whichever protocol its members use.

use ringmain_base::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use super::consumer::{ConsumerGroup, end_of_group};
use super::context::Context;
use super::journal::AppendAction;
use super::membership::Membership;
use super::offsets::{Offsets, Retention};
use super::record::Record;
use super::{
    Caller, ConsumerGroupDescription, ConsumerHeartbeat, GroupDescription, GroupError, GroupReply,
    GroupSummary, LeaveGroup, Name, SyncGroup, Ticket, Topics,
};

/// The fixed memory cost of a group.
pub(super) const GROUP_BYTES: usize = 1024;

/// The complete state of a group.
#[derive(Debug)]
pub struct Group {
    /// The classic protocol members, which assign partitions among themselves. Empty while the coordinator assigns.
    pub(super) membership: Membership,
    /// Set while the coordinator assigns, as in the consumer protocol. May also include classic protocol members.
    pub(super) consumers: Option<Box<ConsumerGroup>>,
    pub offsets: Offsets,
    /// Where the partitions of the topics [without an offset](super::uncommitted) ended when the first member joined. It is not logged.
    pub(super) ends_at_join: SortedMap<PartitionId, Offset>,
    /// The log has records of the group, or has had offsets of it, so tombstones must be written before the group is dropped.
    pub(super) is_logged: bool,
}

impl Group {
    pub(super) fn new(membership: Membership) -> Self {
        Self {
            membership,
            consumers: None,
            offsets: Offsets::default(),
            ends_at_join: SortedMap::new(),
            is_logged: false,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let consumers = self.consumers.as_ref().map_or(0, |consumers| consumers.bytes());
        let ends = self.ends_at_join.len() * size_of::<(PartitionId, Offset)>();
        GROUP_BYTES + self.membership.bytes() + consumers + self.offsets.bytes() + ends
    }

    /// Returns an upper bound on the size of a batch that logs or deletes the whole group.
    pub(super) fn logged_bytes(&self) -> usize {
        let consumers = self.consumers.as_ref().map_or(0, |consumers| consumers.logged_bytes());
        GROUP_BYTES + self.membership.bytes() + consumers + self.offsets.bytes()
    }

    /// Returns whether the group has neither members nor pending ones.
    pub(super) fn is_deserted(&self) -> bool {
        self.membership.is_deserted() && self.consumers.as_ref().is_none_or(|consumers| consumers.is_empty())
    }

    /// Returns whether the group has no members.
    pub(super) fn is_empty(&self) -> bool {
        self.membership.is_empty() && self.consumers.as_ref().is_none_or(|consumers| consumers.is_empty())
    }

    /// Returns whether the group can be dropped without losing any state.
    pub(super) fn is_void(&self) -> bool {
        let has_work = self.consumers.as_ref().is_some_and(|consumers| consumers.has_work());
        !self.is_logged && self.offsets.is_empty() && self.is_deserted() && !has_work
    }

    /// Returns whether the group's members are consumers.
    pub(super) fn has_consumers(&self) -> bool {
        self.consumers.is_some() || self.membership.has_consumers()
    }

    /// Returns the topics that the members subscribe to, or `None` if any member's subscription is unknown.
    pub(super) fn topics(&self) -> Option<SortedSet<&str>> {
        match &self.consumers {
            Some(consumers) => consumers.topics(),
            None => self.membership.topics(),
        }
    }

    /// Returns whether the members are known to subscribe to a topic.
    pub(super) fn reads(&self, topic: &str) -> bool {
        match &self.consumers {
            Some(consumers) => consumers.reads(topic),
            None => self.membership.topics().is_some_and(|topics| topics.contains(topic)),
        }
    }

    /// Returns whether the group reads all partitions of a topic, unlike consumers that assign themselves some.
    pub(super) fn follows(&self, topic: &str) -> bool {
        if self.is_empty() {
            // The group's consumers are away, e.g. for a restart. They will resume their partitions and read the others too.
            self.has_consumers() && self.offsets.commits_of(topic).next().is_some()
        } else {
            self.reads(topic)
        }
    }

    /// Fails the requests of members that wait for other members, because another coordinator takes over.
    pub(super) fn close(&mut self, cx: &mut Context<'_>) {
        self.membership.close(cx);
        if let Some(consumers) = &mut self.consumers {
            consumers.refuse_all(cx, &GroupError::NotCoordinator);
        }
    }

    /// Returns the rule by which the group's offsets expire.
    pub(super) fn retention(&self) -> Retention {
        match &self.consumers {
            Some(consumers) if consumers.is_empty() => Retention::Since(consumers.since()),
            Some(_) => Retention::SinceCommit,
            None => self.membership.retention(),
        }
    }

    pub(super) fn summary(&self) -> GroupSummary {
        match &self.consumers {
            Some(consumers) => consumers.summary(),
            None => self.membership.summary(),
        }
    }

    pub(super) fn describe(&self, now: Mono) -> GroupDescription {
        match &self.consumers {
            Some(consumers) => consumers.describe(now),
            None => self.membership.describe(now),
        }
    }

    pub(super) fn describe_consumers(&self) -> Result<ConsumerGroupDescription, GroupError> {
        let consumers = self.consumers.as_ref().ok_or(GroupError::OtherProtocol)?;
        Ok(consumers.describe_in_full())
    }

    /// Checks that the caller may commit offsets for all of these partitions. `None` stands for a partition that does not exist.
    pub(super) fn check_commit(
        &mut self,
        cx: &mut Context<'_>,
        from: &Caller,
        partitions: impl Iterator<Item = Option<PartitionId>>,
    ) -> Result<(), GroupError> {
        match &self.consumers {
            Some(consumers) => consumers.check_commit(from, partitions),
            None => self.membership.check_commit(cx, from),
        }
    }

    /// Logs what the log lacks of the membership. That precedes a member's offsets, or the next coordinator would let the partition's former
    /// owner replace them.
    pub(super) fn log_membership(&mut self, cx: &mut Context<'_>, name: &Name) {
        if let Some(consumers) = &mut self.consumers {
            consumers.log_changes(cx);
        } else if let Some(generation) = self.membership.unlogged.as_deref()
            && !cx.out.journal.unapplied_of(name).any(|record| matches!(record, Record::Group { .. }))
        {
            let record = Record::Group { group: name.clone(), generation: Some(generation.clone()) };
            cx.out.journal.push(cx.now.wall, vec![record], AppendAction::Nothing);
        }
    }

    /// Handles a classic protocol member's request for its assignment.
    pub(super) fn sync(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        ticket: Ticket,
        sync: SyncGroup,
    ) {
        match &mut self.consumers {
            Some(consumers) => {
                let synced = consumers.sync(cx, topics, &sync);
                cx.respond(ticket, GroupReply::Sync(synced));
            }
            None => self.membership.sync(cx, ticket, sync),
        }
    }

    /// Handles a heartbeat of a classic protocol member.
    pub(super) fn heartbeat(&mut self, cx: &mut Context<'_>, from: &Caller) -> Result<(), GroupError> {
        match &mut self.consumers {
            Some(consumers) => consumers.handle_classic_heartbeat(cx, from),
            None => self.membership.heartbeat(cx, from),
        }
    }

    pub(super) fn leave(&mut self, cx: &mut Context<'_>, leave: LeaveGroup) -> Vec<Result<(), GroupError>> {
        match &mut self.consumers {
            Some(consumers) => consumers.remove_members(cx, &leave.members),
            None => self.membership.leave(cx, leave),
        }
    }

    /// Handles the expiry of a member's session.
    pub(super) fn expire_session(&mut self, cx: &mut Context<'_>, member: &Name) {
        match &mut self.consumers {
            Some(consumers) => consumers.expire_session(cx, member),
            None => self.membership.expire_session(cx, member),
        }
    }

    /// Converts the group to the consumer protocol, if necessary, for a member of that protocol. The coordinator then also assigns for the
    /// existing classic members. Returns an error if those cannot be converted or leave no place for the new member.
    pub(super) fn convert_to_consumer_protocol(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        beat: &ConsumerHeartbeat,
    ) -> Result<&mut ConsumerGroup, GroupError> {
        let consumers = match self.consumers.take() {
            Some(consumers) => consumers,
            None => {
                let name = Name::from(beat.group.as_str());
                let instance = beat.instance.as_deref();
                let mut consumers = ConsumerGroup::of_classic(cx, topics, &name, &self.membership, instance)?;
                self.membership.dissolve(cx);
                self.membership = Membership::new(name, cx.now.wall);
                consumers.begin(cx);
                Box::new(consumers)
            }
        };
        Ok(self.consumers.insert(consumers))
    }

    /// Records that the log has this consumer protocol epoch for the group. If the group is empty, its epochs continue from there.
    pub(super) fn recall(&mut self, now: TimestampMs, name: &Name, epoch: i32) {
        self.is_logged = true;
        if self.consumers.is_none() && self.membership.is_deserted() {
            let mut consumers = ConsumerGroup::new(name.clone(), now, epoch);
            // A classic protocol generation may be in flight after this epoch.
            consumers.forget_log();
            self.consumers = Some(Box::new(consumers));
        }
    }

    /// Returns the memory used by a consumer protocol member, or 0 if there is none with that id.
    pub(super) fn consumer_bytes(&self, member: &str) -> usize {
        self.consumers.as_ref().map_or(0, |consumers| consumers.bytes_of(member))
    }

    /// Converts the group back to the classic protocol if no consumer protocol member is left.
    pub(super) fn convert_to_classic_protocol(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        name: &str,
    ) {
        if let Some(mut consumers) = self.consumers.take_if(|consumers| consumers.is_left()) {
            let generation = consumers.hand_over(cx, topics, self.membership.generation());
            self.membership = Membership::restore(Name::from(name), generation, cx);
        }
    }

    /// Returns the tombstones that remove the group, apart from its offsets, from the log. They cover both protocols, because the append of
    /// earlier tombstones may have failed.
    pub(super) fn tombstones(&self, name: &Name) -> Vec<Record> {
        let mut records: Vec<Record> = match &self.consumers {
            Some(consumers) => consumers.tombstones().collect(),
            None => end_of_group(name).into(),
        };
        records.push(Record::Group { group: name.clone(), generation: None });
        records
    }
}
