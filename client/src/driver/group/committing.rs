//! Commits of a member, by whoever has a handle for that.

use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionIndex};
use tokio::sync::oneshot;

use super::{Client, GroupConsumer};
use crate::core::ConsumerKey;
use crate::core::group::Member;
use crate::error::ClientError;

/// Commits for a member from any task, also while the member waits for records. Cheap to clone; commits that wait at the same time
/// share one request. It does not keep the member in its group.
#[derive(Clone, Debug)]
pub struct Committer {
    pub(super) client: Client,
    pub(super) key: ConsumerKey,
}

impl GroupConsumer {
    /// A handle with which other tasks commit.
    pub fn committer(&self) -> Committer {
        Committer { client: self.client.clone(), key: self.consumer.key() }
    }
}

impl Committer {
    /// Commits what is done so far: in each partition up to the first [`Job`](super::Job) that is not. Only the first commit after
    /// partitions were lost fails for that, whichever task makes it: [`Job::is_lost`](super::Job::is_lost) tells of each job.
    ///
    /// # Errors
    /// Those of [`GroupConsumer::commit`]; [`ClientError::Closed`] when the member has left.
    pub async fn commit(&self) -> Result<(), ClientError> {
        let commit = |member: &mut Member| {
            member.commit_done();
            Ok(())
        };
        self.committed(commit).await
    }

    /// Commits the next record to be read of several partitions in one request: topic, partition and offset. All before it is done by
    /// that, jobs too.
    ///
    /// # Errors
    /// When one of the partitions is not this member's, or others have gone on behind its offset since: the others are committed all
    /// the same. And those of [`Committer::commit`].
    pub async fn commit_upto(&self, places: &[(&str, PartitionIndex, Offset)]) -> Result<(), ClientError> {
        let mut refused = Ok(());
        let commit = |member: &mut Member| {
            for &(topic, partition, next) in places {
                if let Err(error) = member.commit_upto(&(Arc::from(topic), partition), next) {
                    refused = Err(error);
                }
            }
            member.commit_done();
            Ok(())
        };
        self.committed(commit).await.and(refused)
    }

    /// Waits for the commit that `change` asks for.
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
                // Whatever was said to be done is committed since its partitions went back.
                return Ok(());
            }
            attendance.commits.push(sender);
            attendance.bell.notify_one();
        }
        let waited = tokio::time::timeout(shared.request_timeout, receiver).await;
        let timed_out = || ClientError::TimedOut { waited_for: "a commit of offsets".to_owned() };
        waited.map_err(|_| timed_out())?.unwrap_or(Err(ClientError::Closed))
    }
}
