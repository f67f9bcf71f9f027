//! Leaves a group within a deadline.

use std::time::Duration;

use super::{GroupConsumer, Phase};
use crate::core::group::{LeaveError, Member};
use crate::error::ClientError;

/// The default time limit for leaving.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

impl GroupConsumer {
    /// Commits finished records and leaves the group, so that other members get the partitions immediately. Returns `within` that time,
    /// whatever the broker does. The records last returned by `next` or `next_record` count as done, unless the application commits
    /// manually.
    ///
    /// Waits for [`Job`](super::Job)s in progress, but reserves the last second for the broker, or half the time if that is below 2 s. A
    /// static member only stops, and gets its partitions back if it returns in time.
    ///
    /// # Errors
    /// Returns an error if finished or started records are not committed, or the group could not be notified. The member has ended
    /// regardless.
    pub async fn leave_within(self, within: Duration) -> Result<(), LeaveError> {
        self.change(|member| {
            member.come_back();
        });
        self.leave_with_timeouts(within, Member::drain_timeout(within)).await
    }

    /// Calls [`GroupConsumer::leave_within`] with 10 s.
    ///
    /// # Errors
    /// Those of `leave_within`, converted to a [`ClientError`].
    pub async fn leave(self) -> Result<(), ClientError> {
        Ok(self.leave_within(LEAVE_TIMEOUT).await?)
    }

    /// Like `leave`, but the last delivered records count as not done and jobs are not awaited, so other members read them again.
    ///
    /// # Errors
    /// Those of [`GroupConsumer::leave`].
    pub async fn abandon(self) -> Result<(), ClientError> {
        Ok(self.leave_with_timeouts(LEAVE_TIMEOUT, Duration::ZERO).await?)
    }

    /// Leaves with a time limit of `within`, of which `for_jobs` is spent waiting for jobs.
    pub(super) async fn leave_with_timeouts(
        self,
        within: Duration,
        for_jobs: Duration,
    ) -> Result<(), LeaveError> {
        let (key, shared) = (self.consumer.key(), self.client.shared());
        self.change(|member| member.leave_within(shared.now(), within, for_jobs));
        let over = shared.wait_for(|state| {
            let has_ended = state.members.get(&key).is_none_or(|attendance| attendance.member.has_ended());
            (has_ended || matches!(state.phase, Phase::Closed)).then_some(())
        });
        // The member itself knows whether it finished in time.
        drop(tokio::time::timeout(within, over).await);
        self.driver_task.abort();
        let mut state = shared.lock();
        let is_closed = matches!(state.phase, Phase::Closed);
        // The entry is removed only when this handle is dropped.
        state.members.get_mut(&key).map_or(Ok(()), |attendance| attendance.member.finish_leaving(is_closed))
    }
}
