//! Maintains a member's partitions while its join or sync request waits for other members, which may take minutes.

use core::time::Duration;

use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupErrorCode, GroupHeartbeatRequest, GroupResponse, GroupResults,
};

use super::Member;
use super::outcome::is_retriable;
use crate::core::group::positions::Partition;
use crate::error::{ClientError, Fault};

/// The delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A task to run on another connection while a join or sync is pending. It is cancelled when the response arrives.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SideTask {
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
    pub(crate) fn poll_side_task(&mut self, now: Duration) -> SideTask {
        if self.is_leaving() && self.is_retaining() {
            self.begin_leaving();
        }
        if !self.is_between_generations() {
            return SideTask::Stop;
        }
        if let Some(partitions) = self.poll_revoke(now) {
            return SideTask::Yield(partitions);
        }
        if !self.is_retaining() {
            return if self.is_leaving() { SideTask::Stop } else { SideTask::Wait(None) };
        }
        if self.is_overdue(now) || self.is_session_expired(now) {
            return SideTask::Stop;
        }
        if now < self.handover.side_task_at {
            return SideTask::Wait(Some(self.handover.side_task_at));
        }
        if now >= self.times.heartbeat_at {
            return SideTask::Heartbeat(GroupHeartbeatRequest { from: self.caller() });
        }
        if self.poll_commit(now) {
            self.handover.has_side_commit = true;
            return SideTask::Commit(self.commit_request());
        }
        SideTask::Wait(self.next_deadline(now))
    }

    pub(crate) fn handle_side_heartbeat(
        &mut self,
        now: Duration,
        response: Result<GroupResponse, ClientError>,
    ) {
        match response.map(|response| (response.error, GroupErrorCode::from_number(response.error))) {
            Ok((0, _)) => self.hear(now),
            Ok((_, Some(code))) if is_rebalance_error(code) => self.hear(now),
            Ok((_, Some(code))) if !is_retriable(code) => self.lose(code),
            // If the error persists, the pending request will get it too.
            _ => self.handover.side_task_at = now + RETRY_DELAY,
        }
    }

    /// As [`Member::handle_committed`].
    pub(crate) fn handle_side_commit(
        &mut self,
        now: Duration,
        request: &CommitOffsetsRequest,
        outcome: Result<GroupResults, ClientError>,
    ) -> Option<Result<(), ClientError>> {
        let may_pass = match &outcome {
            Ok(results) => GroupErrorCode::from_number(results.error)
                .is_some_and(|it| is_rebalance_error(it) || is_retriable(it)),
            Err(error) => error.fault() == Fault::Retriable,
        };
        if may_pass {
            self.end_side_tasks();
            self.handover.side_task_at = now + RETRY_DELAY;
            return None;
        }
        self.handover.has_side_commit = false;
        self.handle_committed(now, request, outcome)
    }

    /// Requests a commit again if one was in flight.
    pub(super) fn end_side_tasks(&mut self) {
        self.wants_commit |= core::mem::take(&mut self.handover.has_side_commit);
    }
}

/// Returns whether this is a code that a known member gets while the next generation is starting.
const fn is_rebalance_error(code: GroupErrorCode) -> bool {
    matches!(code, GroupErrorCode::Rebalancing | GroupErrorCode::StaleGeneration)
}
