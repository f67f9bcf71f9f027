//! Answers that take long to make: they are made in pieces, turn by turn, so that they hold nobody else up.
//!
//! Each piece tells things as they are when it is made. A client is read no further until it has its answer, so the memory that such
//! answers take before they are sent is that of one for each connection.

use core::fmt::Debug;
use std::collections::VecDeque;

use ringmain_coordinators::groups::Allowance;
use ringmain_shard::time::Mono;

use super::ShardHost;
use super::connection::{AnswerKey, Segment};
use super::dispatch::Flow;
use super::requester::Requester;

/// An answer in the making.
pub(crate) trait LongAnswer: Debug {
    /// Goes on as far as that is allowed, and gives the answer once it is whole.
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>>;

    /// Memory that it takes until then.
    fn bytes(&self) -> usize;
}

/// Steps for one of several answers at a time: a short one does not wait until all long ones are whole that were asked for before.
const SHARE_STEPS: usize = 250;

/// Those of one shard that are not whole yet, each in its turn.
#[derive(Debug, Default)]
pub(crate) struct LongAnswers {
    begun: VecDeque<(AnswerKey, Box<dyn LongAnswer>)>,
}

impl LongAnswers {
    /// Memory that their pieces take.
    pub(crate) fn bytes(&self) -> usize {
        self.begun.iter().map(|(_, answer)| answer.bytes()).sum()
    }

    /// At once, if there is one to go on with.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.begun.is_empty()).then_some(Mono(0))
    }
}

impl ShardHost {
    /// Answers the request that is being looked at.
    pub(crate) fn answer_in_pieces(&mut self, from: &Requester, answer: impl LongAnswer + 'static) -> Flow {
        if let Some(connection) = self.clients.connections.get_mut(&from.connection) {
            let key = connection.reserve_answer();
            self.make_answer(key, answer);
        }
        Flow::Next
    }

    /// Makes an answer: at once if this turn has time for all of it, otherwise that goes on in the next ones.
    pub(crate) fn make_answer(&mut self, key: AnswerKey, mut answer: impl LongAnswer + 'static) {
        let mut left = self.clients.turns.left();
        let made = self.go_on_with(&mut answer, &mut left);
        self.clients.turns.set_left(left);
        match made {
            Some(segments) => self.answer(key, segments),
            None => {
                self.clients
                    .connections
                    .entry(key.connection)
                    .and_modify(|connection| connection.wait_for(key));
                self.clients.long_answers.begun.push_back((key, Box::new(answer)));
            }
        }
    }

    fn go_on_with(&self, answer: &mut dyn LongAnswer, left: &mut Allowance) -> Option<Vec<Segment>> {
        let mut share = left.share(SHARE_STEPS);
        let made = if share.is_left() { answer.go_on(self, &mut share) } else { None };
        left.put_back(share);
        made
    }

    /// Goes on with answers that are not whole, as far as one turn has time for that.
    pub(crate) fn poll_long_answers(&mut self) {
        let mut left = Allowance::new(self.clients.turns.steps());
        while left.is_left()
            && let Some((key, mut answer)) = self.clients.long_answers.begun.pop_front()
        {
            // Nobody is left whom it could be given.
            if !self.clients.connections.contains_key(&key.connection) {
                continue;
            }
            match self.go_on_with(&mut *answer, &mut left) {
                Some(segments) => self.answer(key, segments),
                None => self.clients.long_answers.begun.push_back((key, answer)),
            }
        }
    }
}
