//! Concurrently processed records: each keeps its partition from being released until the application marks it as done.

use std::fmt;
use std::future::Future;
use std::ops::Deref;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use ringmain_wire::native::errors::ErrorCode;

use super::{Committer, GroupConsumer, State, behind, member_state};
use crate::core::group::{Lease, LoanStatus, Member};
use crate::core::{Fetched, Record};
use crate::error::ClientError;

/// A record that is being processed. It derefs to the [`Record`] and may be sent to any task or thread.
///
/// Until it is [done](Job::done), its partition stays with the member and no commit passes it. If it is dropped instead, it is delivered
/// again as a job, before newer records. If it takes longer than [`rebalance_timeout`](super::GroupConfig::rebalance_timeout), all
/// partitions of the member are reassigned.
#[must_use = "it is delivered again unless it is marked as done"]
pub struct Job {
    record: Record,
    lease: Lease,
    member: Committer,
    is_done: bool,
}

/// Jobs that were delivered together, in order within each partition. It derefs to a slice and can be split into its jobs.
#[derive(Debug, Default)]
#[must_use = "its records are delivered again unless they are marked as done"]
pub struct Chunk {
    jobs: Vec<Job>,
}

type Waiting<'a> =
    Pin<Box<dyn Future<Output = (&'a mut GroupConsumer, Result<Job, ClientError>)> + Send + 'a>>;

/// A member's records as jobs, one at a time. Use it as a [`Stream`], or call [`Jobs::next`].
///
/// After an error in one partition the others continue. The stream ends after the error that ends the member.
pub struct Jobs<'a> {
    waiting: Option<Waiting<'a>>,
}

impl GroupConsumer {
    /// Returns `max` records from any partitions as soon as they are available, or whatever is available after `wait`, possibly none.
    /// Returns sooner if the group is waiting for one of the chunk's partitions. Cancel-safe.
    ///
    /// Requesting more does not finish earlier chunks, so the application may process several at once.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn run(mut orders: ringmain_client::GroupConsumer) -> Result<(), ringmain_client::ClientError> {
    /// loop {
    ///     let chunk = orders.next_chunk(500, Duration::from_millis(100)).await?;
    ///     for order in &chunk {
    ///         println!("{:?}", order.value);
    ///     }
    ///     chunk.done();
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`GroupConsumer::next_record`]. Also fails if `max` is 0.
    pub async fn next_chunk(&mut self, max: usize, wait: Duration) -> Result<Chunk, ClientError> {
        if max == 0 {
            let message = "a chunk has room for at least one record: ask for 1 or more".to_owned();
            return Err(ClientError::refused(ErrorCode::InvalidRequest, message));
        }
        // Yield before the timeout starts, so that a zero `wait` still returns the available records.
        tokio::task::coop::consume_budget().await;
        let mut jobs = Vec::new();
        if let Ok(Err(error)) = tokio::time::timeout(wait, self.gather(&mut jobs, max, max)).await {
            return Err(error);
        }
        Ok(Chunk { jobs })
    }

    /// Returns a stream of jobs, for combinators such as `for_each_concurrent`. It borrows the member until it is dropped.
    pub fn jobs(&mut self) -> Jobs<'_> {
        Jobs { waiting: Some(Box::pin(self.next_job())) }
    }

    async fn next_job(&mut self) -> (&mut Self, Result<Job, ClientError>) {
        tokio::task::coop::consume_budget().await;
        let mut jobs = Vec::with_capacity(1);
        let gathered = self.gather(&mut jobs, 1, 1).await;
        (self, gathered.and_then(|()| jobs.pop().ok_or(ClientError::Closed)))
    }

    /// Fills the empty `jobs` with up to `max` jobs. Waits until there are `min`, or the group is waiting for one of them.
    pub(super) async fn gather(
        &mut self,
        jobs: &mut Vec<Job>,
        min: usize,
        max: usize,
    ) -> Result<(), ClientError> {
        if let Some(error) = self.unreported.take() {
            return Err(error);
        }
        let committer = self.committer();
        let shared = committer.client.shared();
        if let Some(attendance) = shared.lock().members.get_mut(&committer.key)
            && attendance.member.come_back()
        {
            attendance.bell.notify_one();
        }
        // The first job of each run from one partition represents the whole run.
        let (mut firsts, mut seen): (Vec<usize>, usize) = (Vec::new(), 0);
        // No job may be dropped in this closure, because dropping one takes the lock.
        let check = |state: &mut State| {
            if let Err(error) = self.fill(state, &committer, jobs, max) {
                if jobs.is_empty() {
                    return Some(Err(error));
                }
                self.unreported = Some(error);
                return Some(Ok(()));
            }
            if jobs.len() >= min {
                return Some(Ok(()));
            }
            let is_first = |&at: &usize| at == 0 || jobs[at].lease.partition != jobs[at - 1].lease.partition;
            firsts.extend((seen..jobs.len()).filter(is_first));
            seen = jobs.len();
            firsts
                .iter()
                .any(|&first| jobs[first].lease_status_in(state) != LoanStatus::Held)
                .then_some(Ok(()))
        };
        shared.wait_for(check).await
    }

    /// Adds the jobs that are available now.
    fn fill(
        &mut self,
        state: &mut State,
        committer: &Committer,
        jobs: &mut Vec<Job>,
        max: usize,
    ) -> Result<(), ClientError> {
        let (key, shared) = (committer.key, committer.client.shared());
        let (core, attendance) = member_state(state, key)?;
        if !attendance.member.may_deliver_remainder() {
            // The partition's new owner reads these records again.
            self.rest.clear();
        }
        let now = shared.now();
        while jobs.len() < max {
            let (record, lease) = if let Some(again) = attendance.member.redeliver(now) {
                again
            } else if let Some(record) = self.rest.pop_front() {
                let next = behind(core, key, &record, self.rest.is_empty());
                let lease = attendance.member.lend(now, &record, next);
                (record, lease)
            } else {
                match attendance.poll_fetched(shared, core, key, Member::skip_between_leases) {
                    Some(Fetched::Records { records, high_watermark }) => {
                        (self.rest, self.high_watermark) = (records.into(), high_watermark);
                        continue;
                    }
                    Some(Fetched::Failed { error, .. }) => return Err(error),
                    None => break,
                }
            };
            jobs.push(Job { record, lease, member: committer.clone(), is_done: false });
        }
        Ok(())
    }

    fn has_ended(&self) -> bool {
        member_state(&mut self.client.shared().lock(), self.consumer.key()).is_err()
    }
}

impl Job {
    /// Marks the record as done. It is included in the next commit once all earlier records of its partition are done too.
    pub fn done(mut self) {
        self.is_done = true;
    }

    /// Returns whether the member has lost the partition or left, so that another member gets the record regardless of what happens here.
    /// Long-running work can check this and stop early.
    pub fn is_lost(&self) -> bool {
        self.status() == LoanStatus::Stale
    }

    pub(super) fn status(&self) -> LoanStatus {
        self.lease_status_in(&self.member.client.shared().lock())
    }

    /// Sets whether processing starts now or the job is queued. Time in the queue does not count against its limit.
    pub(super) fn set_begun(&self, has_begun: bool) {
        let shared = self.member.client.shared();
        if let Some(attendance) = shared.lock().members.get_mut(&self.member.key) {
            attendance.member.set_begun(&self.lease, has_begun.then(|| shared.now()));
        }
    }

    fn lease_status_in(&self, state: &State) -> LoanStatus {
        state.members.get(&self.member.key).map_or(LoanStatus::Stale, |it| it.member.status(&self.lease))
    }
}

impl Deref for Job {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let unfinished = (!self.is_done).then(|| self.record.clone());
        let shared = self.member.client.shared();
        // A poisoned lock means that a bug caused a panic, and this is part of the cleanup.
        if let Ok(mut state) = shared.state.lock()
            && let Some(attendance) = state.members.get_mut(&self.member.key)
            && attendance.member.settle(&self.lease, unfinished)
        {
            attendance.bell.notify_one();
        }
        if !self.is_done {
            shared.changed.notify_waiters();
        }
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("Job").field(&self.record).finish()
    }
}

impl Chunk {
    /// Marks all jobs as [done](Job::done).
    pub fn done(self) {
        self.jobs.into_iter().for_each(Job::done);
    }
}

impl Deref for Chunk {
    type Target = [Job];

    fn deref(&self) -> &[Job] {
        &self.jobs
    }
}

impl IntoIterator for Chunk {
    type Item = Job;
    type IntoIter = std::vec::IntoIter<Job>;

    fn into_iter(self) -> Self::IntoIter {
        self.jobs.into_iter()
    }
}

impl<'a> IntoIterator for &'a Chunk {
    type Item = &'a Job;
    type IntoIter = std::slice::Iter<'a, Job>;

    fn into_iter(self) -> Self::IntoIter {
        self.jobs.iter()
    }
}

impl Jobs<'_> {
    /// Returns the next job. Cancel-safe.
    ///
    /// # Errors
    /// Those of [`GroupConsumer::next_record`].
    pub async fn next(&mut self) -> Option<Result<Job, ClientError>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Jobs<'_> {
    type Item = Result<Job, ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(waiting) = &mut self.waiting else { return Poll::Ready(None) };
        let (member, job) = ready!(waiting.as_mut().poll(context));
        self.waiting =
            if job.is_err() && member.has_ended() { None } else { Some(Box::pin(member.next_job())) };
        Poll::Ready(Some(job))
    }
}

impl fmt::Debug for Jobs<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Jobs").finish_non_exhaustive()
    }
}
