//! Leaves a group within a deadline, and reports what could not be completed.

use core::fmt;
use core::time::Duration;

use super::Member;
use crate::core::group::positions::Uncommitted;
use crate::error::ClientError;

/// The maximum part of the time to leave that is reserved for the final commit and the leave request.
const RESERVE_MAX: Duration = Duration::from_secs(1);
/// Maximum number of partitions named in a message.
const NAMED_MAX: usize = 8;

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
pub(super) struct Farewell {
    /// The deadline for records that are being processed.
    loans_until: Duration,
    /// The deadline for commit attempts; if `None`, a few attempts are made.
    commits_until: Option<Duration>,
    error: Option<ClientError>,
}

impl Member {
    /// Returns how much of the time to leave is available to records that are being processed.
    pub(crate) fn time_for_loans(within: Duration) -> Duration {
        within - (within / 2).min(RESERVE_MAX)
    }

    /// Starts leaving without waiting for any record.
    pub(crate) fn leave(&mut self) {
        self.end_work();
        self.farewell.get_or_insert_default().loans_until = Duration::ZERO;
    }

    /// Starts leaving with a time limit of `within`, of which `for_loans` is spent waiting for records.
    pub(crate) fn leave_within(&mut self, now: Duration, within: Duration, for_loans: Duration) {
        self.end_work();
        let commits_until = Some(now.saturating_add(within - within.saturating_sub(for_loans) / 8));
        self.farewell =
            Some(Farewell { loans_until: now.saturating_add(for_loans), commits_until, error: None });
    }

    /// Finishes leaving, because the member has left, its time is up, or its client `is_closed`.
    ///
    /// # Errors
    /// Returns an error if finished or started records are not committed, or the group was not notified.
    pub(crate) fn conclude(&mut self, is_closed: bool) -> Result<(), LeaveError> {
        let waited_for = "the group's coordinator".to_owned();
        let late = (!self.is_over()).then_some(ClientError::TimedOut { waited_for });
        let late = is_closed.then_some(ClientError::Closed).or(late);
        let cause = self.farewell.as_mut().and_then(|farewell| farewell.error.take()).or(late);
        self.places.clear();
        let uncommitted = self.places.take_forfeited();
        let failure = self.failure.clone();
        self.end(ClientError::Closed);
        if uncommitted.is_empty() && cause.is_none() {
            return Ok(());
        }
        Err(LeaveError { group: self.group.clone(), uncommitted, cause: cause.or(failure).map(Box::new) })
    }

    pub(super) fn loans_until(&self) -> Option<Duration> {
        self.farewell.as_ref().map(|farewell| farewell.loans_until)
    }

    pub(super) fn commits_until(&self) -> Option<Duration> {
        self.farewell.as_ref()?.commits_until
    }

    /// Records the final outcome of a request made while leaving.
    pub(super) fn note_leave_error(&mut self, error: Option<&ClientError>) {
        if let Some(farewell) = self.farewell.as_mut().filter(|farewell| farewell.error.is_none()) {
            farewell.error = error.cloned();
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
            self.uncommitted.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        if self.uncommitted.len() > NAMED_MAX {
            named.push(format!("and records of {} more", self.uncommitted.len() - NAMED_MAX));
        }
        format!("not committed, so the next members get them again: {}", named.join(", "))
    }
}

impl fmt::Display for LeaveError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Some(cause) => write!(out, "leaving group {:?}: {cause}; {}", self.group, self.consequence()),
            None => write!(
                out,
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
            Some(Self::TimedOut { waited_for }) => waited_for,
            Some(cause) => return cause,
            None => "records to be done".to_owned(),
        };
        Self::TimedOut {
            waited_for: format!("{waited_for} when leaving group {:?}; {consequence}", error.group),
        }
    }
}
