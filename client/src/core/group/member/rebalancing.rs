//! Maintains a member's partitions while its join or sync request waits for other members, which may take minutes.

use core::time::Duration;

use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupErrorCode, GroupHeartbeatRequest, GroupResponse, GroupResults,
};

use super::Member;
use super::outcome::is_passing;
use crate::core::group::positions::Partition;
use crate::error::{ClientError, Fault};

/// The delay between two attempts.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// A task to run on another connection while a join or sync is pending. It is cancelled when the response arrives.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Aside {
    Heartbeat(GroupHeartbeatRequest),
    Commit(CommitOffsetsRequest),
    /// As [`Task::Yield`](super::Task::Yield).
    Yield(Vec<Partition>),
    /// Wait until the given time, or until the application calls.
    Wait(Option<Duration>),
    /// The pending response is no longer needed.
    Stop,
}

impl Member {
    pub(crate) fn poll_aside(&mut self, now: Duration) -> Aside {
        if self.is_leaving() && self.is_keeping() {
            self.turn_to_leave();
        }
        if !self.is_between() {
            return Aside::Stop;
        }
        if let Some(partitions) = self.poll_yield(now) {
            return Aside::Yield(partitions);
        }
        if !self.is_keeping() {
            return if self.is_leaving() { Aside::Stop } else { Aside::Wait(None) };
        }
        if self.is_overdue(now) || self.is_unheard(now) {
            return Aside::Stop;
        }
        if now < self.handover.aside_at {
            return Aside::Wait(Some(self.handover.aside_at));
        }
        if now >= self.times.heartbeat_at {
            return Aside::Heartbeat(GroupHeartbeatRequest { from: self.caller() });
        }
        if self.poll_commit(now) {
            self.handover.commits_aside = true;
            return Aside::Commit(self.commit_request());
        }
        Aside::Wait(self.next_time(now))
    }

    pub(crate) fn handle_heartbeat_aside(
        &mut self,
        now: Duration,
        response: Result<GroupResponse, ClientError>,
    ) {
        match response.map(|response| (response.error, GroupErrorCode::from_number(response.error))) {
            Ok((0, _)) => self.hear(now),
            Ok((_, Some(code))) if is_rebalance_error(code) => self.hear(now),
            Ok((_, Some(code))) if !is_passing(code) => self.lose(code),
            // If the error persists, the pending request will get it too.
            _ => self.handover.aside_at = now + AGAIN_AFTER,
        }
    }

    /// As [`Member::handle_committed`].
    pub(crate) fn handle_committed_aside(
        &mut self,
        now: Duration,
        request: &CommitOffsetsRequest,
        outcome: Result<GroupResults, ClientError>,
    ) -> Option<Result<(), ClientError>> {
        let may_pass = match &outcome {
            Ok(results) => GroupErrorCode::from_number(results.error)
                .is_some_and(|it| is_rebalance_error(it) || is_passing(it)),
            Err(error) => error.fault() == Fault::Retriable,
        };
        if may_pass {
            self.end_aside();
            self.handover.aside_at = now + AGAIN_AFTER;
            return None;
        }
        self.handover.commits_aside = false;
        self.handle_committed(now, request, outcome)
    }

    /// Requests a commit again if one was in flight.
    pub(super) fn end_aside(&mut self) {
        self.wants_commit |= core::mem::take(&mut self.handover.commits_aside);
    }
}

/// Returns whether this is a code that a known member gets while the next generation is starting.
const fn is_rebalance_error(code: GroupErrorCode) -> bool {
    matches!(code, GroupErrorCode::Rebalancing | GroupErrorCode::StaleGeneration)
}
