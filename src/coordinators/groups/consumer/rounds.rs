//! Holds heartbeats until the target assignment is known. It is computed incrementally, in rounds: all heartbeats that arrive during one
//! round share the next.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use ringmain_base::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::consumer_protocol::PROTOCOL_TYPE;

use super::assignor::{Assigning, AssignorMember};
use super::interests::InterestId;
use super::{ConsumerGroup, Partitions, STATIC_LEAVE_EPOCH};
use crate::groups::context::Context;
use crate::groups::journal::{AppendAction, FailureCount};
use crate::groups::topic_log::TopicLog;
use crate::groups::{Cause, ConsumerHeard, GroupError, GroupReply, Joined, Name, Ticket, Topics};
use ringmain_scheduling::allowance::Allowance;

/// The cost, in steps, of responding to a heartbeat, excluding its partitions.
const RESPONSE_STEPS: usize = 10;
/// The next round waits for further members for this multiple of the previous round's duration.
const ROUND_DELAY_FACTOR: u32 = 3;
/// The maximum wait between two rounds.
const ROUND_DELAY_MAX: Duration = Duration::from_secs(1);

/// The request that waits for a member's assignment.
#[derive(Debug)]
pub(in crate::groups) enum Waiter {
    /// A consumer protocol heartbeat.
    Heartbeat(Ticket),
    /// The join of a classic protocol member, with its assignment protocol.
    Join(Ticket, Option<String>),
}

/// A waiting request and the result of its heartbeat.
pub(in crate::groups) type Heard = (Waiter, Result<ConsumerHeard, GroupError>);

/// When a group's work continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Next {
    AtOnce,
    At(Mono),
    /// On the next heartbeat.
    OnNextHeartbeat,
}

/// The parts of a heartbeat that its response depends on.
#[derive(Debug)]
pub(super) struct PendingHeartbeat {
    pub(super) waiter: Waiter,
    pub(super) member: Name,
    /// The response includes the assignment even if it is unchanged.
    pub(super) sends_full_assignment: bool,
    /// The partitions that the member reports as owned, if it does.
    pub(super) reported: Option<Partitions>,
    pub(super) previous_assignment: Partitions,
}

/// The assignment rounds of one group.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The heartbeats that wait for the next round.
    waiting: Vec<PendingHeartbeat>,
    current_round: Option<Round>,
    /// The heartbeats of completed rounds, ready for their responses.
    ready: VecDeque<PendingHeartbeat>,
    /// The number of topic changes seen so far.
    changes: Option<u64>,
    /// The subscriptions have been fully resolved at least once.
    has_resolved: bool,
    /// No round begins before this.
    next_round_at: Mono,
}

#[derive(Debug)]
struct Round {
    assigning: Assigning,
    /// The group's epoch when the round began.
    epoch: i32,
    began: Mono,
    waiting: Vec<PendingHeartbeat>,
}

impl Rounds {
    pub(super) fn has_waiters(&self) -> bool {
        self.current_round.is_some() || !self.waiting.is_empty() || !self.ready.is_empty()
    }

    /// Renames a static member that has returned under a new id.
    pub(super) fn rename(&mut self, before: &Name, id: &Name) {
        if let Some(round) = &mut self.current_round {
            round.assigning.rename(before, id);
        }
    }
}

impl ConsumerGroup {
    /// Returns whether any heartbeat is waiting for the target assignment.
    pub(in crate::groups) fn has_work(&self) -> bool {
        self.rounds.has_waiters()
    }

    /// Returns the result of an applied heartbeat if nothing has changed, and otherwise queues it.
    pub(super) fn respond_or_wait(&mut self, cx: &mut Context<'_>, beat: PendingHeartbeat) -> Option<Heard> {
        self.apply_topic_changes(cx.topic_log);
        let is_resolved =
            self.rounds.has_resolved && self.interests.is_resolved() && self.epoch == self.target_epoch;
        if is_resolved && !self.has_work() {
            return Some(self.reconcile_and_respond(cx, beat));
        }
        self.rounds.waiting.push(beat);
        None
    }

    /// Continues the work that heartbeats are waiting for.
    pub(in crate::groups) fn work(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        left: &mut Allowance,
        last_heartbeat: &mut Vec<Heard>,
    ) -> Next {
        while left.is_left() {
            if let Some(beat) = self.rounds.ready.pop_front() {
                left.spend(RESPONSE_STEPS);
                last_heartbeat.push(self.reconcile_and_respond(cx, beat));
            } else if let Some(round) = &mut self.rounds.current_round {
                if let Some(targets) = round.assigning.resume(left) {
                    self.end_round(cx, targets);
                }
            } else if self.rounds.waiting.is_empty() {
                return Next::OnNextHeartbeat;
            } else {
                self.apply_topic_changes(cx.topic_log);
                if !self.interests.resolve(topics, left) {
                    break;
                }
                self.handle_resolved(cx);
                if self.epoch == self.target_epoch {
                    self.rounds.ready.extend(self.rounds.waiting.drain(..));
                } else if cx.now.mono < self.rounds.next_round_at {
                    return Next::At(self.rounds.next_round_at);
                } else {
                    left.spend(self.members.len() / RESPONSE_STEPS);
                    self.begin_round(cx.now.mono);
                }
            }
        }
        if self.has_work() { Next::AtOnce } else { Next::OnNextHeartbeat }
    }

    /// Fails all waiting heartbeats with `error`.
    pub(in crate::groups) fn refuse_all(&mut self, cx: &mut Context<'_>, error: &GroupError) {
        let Rounds { waiting, current_round, ready, .. } = &mut self.rounds;
        let current_round = current_round.take().into_iter().flat_map(|round| round.waiting);
        for beat in ready.drain(..).chain(current_round).chain(waiting.drain(..)) {
            let (ticket, response) = beat.waiter.refuse(error.clone());
            cx.respond(ticket, response);
        }
    }

    fn apply_topic_changes(&mut self, log: &TopicLog) {
        match self.rounds.changes.map(|seen| log.since(seen)) {
            Some(Some(names)) => names.for_each(|name| self.interests.handle_topic(name)),
            // Let a scan in progress finish first, or a series of changes would stall all members.
            Some(None) if !self.interests.is_resolved() => return,
            Some(None) => self.interests.schedule_rescan(),
            None => {}
        }
        self.rounds.changes = Some(log.count());
    }

    /// Called once the subscriptions are resolved. If the matched topics have changed, the targets are recomputed.
    fn handle_resolved(&mut self, cx: &Context<'_>) {
        let differs = self.interests.take_changed();
        let is_first = !core::mem::replace(&mut self.rounds.has_resolved, true);
        if self.epoch == self.target_epoch
            // A group loaded from the log does not know the previous topics, so compare with the targets instead.
            && if is_first { !self.covers_targets() } else { differs }
            && let Some(first) = self.rounds.waiting.first()
        {
            let member = first.member.clone();
            self.rebalance(cx.now, &member, Cause::NewPartitions);
        }
    }

    fn begin_round(&mut self, now: Mono) {
        let mut indexes: SortedMap<InterestId, usize> = SortedMap::new();
        let mut kinds = Vec::new();
        let readers = self.members.iter().map(|(id, member)| {
            let kind = *indexes.entry(member.interest).or_insert_with(|| {
                kinds.push(self.interests.reads(member.interest));
                kinds.len() - 1
            });
            let order = member.about.instance.as_deref().map_or_else(|| id.clone(), Name::from);
            AssignorMember { id: id.clone(), order, kind, previous_target: member.target.clone() }
        });
        let readers = readers.collect();
        self.rounds.current_round = Some(Round {
            assigning: Assigning::new(self.assignor(), kinds, readers),
            epoch: self.epoch,
            began: now,
            waiting: core::mem::take(&mut self.rounds.waiting),
        });
    }

    /// Applies the result of a round. Members that have joined or changed since it began have raised the epoch and take part in the next
    /// round.
    fn end_round(&mut self, cx: &Context<'_>, targets: Vec<(Name, Arc<Partitions>)>) {
        let Some(round) = self.rounds.current_round.take() else { return };
        for (id, target) in targets {
            if let Some(member) = self.members.get_mut(&id) {
                member.target = target;
                self.unlogged.member(&id).target = true;
                self.count(&id);
            }
        }
        self.target_epoch = round.epoch;
        self.unlogged.target_epoch = true;
        self.rounds.ready.extend(round.waiting);
        let took = cx.now.mono.since(round.began);
        self.rounds.next_round_at = cx.now.mono + (took * ROUND_DELAY_FACTOR).min(ROUND_DELAY_MAX);
    }

    /// Advances a member towards its target and returns its response.
    fn reconcile_and_respond(&mut self, cx: &mut Context<'_>, beat: PendingHeartbeat) -> Heard {
        let PendingHeartbeat { waiter, member: id, sends_full_assignment, reported, previous_assignment } =
            beat;
        if self.members.get(&id).is_none_or(|member| member.epoch == STATIC_LEAVE_EPOCH) {
            return (waiter, Err(GroupError::UnknownMember));
        }
        self.record_heartbeat(cx, &id);
        self.reconcile(cx, &id, reported.as_ref());
        if self.members[&id].about.classic.is_some() {
            self.await_sync(cx, &id);
        }
        let member = &self.members[&id];
        let includes_assignment = sends_full_assignment || member.assigned != previous_assignment;
        let last_heartbeat = ConsumerHeard {
            epoch: member.epoch,
            heartbeat_every: cx.settings.consumer_times(self.own_times).0,
            assignment: includes_assignment.then(|| member.assigned.clone()),
            member: id.clone(),
        };
        self.count(&id);
        self.log_changes(cx);
        (waiter, Ok(last_heartbeat))
    }
}

impl Waiter {
    /// Returns the action that responds once all the state that the response depends on is durable.
    pub(in crate::groups) fn then(
        self,
        last_heartbeat: ConsumerHeard,
        failure_count: FailureCount,
    ) -> AppendAction {
        match self {
            Self::Heartbeat(ticket) => AppendAction::Heard(ticket, last_heartbeat, failure_count),
            Self::Join(ticket, protocol) => {
                let joined = Joined {
                    generation: last_heartbeat.epoch,
                    protocol_type: Some(PROTOCOL_TYPE.to_owned()),
                    protocol,
                    // No member is the leader, because the coordinator assigns.
                    leader: Name::default(),
                    member: last_heartbeat.member,
                    skip_assignment: false,
                    members: Vec::new(),
                };
                AppendAction::Joined(ticket, joined, failure_count)
            }
        }
    }

    pub(in crate::groups) fn refuse(self, error: GroupError) -> (Ticket, GroupReply) {
        match self {
            Self::Heartbeat(ticket) => (ticket, GroupReply::ConsumerHeartbeat(Err(error))),
            Self::Join(ticket, _) => (ticket, GroupReply::Join(Err(error))),
        }
    }
}
