//! The end of a member, within a given time.

use std::time::Duration;

use super::{GroupConsumer, Phase};
use crate::core::group::{LeaveError, Member};
use crate::error::ClientError;

/// The time of whoever names none.
const LEFT_WITHIN: Duration = Duration::from_secs(10);

impl GroupConsumer {
    /// Commits what is done and leaves the group, so that others get the partitions at once. Returns `within` that time, whatever the
    /// broker does. What `next` or `next_record` gave out last is done, unless the program commits by hand.
    ///
    /// It waits for [`Job`](super::Job)s that are worked on, but keeps the last second for the broker, or half of a time below 2 s. A
    /// member with an id of its own only ends, and has its partitions back if it returns in time.
    ///
    /// # Errors
    /// When something that was done or begun is not committed, or the group could not be told. The member has ended all the same.
    pub async fn leave_within(self, within: Duration) -> Result<(), LeaveError> {
        self.change(|member| {
            member.come_back();
        });
        self.depart(within, Member::time_for_loans(within)).await
    }

    /// [`GroupConsumer::leave_within`] 10 s.
    ///
    /// # Errors
    /// The same, as a [`ClientError`].
    pub async fn leave(self) -> Result<(), ClientError> {
        Ok(self.leave_within(LEFT_WITHIN).await?)
    }

    /// The same, but what was given out last counts as not done, and jobs are not waited for: others read them again.
    ///
    /// # Errors
    /// Those of [`GroupConsumer::leave`].
    pub async fn abandon(self) -> Result<(), ClientError> {
        Ok(self.depart(LEFT_WITHIN, Duration::ZERO).await?)
    }

    /// Is gone `within` that time, and waits for jobs during `for_jobs` of it.
    pub(super) async fn depart(self, within: Duration, for_jobs: Duration) -> Result<(), LeaveError> {
        let (key, shared) = (self.consumer.key(), self.client.shared());
        self.change(|member| member.leave_within(shared.now(), within, for_jobs));
        let over = shared.wait_for(|state| {
            let is_over = state.members.get(&key).is_none_or(|attendance| attendance.member.is_over());
            (is_over || matches!(state.phase, Phase::Closed)).then_some(())
        });
        // In time or not: the member knows.
        drop(tokio::time::timeout(within, over).await);
        self.attending.abort();
        let mut state = shared.lock();
        let is_closed = matches!(state.phase, Phase::Closed);
        // Only its own drop takes it away.
        state.members.get_mut(&key).map_or(Ok(()), |attendance| attendance.member.conclude(is_closed))
    }
}
