//! From one generation to the next.

use core::fmt;
use std::collections::BTreeSet;

use ringmain_wire::ids::TimestampMs;

use super::member::{Member, Waiting};
use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::journal::Then;
use crate::groups::record::{Generation, Record};
use crate::groups::timers::Timer;
use crate::groups::{Answer, GroupError, Name};

/// Rebalances that a group remembers, for people.
const REBALANCES_MAX: usize = 10;
/// The longest reason of a client that is remembered, in bytes.
const REASON_BYTES_MAX: usize = 255;

/// What began a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member joined.
    Joined,
    /// A member changed what it says about itself: its topics, what it owns.
    Changed,
    /// The leader wants to assign again.
    Asked,
    /// A member left.
    Left,
    /// Nothing was heard of a member for its session timeout.
    Silent,
    /// A member joined and never asked for its assignment.
    NeverSynced,
    /// The leader's assignment could not be stored.
    NotStored,
    /// A member did not give partitions back within its rebalance timeout.
    NeverRevoked,
    /// Topics that are read have come, gone or grown.
    NewPartitions,
    /// Members of the classic protocol were left to assign among themselves.
    TookOver,
}

impl fmt::Display for Cause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Joined => "joined",
            Self::Changed => "changed its topics or what it owns",
            Self::Asked => "leads and wanted to assign again",
            Self::Left => "left",
            Self::Silent => "sent no heartbeat for its session timeout",
            Self::NeverSynced => "joined and never asked for its assignment",
            Self::NotStored => "assigned, but the log did not take it",
            Self::NeverRevoked => "did not give partitions back in time",
            Self::NewPartitions => "reads topics that have other partitions now",
            Self::TookOver => "took over assigning from the broker",
        })
    }
}

/// A rebalance of the past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebalance {
    /// When it began.
    pub at: TimestampMs,
    /// When everybody had an assignment; none if it has not come to that.
    pub ended: Option<TimestampMs>,
    /// What began it,
    pub cause: Cause,
    /// and who.
    pub member: Name,
    /// What the member gave as its reason (KIP-800).
    pub reason: Option<String>,
}

impl Rebalance {
    /// Memory that it takes; its member may be gone, and only it know the name.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.member.len() + self.reason.as_ref().map_or(0, String::len)
    }
}

impl Membership {
    /// Something asks for another generation: begins it, or goes on with the one that has begun.
    pub(super) fn rebalance(
        &mut self,
        cx: &mut Context<'_>,
        by: &Name,
        cause: Cause,
        reason: Option<String>,
    ) {
        if matches!(self.phase, Phase::Joining { .. }) {
            self.complete_if_all_joined(cx);
        } else {
            self.begin(cx, by, cause, reason);
        }
    }

    /// Nobody is left to be waited for, perhaps. A first generation waits for its time all the same.
    pub(super) fn complete_if_all_joined(&mut self, cx: &mut Context<'_>) {
        if self.phase == (Phase::Joining { first_until: None }) && self.have_all_joined() {
            self.complete_join(cx);
        }
    }

    fn begin(&mut self, cx: &mut Context<'_>, by: &Name, cause: Cause, reason: Option<String>) {
        tracing::info!(group = %self.group, generation = self.generation, member = %by, %cause, ?reason, "group rebalances");
        self.remember(cx.now.wall, by, cause, reason);
        self.refuse_syncs(cx, &GroupError::Rebalancing);
        cx.out.timers.clear(Timer::Sync { group: self.group.clone() });
        let latest = cx.now.mono + self.rebalance_timeout();
        let join = Timer::Join { group: self.group.clone() };
        if self.phase == Phase::Empty {
            self.enter(cx, Phase::Joining { first_until: Some(latest) });
            let delay = cx.settings.initial_rebalance_delay;
            if delay.is_zero() {
                self.complete_join(cx);
            } else {
                cx.out.timers.set(join, latest.min(cx.now.mono + delay));
            }
        } else {
            self.enter(cx, Phase::Joining { first_until: None });
            if self.have_all_joined() {
                self.complete_join(cx);
            } else {
                cx.out.timers.set(join, latest);
            }
        }
    }

    /// Nobody is waited for any longer: whoever has joined makes up the next generation.
    pub(in crate::groups) fn complete_join(&mut self, cx: &mut Context<'_>) {
        if !matches!(self.phase, Phase::Joining { .. }) {
            return;
        }
        cx.out.timers.clear(Timer::Join { group: self.group.clone() });
        // Static members may come back to what they had for as long as their sessions last.
        let is_late = |member: &Member| !member.waits_for_join() && member.instance.is_none();
        let late: Vec<Name> =
            self.members.iter().filter(|(_, member)| is_late(member)).map(|(id, _)| id.clone()).collect();
        for id in &late {
            tracing::info!(group = %self.group, member = %id, "member did not join the next generation in time");
            self.remove(cx, id);
        }
        if self.members.is_empty() {
            self.become_empty(cx);
            return;
        }
        let has_joined = |id: &Name| self.members.get(id).is_some_and(Member::waits_for_join);
        if !self.leader.as_ref().is_some_and(has_joined) {
            let Some(first) = self.members.keys().find(|id| has_joined(id)).cloned() else {
                // Only static members are left, and all are away: they come back or their sessions end.
                let latest = cx.now.mono + self.rebalance_timeout();
                cx.out.timers.set(Timer::Join { group: self.group.clone() }, latest);
                return;
            };
            self.leader = Some(first);
        }
        self.begin_generation(cx);
    }

    fn begin_generation(&mut self, cx: &mut Context<'_>) {
        self.generation = self.generation.wrapping_add(1).max(1);
        self.protocol = self.choose_protocol();
        self.leader_came_back = false;
        let joined = self.members.iter().filter(|(_, member)| member.waits_for_join());
        let joined: BTreeSet<Name> = joined.map(|(id, _)| id.clone()).collect();
        for id in &joined {
            let Some(Waiting::Join(ticket)) = self.stop_waiting(id) else { continue };
            if let Some(member) = self.members.get_mut(id) {
                member.is_new = false;
            }
            self.hear(cx, id);
            let told = self.joined(id, self.leader.as_ref() == Some(id));
            cx.answer(ticket, Answer::Join(Ok(told)));
        }
        tracing::info!(
            group = %self.group, generation = self.generation, members = self.members.len(), "generation begins"
        );
        let latest = cx.now.mono + self.rebalance_timeout();
        cx.out.timers.set(Timer::Sync { group: self.group.clone() }, latest);
        self.enter(cx, Phase::Syncing { is_storing: false, missing: joined });
    }

    /// The last member is gone.
    pub(super) fn become_empty(&mut self, cx: &mut Context<'_>) {
        for timer in [Timer::Join { group: self.group.clone() }, Timer::Sync { group: self.group.clone() }] {
            cx.out.timers.clear(timer);
        }
        self.generation = self.generation.wrapping_add(1).max(1);
        self.protocol = None;
        self.leader = None;
        self.enter(cx, Phase::Empty);
        self.note_ended(cx.now.wall);
        tracing::info!(group = %self.group, generation = self.generation, "group has no members");
        let record = self.record(cx.now.wall, |_| unreachable!("there are no members"));
        // If this fails, the members of before are found in the log, and their sessions end once more.
        cx.out.journal.push(cx.now.wall, vec![record], Then::Nothing);
    }

    /// The generation with these assignments, to be written down.
    pub(super) fn record(&self, now: TimestampMs, assignment: impl Fn(&Name) -> bytes::Bytes) -> Record {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| member.record(id, protocol, assignment(id)));
        let generation = Generation {
            protocol_type: self.protocol_type.clone(),
            number: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since: Some(now),
            members: members.collect(),
        };
        Record::Group { group: self.group.clone(), generation: Some(generation) }
    }

    /// Everybody has an assignment, or nobody is left who would want one.
    pub(super) fn note_ended(&mut self, now: TimestampMs) {
        if let Some(last) = self.rebalances.back_mut() {
            last.ended = Some(now);
        }
    }

    fn have_all_joined(&self) -> bool {
        self.joined == self.members.len() && self.newcomers.is_empty()
    }

    fn rebalance_timeout(&self) -> core::time::Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    fn remember(&mut self, at: TimestampMs, by: &Name, cause: Cause, reason: Option<String>) {
        if self.rebalances.len() == REBALANCES_MAX
            && let Some(oldest) = self.rebalances.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
        let reason = reason.filter(|reason| !reason.is_empty()).map(|mut reason| {
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
            reason
        });
        let rebalance = Rebalance { at, ended: None, cause, member: by.clone(), reason };
        self.bytes += rebalance.bytes();
        self.rebalances.push_back(rebalance);
    }
}
