//! Leaves a group within a deadline, and reports what could not be completed.

use core::fmt;
use core::time::Duration;

use super::Member;
use crate::core::group::positions::Uncommitted;
use crate::error::ClientError;

/// The maximum part of the time to leave that is reserved for the final commit and the leave request.
const RESERVE_MAX: Duration = Duration::from_secs(1);
/// Maximum number of partitions named in a message.
const LISTED_PARTITIONS_MAX: usize = 8;

/// A member did not leave cleanly: records will be processed twice, or its partitions stay unassigned until its session times out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveError {
    /// The group.
    pub group: String,
    /// The records that the next members receive again, by partition. A commit that got no response may have covered some of them.
    pub uncommitted: Vec<Uncommitted>,
    /// The error from the broker; `None` if the only problem is that records were not finished in time.
    pub cause: Option<Box<ClientError>>,
}

/// The state of a member that is leaving.
#[derive(Debug, Default)]
pub(super) struct LeaveState {
    /// The deadline for records that are being processed.
    drain_deadline: Duration,
    /// The deadline for commit attempts; if `None`, a few attempts are made.
    commit_deadline: Option<Duration>,
    error: Option<ClientError>,
}

impl Member {
    /// Returns how much of the time to leave is available to records that are being processed.
    pub(crate) fn drain_timeout(within: Duration) -> Duration {
        within - (within / 2).min(RESERVE_MAX)
    }

    /// Starts leaving without waiting for any record.
    pub(crate) fn leave(&mut self) {
        self.mark_idle();
        self.leave_state.get_or_insert_default().drain_deadline = Duration::ZERO;
    }

    /// Starts leaving with a time limit of `within`, of which `for_loans` is spent waiting for records.
    pub(crate) fn leave_within(&mut self, now: Duration, within: Duration, for_loans: Duration) {
        self.mark_idle();
        let commit_deadline = Some(now.saturating_add(within - within.saturating_sub(for_loans) / 8));
        self.leave_state =
            Some(LeaveState { drain_deadline: now.saturating_add(for_loans), commit_deadline, error: None });
    }

    /// Finishes leaving, because the member has left, its time is up, or its client `is_closed`.
    ///
    /// # Errors
    /// Returns an error if finished or started records are not committed, or the group was not notified.
    pub(crate) fn finish_leaving(&mut self, is_closed: bool) -> Result<(), LeaveError> {
        let waited_for = "the group's coordinator".to_owned();
        let late = (!self.has_ended()).then_some(ClientError::timed_out(waited_for));
        let late = is_closed.then_some(ClientError::Closed).or(late);
        let cause = self.leave_state.as_mut().and_then(|leave_state| leave_state.error.take()).or(late);
        self.positions.clear();
        let uncommitted = self.positions.take_forfeited();
        let failure = self.failure.clone();
        self.end(ClientError::Closed);
        if uncommitted.is_empty() && cause.is_none() {
            return Ok(());
        }
        Err(LeaveError { group: self.group.clone(), uncommitted, cause: cause.or(failure).map(Box::new) })
    }

    pub(super) fn drain_deadline(&self) -> Option<Duration> {
        self.leave_state.as_ref().map(|leave_state| leave_state.drain_deadline)
    }

    pub(super) fn commit_deadline(&self) -> Option<Duration> {
        self.leave_state.as_ref()?.commit_deadline
    }

    /// Records the final outcome of a request made while leaving.
    pub(super) fn note_leave_error(&mut self, error: Option<&ClientError>) {
        if let Some(leave_state) = self.leave_state.as_mut().filter(|leave_state| leave_state.error.is_none())
        {
            leave_state.error = error.cloned();
        }
    }
}

impl LeaveError {
    fn consequence(&self) -> String {
        if self.uncommitted.is_empty() {
            return "all that was done is committed, and others get the partitions after the session timeout"
                .to_owned();
        }
        let mut named: Vec<String> =
            self.uncommitted.iter().take(LISTED_PARTITIONS_MAX).map(ToString::to_string).collect();
        if self.uncommitted.len() > LISTED_PARTITIONS_MAX {
            named.push(format!("and records of {} more", self.uncommitted.len() - LISTED_PARTITIONS_MAX));
        }
        format!("not committed, so the next members get them again: {}", named.join(", "))
    }
}

impl fmt::Display for LeaveError {
    fn fmt(&self, outstanding: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Some(cause) => {
                write!(outstanding, "leaving group {:?}: {cause}; {}", self.group, self.consequence())
            }
            None => write!(
                outstanding,
                "leaving group {:?}: some records were not done in time; {}",
                self.group,
                self.consequence()
            ),
        }
    }
}

impl core::error::Error for LeaveError {}

impl From<LeaveError> for ClientError {
    fn from(error: LeaveError) -> Self {
        let consequence = error.consequence();
        let waited_for = match error.cause.map(|cause| *cause) {
            Some(Self::TimedOut { waited_for, .. }) => waited_for,
            Some(cause) => return cause,
            None => "records to be done".to_owned(),
        };
        Self::timed_out(format!("{waited_for} when leaving group {:?}; {consequence}", error.group))
    }
}
