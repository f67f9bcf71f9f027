//! The handles of a queue's worker and of its jobs.

use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::native::queues::{AcknowledgeType, JobFailure};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::background::{Member, MemberState};
use crate::core::{QueueRecord, Record};
use crate::driver::Client;
use crate::error::ClientError;

/// The settings of a [`QueueWorker`]. Lock duration, backoff, delivery limit and dead letters are settings of the group.
#[derive(Clone, Debug)]
pub struct QueueConfig {
    pub(super) prefetch: u32,
    pub(super) fetch_wait: Duration,
    pub(super) client_name: String,
}

impl Default for QueueConfig {
    fn default() -> Self {
        Self { prefetch: 16, fetch_wait: Duration::from_secs(5), client_name: "ringmain-client".to_owned() }
    }
}

impl QueueConfig {
    /// Sets how many jobs are fetched at once. Use 1 for long jobs, so that none waits here while another worker is idle. Jobs that
    /// are not taken within a third of the lock duration go back to the queue. Default: 16.
    #[must_use]
    pub fn prefetch(self, jobs: u32) -> Self {
        Self { prefetch: jobs.max(1), ..self }
    }

    /// Sets how long one request waits for a job, at least 10 ms. An idle worker finds added partitions after this time. Default: 5 s.
    #[must_use]
    pub fn fetch_wait(self, wait: Duration) -> Self {
        Self { fetch_wait: wait.max(Duration::from_millis(10)), ..self }
    }

    /// Sets the worker's name in `ringmain group describe`. Default: `ringmain-client`.
    #[must_use]
    pub fn client_name(self, name: impl Into<String>) -> Self {
        Self { client_name: name.into(), ..self }
    }
}

/// A member of a queue. Any number of tasks may take jobs from it. Dropping it [closes](Self::close) it in the background.
///
/// ```no_run
/// # use ringmain_client::*;
/// # async fn send_mail(_: &Record) -> std::io::Result<()> { Ok(()) }
/// # async fn work(client: Client) -> Result<(), ClientError> {
/// let worker = client.queue_worker("mailers", &["mail"], QueueConfig::default()).await?;
/// loop {
///     let job = worker.next().await?;
///     let confirmed = match send_mail(&job).await {
///         Ok(()) => job.ack().await,
///         Err(_) => job.retry().await,
///     };
///     if let Err(error) = confirmed {
///         eprintln!("the job may be delivered again: {error}");
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct QueueWorker {
    member: Arc<Member>,
    /// Dropping this stops the task.
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ClientError>>,
}

/// A record whose lock is renewed for as long as this value exists. Dropping it is like [`retry`](Self::retry).
///
/// `ack`, `retry` and `reject` take effect even if their future is dropped, and concurrent ones share a request. The future resolves
/// when the outcome is durable. After an error, such as a lock that was lost with the partition's leader, the job may be delivered again.
#[derive(Debug)]
#[must_use = "a job that is dropped is delivered again"]
pub struct QueueJob {
    member: Arc<Member>,
    serial: u64,
    job: QueueRecord,
}

impl Client {
    /// Joins the queue `group` as a worker for `topics`. A new queue starts at the first record unless its settings say otherwise.
    ///
    /// # Errors
    /// Fails if a topic does not exist, a consumer group has that name, or no coordinator responds in time.
    pub async fn queue_worker(
        &self,
        group: &str,
        topics: &[&str],
        config: QueueConfig,
    ) -> Result<QueueWorker, ClientError> {
        self.queue_topics(topics, true).await?;
        let member = Arc::new(Member::new(self.clone(), group, topics, config)?);
        let joined = member.heartbeat(0).await?;
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(Arc::clone(&member).run(joined, stopped));
        Ok(QueueWorker { member, stop, task })
    }
}

impl QueueWorker {
    /// Waits for the next job, also while nodes are unavailable. Dropping the future loses no job.
    ///
    /// # Errors
    /// Fails if a topic was deleted or cannot be read, or permission is missing. The next call tries again.
    pub async fn next(&self) -> Result<QueueJob, ClientError> {
        loop {
            let mut fetched = pin!(self.member.fetched.notified());
            fetched.as_mut().enable();
            {
                let mut state = self.member.lock();
                if let Some(job) = self.take(&mut state) {
                    return Ok(job);
                }
                if let Some(error) = state.failure.take() {
                    return Err(error);
                }
                if !std::mem::replace(&mut state.is_fetching, true) {
                    self.member.fetch_wanted.notify_one();
                }
            }
            fetched.await;
        }
    }

    /// Returns a job that [`next`](Self::next) has prefetched, if there is one.
    pub fn try_next(&self) -> Option<QueueJob> {
        self.take(&mut self.member.lock())
    }

    /// Sends pending acknowledgements, returns prefetched jobs without counting their delivery, and leaves the group. Finish running
    /// jobs first: those that remain are released, and acknowledging them fails with [`ClientError::Closed`].
    ///
    /// # Errors
    /// Returns the first failure of an acknowledgement whose future was dropped, or an error if the worker cannot leave within the
    /// request timeout.
    pub async fn close(self) -> Result<(), ClientError> {
        drop(self.stop);
        self.task.await.unwrap_or(Err(ClientError::Closed))
    }

    fn take(&self, state: &mut MemberState) -> Option<QueueJob> {
        let (serial, job) = state.prefetched.pop_first()?;
        Some(QueueJob { member: Arc::clone(&self.member), serial, job })
    }
}

impl QueueJob {
    /// Returns the number of this delivery, from 1. A change of the partition's leader may repeat a number.
    pub const fn delivery_count(&self) -> u16 {
        self.job.delivery_count
    }

    /// Marks the job as done. Once that is confirmed, the queue does not deliver it again.
    pub fn ack(self) -> impl Future<Output = Result<(), ClientError>> + Send + 'static {
        self.finish(AcknowledgeType::Accept)
    }

    /// Returns the job to the queue, which delivers it again after the group's backoff, or rejects it at the delivery limit.
    pub fn retry(self) -> impl Future<Output = Result<(), ClientError>> + Send + 'static {
        self.finish(AcknowledgeType::Release)
    }

    /// Gives the job up. It becomes a dead letter, which `ringmain group redrive` sends back.
    pub fn reject(self) -> impl Future<Output = Result<(), ClientError>> + Send + 'static {
        self.finish(AcknowledgeType::Reject)
    }

    /// Returns a job that was not started. It is available at once, and this delivery does not count.
    pub fn give_back(self) -> impl Future<Output = Result<(), ClientError>> + Send + 'static {
        self.finish(AcknowledgeType::Undelivered)
    }

    /// Like [`retry`](Self::retry), with a delay in place of the group's backoff, or an error text for the dead letter.
    ///
    /// # Errors
    /// Fails if the lock is no longer held, or no leader confirms it in time.
    pub async fn retry_with(self, failure: JobFailure) -> Result<(), ClientError> {
        self.member.fail(self.serial, AcknowledgeType::Release, &failure).await
    }

    /// Like [`reject`](Self::reject), with an error text for the dead letter.
    ///
    /// # Errors
    /// As above.
    pub async fn reject_with(self, failure: JobFailure) -> Result<(), ClientError> {
        self.member.fail(self.serial, AcknowledgeType::Reject, &failure).await
    }

    fn finish(self, kind: AcknowledgeType) -> impl Future<Output = Result<(), ClientError>> + Send + 'static {
        let (caller, confirmed) = oneshot::channel();
        self.member.finish(&mut self.member.lock(), self.serial, kind, Some(caller));
        async move { confirmed.await.unwrap_or(Err(ClientError::Closed)) }
    }
}

impl Deref for QueueJob {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.job.record
    }
}

impl Drop for QueueJob {
    fn drop(&mut self) {
        self.member.finish(&mut self.member.lock(), self.serial, AcknowledgeType::Release, None);
    }
}
