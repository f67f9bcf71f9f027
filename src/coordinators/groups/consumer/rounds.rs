//! Holds heartbeats until the target assignment is known. It is computed incrementally, in rounds: all heartbeats that arrive during one
//! round share the next.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ringmain_shard::time::Mono;
use ringmain_wire::consumer_protocol::PROTOCOL_TYPE;

use super::assignor::{Assigning, Reader};
use super::interests::InterestId;
use super::{AWAY, ConsumerGroup, Partitions};
use crate::groups::allowance::Allowance;
use crate::groups::context::Context;
use crate::groups::journal::{Refusals, Then};
use crate::groups::topic_log::TopicLog;
use crate::groups::{Answer, Cause, ConsumerHeard, GroupError, Joined, Name, Ticket, Topics};

/// The cost, in steps, of responding to a heartbeat, excluding its partitions.
const RESPONSE_STEPS: usize = 10;
/// The next round waits for further members for this multiple of the previous round's duration.
const REST_FACTOR: u32 = 3;
/// The maximum wait between two rounds.
const REST_MAX: Duration = Duration::from_secs(1);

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
pub(super) struct Beat {
    pub(super) waiter: Waiter,
    pub(super) member: Name,
    /// The response includes the assignment even if it is unchanged.
    pub(super) sends_full_assignment: bool,
    /// The partitions that the member reports as owned, if it does.
    pub(super) reported: Option<Partitions>,
    pub(super) assigned_before: Partitions,
}

/// The assignment rounds of one group.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The heartbeats that wait for the next round.
    waiting: Vec<Beat>,
    present: Option<Round>,
    /// The heartbeats of completed rounds, ready for their responses.
    ready: VecDeque<Beat>,
    /// The number of topic changes seen so far.
    changes: Option<u64>,
    /// The subscriptions have been fully resolved at least once.
    has_looked: bool,
    /// No round begins before this.
    rests_until: Mono,
}

#[derive(Debug)]
struct Round {
    assigning: Assigning,
    /// The group's epoch when the round began.
    epoch: i32,
    began: Mono,
    waiting: Vec<Beat>,
}

impl Rounds {
    pub(super) fn is_anybody_waiting(&self) -> bool {
        self.present.is_some() || !self.waiting.is_empty() || !self.ready.is_empty()
    }

    /// Renames a static member that has returned under a new id.
    pub(super) fn rename(&mut self, before: &Name, id: &Name) {
        if let Some(round) = &mut self.present {
            round.assigning.rename(before, id);
        }
    }
}

impl ConsumerGroup {
    /// Returns whether any heartbeat is waiting for the target assignment.
    pub(in crate::groups) fn has_work(&self) -> bool {
        self.rounds.is_anybody_waiting()
    }

    /// Returns the result of an applied heartbeat if nothing has changed, and otherwise queues it.
    pub(super) fn respond_or_wait(&mut self, cx: &mut Context<'_>, beat: Beat) -> Option<Heard> {
        self.apply_topic_changes(cx.topic_log);
        let is_known = self.rounds.has_looked && self.interests.is_known() && self.epoch == self.target_epoch;
        if is_known && !self.has_work() {
            return Some(self.conclude(cx, beat));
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
        heard: &mut Vec<Heard>,
    ) -> Next {
        while left.is_left() {
            if let Some(beat) = self.rounds.ready.pop_front() {
                left.spend(RESPONSE_STEPS);
                heard.push(self.conclude(cx, beat));
            } else if let Some(round) = &mut self.rounds.present {
                if let Some(targets) = round.assigning.go_on(left) {
                    self.end_round(cx, targets);
                }
            } else if self.rounds.waiting.is_empty() {
                return Next::OnNextHeartbeat;
            } else {
                self.apply_topic_changes(cx.topic_log);
                if !self.interests.look(topics, left) {
                    break;
                }
                self.note_difference(cx);
                if self.epoch == self.target_epoch {
                    self.rounds.ready.extend(self.rounds.waiting.drain(..));
                } else if cx.now.mono < self.rounds.rests_until {
                    return Next::At(self.rounds.rests_until);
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
        let Rounds { waiting, present, ready, .. } = &mut self.rounds;
        let present = present.take().into_iter().flat_map(|round| round.waiting);
        for beat in ready.drain(..).chain(present).chain(waiting.drain(..)) {
            let (ticket, answer) = beat.waiter.refuse(error.clone());
            cx.answer(ticket, answer);
        }
    }

    fn apply_topic_changes(&mut self, log: &TopicLog) {
        match self.rounds.changes.map(|seen| log.since(seen)) {
            Some(Some(names)) => names.for_each(|name| self.interests.handle_topic(name)),
            // Let a scan in progress finish first, or a series of changes would stall all members.
            Some(None) if !self.interests.is_known() => return,
            Some(None) => self.interests.look_at_all(),
            None => {}
        }
        self.rounds.changes = Some(log.count());
    }

    /// Called once the subscriptions are resolved. If the matched topics have changed, the targets are recomputed.
    fn note_difference(&mut self, cx: &Context<'_>) {
        let differs = self.interests.take_difference();
        let is_first = !core::mem::replace(&mut self.rounds.has_looked, true);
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
        let mut indexes: BTreeMap<InterestId, usize> = BTreeMap::new();
        let mut kinds = Vec::new();
        let readers = self.members.iter().map(|(id, member)| {
            let kind = *indexes.entry(member.interest).or_insert_with(|| {
                kinds.push(self.interests.reads(member.interest));
                kinds.len() - 1
            });
            let order = member.about.instance.as_deref().map_or_else(|| id.clone(), Name::from);
            Reader { id: id.clone(), order, kind, had: member.target.clone() }
        });
        let readers = readers.collect();
        self.rounds.present = Some(Round {
            assigning: Assigning::new(self.assignor(), kinds, readers),
            epoch: self.epoch,
            began: now,
            waiting: core::mem::take(&mut self.rounds.waiting),
        });
    }

    /// Applies the result of a round. Members that have joined or changed since it began have raised the epoch and take part in the next
    /// round.
    fn end_round(&mut self, cx: &Context<'_>, targets: Vec<(Name, Arc<Partitions>)>) {
        let Some(round) = self.rounds.present.take() else { return };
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
        self.rounds.rests_until = cx.now.mono + (took * REST_FACTOR).min(REST_MAX);
    }

    /// Advances a member towards its target and returns its response.
    fn conclude(&mut self, cx: &mut Context<'_>, beat: Beat) -> Heard {
        let Beat { waiter, member: id, sends_full_assignment, reported, assigned_before } = beat;
        if self.members.get(&id).is_none_or(|member| member.epoch == AWAY) {
            return (waiter, Err(GroupError::UnknownMember));
        }
        self.hear(cx, &id);
        self.reconcile(cx, &id, reported.as_ref());
        if self.members[&id].about.classic.is_some() {
            self.await_sync(cx, &id);
        }
        let member = &self.members[&id];
        let includes_assignment = sends_full_assignment || member.assigned != assigned_before;
        let heard = ConsumerHeard {
            epoch: member.epoch,
            heartbeat_every: cx.settings.consumer_times(self.own_times).0,
            assignment: includes_assignment.then(|| member.assigned.clone()),
            member: id.clone(),
        };
        self.count(&id);
        self.write_down(cx);
        (waiter, Ok(heard))
    }
}

impl Waiter {
    /// Returns the action that responds once all the state that the response depends on is durable.
    pub(in crate::groups) fn then(self, heard: ConsumerHeard, refusals: Refusals) -> Then {
        match self {
            Self::Heartbeat(ticket) => Then::Heard(ticket, heard, refusals),
            Self::Join(ticket, protocol) => {
                let joined = Joined {
                    generation: heard.epoch,
                    protocol_type: Some(PROTOCOL_TYPE.to_owned()),
                    protocol,
                    // No member is the leader, because the coordinator assigns.
                    leader: Name::default(),
                    member: heard.member,
                    skip_assignment: false,
                    members: Vec::new(),
                };
                Then::Joined(ticket, joined, refusals)
            }
        }
    }

    pub(in crate::groups) fn refuse(self, error: GroupError) -> (Ticket, Answer) {
        match self {
            Self::Heartbeat(ticket) => (ticket, Answer::ConsumerHeartbeat(Err(error))),
            Self::Join(ticket, _) => (ticket, Answer::Join(Err(error))),
        }
    }
}
