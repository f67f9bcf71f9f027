//! Kafka's classic group protocol: tracks the members of a group and lets them agree on an assignment.
//!
//! `Empty`: there are no members. `PreparingRebalance`: members join a new generation, and known members are waited for.
//! `CompletingRebalance`: all have joined and the leader assigns. `Stable`: every member can fetch its assignment. Member metadata and
//! assignments are opaque here, so cooperative rebalancing needs no special support.
//!
//! Reading order: this file (the tables), `join` (join requests), `rebalance` (from one generation to the next), `sync` (assignments),
//! `leave` (departures and expiry), `validation` (heartbeats and commit checks), `handover` (conversion to the consumer protocol), `coverage`
//! (unassigned partitions), `describe`.

mod coverage;
mod describe;
mod handover;
mod join;
mod leave;
mod member;
mod rebalance;
mod sync;
mod validation;

use std::collections::VecDeque;

use ringmain_base::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TimestampMs;

use self::member::{Member, Waiting};
use super::context::Context;
use super::record::Generation;
use super::timers::Timer;
use super::{GroupError, GroupReply, Name};

pub use self::describe::{GroupState, GroupType, MemberStep};
pub(super) use self::member::join_bytes;
pub use self::rebalance::{Cause, Rebalance};

/// A group's progress towards its next generation.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// The group has no members.
    Empty,
    /// Members are joining.
    Joining {
        /// For a previously empty group: the latest time to which new members can delay the first generation.
        initial_deadline: Option<Mono>,
    },
    /// The leader's assignment is missing, or not durable yet.
    Syncing {
        /// The assignment has arrived and is being logged.
        is_storing: bool,
        /// The members that have not requested their assignment yet.
        missing: SortedSet<Name>,
    },
    /// Every member has an assignment.
    Stable {
        /// The members that have not requested their assignment yet.
        missing: SortedSet<Name>,
    },
}

/// The members of a group. Lives as long as its coordinator.
#[derive(Debug)]
pub(super) struct Membership {
    group: Name,
    phase: Phase,
    since: TimestampMs,
    generation: i32,
    protocol_type: Option<String>,
    protocol: Option<String>,
    leader: Option<Name>,
    /// The leader is a static member that may have restarted since it computed the assignment.
    leader_rejoined: bool,
    members: SortedMap<Name, Member>,
    /// The static members, by instance id.
    instances: SortedMap<String, Name>,
    /// Pending members: ids that were handed out and have not been used to join yet (KIP-394).
    newcomers: SortedSet<Name>,
    /// The number of members waiting for the next generation.
    joined: usize,
    /// The number of members that support each protocol.
    protocols: SortedMap<String, usize>,
    rebalances: VecDeque<Rebalance>,
    /// The latest generation that members were given, if a full disk has kept it out of the log.
    pub(super) unlogged: Option<Box<Generation>>,
    bytes: usize,
}

impl Membership {
    /// Creates an empty group.
    pub(super) fn new(group: Name, now: TimestampMs) -> Self {
        let name_bytes = group.len();
        Self {
            group,
            phase: Phase::Empty,
            since: now,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            leader_rejoined: false,
            members: SortedMap::new(),
            instances: SortedMap::new(),
            newcomers: SortedSet::new(),
            joined: 0,
            protocols: SortedMap::new(),
            rebalances: VecDeque::new(),
            unlogged: None,
            bytes: name_bytes,
        }
    }

    /// Restores a group from its logged generation. The members' session timeouts start now.
    pub(super) fn restore(group: Name, generation: Generation, cx: &mut Context<'_>) -> Self {
        let mut restored = Self::new(group, generation.since.unwrap_or(cx.now.wall));
        restored.generation = generation.number;
        restored.protocol_type = generation.protocol_type;
        let Some(protocol) = generation.protocol.filter(|_| !generation.members.is_empty()) else {
            return restored;
        };
        for record in generation.members {
            let id = record.id.clone();
            let member = Member::restored(cx.now.mono, record, &protocol);
            restored.insert(id.clone(), member);
            restored.record_activity(cx, &id);
        }
        restored.phase = Phase::Stable { missing: SortedSet::new() };
        restored.protocol = Some(protocol);
        restored.leader = generation.leader;
        let leader = restored.leader.as_ref().and_then(|leader| restored.members.get(leader));
        restored.leader_rejoined = leader.is_some_and(|leader| leader.instance.is_some());
        let first = restored.members.keys().next().cloned();
        if restored.leader.is_none()
            && let Some(first) = first
        {
            // The coordinator has assigned until now. Members keep their partitions until all have rejoined.
            restored.rebalance(cx, &first, Cause::TookOver, None);
        }
        restored
    }

    pub(super) fn generation(&self) -> i32 {
        self.generation
    }

    /// Records that the log has this generation. If the group is empty, its generation numbers continue from there.
    pub(super) fn recall(&mut self, generation: &Generation) {
        if self.phase == Phase::Empty && self.generation < generation.number {
            self.generation = generation.number;
            self.protocol_type.clone_from(&generation.protocol_type);
        }
    }

    /// Fails all waiting requests, because another coordinator has taken over.
    pub(super) fn close(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        for id in ids {
            self.fail_wait(cx, &id, GroupError::NotCoordinator);
        }
    }

    /// Returns whether the group has neither members nor pending ones.
    pub(super) fn is_deserted(&self) -> bool {
        self.phase == Phase::Empty && self.newcomers.is_empty()
    }

    /// Returns whether the group has no members.
    pub(super) fn is_empty(&self) -> bool {
        self.phase == Phase::Empty
    }

    /// Returns the memory used by the membership.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn insert(&mut self, id: Name, member: Member) {
        self.bytes += member.bytes();
        self.joined += usize::from(member.waits_for_join());
        for protocol in &member.protocols {
            *self.protocols.entry(protocol.name.clone()).or_default() += 1;
        }
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.members.insert(id, member);
    }

    /// Removes a member from all tables. The caller must respond to its waiting request, if any.
    fn take(&mut self, cx: &mut Context<'_>, id: &Name) -> Option<Member> {
        let member = self.members.remove(id)?;
        cx.out.timers.clear(self.session(id));
        self.bytes -= member.bytes();
        self.joined -= usize::from(member.waits_for_join());
        for protocol in &member.protocols {
            if let Some(count) = self.protocols.get_mut(&protocol.name) {
                *count -= 1;
                if *count == 0 {
                    self.protocols.remove(&protocol.name);
                }
            }
        }
        if let Some(instance) = &member.instance {
            self.instances.remove(instance);
        }
        if let Phase::Syncing { missing, .. } | Phase::Stable { missing } = &mut self.phase {
            missing.remove(id);
        }
        Some(member)
    }

    /// Removes a member and fails its waiting request, if any. If the member is alive, it can rejoin.
    fn remove(&mut self, cx: &mut Context<'_>, id: &Name) {
        if let Some(member) = self.take(cx, id) {
            refuse(cx, member.waiting, GroupError::UnknownMember);
        }
    }

    /// Makes a member wait. Its previous waiting request is abandoned but still gets a response.
    fn wait(&mut self, cx: &mut Context<'_>, id: &Name, waiting: Waiting) {
        self.fail_wait(cx, id, GroupError::Rebalancing);
        let Some(member) = self.members.get_mut(id) else { return };
        member.waiting = Some(waiting);
        member.last_seen = cx.now.mono;
        self.joined += usize::from(member.waits_for_join());
        let session = self.session(id);
        cx.out.timers.clear(session);
    }

    /// Ends a member's wait and returns its waiting request.
    fn stop_waiting(&mut self, id: &Name) -> Option<Waiting> {
        let member = self.members.get_mut(id)?;
        self.joined -= usize::from(member.waits_for_join());
        member.waiting.take()
    }

    /// Fails a member's waiting request with `error`.
    fn fail_wait(&mut self, cx: &mut Context<'_>, id: &Name, error: GroupError) {
        let waiting = self.stop_waiting(id);
        refuse(cx, waiting, error);
    }

    /// Records activity of a member and restarts its session timer, unless it is waiting for the coordinator.
    fn record_activity(&mut self, cx: &mut Context<'_>, id: &Name) {
        let session = self.session(id);
        if let Some(member) = self.members.get_mut(id) {
            member.last_seen = cx.now.mono;
            if member.waiting.is_none() {
                cx.out.timers.set(session, cx.now.mono + member.session_timeout);
            }
        }
    }

    fn session(&self, member: &Name) -> Timer {
        Timer::Session { group: self.group.clone(), member: member.clone() }
    }

    fn enter(&mut self, cx: &Context<'_>, phase: Phase) {
        self.phase = phase;
        self.since = cx.now.wall;
    }
}

/// Responds to a waiting request with an error.
fn refuse(cx: &mut Context<'_>, waiting: Option<Waiting>, error: GroupError) {
    match waiting {
        Some(Waiting::Join(ticket)) => cx.respond(ticket, GroupReply::Join(Err(error))),
        Some(Waiting::Sync(ticket)) => cx.respond(ticket, GroupReply::Sync(Err(error))),
        None => {}
    }
}
