//! Builds expensive responses incrementally, over several event loop iterations, so that they do not delay other clients.
//!
//! Each chunk reflects the state at the time it is built. A connection is not read until its response is complete, so at most one such
//! response per connection occupies memory before it is sent.

use core::fmt::Debug;
use std::collections::VecDeque;

use ringmain_coordinators::groups::Allowance;
use ringmain_scheduling::timers::Task;
use ringmain_shard::time::Mono;

use super::ShardHost;
use super::connection::{ResponseKey, Segment};
use super::protocol::Flow;
use super::requester::Requester;

/// A response that is built incrementally.
pub trait IncrementalResponse: Debug {
    /// Continues within the allowance, and returns the response once it is complete.
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>>;

    /// Returns the memory that the partial response holds.
    fn bytes(&self) -> usize;
}

/// Steps that one response gets at a time, so that a short one does not wait for all earlier long ones to complete.
const SLICE_STEPS: usize = 250;

/// The incomplete responses of one shard, served round-robin.
#[derive(Debug, Default)]
pub struct IncrementalResponses {
    in_progress: VecDeque<(ResponseKey, Box<dyn IncrementalResponse>)>,
}

impl IncrementalResponses {
    /// Returns the memory that the partial responses hold.
    pub fn bytes(&self) -> usize {
        self.in_progress.iter().map(|(_, response)| response.bytes()).sum()
    }

    /// Returns an immediate deadline if any response is incomplete.
    pub fn deadline(&self) -> Option<Mono> {
        (!self.in_progress.is_empty()).then_some(Mono(0))
    }
}

impl ShardHost {
    /// Responds incrementally to the request that is being processed.
    pub fn respond_incrementally(
        &mut self,
        from: &Requester,
        response: impl IncrementalResponse + 'static,
    ) -> Flow {
        if let Some(connection) = self.clients.connections.get_mut(&from.connection) {
            let key = connection.reserve_response();
            self.build_incremental_response(key, response);
        }
        Flow::Next
    }

    /// Builds a response: immediately if this iteration's budget allows, otherwise over the following iterations.
    pub fn build_incremental_response(
        &mut self,
        key: ResponseKey,
        mut response: impl IncrementalResponse + 'static,
    ) {
        let mut left = self.clients.turns.left();
        let made = self.resume_response(&mut response, &mut left);
        self.clients.turns.set_budget(left);
        match made {
            Some(segments) => self.respond(key, segments),
            None => {
                self.clients
                    .connections
                    .entry(key.connection)
                    .and_modify(|connection| connection.wait_for(key));
                self.clients.incremental_responses.in_progress.push_back((key, Box::new(response)));
                self.state.timers.wake(Task::IncrementalResponses);
            }
        }
    }

    fn resume_response(
        &self,
        response: &mut dyn IncrementalResponse,
        left: &mut Allowance,
    ) -> Option<Vec<Segment>> {
        let mut share = left.share(SLICE_STEPS);
        let made = if share.is_left() { response.go_on(self, &mut share) } else { None };
        left.put_back(share);
        made
    }

    /// Continues the incomplete responses within the budget of one iteration.
    pub(crate) fn poll_incremental_responses(&mut self) {
        let mut left = Allowance::new(self.clients.turns.steps());
        while left.is_left()
            && let Some((key, mut response)) = self.clients.incremental_responses.in_progress.pop_front()
        {
            // The client has disconnected.
            if !self.clients.connections.contains_key(&key.connection) {
                continue;
            }
            match self.resume_response(&mut *response, &mut left) {
                Some(segments) => self.respond(key, segments),
                None => self.clients.incremental_responses.in_progress.push_back((key, response)),
            }
        }
    }
}
