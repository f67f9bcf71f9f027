//! Who is in a group, and how its members agree on who reads what: Kafka's classic protocol.
//!
//! `Empty`: nobody is there. `PreparingRebalance`: members join a new generation, known ones are waited for.
//! `CompletingRebalance`: all have joined, the leader assigns. `Stable`: everybody can have its assignment.
//! What members say about themselves and what they are assigned is opaque here: so cooperative rebalancing needs nothing.
//!
//! Reading order: this file (the tables), `join` (requests to join), `rebalance` (from one generation to the next), `sync`
//! (assignments), `leave` (who goes, and who is gone), `speak` (heartbeats, and whose commits count), `handover` (to a coordinator that
//! assigns), `coverage` (partitions that nobody reads), `describe`.

mod coverage;
mod describe;
mod handover;
mod join;
mod leave;
mod member;
mod rebalance;
mod speak;
mod sync;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ringmain_shard::time::Mono;
use ringmain_wire::ids::TimestampMs;

use self::member::{Member, Waiting};
use super::context::Context;
use super::record::Generation;
use super::timers::Timer;
use super::{Answer, GroupError, Name};

pub use self::describe::{GroupState, GroupType, MemberStep};
pub(super) use self::member::join_bytes;
pub use self::rebalance::{Cause, Rebalance};

/// How far a group is on its way to the next generation.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// Without members.
    Empty,
    /// Members join.
    Joining {
        /// Of a group that was empty: up to when newcomers can put the first generation off.
        first_until: Option<Mono>,
    },
    /// The leader's assignment is missing, or not durable yet.
    Syncing {
        /// It has come.
        is_storing: bool,
        /// Who has not asked for it.
        missing: BTreeSet<Name>,
    },
    /// Everybody has an assignment.
    Stable {
        /// Who has not asked for it.
        missing: BTreeSet<Name>,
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
    /// The leader is a static member that may have come back since it assigned.
    leader_came_back: bool,
    members: BTreeMap<Name, Member>,
    /// Static members by the ids that they keep.
    instances: BTreeMap<String, Name>,
    /// Ids that were given out and that nobody has joined with yet (KIP-394).
    newcomers: BTreeSet<Name>,
    /// How many members wait for the next generation.
    joined: usize,
    /// How many members know each protocol.
    protocols: BTreeMap<String, usize>,
    rebalances: VecDeque<Rebalance>,
    bytes: usize,
}

impl Membership {
    /// A group that nobody has joined.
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
            leader_came_back: false,
            members: BTreeMap::new(),
            instances: BTreeMap::new(),
            newcomers: BTreeSet::new(),
            joined: 0,
            protocols: BTreeMap::new(),
            rebalances: VecDeque::new(),
            bytes: name_bytes,
        }
    }

    /// A group as its log tells it. Its members have their session timeouts from now on to be heard of.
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
            restored.hear(cx, &id);
        }
        restored.phase = Phase::Stable { missing: BTreeSet::new() };
        restored.protocol = Some(protocol);
        restored.leader = generation.leader;
        let leader = restored.leader.as_ref().and_then(|leader| restored.members.get(leader));
        restored.leader_came_back = leader.is_some_and(|leader| leader.instance.is_some());
        let first = restored.members.keys().next().cloned();
        if restored.leader.is_none()
            && let Some(first) = first
        {
            // The coordinator assigned until now. Members read on what they have until all have joined again.
            restored.rebalance(cx, &first, Cause::TookOver, None);
        }
        restored
    }

    pub(super) fn generation(&self) -> i32 {
        self.generation
    }

    /// The log holds this generation: where nobody is there, numbers go on from it.
    pub(super) fn recall(&mut self, generation: &Generation) {
        if self.phase == Phase::Empty && self.generation < generation.number {
            self.generation = generation.number;
            self.protocol_type.clone_from(&generation.protocol_type);
        }
    }

    /// Another coordinator has taken over: whoever waits is told.
    pub(super) fn close(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        for id in ids {
            self.end_wait(cx, &id, GroupError::NotCoordinator);
        }
    }

    /// Whether nobody is there or about to come.
    pub(super) fn is_deserted(&self) -> bool {
        self.phase == Phase::Empty && self.newcomers.is_empty()
    }

    /// Whether it has no members.
    pub(super) fn is_empty(&self) -> bool {
        self.phase == Phase::Empty
    }

    /// Memory that it holds.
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

    /// Takes a member out of all tables; whoever waits for it is the caller's to answer.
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

    /// A member is gone. If it waits for something it is told so, and can join again if it lives.
    fn remove(&mut self, cx: &mut Context<'_>, id: &Name) {
        if let Some(member) = self.take(cx, id) {
            refuse(cx, member.waiting, GroupError::UnknownMember);
        }
    }

    /// A member begins to wait. What it waited for before it has given up; that is answered all the same.
    fn wait(&mut self, cx: &mut Context<'_>, id: &Name, waiting: Waiting) {
        self.end_wait(cx, id, GroupError::Rebalancing);
        let Some(member) = self.members.get_mut(id) else { return };
        member.waiting = Some(waiting);
        member.heard = cx.now.mono;
        self.joined += usize::from(member.waits_for_join());
        let session = self.session(id);
        cx.out.timers.clear(session);
    }

    /// A member no longer waits: gives what it waited for.
    fn stop_waiting(&mut self, id: &Name) -> Option<Waiting> {
        let member = self.members.get_mut(id)?;
        self.joined -= usize::from(member.waits_for_join());
        member.waiting.take()
    }

    /// A member waits in vain.
    fn end_wait(&mut self, cx: &mut Context<'_>, id: &Name, error: GroupError) {
        let waiting = self.stop_waiting(id);
        refuse(cx, waiting, error);
    }

    /// Something was heard of a member: its session goes on, unless it waits for us.
    fn hear(&mut self, cx: &mut Context<'_>, id: &Name) {
        let session = self.session(id);
        if let Some(member) = self.members.get_mut(id) {
            member.heard = cx.now.mono;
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

/// Answers whoever waits with an error.
fn refuse(cx: &mut Context<'_>, waiting: Option<Waiting>, error: GroupError) {
    match waiting {
        Some(Waiting::Join(ticket)) => cx.answer(ticket, Answer::Join(Err(error))),
        Some(Waiting::Sync(ticket)) => cx.answer(ticket, Answer::Sync(Err(error))),
        None => {}
    }
}
