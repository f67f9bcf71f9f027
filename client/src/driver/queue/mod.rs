//! Queues (share groups): single requests here, and a worker that is built on them in `worker` and `background`.

mod background;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::queues::{
    AcknowledgeType, JobFailure, QueueAction, QueueDescription, QueueError, QueueFailRequest,
    QueueFetchRequest, QueueFetchResponse, QueueGroupRequest, QueueGroupResponse,
};
use tokio::time::sleep;

pub use self::worker::{QueueConfig, QueueJob, QueueWorker};

use super::{Client, Shared};
use crate::core::queue::{Acknowledgements, read_acquired};
use crate::core::{Call, ConsumerKey, QueueRecord, Response, Topic};
use crate::error::ClientError;

/// The delay between attempts while a leader or coordinator is unavailable.
const RETRY_AFTER: Duration = Duration::from_millis(100);
const FETCH_BYTES_MAX: u32 = 1 << 20;
/// The broker's limit for the wait of one request.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How often a waiting receive looks for added partitions.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const IDLE_CONNECTIONS_MAX: usize = 8;
const MISMATCH: ClientError =
    ClientError::Protocol { violation: "a queue response that does not match its request" };

/// The result of [`Client::receive_jobs`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedJobs {
    /// How long the locks last unless they are renewed.
    pub lock: Duration,
    /// The records; empty if none became available in time.
    pub jobs: Vec<QueueRecord>,
}

/// Every method retries while a leader or coordinator is unavailable, for the client's request timeout or
/// [a shorter limit](Client::with_group_patience). Errors are the broker's ([`ClientError::Queue`]) or [`ClientError::TimedOut`].
impl Client {
    /// Locks up to `max` records for `member`, an id of 1 to 36 bytes that the caller chooses, and waits up to `wait` for the first.
    ///
    /// Unlike a [worker](Self::queue_worker), this neither joins the group nor renews locks. If the future is dropped while records are
    /// in transit, they are delivered again when their locks expire.
    ///
    /// # Errors
    /// As above, or a topic does not exist. A partition's error is reported only if no other partition has records.
    pub async fn receive_jobs(
        &self,
        group: &str,
        member: &str,
        topics: &[&str],
        max: u32,
        wait: Duration,
    ) -> Result<ReceivedJobs, ClientError> {
        let wait_until = self.shared().now().saturating_add(wait);
        let retry_until = self.retry_until().max(wait_until);
        let mut request = QueueFetchRequest { records_max: max, is_first: true, ..request_of(group, member) };
        loop {
            let topics = self.queue_topics(topics, true).await?;
            let left = wait_until.saturating_sub(self.shared().now());
            let retry_at = self.shared().now().saturating_add(RETRY_AFTER);
            match self.acquire(&mut request, &topics, left.min(REFRESH_INTERVAL)).await {
                Ok(received) if received.jobs.is_empty() && max > 0 && left > REFRESH_INTERVAL => {}
                Err(error) if may_fetch_later(&error) && self.shared().now() < retry_until => {}
                outcome => return outcome,
            }
            sleep(retry_at.saturating_sub(self.shared().now())).await;
        }
    }

    /// Acknowledges records that `member` has [received](Self::receive_jobs), through any client. Returns a result for each, in order.
    pub async fn acknowledge_jobs(
        &self,
        group: &str,
        member: &str,
        jobs: &[(PartitionId, Offset, AcknowledgeType)],
    ) -> Vec<Result<(), ClientError>> {
        self.fail_jobs(group, member, jobs, &JobFailure::default()).await
    }

    /// Like [`acknowledge_jobs`](Self::acknowledge_jobs), with a delay or an error text for the jobs that are released or rejected.
    pub async fn fail_jobs(
        &self,
        group: &str,
        member: &str,
        jobs: &[(PartitionId, Offset, AcknowledgeType)],
        failure: &JobFailure,
    ) -> Vec<Result<(), ClientError>> {
        let (mut pending, retry_until) = (Acknowledgements::default(), self.retry_until());
        for (index, &job) in jobs.iter().enumerate() {
            pending.push(job, retry_until, index);
        }
        let mut results = vec![Err(ClientError::Closed); jobs.len()];
        while let Some(partitions) = pending.poll_request() {
            let response =
                self.queue_fail(QueueFetchRequest { partitions, ..request_of(group, member) }, failure).await;
            let result_of = |partition| confirmation(group, &response, partition);
            if pending
                .handle_response(self.shared().now(), result_of, |index, result| results[index] = result)
            {
                sleep(RETRY_AFTER).await;
            }
        }
        results
    }

    /// Describes a queue's members and its progress in each partition.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_queue(&self, group: &str) -> Result<QueueDescription, ClientError> {
        match self.queue_group(group, QueueAction::Describe).await? {
            QueueGroupResponse::Described(description) => Ok(description),
            _ => Err(MISMATCH),
        }
    }

    /// Makes a queue start again at these offsets, creating it if it does not exist.
    ///
    /// # Errors
    /// As above; [`QueueError::NotEmpty`] while it has workers.
    pub async fn alter_queue_offsets(
        &self,
        group: &str,
        offsets: Vec<(PartitionId, Offset)>,
    ) -> Result<(), ClientError> {
        self.queue_group(group, QueueAction::AlterOffsets(offsets)).await.map(drop)
    }

    /// Discards a queue's progress in these topics.
    ///
    /// # Errors
    /// As above; [`QueueError::NotEmpty`] while it has workers.
    pub async fn delete_queue_offsets(&self, group: &str, topics: Vec<TopicId>) -> Result<(), ClientError> {
        self.queue_group(group, QueueAction::DeleteOffsets(topics)).await.map(drop)
    }

    fn retry_until(&self) -> Duration {
        self.shared().now().saturating_add(self.group_retry_timeout.min(self.shared().request_timeout))
    }

    /// Returns the metadata of each topic once.
    async fn queue_topics(&self, names: &[&str], refresh: bool) -> Result<Vec<Arc<Topic>>, ClientError> {
        let mut topics = Vec::with_capacity(names.len());
        for name in names {
            topics.push(if refresh { self.refreshed_topic(name).await? } else { self.topic(name).await? });
        }
        topics.sort_by_key(|topic| topic.id);
        topics.dedup_by_key(|topic| topic.id);
        Ok(topics)
    }

    /// Sends `request` once for all partitions of `topics`. Clears its `is_first` when every leader has seen it.
    async fn acquire(
        &self,
        request: &mut QueueFetchRequest,
        topics: &[Arc<Topic>],
        wait: Duration,
    ) -> Result<ReceivedJobs, ClientError> {
        let mut sent =
            QueueFetchRequest { wait_ms: wait.min(WAIT_MAX).as_millis() as u32, ..request.clone() };
        for topic in topics {
            let ids = (0..topic.partitions()).map(|index| PartitionId::new(topic.id, PartitionIndex(index)));
            sent.partitions.extend(ids.map(|id| (id, Vec::new())));
        }
        let (response, mut payload) = self.queue_fetch(sent).await?;
        let (mut jobs, mut errors) = (Vec::new(), Vec::new());
        for result in &response.partitions {
            let topic = topics.iter().find(|topic| topic.id == result.partition.topic).ok_or(MISMATCH)?;
            errors.extend(read_acquired(&topic.name, result, &mut payload, &mut jobs).err());
            errors.extend(result.fetch_error.map(|code| ClientError::queue(&request.group, code)));
        }
        request.is_first &= !errors.is_empty();
        match errors.into_iter().min_by_key(may_fetch_later) {
            Some(error) if jobs.is_empty() => Err(error),
            _ => Ok(ReceivedJobs { lock: Duration::from_millis(response.lock_ms.into()), jobs }),
        }
    }

    async fn queue_fetch(&self, body: QueueFetchRequest) -> FetchOutcome {
        self.queue_fail(body, &JobFailure::default()).await
    }

    async fn queue_fail(&self, fetch: QueueFetchRequest, failure: &JobFailure) -> FetchOutcome {
        let (group, wait) = (fetch.group.clone(), Duration::from_millis(fetch.wait_ms.into()));
        let call = if *failure == JobFailure::default() {
            Call::coordinator(Api::QueueFetch, fetch)
        } else {
            Call::coordinator(Api::QueueFail, QueueFailRequest { fetch, failure: failure.clone() })
        };
        let Response { body, payload } = self.queue_request(call, wait).await?;
        let response: QueueFetchResponse = frame::decode(&body)?;
        match response.error {
            Some(code) => Err(ClientError::queue(&group, code)),
            None => Ok((response, payload)),
        }
    }

    async fn queue_group(&self, group: &str, action: QueueAction) -> Result<QueueGroupResponse, ClientError> {
        let retry_until = self.retry_until();
        loop {
            let body = QueueGroupRequest { group: group.to_owned(), action: action.clone() };
            let response = self.queue_request(Call::coordinator(Api::QueueGroup, body), Duration::ZERO).await;
            let error = match response.and_then(|response| Ok(frame::decode(&response.body)?)) {
                // No queue exists yet, so there is nothing to wait for.
                Ok(QueueGroupResponse::Failed(code @ QueueError::UpgradeIncomplete))
                    if action == QueueAction::Describe =>
                {
                    return Err(ClientError::queue(group, code));
                }
                Ok(QueueGroupResponse::Failed(code)) => ClientError::queue(group, code),
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if !error.may_pass() || self.shared().now() + RETRY_AFTER >= retry_until {
                return Err(error);
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Sends a request on a connection that has no other, since responses are in order and this one may take `wait` longer than usual.
    async fn queue_request(&self, call: Call, wait: Duration) -> Result<Response, ClientError> {
        let shared = self.shared();
        let key = {
            let mut state = shared.lock();
            state.idle_queue_connections.pop().unwrap_or_else(|| state.core.new_group_lane())
        };
        let mut connection = PooledConnection { shared, key, is_idle: false };
        let response =
            self.call(call.on_connection_of(key), shared.request_timeout.saturating_add(wait)).await;
        connection.is_idle = response.is_ok();
        drop(connection);
        response
    }
}

/// A response with its batches.
type FetchOutcome = Result<(QueueFetchResponse, Bytes), ClientError>;

/// Returns a connection to the pool, or closes it if its request was abandoned, which ends a waiting fetch.
struct PooledConnection<'a> {
    shared: &'a Shared,
    key: ConsumerKey,
    is_idle: bool,
}

impl Drop for PooledConnection<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        if self.is_idle && state.idle_queue_connections.len() < IDLE_CONNECTIONS_MAX {
            state.idle_queue_connections.push(self.key);
        } else {
            state.core.close_consumer(self.key);
            self.shared.work.notify_one();
        }
    }
}

fn request_of(group: &str, member: &str) -> QueueFetchRequest {
    let (group, member) = (group.to_owned(), member.to_owned());
    QueueFetchRequest { group, member, bytes_max: FETCH_BYTES_MAX, ..QueueFetchRequest::default() }
}

/// Returns the result of a partition's acknowledgements.
fn confirmation(group: &str, response: &FetchOutcome, partition: PartitionId) -> Result<(), ClientError> {
    let (response, _) = response.as_ref().map_err(ClientError::clone)?;
    let result = response.partitions.iter().find(|result| result.partition == partition).ok_or(MISMATCH)?;
    result.acknowledge_error.map_or(Ok(()), |code| Err(ClientError::queue(group, code)))
}

/// A leader may not know a new partition yet. If the topic was deleted instead, refreshing its metadata fails.
fn may_fetch_later(error: &ClientError) -> bool {
    error.may_pass() || matches!(error, ClientError::Queue { code: QueueError::UnknownPartition, .. })
}
