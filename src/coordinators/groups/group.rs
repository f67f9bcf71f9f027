//! One group with all that is known of it, whichever protocol its members speak.

use std::collections::BTreeSet;

use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, TimestampMs};

use super::consumer::{ConsumerGroup, end_of_group};
use super::context::Context;
use super::membership::Membership;
use super::offsets::{Offsets, Retention};
use super::record::Record;
use super::{
    Answer, Caller, ConsumerGroupDescription, ConsumerHeartbeat, GroupDescription, GroupError, GroupSummary,
    LeaveGroup, Name, SyncGroup, Ticket, Topics,
};

/// What any group costs in memory.
pub(super) const GROUP_BYTES: usize = 1024;

/// A group with all that is known of it.
#[derive(Debug)]
pub struct Group {
    /// Members of the classic protocol that assign among themselves; nobody while the coordinator assigns.
    pub(super) membership: Membership,
    /// The coordinator assigns, as for members of the consumer protocol. There may be some of the classic one among them.
    pub(super) consumers: Option<Box<ConsumerGroup>>,
    pub offsets: Offsets,
    /// The log holds something of it, or has held offsets: its end has to be written there before the group is forgotten.
    pub(super) is_logged: bool,
}

impl Group {
    pub(super) fn new(membership: Membership) -> Self {
        Self { membership, consumers: None, offsets: Offsets::default(), is_logged: false }
    }

    pub(super) fn bytes(&self) -> usize {
        let consumers = self.consumers.as_ref().map_or(0, |consumers| consumers.bytes());
        GROUP_BYTES + self.membership.bytes() + consumers + self.offsets.bytes()
    }

    /// What one batch needs to write it down, or to forget it, at most.
    pub(super) fn logged_bytes(&self) -> usize {
        let consumers = self.consumers.as_ref().map_or(0, |consumers| consumers.logged_bytes());
        GROUP_BYTES + self.membership.bytes() + consumers + self.offsets.bytes()
    }

    /// Whether nobody is there or about to come.
    pub(super) fn is_deserted(&self) -> bool {
        self.membership.is_deserted() && self.consumers.as_ref().is_none_or(|consumers| consumers.is_empty())
    }

    /// Whether it has no members.
    pub(super) fn is_empty(&self) -> bool {
        self.membership.is_empty() && self.consumers.as_ref().is_none_or(|consumers| consumers.is_empty())
    }

    /// Whether nothing would be lost with it.
    pub(super) fn is_void(&self) -> bool {
        let has_work = self.consumers.as_ref().is_some_and(|consumers| consumers.has_work());
        !self.is_logged && self.offsets.is_empty() && self.is_deserted() && !has_work
    }

    /// Whether its members are consumers.
    pub(super) fn has_consumers(&self) -> bool {
        self.consumers.is_some() || self.membership.has_consumers()
    }

    /// The topics that members read, as far as they tell; none if one of them does not.
    pub(super) fn topics(&self) -> Option<BTreeSet<&str>> {
        match &self.consumers {
            Some(consumers) => consumers.topics(),
            None => self.membership.topics(),
        }
    }

    /// Whether members tell that they read a topic.
    pub(super) fn reads(&self, topic: &str) -> bool {
        match &self.consumers {
            Some(consumers) => consumers.reads(topic),
            None => self.membership.topics().is_some_and(|topics| topics.contains(topic)),
        }
    }

    /// Others answer from now on: whoever waits for somebody else is told.
    pub(super) fn close(&mut self, cx: &mut Context<'_>) {
        self.membership.close(cx);
        if let Some(consumers) = &mut self.consumers {
            consumers.refuse_all(cx, &GroupError::NotCoordinator);
        }
    }

    /// Which offsets it may do without.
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

    /// Whether offsets of these partitions may be committed, all of them; none stands for one that is not there.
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

    /// A member of the classic protocol wants its assignment.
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
                cx.answer(ticket, Answer::Sync(synced));
            }
            None => self.membership.sync(cx, ticket, sync),
        }
    }

    /// A member of the classic protocol lives.
    pub(super) fn heartbeat(&mut self, cx: &mut Context<'_>, from: &Caller) -> Result<(), GroupError> {
        match &mut self.consumers {
            Some(consumers) => consumers.hear_classic(cx, from),
            None => self.membership.heartbeat(cx, from),
        }
    }

    pub(super) fn leave(&mut self, cx: &mut Context<'_>, leave: LeaveGroup) -> Vec<Result<(), GroupError>> {
        match &mut self.consumers {
            Some(consumers) => consumers.remove_members(cx, &leave.members),
            None => self.membership.leave(cx, leave),
        }
    }

    /// The session of a member is over.
    pub(super) fn expire_session(&mut self, cx: &mut Context<'_>, member: &Name) {
        match &mut self.consumers {
            Some(consumers) => consumers.expire_session(cx, member),
            None => self.membership.expire_session(cx, member),
        }
    }

    /// A member of the consumer protocol takes part. From the first one on the coordinator assigns, also to members of the classic
    /// protocol that are there; an error where they cannot do with that, or leave it no place.
    pub(super) fn take_consumers(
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

    /// The log holds this epoch of a group of the consumer protocol: where nobody is there, epochs go on from it.
    pub(super) fn recall(&mut self, now: TimestampMs, name: &Name, epoch: i32) {
        self.is_logged = true;
        if self.consumers.is_none() && self.membership.is_deserted() {
            let mut consumers = ConsumerGroup::new(name.clone(), now, epoch);
            // A generation of the classic protocol may be on its way behind this epoch.
            consumers.forget_log();
            self.consumers = Some(Box::new(consumers));
        }
    }

    /// Memory that a member of the consumer protocol holds; nothing if none has that id.
    pub(super) fn consumer_bytes(&self, member: &str) -> usize {
        self.consumers.as_ref().map_or(0, |consumers| consumers.bytes_of(member))
    }

    /// Members of the classic protocol are among themselves again, and assign, where none of the other one is left.
    pub(super) fn take_classic(&mut self, cx: &mut Context<'_>, topics: &dyn Topics, name: &str) {
        if let Some(mut consumers) = self.consumers.take_if(|consumers| consumers.is_left()) {
            let generation = consumers.hand_over(cx, topics, self.membership.generation());
            self.membership = Membership::restore(Name::from(name), generation, cx);
        }
    }

    /// What has to be written, beside its offsets, for the log to hold nothing of it; as a group of the other protocol, too, of which the
    /// log may have refused the end.
    pub(super) fn tombstones(&self, name: &Name) -> Vec<Record> {
        let mut records: Vec<Record> = match &self.consumers {
            Some(consumers) => consumers.tombstones().collect(),
            None => end_of_group(name).into(),
        };
        records.push(Record::Group { group: name.clone(), generation: None });
        records
    }
}
