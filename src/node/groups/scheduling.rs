//! Spreads the work of a shard's coordinators over event loop iterations, so that demanding clients do not stall others.

use std::collections::VecDeque;

use ringmain_coordinators::groups::{Allowance, GroupError, GroupReply, Request};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::ids::PartitionIndex;

use super::dispatch::GroupGather;
use super::slot::Slot;
use super::{RequestSender, audit};
use crate::host::ShardHost;
use crate::host::audit::PendingChange;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::permissions::AclEvaluator;
use crate::host::reply::Response;
use crate::host::requests::Waiting;

/// The minimum number of steps per iteration for handling requests, even if other work makes iterations long. Otherwise members would
/// expire because their heartbeats are not handled.
const REQUEST_STEPS_MIN: usize = 200;

/// The cost, in steps, of sending one request of a multi-group request, excluding its response.
const REQUEST_STEPS: usize = 2;

/// The work that waits for its share of an iteration.
#[derive(Debug)]
pub(super) struct GroupScheduler {
    /// Requests that arrived after the iteration's allowance was used up, oldest first.
    queued_requests: VecDeque<(RequestSender, Option<PartitionIndex>, Request)>,
    /// The allowance for further requests.
    left: Allowance,
    /// The allowance for loading the partitions of new coordinators.
    loading_budget: Allowance,
    /// The queue of multi-group requests that can continue.
    ready_gathers: VecDeque<RequestNumber>,
    /// The queue of coordinators that have pending work.
    busy: VecDeque<PartitionIndex>,
}

impl Default for GroupScheduler {
    fn default() -> Self {
        let (queued_requests, ready_gathers, busy) = (VecDeque::new(), VecDeque::new(), VecDeque::new());
        Self {
            queued_requests,
            left: Allowance::new(1),
            loading_budget: Allowance::new(1),
            ready_gathers,
            busy,
        }
    }
}

impl GroupScheduler {
    pub(super) fn has_pending_work(&self) -> bool {
        !self.queued_requests.is_empty() || !self.ready_gathers.is_empty() || !self.busy.is_empty()
    }

    /// Renews the allowances, given the number of steps that an iteration has for deferrable work.
    fn renew(&mut self, steps: usize) {
        self.left = Allowance::new(steps.max(REQUEST_STEPS_MIN));
        self.loading_budget = Allowance::new(steps);
    }

    /// Returns whether loading may continue in this iteration.
    pub(super) fn can_load(&self) -> bool {
        self.loading_budget.is_left()
    }

    pub(super) fn note_loading(&mut self, steps: usize) {
        self.loading_budget.spend(steps);
    }

    /// Deducts the cost of a coordinator's response, which may be large.
    pub(super) fn note_response(&mut self, response: &GroupReply) {
        self.left.spend(response.steps());
    }

    /// Queues a slot that has just been polled if it has pending work.
    pub(super) fn note(&mut self, partition: PartitionIndex, slot: &Slot) {
        if slot.has_work() && !self.busy.contains(&partition) {
            self.busy.push_back(partition);
        }
    }
}

impl ShardHost {
    /// Passes a request to one coordinator of this shard or to all: now, or in a later iteration if this one's allowance is used up.
    pub(super) fn send_to_coordinator(
        &mut self,
        now: Now,
        sender: RequestSender,
        partition: Option<PartitionIndex>,
        request: Request,
        effects: &mut Effects<Mail>,
    ) {
        let scheduler = &mut self.groups.scheduler;
        if self.groups.is_closing || scheduler.queued_requests.is_empty() && scheduler.left.is_left() {
            scheduler.left.spend(request.steps());
            self.dispatch_locally(now, sender, partition, request, effects);
        } else {
            scheduler.queued_requests.push_back((sender, partition, request));
        }
    }

    /// Handles the queued requests. The remaining allowance is for requests that arrive before the end of the next iteration.
    pub(super) fn handle_queued_group_requests(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.groups.scheduler.renew(self.clients.turns.steps());
        // During shutdown, all requests are rejected immediately.
        while (self.groups.scheduler.left.is_left() || self.groups.is_closing)
            && let Some((sender, partition, request)) = self.groups.scheduler.queued_requests.pop_front()
        {
            self.groups.scheduler.left.spend(request.steps());
            self.dispatch_locally(now, sender, partition, request, effects);
        }
    }

    /// Sends the next per-group requests of a multi-group request.
    pub(super) fn send_per_group_requests(
        &mut self,
        now: Now,
        number: RequestNumber,
        left: &mut Allowance,
        effects: &mut Effects<Mail>,
    ) {
        while left.is_left()
            && let Some(Waiting::Groups(GroupGather::MultiGroup(several))) = self.requests.get_mut(number)
            && let Some((position, group_request)) = several.poll_request()
        {
            left.spend(REQUEST_STEPS);
            match self.refuse_per_group_request(number, &group_request) {
                Some(refusal) => self.handle_group_response(number, position, group_request.refuse(refusal)),
                None => {
                    self.audit_per_group_request(number, position, &group_request);
                    self.route_request(now, number, position, group_request, effects);
                }
            }
        }
        self.advance_group_gather(number);
    }

    /// Begins the audit line for one group of a multi-group request.
    fn audit_per_group_request(&mut self, number: RequestNumber, position: u32, group_request: &Request) {
        let Some(Waiting::Groups(GroupGather::MultiGroup(several))) = self.requests.get(number) else {
            return;
        };
        let change = PendingChange::begin(self, &several.from, || audit::describe(group_request));
        if let Some(Waiting::Groups(GroupGather::MultiGroup(several))) = self.requests.get_mut(number) {
            several.changes.insert(position, change);
        }
    }

    /// Returns an error if the client of a multi-group request is not authorized for this per-group request.
    fn refuse_per_group_request(&self, number: RequestNumber, group_request: &Request) -> Option<GroupError> {
        let Some(Waiting::Groups(GroupGather::MultiGroup(several))) = self.requests.get(number) else {
            return None;
        };
        several.reply().context.encoder.reject_group_request(self.authorizer(), group_request)
    }

    /// Responds to a multi-group request if it is complete, or queues it if it can continue.
    pub(super) fn advance_group_gather(&mut self, number: RequestNumber) {
        let Some(Waiting::Groups(gather)) = self.requests.get_mut(number) else { return };
        let (is_over, needs_queueing) = match gather {
            GroupGather::One { .. } | GroupGather::Mirror(_) => return,
            GroupGather::MultiGroup(several) => (several.is_over(), several.try_mark_queued()),
            GroupGather::List(list) => (list.is_over(), list.try_mark_queued()),
        };
        if needs_queueing {
            self.groups.scheduler.ready_gathers.push_back(number);
        }
        if is_over {
            match self.requests.remove(number) {
                Some(Waiting::Groups(GroupGather::MultiGroup(several))) => {
                    several.into_reply().respond(self, Response::MultiGroupDone);
                }
                Some(Waiting::Groups(GroupGather::List(list))) => self.finish_list(*list),
                _ => unreachable!("it was just there"),
            }
        }
    }

    /// Continues the next queued multi-group request. Returns whether there was one, and time for it.
    pub(super) fn continue_group_gathers(
        &mut self,
        now: Now,
        left: &mut Allowance,
        effects: &mut Effects<Mail>,
    ) -> bool {
        if !left.is_left() {
            return false;
        }
        let Some(number) = self.groups.scheduler.ready_gathers.pop_front() else { return false };
        match self.requests.get_mut(number) {
            Some(Waiting::Groups(GroupGather::MultiGroup(several))) => {
                several.mark_dequeued();
                if !self.clients.connections.contains_key(&several.reply().key.connection) {
                    several.give_up();
                }
                self.send_per_group_requests(now, number, left, effects);
            }
            Some(Waiting::Groups(GroupGather::List(_))) => {
                self.continue_group_list(now, number, left, effects);
                self.advance_group_gather(number);
            }
            // The request has already completed.
            _ => {}
        }
        true
    }

    /// Continues the work of the next busy coordinator. Returns whether there was one, and time for it.
    pub(super) fn poll_busy_coordinator(&mut self, now: Now, left: &mut Allowance) -> bool {
        if !left.is_left() {
            return false;
        }
        let Some(partition) = self.groups.scheduler.busy.pop_front() else { return false };
        if let Some(coordinator) = self.groups.slots.open.get_mut(&partition).and_then(Slot::coordinator) {
            coordinator.work(
                now,
                &AclEvaluator::new(&self.state.catalog, self.access.login_manager.logins.demand),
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
        let mut scheduler = GroupScheduler::default();
        scheduler.renew(1);
        let mut heard = 0;
        while scheduler.left.is_left() {
            scheduler.left.spend(Request::Heartbeat(Caller::default()).steps());
            heard += 1;
        }
        assert!(heard > 50, "{heard}");
    }
}
