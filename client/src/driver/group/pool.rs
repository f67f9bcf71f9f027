//! A pool of tasks that process a member's records, in order per key, until they are stopped.

use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::native::errors::ErrorCode;
use tokio::task::{Id, JoinError, JoinSet};

use super::{GroupConsumer, Job};
use crate::core::Record;
use crate::core::group::{KeyedQueue, LeaveError, Line, LoanStatus, Member};
use crate::error::ClientError;

/// The default number of queued records per task.
const QUEUED_PER_TASK: usize = 6;

/// Processes a member's records with several tokio tasks.
///
/// Records of one partition with the same key are processed sequentially, and those without a key in any order. No commit passes an
/// unfinished record. Before a partition moves to another member, the pool finishes it up to the last record that it started, so that
/// nothing is processed twice.
///
/// ```no_run
/// # use ringmain_client::*;
/// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let orders = client.subscribe("billing", &["orders"], GroupConfig::default()).await?;
/// let work = |order: Record| async move {
///     println!("{:?}", order.value);
///     Ok::<(), std::io::Error>(())
/// };
/// WorkerPool::new(20).run(orders, tokio::signal::ctrl_c(), work).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct WorkerPool {
    tasks: usize,
    ahead: usize,
    stop_within: Duration,
}

/// The reason a [`WorkerPool`] ended with an error. Its member has left in any case.
#[derive(Debug)]
#[non_exhaustive]
pub enum PoolError<E> {
    /// Processing a record failed. The partition's next owner starts at or before that record.
    Work {
        /// The record.
        record: Box<Record>,
        /// The error that the work returned.
        error: E,
    },
    /// A partition can no longer be read, or the group does not accept the member.
    Client(ClientError),
    /// The pool stopped on request, but did not leave the group cleanly.
    Leave(LeaveError),
}

/// The running tasks and the queued jobs.
struct PoolState<E> {
    lines: KeyedQueue<Job>,
    tasks: JoinSet<Result<(), E>>,
    running: HashMap<Id, (Line, Job)>,
    failure: Option<PoolError<E>>,
    panic: Option<Box<dyn Any + Send>>,
}

impl WorkerPool {
    /// Creates a pool that processes up to `tasks` records concurrently.
    pub const fn new(tasks: usize) -> Self {
        Self { tasks, ahead: tasks.saturating_mul(QUEUED_PER_TASK), stop_within: Duration::from_secs(4) }
    }

    /// Sets how many records may wait for a task or for an earlier record with the same key [default: 6 for each task]. At that limit no
    /// more are taken. A higher limit keeps the tasks busy when keys repeat, but then makes stopping take longer.
    #[must_use]
    pub const fn ahead(self, records: usize) -> Self {
        Self { ahead: records, ..self }
    }

    /// Sets the time limit from the stop signal until [`WorkerPool::run`] returns [default: 4 s]. Tasks that are still running one second
    /// before it are aborted, or after half the time if the limit is below 2 s.
    #[must_use]
    pub const fn stop_within(self, within: Duration) -> Self {
        Self { stop_within: within, ..self }
    }

    /// Runs `work` for each record in its own task, until `stop` completes or something fails. Then finishes the started records, commits,
    /// and leaves the group. A record is done when its work returns `Ok`.
    ///
    /// # Errors
    /// Returns the first failure. If leaving fails after another failure, that is logged. Also fails if the pool has no tasks.
    ///
    /// # Panics
    /// If some work panicked, resumes that panic after the member has left.
    pub async fn run<W, F, E>(
        self,
        mut member: GroupConsumer,
        stop: impl Future,
        mut work: W,
    ) -> Result<(), PoolError<E>>
    where
        W: FnMut(Record) -> F,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let mut pool = PoolState {
            lines: KeyedQueue::new(),
            tasks: JoinSet::new(),
            running: HashMap::new(),
            failure: None,
            panic: None,
        };
        if self.tasks == 0 {
            let message = "a pool has at least one task: give WorkerPool::new 1 or more".to_owned();
            pool.failure = Some(PoolError::Client(ClientError::refused(ErrorCode::InvalidRequest, message)));
        }
        let (mut stop, mut taken) = (pin!(stop), Vec::new());
        while pool.failure.is_none() && pool.panic.is_none() {
            pool.begin(self.tasks, &mut work, Job::status);
            let capacity = self.ahead.max(1).saturating_sub(pool.lines.waiting());
            tokio::select! {
                biased;
                _ = &mut stop => break,
                Some(ended) = pool.tasks.join_next_with_id() => pool.finish(ended),
                gathered = member.gather(&mut taken, 1, capacity), if capacity > 0 => {
                    pool.failure = gathered.err().map(PoolError::Client);
                }
            }
            for job in taken.drain(..) {
                let line = Line { partition: (Arc::clone(&job.topic), job.partition), key: job.key.clone() };
                job.set_begun(false);
                pool.lines.push(line, job);
            }
        }
        self.shut_down(member, pool, work).await
    }

    async fn shut_down<F, E>(
        self,
        member: GroupConsumer,
        mut pool: PoolState<E>,
        mut work: impl FnMut(Record) -> F,
    ) -> Result<(), PoolError<E>>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let stopped_at = member.client.shared().now();
        let status = |job: &Job| if job.is_lost() { LoanStatus::Stale } else { LoanStatus::Revoking };
        let drained = async {
            loop {
                pool.begin(self.tasks, &mut work, status);
                let Some(ended) = pool.tasks.join_next_with_id().await else { return };
                pool.finish(ended);
            }
        };
        // Records still running at the timeout stay uncommitted.
        drop(tokio::time::timeout(Member::drain_timeout(self.stop_within), drained).await);
        let PoolState { lines, tasks, running, failure, panic } = pool;
        drop((tasks, lines));
        let left = self.stop_within.saturating_sub(member.client.shared().now() - stopped_at);
        let left = member.leave_with_timeouts(left, Duration::ZERO).await;
        drop(running);
        if let Err(error) = &left
            && (failure.is_some() || panic.is_some())
        {
            tracing::warn!("{error}");
        }
        if let Some(panic) = panic {
            std::panic::resume_unwind(panic);
        }
        failure.map_or(left.map_err(PoolError::Leave), Err)
    }
}

impl<E: Send + 'static> PoolState<E> {
    /// Starts records until `tasks` tasks are running.
    fn begin<F>(&mut self, tasks: usize, work: &mut impl FnMut(Record) -> F, status: fn(&Job) -> LoanStatus)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
    {
        while self.running.len() < tasks
            && let Some((line, job)) = self.lines.poll(status)
        {
            job.set_begun(true);
            let task = self.tasks.spawn(work(Record::clone(&job)));
            self.running.insert(task.id(), (line, job));
        }
    }

    /// Handles a finished task. Unless it succeeded, no later record with the same key starts.
    fn finish(&mut self, ended: Result<(Id, Result<(), E>), JoinError>) {
        let id = ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
        let Some((line, job)) = self.running.remove(&id) else { return };
        let failure = match ended.map_err(JoinError::try_into_panic) {
            Ok((_, Ok(()))) => {
                job.done();
                return self.lines.finish(line);
            }
            Ok((_, Err(error))) => PoolError::Work { record: Box::new(Record::clone(&job)), error },
            Err(Ok(panic)) => {
                self.panic.get_or_insert(panic);
                return;
            }
            // The runtime is shutting down.
            Err(Err(_)) => PoolError::Client(ClientError::Closed),
        };
        self.failure.get_or_insert(failure);
    }
}

impl<E: fmt::Display> fmt::Display for PoolError<E> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Work { record, error } => {
                write!(
                    out,
                    "the work on {}/{} at offset {} failed: {error}",
                    record.topic, record.partition, record.offset
                )
            }
            Self::Client(error) => error.fmt(out),
            Self::Leave(error) => error.fmt(out),
        }
    }
}

impl<E: fmt::Display + fmt::Debug> std::error::Error for PoolError<E> {}
