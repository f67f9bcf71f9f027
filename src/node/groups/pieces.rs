//! What coordinators of a shard do in pieces, turn by turn, so that clients who ask much of them hold nobody else up.

use std::collections::VecDeque;

use ringmain_coordinators::groups::{Allowance, Answer, GroupError, Request};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::ids::PartitionIndex;

use super::ask::GroupGather;
use super::seat::Seat;
use super::{Asker, audit};
use crate::host::ShardHost;
use crate::host::audit::PendingChange;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::permissions::Judge;
use crate::host::reply::Reply;
use crate::host::requests::Waiting;

/// Requests are answered for so many steps in any turn, also where others make turns long: members who are not heard would be taken for
/// gone.
const REQUEST_STEPS_MIN: usize = 200;

/// What it takes to put one question of many, beside its answer.
const QUESTION_STEPS: usize = 2;

/// What waits for its part of a turn.
#[derive(Debug)]
pub(super) struct Pieces {
    /// Requests that have come when as many were answered as one turn has time for, oldest first.
    asked: VecDeque<(Asker, Option<PartitionIndex>, Request)>,
    /// For further requests.
    left: Allowance,
    /// For reading partitions whose coordinators are to begin.
    left_for_loading: Allowance,
    /// Requests about many groups that go on, in their turn.
    going: VecDeque<RequestNumber>,
    /// Coordinators that have something to go on with, in their turn.
    busy: VecDeque<PartitionIndex>,
}

impl Default for Pieces {
    fn default() -> Self {
        let (asked, going, busy) = (VecDeque::new(), VecDeque::new(), VecDeque::new());
        Self { asked, left: Allowance::new(1), left_for_loading: Allowance::new(1), going, busy }
    }
}

impl Pieces {
    pub(super) fn is_any_left(&self) -> bool {
        !self.asked.is_empty() || !self.going.is_empty() || !self.busy.is_empty()
    }

    /// There is time for further requests, as turns have so many steps for what can wait.
    fn renew(&mut self, steps: usize) {
        self.left = Allowance::new(steps.max(REQUEST_STEPS_MIN));
        self.left_for_loading = Allowance::new(steps);
    }

    /// Whether more is read in this turn of what coordinators begin with.
    pub(super) fn can_load(&self) -> bool {
        self.left_for_loading.is_left()
    }

    pub(super) fn note_loading(&mut self, steps: usize) {
        self.left_for_loading.spend(steps);
    }

    /// A coordinator has answered, which may have taken much of what was left.
    pub(super) fn note_answer(&mut self, answer: &Answer) {
        self.left.spend(answer.steps());
    }

    /// A seat was polled.
    pub(super) fn note(&mut self, partition: PartitionIndex, seat: &Seat) {
        if seat.has_work() && !self.busy.contains(&partition) {
            self.busy.push_back(partition);
        }
    }
}

impl ShardHost {
    /// Asks a coordinator of this shard, or all of them: now, or in a later turn if this one has answered enough.
    pub(super) fn ask_coordinator(
        &mut self,
        now: Now,
        asker: Asker,
        partition: Option<PartitionIndex>,
        ask: Request,
        effects: &mut Effects<Mail>,
    ) {
        let pieces = &mut self.groups.pieces;
        if self.groups.is_closing || pieces.asked.is_empty() && pieces.left.is_left() {
            pieces.left.spend(ask.steps());
            self.ask_now(now, asker, partition, ask, effects);
        } else {
            pieces.asked.push_back((asker, partition, ask));
        }
    }

    /// Answers requests that have waited. What is left after that is for those that come until the next turn ends.
    pub(super) fn answer_who_waits(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.groups.pieces.renew(self.clients.turns.steps());
        // Where the shard stops all are refused at once.
        while (self.groups.pieces.left.is_left() || self.groups.is_closing)
            && let Some((asker, partition, ask)) = self.groups.pieces.asked.pop_front()
        {
            self.groups.pieces.left.spend(ask.steps());
            self.ask_now(now, asker, partition, ask, effects);
        }
    }

    /// Puts the next questions of a request about several groups.
    pub(super) fn put_questions(
        &mut self,
        now: Now,
        number: RequestNumber,
        left: &mut Allowance,
        effects: &mut Effects<Mail>,
    ) {
        while left.is_left()
            && let Some(Waiting::Groups(GroupGather::Several(several))) = self.requests.get_mut(number)
            && let Some((place, question)) = several.poll_question()
        {
            left.spend(QUESTION_STEPS);
            match self.refuse_question(number, &question) {
                Some(refusal) => self.handle_group_answer(number, place, question.refuse(refusal)),
                None => {
                    self.audit_question(number, place, &question);
                    self.route_question(now, number, place, question, effects);
                }
            }
        }
        self.settle_answers(number);
    }

    /// Begins the audit line of one question of a request about several groups.
    fn audit_question(&mut self, number: RequestNumber, place: u32, question: &Request) {
        let Some(Waiting::Groups(GroupGather::Several(several))) = self.requests.get(number) else { return };
        let change = PendingChange::begin(self, &several.from, || audit::describe(question));
        if let Some(Waiting::Groups(GroupGather::Several(several))) = self.requests.get_mut(number) {
            several.changes.insert(place, change);
        }
    }

    /// Why the client of a request about several groups may not ask that.
    fn refuse_question(&self, number: RequestNumber, question: &Request) -> Option<GroupError> {
        let Some(Waiting::Groups(GroupGather::Several(several))) = self.requests.get(number) else {
            return None;
        };
        several.reply().form.refuse_group_question(self, question)
    }

    /// Answers a request about many groups if all is told, or lets it go on in its turn if it can.
    pub(super) fn settle_answers(&mut self, number: RequestNumber) {
        let Some(Waiting::Groups(gather)) = self.requests.get_mut(number) else { return };
        let (is_over, gets_in_line) = match gather {
            GroupGather::One { .. } => return,
            GroupGather::Several(several) => (several.is_over(), several.get_in_line()),
            GroupGather::List(list) => (list.is_over(), list.get_in_line()),
        };
        if gets_in_line {
            self.groups.pieces.going.push_back(number);
        }
        if is_over {
            match self.requests.remove(number) {
                Some(Waiting::Groups(GroupGather::Several(several))) => {
                    let Reply { key, form } = several.into_reply();
                    self.answer(key, form.told_of_groups());
                }
                Some(Waiting::Groups(GroupGather::List(list))) => self.finish_list(list),
                _ => unreachable!("it was just there"),
            }
        }
    }

    /// Lets the next request about many groups go on. Whether there was one, and time for it.
    pub(super) fn go_on_with_answers(
        &mut self,
        now: Now,
        left: &mut Allowance,
        effects: &mut Effects<Mail>,
    ) -> bool {
        if !left.is_left() {
            return false;
        }
        let Some(number) = self.groups.pieces.going.pop_front() else { return false };
        match self.requests.get_mut(number) {
            Some(Waiting::Groups(GroupGather::Several(several))) => {
                several.leave_line();
                if !self.clients.connections.contains_key(&several.reply().key.connection) {
                    several.give_up();
                }
                self.put_questions(now, number, left, effects);
            }
            Some(Waiting::Groups(GroupGather::List(_))) => {
                self.go_on_with_list(now, number, left, effects);
                self.settle_answers(number);
            }
            // All is told.
            _ => {}
        }
        true
    }

    /// Lets the next coordinator go on that has something to go on with. Whether there was one, and time for it.
    pub(super) fn work_for_groups(&mut self, now: Now, left: &mut Allowance) -> bool {
        if !left.is_left() {
            return false;
        }
        let Some(partition) = self.groups.pieces.busy.pop_front() else { return false };
        if let Some(coordinator) = self.groups.seats.get_mut(&partition).and_then(Seat::coordinator) {
            coordinator.work(
                now,
                &Judge::new(&self.state.catalog, self.access.login_desk.logins.demand),
                left,
            );
            self.groups.touched.insert(partition);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use ringmain_coordinators::groups::Caller;

    use super::*;

    #[test]
    fn members_are_heard_however_long_others_make_turns() {
        let mut pieces = Pieces::default();
        pieces.renew(1);
        let mut heard = 0;
        while pieces.left.is_left() {
            pieces.left.spend(Request::Heartbeat(Caller::default()).steps());
            heard += 1;
        }
        assert!(heard > 50, "{heard}");
    }
}
