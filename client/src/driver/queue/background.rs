//! The task behind a queue's worker: fetches on demand, sends acknowledgements, renews locks and sends heartbeats.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::queues::{
    AcknowledgeType, JobFailure, QueueAction, QueueError, QueueFetchRequest, QueueGroupResponse,
    QueueHeartbeat,
};
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};

use super::{MISMATCH, QueueConfig, RETRY_AFTER, ReceivedJobs, confirmation, may_fetch_later, request_of};
use crate::core::QueueRecord;
use crate::core::queue::Acknowledgements;
use crate::driver::{Client, secret};
use crate::error::ClientError;

/// Who waits for an acknowledgement; `None` for those that the worker sends by itself.
type Caller = Option<oneshot::Sender<Result<(), ClientError>>>;

/// What a worker, its jobs and its task share.
#[derive(Debug)]
pub(super) struct Member {
    client: Client,
    group: String,
    id: String,
    topics: Vec<String>,
    config: QueueConfig,
    state: Mutex<MemberState>,
    pub(super) fetch_wanted: Notify,
    pub(super) fetched: Notify,
    /// Wakes the sender of acknowledgements.
    locks_changed: Notify,
}

/// Deliveries are keyed by a serial number, because a record whose lock was lost can arrive again while its first job still exists.
#[derive(Debug, Default)]
pub(super) struct MemberState {
    pub(super) prefetched: SortedMap<u64, QueueRecord>,
    /// The error for the next caller that wants a job.
    pub(super) failure: Option<ClientError>,
    pub(super) is_fetching: bool,
    /// The locks of prefetched and running jobs.
    locks: SortedMap<u64, Lock>,
    serial_next: u64,
    renew_every: Duration,
    acknowledgements: Acknowledgements<Caller>,
    /// Whether the member has joined since its last fetch, so that the group's offsets may have been reset.
    has_joined: bool,
    is_closing: bool,
}

#[derive(Debug)]
struct Lock {
    partition: PartitionId,
    offset: Offset,
    renew_at: Duration,
}

impl Member {
    pub(super) fn new(
        client: Client,
        group: &str,
        topics: &[&str],
        config: QueueConfig,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            client,
            group: group.to_owned(),
            id: URL_SAFE_NO_PAD.encode(&secret()?[..16]),
            topics: topics.iter().map(|&topic| topic.to_owned()).collect(),
            config,
            state: Mutex::default(),
            fetch_wanted: Notify::new(),
            fetched: Notify::new(),
            locks_changed: Notify::new(),
        })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, MemberState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues the final acknowledgement of a delivery, unless it already has one.
    pub(super) fn finish(&self, state: &mut MemberState, serial: u64, kind: AcknowledgeType, caller: Caller) {
        if let Some(Lock { partition, offset, .. }) = state.locks.remove(&serial) {
            state.acknowledgements.push((partition, offset, kind), self.client.retry_until(), caller);
            self.locks_changed.notify_one();
        }
    }

    /// Like [`finish`](Self::finish), in a request of its own.
    pub(super) async fn fail(
        &self,
        serial: u64,
        kind: AcknowledgeType,
        failure: &JobFailure,
    ) -> Result<(), ClientError> {
        let Lock { partition, offset, .. } = self.lock().locks.remove(&serial).ok_or(ClientError::Closed)?;
        let jobs = [(partition, offset, kind)];
        let result = self.client.fail_jobs(&self.group, &self.id, &jobs, failure).await.remove(0);
        // The job must not stay locked because the cluster takes no details until all its nodes have registered. The caller still learns of that.
        if matches!(result, Err(ClientError::Queue { code: QueueError::UpgradeIncomplete, .. })) {
            self.client.acknowledge_jobs(&self.group, &self.id, &jobs).await.remove(0)?;
        }
        result
    }

    /// Sends a heartbeat. Returns the epoch of the next one and the time until it is due.
    pub(super) async fn heartbeat(&self, epoch: i32) -> Result<(i32, Duration), ClientError> {
        let heartbeat = QueueHeartbeat {
            member: self.id.clone(),
            epoch,
            topics: (epoch == 0).then(|| self.topics.clone()),
            client_id: self.config.client_name.clone(),
            reads_all: true,
            ..QueueHeartbeat::default()
        };
        match self.client.queue_group(&self.group, QueueAction::Heartbeat(heartbeat)).await {
            Ok(QueueGroupResponse::Member { epoch: next, heartbeat_ms, .. }) => {
                self.lock().has_joined |= epoch == 0;
                Ok((next, Duration::from_millis(heartbeat_ms.into())))
            }
            Err(ClientError::Queue {
                code: QueueError::UnknownMember | QueueError::FencedMemberEpoch | QueueError::UnknownGroup,
                ..
            }) if epoch != 0 => Ok((0, Duration::ZERO)),
            Ok(_) => Err(MISMATCH),
            Err(error) => Err(error),
        }
    }

    /// Runs the member until `stopped` completes, then leaves the group.
    pub(super) async fn run(
        self: Arc<Self>,
        joined: (i32, Duration),
        stopped: oneshot::Receiver<()>,
    ) -> Result<(), ClientError> {
        let mut acknowledging = pin!(self.send_acknowledgements());
        tokio::select! {
            biased;
            () = self.fetch_on_demand() => {}
            _ = stopped => {}
            () = self.send_heartbeats(joined) => {}
            outcome = &mut acknowledging => return outcome,
        }
        {
            let mut state = self.lock();
            while let Some((serial, _)) = state.prefetched.pop_first() {
                self.finish(&mut state, serial, AcknowledgeType::Undelivered, None);
            }
            state.locks.clear();
            state.is_closing = true;
        }
        self.locks_changed.notify_one();
        let leaving = async {
            let outcome = acknowledging.await.and(self.heartbeat(-1).await.map(drop));
            // Last, so that the broker has noticed the end of a waiting fetch and does not hand the released records to it. If this
            // fails, their locks expire.
            let mut request = QueueFetchRequest { is_last: true, ..request_of(&self.group, &self.id) };
            drop(self.fetch(&mut request, false, Duration::ZERO).await);
            outcome
        };
        let outcome = timeout(self.client.shared().request_timeout, leaving).await;
        self.lock().acknowledgements = Acknowledgements::default();
        outcome.unwrap_or_else(|_| Err(ClientError::timed_out("the worker to leave its queue")))
    }

    async fn send_heartbeats(&self, (mut epoch, mut interval): (i32, Duration)) {
        loop {
            sleep(interval).await;
            match self.heartbeat(epoch).await {
                Ok(next) => (epoch, interval) = next,
                // Locks do not depend on membership, so work continues.
                Err(error) => {
                    tracing::warn!("a queue worker's heartbeat has failed: {error}; trying again");
                    interval = interval.max(Duration::from_secs(1));
                }
            }
            // A worker that is never idle finds added partitions this way.
            self.client
                .shared()
                .command(|state, _| self.topics.iter().for_each(|it| state.core.refresh_topic(it)));
        }
    }

    async fn fetch(
        &self,
        request: &mut QueueFetchRequest,
        refresh: bool,
        wait: Duration,
    ) -> Result<ReceivedJobs, ClientError> {
        let names: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        let topics = self.client.queue_topics(&names, refresh).await?;
        self.client.acquire(request, &topics, wait).await
    }

    async fn fetch_on_demand(&self) {
        let mut request =
            QueueFetchRequest { records_max: self.config.prefetch, ..request_of(&self.group, &self.id) };
        let (mut was_empty, mut failures) = (false, 0);
        loop {
            self.fetch_wanted.notified().await;
            if failures > 0 {
                sleep(RETRY_AFTER * failures).await;
            }
            request.is_first |= std::mem::take(&mut self.lock().has_joined);
            let received = self.fetch(&mut request, was_empty, self.config.fetch_wait).await;
            failures = if received.is_ok() { 0 } else { (failures + 1).min(5) };
            let mut state = self.lock();
            match received {
                Ok(received) => state.add(self.client.shared().now(), received),
                Err(error) if may_fetch_later(&error) => tracing::debug!("no jobs: {error}; trying again"),
                Err(error) => state.failure = Some(error),
            }
            was_empty = state.prefetched.is_empty();
            state.is_fetching = false;
            self.fetched.notify_waiters();
            self.locks_changed.notify_one();
        }
    }

    /// Sends one request at a time until the member is closing and none is left. Returns the first failure that no caller received.
    async fn send_acknowledgements(&self) -> Result<(), ClientError> {
        let mut unreported = None;
        loop {
            let (renew_in, partitions, is_closing) = {
                let mut state = self.lock();
                (
                    state.renew(self.client.shared().now()),
                    state.acknowledgements.poll_request(),
                    state.is_closing,
                )
            };
            let Some(partitions) = partitions else {
                if is_closing {
                    return unreported.map_or(Ok(()), Err);
                }
                let _ = timeout(renew_in, self.locks_changed.notified()).await;
                continue;
            };
            let request = QueueFetchRequest { partitions, ..request_of(&self.group, &self.id) };
            let response = self.client.queue_fetch(request).await;
            let backs_off = self.lock().acknowledgements.handle_response(
                self.client.shared().now(),
                |partition| confirmation(&self.group, &response, partition),
                |caller, result| {
                    if let Some(Err(Err(error))) = caller.map(|caller| caller.send(result)) {
                        unreported.get_or_insert(error);
                    }
                },
            );
            if backs_off {
                sleep(RETRY_AFTER).await;
            }
        }
    }
}

impl MemberState {
    fn add(&mut self, now: Duration, received: ReceivedJobs) {
        for job in received.jobs {
            self.renew_every = (received.lock / 3).max(RETRY_AFTER);
            let lock = Lock {
                partition: job.partition,
                offset: job.record.offset,
                renew_at: now + self.renew_every,
            };
            self.locks.insert(self.serial_next, lock);
            self.prefetched.insert(self.serial_next, job);
            self.serial_next += 1;
        }
    }

    /// Renews the due locks of running jobs, and gives up those of jobs that nobody has taken. Returns the time until the next is due.
    fn renew(&mut self, now: Duration) -> Duration {
        self.locks.retain(|serial, lock| {
            if now < lock.renew_at {
                return true;
            }
            lock.renew_at = now + self.renew_every;
            let is_running = self.prefetched.remove(serial).is_none();
            let kind = if is_running { AcknowledgeType::Renew } else { AcknowledgeType::Undelivered };
            self.acknowledgements.push((lock.partition, lock.offset, kind), lock.renew_at, None);
            is_running
        });
        self.locks.values().map(|lock| lock.renew_at - now).min().unwrap_or(Duration::MAX)
    }
}
