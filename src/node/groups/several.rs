//! A request about several groups, as tools make them about all there are: one question for each, and an answer that is written as
//! coordinators answer.
//!
//! Only so many questions are under way at a time: others are heard in between, and little waits to be written.

use std::collections::{BTreeMap, VecDeque};

use ringmain_coordinators::groups::{Answer, Request};

use crate::host::audit::PendingChange;
use crate::host::permissions::Judge;
use crate::host::reply::Reply;
use crate::host::requester::Requester;

/// Questions of one request that are under way at a time.
const UNDER_WAY_MAX: usize = 256;

/// Answers that one client waits for together.
#[derive(Debug)]
pub(crate) struct SeveralAnswers {
    pub(super) from: Requester,
    reply: Reply,
    /// The audit lines of questions under way, by their position.
    pub(super) changes: BTreeMap<u32, PendingChange>,
    /// What has come back, and is told once all before it is: of the questions that were put, from `told` on.
    answers: VecDeque<Option<Answer>>,
    told: u32,
    has_asked_all: bool,
    /// It goes on when there is time.
    is_in_line: bool,
}

impl SeveralAnswers {
    /// The form of the reply knows the questions.
    pub(super) fn new(from: Requester, reply: Reply) -> Self {
        Self {
            from,
            reply,
            changes: BTreeMap::new(),
            answers: VecDeque::new(),
            told: 0,
            has_asked_all: false,
            is_in_line: false,
        }
    }

    pub(super) fn reply(&self) -> &Reply {
        &self.reply
    }

    pub(super) fn into_reply(self) -> Reply {
        self.reply
    }

    /// The next question, with its place.
    pub(super) fn poll_question(&mut self) -> Option<(u32, Request)> {
        if self.has_asked_all || self.answers.len() == UNDER_WAY_MAX {
            return None;
        }
        let Some(question) = self.reply.form.next_group_question() else {
            self.has_asked_all = true;
            return None;
        };
        let place = self.told + self.answers.len() as u32;
        self.answers.push_back(None);
        Some((place, question))
    }

    pub(super) fn take_change(&mut self, place: u32) -> PendingChange {
        self.changes.remove(&place).unwrap_or_default()
    }

    /// Asks nothing more: its client has gone.
    pub(super) fn give_up(&mut self) {
        self.has_asked_all = true;
    }

    /// An answer has come. The client is told what it may see of it.
    pub(super) fn handle_answer(&mut self, place: u32, answer: Answer, judge: Judge<'_>) {
        self.answers[(place - self.told) as usize] = Some(answer);
        while let Some(answer) = self.answers.pop_front_if(|answer| answer.is_some()).flatten() {
            self.reply.form.tell_of_group(&answer, judge);
            self.told += 1;
        }
    }

    /// Whether all is told.
    pub(super) fn is_over(&self) -> bool {
        self.has_asked_all && self.answers.is_empty()
    }

    /// Whether all questions were put.
    pub(super) fn has_asked_all(&self) -> bool {
        self.has_asked_all
    }

    /// Gets in line if further questions can be put, and it is not there yet.
    pub(super) fn get_in_line(&mut self) -> bool {
        let can_go_on = !self.has_asked_all && self.answers.len() < UNDER_WAY_MAX;
        can_go_on && !core::mem::replace(&mut self.is_in_line, true)
    }

    /// It is its turn.
    pub(super) fn leave_line(&mut self) {
        self.is_in_line = false;
    }
}
