//! Rebalances: the transition from one generation to the next.

use core::fmt;

use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TimestampMs;

use super::member::{Member, Waiting};
use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::journal::AppendAction;
use crate::groups::record::{Generation, Record};
use crate::groups::timers::Timer;
use crate::groups::{GroupError, GroupReply, Name};

/// The number of recent rebalances that a group remembers for diagnostics.
const REBALANCES_MAX: usize = 10;
/// The maximum stored length of a client's reason, in bytes.
const REASON_BYTES_MAX: usize = 255;

/// What triggered a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member joined.
    Joined,
    /// A member changed its metadata, such as its subscription or its owned partitions.
    Changed,
    /// The leader wants to assign again.
    Asked,
    /// A member left.
    Left,
    /// A member's session timed out.
    Silent,
    /// A member joined and never requested its assignment.
    NeverSynced,
    /// The leader's assignment could not be stored.
    NotStored,
    /// A member did not release partitions within its rebalance timeout.
    NeverRevoked,
    /// Subscribed topics were created, deleted or given more partitions.
    NewPartitions,
    /// Only classic protocol members remain, and they now assign among themselves.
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

/// A past rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebalance {
    /// When the rebalance began.
    pub at: TimestampMs,
    /// When every member had an assignment, or `None` if that has not happened.
    pub ended: Option<TimestampMs>,
    /// What triggered the rebalance.
    pub cause: Cause,
    /// The member that triggered it.
    pub member: Name,
    /// What the member gave as its reason (KIP-800).
    pub reason: Option<String>,
}

impl Rebalance {
    /// Returns the memory used. The name is included, because the member may be gone and this may be its last reference.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.member.len() + self.reason.as_ref().map_or(0, String::len)
    }
}

impl Membership {
    /// Starts a rebalance, or continues the one in progress.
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

    /// Completes the join phase if all members have joined. A first generation still waits for its initial delay.
    pub(super) fn complete_if_all_joined(&mut self, cx: &mut Context<'_>) {
        if self.phase == (Phase::Joining { initial_deadline: None }) && self.have_all_joined() {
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
            self.enter(cx, Phase::Joining { initial_deadline: Some(latest) });
            let delay = cx.settings.initial_rebalance_delay;
            if delay.is_zero() {
                self.complete_join(cx);
            } else {
                cx.out.timers.set(join, latest.min(cx.now.mono + delay));
            }
        } else {
            self.enter(cx, Phase::Joining { initial_deadline: None });
            if self.have_all_joined() {
                self.complete_join(cx);
            } else {
                cx.out.timers.set(join, latest);
            }
        }
    }

    /// Ends the join phase: the members that have joined form the next generation.
    pub(in crate::groups) fn complete_join(&mut self, cx: &mut Context<'_>) {
        if !matches!(self.phase, Phase::Joining { .. }) {
            return;
        }
        cx.out.timers.clear(Timer::Join { group: self.group.clone() });
        // Static members may return to their assignments for as long as their sessions last.
        let has_overdue_timers = |member: &Member| !member.waits_for_join() && member.instance.is_none();
        let late: Vec<Name> = self
            .members
            .iter()
            .filter(|(_, member)| has_overdue_timers(member))
            .map(|(id, _)| id.clone())
            .collect();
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
                // Only static members remain, and all are away. Wait until they return or their sessions expire.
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
        self.leader_rejoined = false;
        let joined = self.members.iter().filter(|(_, member)| member.waits_for_join());
        let joined: SortedSet<Name> = joined.map(|(id, _)| id.clone()).collect();
        for id in &joined {
            let Some(Waiting::Join(ticket)) = self.stop_waiting(id) else { continue };
            if let Some(member) = self.members.get_mut(id) {
                member.is_new = false;
            }
            self.record_activity(cx, id);
            let response = self.joined(id, self.leader.as_ref() == Some(id));
            cx.respond(ticket, GroupReply::Join(Ok(response)));
        }
        tracing::info!(
            group = %self.group, generation = self.generation, members = self.members.len(), "generation begins"
        );
        let latest = cx.now.mono + self.rebalance_timeout();
        cx.out.timers.set(Timer::Sync { group: self.group.clone() }, latest);
        self.enter(cx, Phase::Syncing { is_storing: false, missing: joined });
    }

    /// Makes the group empty after its last member has gone.
    pub(super) fn become_empty(&mut self, cx: &mut Context<'_>) {
        for timer in [Timer::Join { group: self.group.clone() }, Timer::Sync { group: self.group.clone() }] {
            cx.out.timers.clear(timer);
        }
        self.generation = self.generation.wrapping_add(1).max(1);
        self.protocol = None;
        self.leader = None;
        self.enter(cx, Phase::Empty);
        self.mark_rebalance_ended(cx.now.wall);
        tracing::info!(group = %self.group, generation = self.generation, "group has no members");
        let record = self.record(cx.now.wall, |_| unreachable!("there are no members"));
        // If this append fails, the previous members are restored from the log and their sessions expire again.
        cx.out.journal.push(cx.now.wall, vec![record], AppendAction::Nothing);
    }

    /// Returns the log record of the generation with these assignments.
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

    /// Marks the last rebalance as complete, because every member has an assignment or none is left.
    pub(super) fn mark_rebalance_ended(&mut self, now: TimestampMs) {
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
