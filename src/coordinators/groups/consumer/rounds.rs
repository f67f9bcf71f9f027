//! Heartbeats that wait until it is known what everybody is to have. That is worked out in pieces, in rounds: all who come during one share
//! the next.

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

/// Steps that it takes to answer a heartbeat, beside those for its partitions.
const ANSWER_STEPS: usize = 10;
/// So many times as long as a round took the next one waits for further members,
const REST_FACTOR: u32 = 3;
/// but not longer than this.
const REST_MAX: Duration = Duration::from_secs(1);

/// Who is told what a member is to read.
#[derive(Debug)]
pub(in crate::groups) enum Waiter {
    /// The member itself.
    Heartbeat(Ticket),
    /// One of the classic protocol, which joins with that way of assigning.
    Join(Ticket, Option<String>),
}

/// What became of a heartbeat.
pub(in crate::groups) type Heard = (Waiter, Result<ConsumerHeard, GroupError>);

/// When a group goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Next {
    AtOnce,
    At(Mono),
    /// With the next heartbeat.
    WhenHeard,
}

/// A heartbeat, as far as its answer depends on it.
#[derive(Debug)]
pub(super) struct Beat {
    pub(super) waiter: Waiter,
    pub(super) member: Name,
    /// The member is told its assignment in any case.
    pub(super) tells_all: bool,
    /// What it says it has, if it says so.
    pub(super) reported: Option<Partitions>,
    pub(super) assigned_before: Partitions,
}

/// The rounds of one group.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// For the next one.
    waiting: Vec<Beat>,
    present: Option<Round>,
    /// Of rounds that are over: to be answered.
    ready: VecDeque<Beat>,
    /// How many changes of topics were heard of.
    changes: Option<u64>,
    /// It was known once what everybody reads.
    has_looked: bool,
    /// No round begins before this.
    rests_until: Mono,
}

#[derive(Debug)]
struct Round {
    assigning: Assigning,
    /// The group's epoch when it began.
    epoch: i32,
    began: Mono,
    waiting: Vec<Beat>,
}

impl Rounds {
    pub(super) fn is_anybody_waiting(&self) -> bool {
        self.present.is_some() || !self.waiting.is_empty() || !self.ready.is_empty()
    }

    /// A static member is back under another id.
    pub(super) fn rename(&mut self, before: &Name, id: &Name) {
        if let Some(round) = &mut self.present {
            round.assigning.rename(before, id);
        }
    }
}

impl ConsumerGroup {
    /// Whether a heartbeat has to wait: it is not known yet what everybody is to have.
    pub(in crate::groups) fn has_work(&self) -> bool {
        self.rounds.is_anybody_waiting()
    }

    /// A heartbeat was taken in: answers it if nothing has changed, or else keeps it.
    pub(super) fn answer_or_wait(&mut self, cx: &mut Context<'_>, beat: Beat) -> Option<Heard> {
        self.hear_of_topics(cx.topic_log);
        let is_known = self.rounds.has_looked && self.interests.is_known() && self.epoch == self.target_epoch;
        if is_known && !self.has_work() {
            return Some(self.conclude(cx, beat));
        }
        self.rounds.waiting.push(beat);
        None
    }

    /// Goes on with what heartbeats wait for.
    pub(in crate::groups) fn work(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        left: &mut Allowance,
        heard: &mut Vec<Heard>,
    ) -> Next {
        while left.is_left() {
            if let Some(beat) = self.rounds.ready.pop_front() {
                left.spend(ANSWER_STEPS);
                heard.push(self.conclude(cx, beat));
            } else if let Some(round) = &mut self.rounds.present {
                if let Some(shares) = round.assigning.go_on(left) {
                    self.end_round(cx, shares);
                }
            } else if self.rounds.waiting.is_empty() {
                return Next::WhenHeard;
            } else {
                self.hear_of_topics(cx.topic_log);
                if !self.interests.look(topics, left) {
                    break;
                }
                self.note_difference(cx);
                if self.epoch == self.target_epoch {
                    self.rounds.ready.extend(self.rounds.waiting.drain(..));
                } else if cx.now.mono < self.rounds.rests_until {
                    return Next::At(self.rounds.rests_until);
                } else {
                    left.spend(self.members.len() / ANSWER_STEPS);
                    self.begin_round(cx.now.mono);
                }
            }
        }
        if self.has_work() { Next::AtOnce } else { Next::WhenHeard }
    }

    /// Nobody is answered here any longer.
    pub(in crate::groups) fn refuse_all(&mut self, cx: &mut Context<'_>, error: &GroupError) {
        let Rounds { waiting, present, ready, .. } = &mut self.rounds;
        let present = present.take().into_iter().flat_map(|round| round.waiting);
        for beat in ready.drain(..).chain(present).chain(waiting.drain(..)) {
            let (ticket, answer) = beat.waiter.refuse(error.clone());
            cx.answer(ticket, answer);
        }
    }

    fn hear_of_topics(&mut self, log: &TopicLog) {
        match self.rounds.changes.map(|heard_of| log.since(heard_of)) {
            Some(Some(names)) => names.for_each(|name| self.interests.handle_topic(name)),
            // A look that is under way ends first: many changes in a row would hold everybody up.
            Some(None) if !self.interests.is_known() => return,
            Some(None) => self.interests.look_at_all(),
            None => {}
        }
        self.rounds.changes = Some(log.count());
    }

    /// It is known what everybody reads. If that is something else than before, targets are worked out anew.
    fn note_difference(&mut self, cx: &Context<'_>) {
        let differs = self.interests.take_difference();
        let is_first = !core::mem::replace(&mut self.rounds.has_looked, true);
        if self.epoch == self.target_epoch
            // A group that comes from a log does not know how topics were: the targets do.
            && if is_first { !self.covers_targets() } else { differs }
            && let Some(first) = self.rounds.waiting.first()
        {
            let member = first.member.clone();
            self.rebalance(cx.now, &member, Cause::NewPartitions);
        }
    }

    fn begin_round(&mut self, now: Mono) {
        let mut places: BTreeMap<InterestId, usize> = BTreeMap::new();
        let mut kinds = Vec::new();
        let readers = self.members.iter().map(|(id, member)| {
            let kind = *places.entry(member.interest).or_insert_with(|| {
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

    /// All is worked out. Who has come or changed since then has raised the epoch, and has a part in the next round.
    fn end_round(&mut self, cx: &Context<'_>, shares: Vec<(Name, Arc<Partitions>)>) {
        let Some(round) = self.rounds.present.take() else { return };
        for (id, share) in shares {
            if let Some(member) = self.members.get_mut(&id) {
                member.target = share;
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

    /// Lets a member go on towards its target, and says what it is told.
    fn conclude(&mut self, cx: &mut Context<'_>, beat: Beat) -> Heard {
        let Beat { waiter, member: id, tells_all, reported, assigned_before } = beat;
        if self.members.get(&id).is_none_or(|member| member.epoch == AWAY) {
            return (waiter, Err(GroupError::UnknownMember));
        }
        self.hear(cx, &id);
        self.reconcile(cx, &id, reported.as_ref());
        if self.members[&id].about.classic.is_some() {
            self.await_sync(cx, &id);
        }
        let member = &self.members[&id];
        let is_news = tells_all || member.assigned != assigned_before;
        let heard = ConsumerHeard {
            epoch: member.epoch,
            heartbeat_every: cx.settings.consumer_times(self.own_times).0,
            assignment: is_news.then(|| member.assigned.clone()),
            member: id.clone(),
        };
        self.count(&id);
        self.write_down(cx);
        (waiter, Ok(heard))
    }
}

impl Waiter {
    /// What follows when all is durable that this rests on.
    pub(in crate::groups) fn then(self, heard: ConsumerHeard, refusals: Refusals) -> Then {
        match self {
            Self::Heartbeat(ticket) => Then::Heard(ticket, heard, refusals),
            Self::Join(ticket, protocol) => {
                let joined = Joined {
                    generation: heard.epoch,
                    protocol_type: Some(PROTOCOL_TYPE.to_owned()),
                    protocol,
                    // None of them assigns.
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
