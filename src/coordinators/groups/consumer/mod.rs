//! Groups whose members are told by their coordinator what to read (KIP-848): Kafka's consumer protocol, of which all is said in
//! heartbeats.
//!
//! Whatever changes who reads or what there is to be read raises the group's epoch; the next heartbeat has a target worked out for
//! it, in pieces, and is answered then. All that come meanwhile share the next round. Every member goes there by itself: it gives back
//! first what others are to have, and gets what nobody holds any more. So no partition has two readers, and whoever keeps what it has
//! reads on.
//!
//! Memory runs ahead of the log: a member is answered when all that its answer rests on is durable. What the log has refused is
//! written again with the next heartbeat.
//!
//! Reading order: this file (the tables), `heartbeat` (what members say), `rounds` (when targets are worked out), `reconciliation` (from
//! what a member has to what it is to have), `interests` (what members read), `pattern`, `assignor` (who is to have what), `classic`
//! (members of the other protocol), `logged` (what stands in the log), `describe`.

mod assignor;
mod classic;
mod describe;
mod heartbeat;
mod interests;
mod logged;
mod pattern;
mod reconciliation;
mod rounds;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{PartitionId, TimestampMs};

use self::interests::{InterestId, Interests};
use self::rounds::Rounds;
use super::context::Context;
use super::timers::Timer;
use super::{Caller, Cause, GroupError, Leaving, Name, Rebalance};

pub use self::describe::{ConsumerGroupDescription, ConsumerMemberDescription, TopicShare};
pub(super) use self::heartbeat::{check_heartbeat, heartbeat_bytes};
pub(super) use self::logged::{ConsumerRecords, Current, Subscriber, end_of_group};
pub(super) use self::rounds::{Heard, Next, Waiter};

/// Partitions of any topics.
pub(super) type Partitions = BTreeSet<PartitionId>;

/// From which of its epochs on a member has held each partition without a break (KIP-1251).
pub(super) type HeldSince = BTreeMap<PartitionId, i32>;

/// Rebalances that a group remembers, for people.
const REBALANCES_MAX: usize = 10;
/// What any member costs in memory: its places in the group's tables, its timers, its id.
const MEMBER_BYTES: usize = 1024;
/// What a partition costs that a member has or is to have.
const PARTITION_BYTES: usize = 160;
/// The same in the log, at most: an index, an epoch, and a topic of its own.
const PARTITION_LOGGED_BYTES: usize = 32;

/// A group. Lives as long as its coordinator, or until members of the classic protocol take its name.
#[derive(Debug)]
pub(super) struct ConsumerGroup {
    name: Name,
    /// Rises with everything that asks for another assignment.
    epoch: i32,
    /// The one that the members' targets were worked out for.
    target_epoch: i32,
    since: TimestampMs,
    members: BTreeMap<Name, Member>,
    /// Static members by the ids that they keep.
    instances: BTreeMap<String, Name>,
    /// Who holds a partition: whoever has it, and has not said yet that it has given it back.
    holders: BTreeMap<PartitionId, Name>,
    /// What members read.
    interests: Interests,
    /// Who waits for targets, and how far these are.
    rounds: Rounds,
    /// As they were with the last heartbeat.
    own_times: OwnTimes,
    rebalances: VecDeque<Rebalance>,
    unlogged: logged::Unlogged,
    /// What all members hold in memory, partitions aside.
    members_bytes: usize,
    /// Partitions that members have or are to have.
    partitions: usize,
}

/// How far a member is on its way to its target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Step {
    /// It is there, or has not set out.
    #[default]
    Stable,
    /// It has to give something back first.
    Revoking,
    /// Others have not given back what it is to have.
    Waiting,
}

#[derive(Clone, Debug, Default)]
struct Member {
    about: Subscriber,
    interest: InterestId,
    /// What it was told last; [`AWAY`] for a static member that will come back.
    epoch: i32,
    /// The one before, in case it did not hear.
    epoch_before: i32,
    step: Step,
    assigned: Partitions,
    /// To be given back.
    revoking: Partitions,
    /// Since when it holds what stands in either.
    held_since: HeldSince,
    target: Arc<Partitions>,
    /// Memory and partitions that were counted for it.
    counted: (usize, usize),
    heard: Mono,
    /// After so much silence since then it counts as gone.
    session_timeout: Duration,
}

/// The epoch of a static member that has gone and will be back.
const AWAY: i32 = -2;

impl ConsumerGroup {
    /// A group without members. Its epochs begin behind those that members of before may remember.
    pub(super) fn new(name: Name, now: TimestampMs, epoch: i32) -> Self {
        Self {
            name,
            epoch,
            target_epoch: epoch,
            since: now,
            members: BTreeMap::new(),
            instances: BTreeMap::new(),
            holders: BTreeMap::new(),
            interests: Interests::default(),
            rounds: Rounds::default(),
            own_times: OwnTimes::default(),
            rebalances: VecDeque::new(),
            unlogged: logged::Unlogged::default(),
            members_bytes: 0,
            partitions: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Memory that a member holds, partitions aside; nothing if there is no such.
    pub(super) fn bytes_of(&self, member: &str) -> usize {
        self.members.get(member).map_or(0, |known| member_bytes(&self.name, member, &known.about))
    }

    /// Since when it has been without members, or has had some.
    pub(super) fn since(&self) -> TimestampMs {
        self.since
    }

    /// Memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        let (topics, reads) = self.interests.bytes();
        self.name.len() + topics + reads + self.members_bytes + self.partitions * PARTITION_BYTES
    }

    /// What one batch needs to hold all of it, at most.
    pub(super) fn logged_bytes(&self) -> usize {
        let (topics, _) = self.interests.bytes();
        self.name.len() + topics + self.members_bytes + self.partitions * PARTITION_LOGGED_BYTES
    }

    /// The topics that members read; none while it is not known which ones their patterns mean.
    pub(super) fn topics(&self) -> Option<BTreeSet<&str>> {
        let topics = self.interests.topics().map(|(topic, _)| &**topic);
        let is_told = self.interests.is_known() || !self.interests.has_patterns();
        is_told.then(|| topics.chain(self.interests.named().map(String::as_str)).collect())
    }

    /// Whether members read a topic, or will once it was looked at.
    pub(super) fn reads(&self, topic: &str) -> bool {
        self.interests.mean(topic)
    }

    /// Whether `from` may speak of offsets: members in their present epoch, and anybody where there are no members.
    pub(super) fn check_caller(&self, from: &Caller) -> Result<(), GroupError> {
        if from.generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        let id = self.find(&from.member, from.instance.as_deref())?;
        let member = &self.members[&id];
        match &member.about.classic {
            _ if member.epoch == from.generation => Ok(()),
            Some(_) => Err(GroupError::StaleGeneration),
            None => Err(GroupError::StaleMemberEpoch),
        }
    }

    /// Whether `from` may commit offsets of these partitions, none for one that is not there. A member that has not heard of its present
    /// epoch may do so for what it has held since the one that it knows: nobody else has committed there meanwhile.
    pub(super) fn check_commit(
        &self,
        from: &Caller,
        mut partitions: impl Iterator<Item = Option<PartitionId>>,
    ) -> Result<(), GroupError> {
        let checked = self.check_caller(from);
        if !matches!(checked, Err(GroupError::StaleMemberEpoch | GroupError::StaleGeneration)) {
            return checked;
        }
        let known = self.members.get(from.member.as_str());
        let Some(member) = known.filter(|member| from.generation < member.epoch) else { return checked };
        let has_held = |partition: PartitionId| {
            member.held_since.get(&partition).is_some_and(|&since| since <= from.generation)
        };
        if partitions.all(|partition| partition.is_some_and(has_held)) { Ok(()) } else { checked }
    }

    /// An operator removes members: a result for each.
    pub(super) fn remove_members(
        &mut self,
        cx: &mut Context<'_>,
        leaving: &[Leaving],
    ) -> Vec<Result<(), GroupError>> {
        let results = leaving.iter().map(|Leaving { member, instance }| {
            let id = match instance {
                Some(instance) if member.is_empty() => {
                    self.instances.get(instance).cloned().ok_or(GroupError::UnknownMember)?
                }
                _ => self.find(member, instance.as_deref())?,
            };
            self.remove(cx, &id, Cause::Left);
            Ok(())
        });
        let results = results.collect();
        self.write_down(cx);
        results
    }

    /// Nothing was heard of a member for its session timeout.
    pub(super) fn expire_session(&mut self, cx: &mut Context<'_>, id: &Name) {
        tracing::info!(group = %self.name, member = %id, "session is over");
        self.remove(cx, id, Cause::Silent);
        self.write_down(cx);
    }

    /// A member has not given back in time what others are to have; or, in the classic protocol, not done what it was asked for.
    pub(super) fn expire_revocation(&mut self, cx: &mut Context<'_>, id: &Name) {
        let is_late = |member: &Member| member.step == Step::Revoking || member.about.classic.is_some();
        if self.members.get(id).is_some_and(is_late) {
            tracing::info!(group = %self.name, member = %id, "partitions were not given back in time");
            self.remove(cx, id, Cause::NeverRevoked);
            self.write_down(cx);
        }
    }

    /// The member of that id, if nobody has taken over its instance id.
    fn find(&self, member: &str, instance: Option<&str>) -> Result<Name, GroupError> {
        if let Some(instance) = instance {
            let current = self.instances.get(instance).ok_or(GroupError::UnknownMember)?;
            if **current != *member {
                return Err(GroupError::FencedInstance);
            }
        }
        self.members.get_key_value(member).map(|(id, _)| id.clone()).ok_or(GroupError::UnknownMember)
    }

    /// A member is gone: what it held is free, and the others are to share it.
    fn remove(&mut self, cx: &mut Context<'_>, id: &Name, cause: Cause) {
        if self.take(cx, id).is_some() {
            self.rebalance(cx.now, id, cause);
            self.interests.forget_unused();
            if self.members.is_empty() {
                self.since = cx.now.wall;
            }
        }
    }

    /// Takes a member out of all tables.
    fn take(&mut self, cx: &mut Context<'_>, id: &Name) -> Option<Member> {
        let member = self.members.remove(id)?;
        cx.out.timers.clear(self.session(id));
        cx.out.timers.clear(self.revocation(id));
        self.release(id, &member);
        if let Some(instance) = &member.about.instance {
            self.instances.remove(instance);
        }
        self.unlogged.gone(id);
        self.interests.leave(member.interest);
        self.members_bytes -= member.counted.0;
        self.partitions -= member.counted.1;
        Some(member)
    }

    /// What a member held is free.
    fn release(&mut self, id: &Name, member: &Member) {
        for partition in member.assigned.iter().chain(&member.revoking) {
            if self.holders.get(partition) == Some(id) {
                self.holders.remove(partition);
            }
        }
    }

    /// Something asks for another assignment.
    fn rebalance(&mut self, now: Now, by: &Name, cause: Cause) {
        self.epoch += 1;
        self.unlogged.epoch = true;
        tracing::info!(group = %self.name, epoch = self.epoch, member = %by, %cause, "group rebalances");
        if self.rebalances.len() == REBALANCES_MAX {
            self.rebalances.pop_front();
        }
        let rebalance = Rebalance { at: now.wall, ended: None, cause, member: by.clone(), reason: None };
        self.rebalances.push_back(rebalance);
    }

    fn hear(&mut self, cx: &mut Context<'_>, id: &Name) {
        let session = self.session(id);
        let (_, session_timeout) = cx.settings.consumer_times(self.own_times);
        if let Some(member) = self.members.get_mut(id) {
            // Members of the classic protocol decide on their own.
            let own = member.about.classic.as_ref().map(|classic| classic.session_timeout);
            (member.heard, member.session_timeout) = (cx.now.mono, own.unwrap_or(session_timeout));
            cx.out.timers.set(session, member.heard + member.session_timeout);
        }
    }

    fn session(&self, member: &Name) -> Timer {
        Timer::Session { group: self.name.clone(), member: member.clone() }
    }

    fn revocation(&self, member: &Name) -> Timer {
        Timer::Revocation { group: self.name.clone(), member: member.clone() }
    }

    /// Counts what a member holds anew.
    fn count(&mut self, id: &Name) {
        let Some(member) = self.members.get_mut(id) else { return };
        let before = member.counted;
        let partitions = member.assigned.len() + member.revoking.len() + member.target.len();
        member.counted = (member_bytes(&self.name, id, &member.about), partitions);
        self.members_bytes = self.members_bytes + member.counted.0 - before.0;
        self.partitions = self.partitions + partitions - before.1;
    }
}

/// What a member holds in memory, partitions aside. Each of its three records names it and its group.
fn member_bytes(group: &str, id: &str, about: &Subscriber) -> usize {
    MEMBER_BYTES + 3 * (group.len() + id.len()) + about.bytes()
}

impl Subscriber {
    /// Memory that it holds; the subscription has the names, too.
    fn bytes(&self) -> usize {
        let Self { instance, rack, client_id, client_host, user, topics, pattern, assignor, classic, .. } =
            self;
        let texts = [instance, rack, pattern, assignor].into_iter().flatten();
        let protocols = classic.iter().flat_map(|classic| &classic.protocols);
        protocols.map(|protocol| protocol.name.len() + protocol.metadata.len() + 64).sum::<usize>()
            + client_id.len()
            + client_host.len()
            + user.as_ref().map_or(0, |user| user.len())
            + 2 * texts.map(String::len).sum::<usize>()
            + 2 * topics.iter().map(|topic| topic.len() + 64).sum::<usize>()
    }
}

/// What any member may take to give partitions back, if it does not say.
const REBALANCE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(300);
