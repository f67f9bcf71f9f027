//! Groups of Kafka's consumer protocol (KIP-848), in which the coordinator assigns partitions and all communication happens in heartbeats.
//!
//! Any change to the members or their subscribed partitions raises the group epoch. The next heartbeat starts an incremental computation of
//! the target assignment and gets its response when that is done. All heartbeats that arrive meanwhile share the next round. Each member
//! reconciles independently: it first releases the partitions that others should get, and then receives those that no member holds any
//! more. So no partition has two consumers, and a member that keeps its partitions is not interrupted.
//!
//! The in-memory state runs ahead of the log: a member gets its response once everything that the response depends on is durable. Records
//! whose append failed are written again on the next heartbeat.
//!
//! Reading order: this file (the tables), `heartbeat` (members' requests), `rounds` (when targets are computed), `reconciliation` (from a
//! member's current to its target assignment), `interests` (subscriptions), `pattern`, `assignor` (the assignment algorithms), `classic`
//! (classic protocol members), `logged` (the logged state), `describe`.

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
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ringmain_base::time::{Mono, Now};
use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, TimestampMs};

use self::interests::{InterestId, Interests};
use self::rounds::Rounds;
use super::context::Context;
use super::timers::Timer;
use super::{Caller, Cause, GroupError, Leaving, Name, Rebalance};

pub use self::describe::{ConsumerGroupDescription, ConsumerMemberDescription, TopicShare};
pub(super) use self::heartbeat::{check_heartbeat, heartbeat_bytes};
pub(super) use self::logged::{ConsumerRecords, Current, MemberMetadata, Restoration, end_of_group};
pub(super) use self::rounds::{Heard, Next, Waiter};

/// A set of partitions of any topics.
pub(super) type Partitions = BTreeSet<PartitionId>;

/// For each partition, the member epoch since which the member has held it continuously (KIP-1251).
pub(super) type HeldSince = SortedMap<PartitionId, i32>;

/// The number of recent rebalances that a group remembers for diagnostics.
const REBALANCES_MAX: usize = 10;
/// The fixed memory cost of a member: its entries in the group's tables, its timers and its id.
const MEMBER_BYTES: usize = 1024;
/// The memory cost of a partition in a member's current or target assignment.
const PARTITION_BYTES: usize = 160;
/// The maximum logged size of such a partition: an index, an epoch and a topic entry of its own.
const PARTITION_LOGGED_BYTES: usize = 32;

/// A consumer protocol group. It lives as long as its coordinator, or until classic protocol members take over its name.
#[derive(Debug)]
pub(super) struct ConsumerGroup {
    name: Name,
    /// Incremented by every change that requires a new assignment.
    epoch: i32,
    /// The epoch for which the members' targets were computed.
    target_epoch: i32,
    since: TimestampMs,
    members: SortedMap<Name, Member>,
    /// The static members, by instance id.
    instances: SortedMap<String, Name>,
    /// The holder of each partition: the member that was given it and has not yet confirmed its release.
    holders: SortedMap<PartitionId, Name>,
    /// The members' subscriptions.
    interests: Interests,
    /// The heartbeats that wait for targets, and the progress of the computation.
    rounds: Rounds,
    /// The group's timing overrides as of the last heartbeat.
    own_times: OwnTimes,
    rebalances: VecDeque<Rebalance>,
    unlogged: logged::UnloggedChanges,
    /// The memory used by all members, excluding partitions.
    members_bytes: usize,
    /// The number of partitions in the members' current and target assignments.
    partitions: usize,
}

/// A member's progress towards its target assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Step {
    /// The member has reached its target or has not started reconciling.
    #[default]
    Stable,
    /// The member has to release partitions first.
    Revoking,
    /// Other members have not yet released partitions of this member's target.
    Waiting,
}

#[derive(Clone, Debug, Default)]
struct Member {
    about: MemberMetadata,
    interest: InterestId,
    /// The last epoch that the member was given; [`STATIC_LEAVE_EPOCH`] for a static member that will return.
    epoch: i32,
    /// The previous epoch, in case the member missed the response.
    epoch_before: i32,
    step: Step,
    assigned: Partitions,
    /// The partitions that the member has to release.
    revoking: Partitions,
    /// The epoch since which the member has held each partition in `assigned` or `revoking`.
    held_since: HeldSince,
    target: Arc<Partitions>,
    /// The memory and number of partitions currently accounted to the member.
    counted: (usize, usize),
    last_heartbeat: Mono,
    /// The member is removed if it sends no heartbeat for this long after `last_heartbeat`.
    session_timeout: Duration,
}

/// The epoch of a static member that has left and will return.
const STATIC_LEAVE_EPOCH: i32 = -2;

impl ConsumerGroup {
    /// Creates an empty group. Its epochs continue after `epoch`, above those that previous members may remember.
    pub(super) fn new(name: Name, now: TimestampMs, epoch: i32) -> Self {
        Self {
            name,
            epoch,
            target_epoch: epoch,
            since: now,
            members: SortedMap::new(),
            instances: SortedMap::new(),
            holders: SortedMap::new(),
            interests: Interests::default(),
            rounds: Rounds::default(),
            own_times: OwnTimes::default(),
            rebalances: VecDeque::new(),
            unlogged: logged::UnloggedChanges::default(),
            members_bytes: 0,
            partitions: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the memory used by a member, excluding partitions, or 0 if there is no such member.
    pub(super) fn bytes_of(&self, member: &str) -> usize {
        self.members.get(member).map_or(0, |known| member_bytes(&self.name, member, &known.about))
    }

    /// Returns when the group last became empty or non-empty.
    pub(super) fn since(&self) -> TimestampMs {
        self.since
    }

    /// Returns the memory used by the group.
    pub(super) fn bytes(&self) -> usize {
        let (topics, reads) = self.interests.bytes();
        self.name.len() + topics + reads + self.members_bytes + self.partitions * PARTITION_BYTES
    }

    /// Returns an upper bound on the size of a batch that holds the whole group.
    pub(super) fn logged_bytes(&self) -> usize {
        let (topics, _) = self.interests.bytes();
        self.name.len() + topics + self.members_bytes + self.partitions * PARTITION_LOGGED_BYTES
    }

    /// Returns the subscribed topics, or `None` while the members' patterns are unresolved.
    pub(super) fn topics(&self) -> Option<SortedSet<&str>> {
        let topics = self.interests.topics().map(|(topic, _)| &**topic);
        let is_reported = self.interests.is_resolved() || !self.interests.has_patterns();
        is_reported.then(|| topics.chain(self.interests.named().map(String::as_str)).collect())
    }

    /// Returns whether any member subscribes to a topic, or will once the topic has been examined.
    pub(super) fn reads(&self, topic: &str) -> bool {
        self.interests.any_matches(topic)
    }

    /// Checks that `from` may access offsets. Members must be in their current epoch; an empty group allows any client.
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

    /// Checks that `from` may commit offsets for these partitions; `None` is a partition that does not exist. A member with a stale epoch
    /// may commit for partitions that it has held since that epoch, because no other member has committed for them meanwhile.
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

    /// Removes members at an operator's request and returns a result for each.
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
        self.log_changes(cx);
        results
    }

    /// Removes a member whose session has timed out.
    pub(super) fn expire_session(&mut self, cx: &mut Context<'_>, id: &Name) {
        tracing::info!(group = %self.name, member = %id, "session is over");
        self.remove(cx, id, Cause::Silent);
        self.log_changes(cx);
    }

    /// Removes a member that has not released its revoked partitions in time or, in the classic protocol, has not rejoined or synced in
    /// time.
    pub(super) fn expire_revocation(&mut self, cx: &mut Context<'_>, id: &Name) {
        let is_late = |member: &Member| member.step == Step::Revoking || member.about.classic.is_some();
        if self.members.get(id).is_some_and(is_late) {
            tracing::info!(group = %self.name, member = %id, "partitions were not given back in time");
            self.remove(cx, id, Cause::NeverRevoked);
            self.log_changes(cx);
        }
    }

    /// Looks up a member by id. Fails if another member has taken over its instance id.
    fn find(&self, member: &str, instance: Option<&str>) -> Result<Name, GroupError> {
        if let Some(instance) = instance {
            let current = self.instances.get(instance).ok_or(GroupError::UnknownMember)?;
            if **current != *member {
                return Err(GroupError::FencedInstance);
            }
        }
        self.members.get_key_value(member).map(|(id, _)| id.clone()).ok_or(GroupError::UnknownMember)
    }

    /// Removes a member and starts a rebalance to reassign its partitions.
    fn remove(&mut self, cx: &mut Context<'_>, id: &Name, cause: Cause) {
        if self.take(cx, id).is_some() {
            self.rebalance(cx.now, id, cause);
            self.interests.remove_unused();
            if self.members.is_empty() {
                self.since = cx.now.wall;
            }
        }
    }

    /// Removes a member from all tables.
    fn take(&mut self, cx: &mut Context<'_>, id: &Name) -> Option<Member> {
        let member = self.members.remove(id)?;
        cx.out.timers.clear(self.session(id));
        cx.out.timers.clear(self.revocation(id));
        self.release(id, &member);
        if let Some(instance) = &member.about.instance {
            self.instances.remove(instance);
        }
        self.unlogged.removed(id);
        self.interests.leave(member.interest);
        self.members_bytes -= member.counted.0;
        self.partitions -= member.counted.1;
        Some(member)
    }

    /// Releases the partitions that a member holds.
    fn release(&mut self, id: &Name, member: &Member) {
        for partition in member.assigned.iter().chain(&member.revoking) {
            if self.holders.get(partition) == Some(id) {
                self.holders.remove(partition);
            }
        }
    }

    /// Raises the group epoch, because a new assignment is needed.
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

    fn record_heartbeat(&mut self, cx: &mut Context<'_>, id: &Name) {
        let session = self.session(id);
        let (_, session_timeout) = cx.settings.consumer_times(self.own_times);
        if let Some(member) = self.members.get_mut(id) {
            // Classic protocol members choose their own session timeout.
            let own = member.about.classic.as_ref().map(|classic| classic.session_timeout);
            (member.last_heartbeat, member.session_timeout) = (cx.now.mono, own.unwrap_or(session_timeout));
            cx.out.timers.set(session, member.last_heartbeat + member.session_timeout);
        }
    }

    fn session(&self, member: &Name) -> Timer {
        Timer::Session { group: self.name.clone(), member: member.clone() }
    }

    fn revocation(&self, member: &Name) -> Timer {
        Timer::Revocation { group: self.name.clone(), member: member.clone() }
    }

    /// Recomputes the memory and partitions accounted to a member.
    fn count(&mut self, id: &Name) {
        let Some(member) = self.members.get_mut(id) else { return };
        let before = member.counted;
        let partitions = member.assigned.len() + member.revoking.len() + member.target.len();
        member.counted = (member_bytes(&self.name, id, &member.about), partitions);
        self.members_bytes = self.members_bytes + member.counted.0 - before.0;
        self.partitions = self.partitions + partitions - before.1;
    }
}

/// Returns the memory used by a member, excluding partitions. Each of its three records contains its id and the group name.
fn member_bytes(group: &str, id: &str, about: &MemberMetadata) -> usize {
    MEMBER_BYTES + 3 * (group.len() + id.len()) + about.bytes()
}

impl MemberMetadata {
    /// Returns the memory used by the subscriber. The subscription holds the names a second time.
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

/// The default time that a member may take to release partitions.
const REBALANCE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(300);
