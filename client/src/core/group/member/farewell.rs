//! How a member goes within a given time, and what it says of that.

use core::fmt;
use core::time::Duration;

use super::Member;
use crate::core::group::places::Uncommitted;
use crate::error::ClientError;

/// The most of its time that is kept for the last commit and for telling the group.
const RESERVE_MAX: Duration = Duration::from_secs(1);
/// Partitions that a message names.
const NAMED_MAX: usize = 8;

/// A member has ended, and not all went well: records are done twice, or its partitions wait for its session timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveError {
    /// The group.
    pub group: String,
    /// What the next members get again, by partition. A commit that was not answered may have covered some of it.
    pub uncommitted: Vec<Uncommitted>,
    /// What went wrong with the broker; `None` where only records were not done in time.
    pub cause: Option<Box<ClientError>>,
}

/// Of a member that is to go.
#[derive(Debug, Default)]
pub(super) struct Farewell {
    /// Until when it waits for records that are worked on.
    loans_until: Duration,
    /// Until when it tries to commit; without that, a few times.
    commits_until: Option<Duration>,
    error: Option<ClientError>,
}

impl Member {
    /// So much of the time that a member has for going is for records that are worked on.
    pub(crate) fn time_for_loans(within: Duration) -> Duration {
        within - (within / 2).min(RESERVE_MAX)
    }

    /// It is to go, and waits for no record.
    pub(crate) fn leave(&mut self) {
        self.end_work();
        self.farewell.get_or_insert_default().loans_until = Duration::ZERO;
    }

    /// It is to be gone `within` that time, and waits for records during `for_loans` of it.
    pub(crate) fn leave_within(&mut self, now: Duration, within: Duration, for_loans: Duration) {
        self.end_work();
        let commits_until = Some(now.saturating_add(within - within.saturating_sub(for_loans) / 8));
        self.farewell =
            Some(Farewell { loans_until: now.saturating_add(for_loans), commits_until, error: None });
    }

    /// It has gone, or its time for that is over, or its client `is_closed`.
    ///
    /// # Errors
    /// When something that was done or begun is not committed, or the group was not told.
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

    /// A request has ended for good.
    pub(super) fn note_farewell(&mut self, error: Option<&ClientError>) {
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
