//! A handle through which any task can commit for a member.

use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionIndex};
use tokio::sync::oneshot;

use super::{Client, GroupConsumer};
use crate::core::ConsumerKey;
use crate::core::group::Member;
use crate::error::ClientError;

/// Commits for a member from any task, even while the member waits for records. Cheap to clone; concurrent commits share one request. It
/// does not keep the member in its group.
#[derive(Clone, Debug)]
pub struct Committer {
    pub(super) client: Client,
    pub(super) key: ConsumerKey,
}

impl GroupConsumer {
    /// Returns a handle with which other tasks can commit.
    pub fn committer(&self) -> Committer {
        Committer { client: self.client.clone(), key: self.consumer.key() }
    }
}

impl Committer {
    /// Commits the records done so far: in each partition, up to the first unfinished [`Job`](super::Job). After partitions are lost, only
    /// the first commit fails, whichever task makes it; use [`Job::is_lost`](super::Job::is_lost) to check a specific job.
    ///
    /// # Errors
    /// Those of [`GroupConsumer::commit`]; [`ClientError::Closed`] if the member has left.
    pub async fn commit(&self) -> Result<(), ClientError> {
        let commit = |member: &mut Member| {
            member.commit_finished();
            Ok(())
        };
        self.committed(commit).await
    }

    /// Commits the next offset to read for several partitions in one request, each given as topic, partition and offset. All earlier
    /// records, including jobs, then count as done.
    ///
    /// # Errors
    /// Returns an error if this member does not own one of the partitions, or other members have since read past its offset; the other
    /// partitions are still committed. Also those of [`Committer::commit`].
    pub async fn commit_upto(&self, offsets: &[(&str, PartitionIndex, Offset)]) -> Result<(), ClientError> {
        let mut refused = Ok(());
        let commit = |member: &mut Member| {
            for &(topic, partition, next) in offsets {
                if let Err(error) = member.commit_upto(&(Arc::from(topic), partition), next) {
                    refused = Err(error);
                }
            }
            member.commit_finished();
            Ok(())
        };
        self.committed(commit).await.and(refused)
    }

    /// Waits for the commit that `change` requests.
    pub(super) async fn committed(
        &self,
        change: impl FnOnce(&mut Member) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        let shared = self.client.shared();
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = shared.lock();
            let attendance = state.members.get_mut(&self.key).ok_or(ClientError::Closed)?;
            if core::mem::take(&mut attendance.has_lost) {
                return Err(attendance.member.lost());
            }
            change(&mut attendance.member)?;
            if !attendance.member.can_commit() {
                // Everything marked as done was committed when the partitions were released.
                return Ok(());
            }
            attendance.commits.push(sender);
            attendance.bell.notify_one();
        }
        let waited = tokio::time::timeout(shared.request_timeout, receiver).await;
        let timed_out = || ClientError::timed_out("a commit of offsets");
        waited.map_err(|_| timed_out())?.unwrap_or(Err(ClientError::Closed))
    }
}
