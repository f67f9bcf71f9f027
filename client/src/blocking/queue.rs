//! Blocking workers of queues.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::native::queues::{AcknowledgeType, JobFailure, QueueDescription};

use super::{Client, IoThread};
use crate::core::Record;
use crate::driver::{self, QueueConfig, ReceivedJobs};
use crate::error::ClientError;

/// A member of a queue, which threads can share; see [`driver::QueueWorker`]. [Close](Self::close) it before the client is dropped, or
/// its jobs stay locked until their locks expire.
#[derive(Debug)]
pub struct QueueWorker {
    worker: driver::QueueWorker,
    io_thread: Arc<IoThread>,
}

/// A locked record; see [`driver::QueueJob`].
#[derive(Debug)]
#[must_use = "a job that is dropped is delivered again"]
pub struct QueueJob {
    job: driver::QueueJob,
    io_thread: Arc<IoThread>,
}

impl Client {
    /// See [`driver::Client::queue_worker`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn queue_worker(
        &self,
        group: &str,
        topics: &[&str],
        config: QueueConfig,
    ) -> Result<QueueWorker, ClientError> {
        let worker = self.io_thread.wait(self.client.queue_worker(group, topics, config))?;
        Ok(QueueWorker { worker, io_thread: Arc::clone(&self.io_thread) })
    }

    /// See [`driver::Client::receive_jobs`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn receive_jobs(
        &self,
        group: &str,
        member: &str,
        topics: &[&str],
        max: u32,
        wait: Duration,
    ) -> Result<ReceivedJobs, ClientError> {
        self.io_thread.wait(self.client.receive_jobs(group, member, topics, max, wait))
    }

    /// See [`driver::Client::acknowledge_jobs`].
    pub fn acknowledge_jobs(
        &self,
        group: &str,
        member: &str,
        jobs: &[(PartitionId, Offset, AcknowledgeType)],
    ) -> Vec<Result<(), ClientError>> {
        self.io_thread.wait(self.client.acknowledge_jobs(group, member, jobs))
    }

    /// See [`driver::Client::fail_jobs`].
    pub fn fail_jobs(
        &self,
        group: &str,
        member: &str,
        jobs: &[(PartitionId, Offset, AcknowledgeType)],
        failure: &JobFailure,
    ) -> Vec<Result<(), ClientError>> {
        self.io_thread.wait(self.client.fail_jobs(group, member, jobs, failure))
    }

    /// See [`driver::Client::describe_queue`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn describe_queue(&self, group: &str) -> Result<QueueDescription, ClientError> {
        self.io_thread.wait(self.client.describe_queue(group))
    }

    /// See [`driver::Client::alter_queue_offsets`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn alter_queue_offsets(
        &self,
        group: &str,
        offsets: Vec<(PartitionId, Offset)>,
    ) -> Result<(), ClientError> {
        self.io_thread.wait(self.client.alter_queue_offsets(group, offsets))
    }

    /// See [`driver::Client::delete_queue_offsets`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn delete_queue_offsets(&self, group: &str, topics: Vec<TopicId>) -> Result<(), ClientError> {
        self.io_thread.wait(self.client.delete_queue_offsets(group, topics))
    }
}

impl QueueWorker {
    /// See [`driver::QueueWorker::next`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn next(&self) -> Result<QueueJob, ClientError> {
        self.io_thread.wait(self.worker.next()).map(|job| self.wrap(job))
    }

    /// Like [`next`](Self::next), but returns `None` if no job arrives within `wait`.
    ///
    /// # Errors
    /// Fails in the same cases as `next`.
    pub fn next_within(&self, wait: Duration) -> Result<Option<QueueJob>, ClientError> {
        let job = self.io_thread.wait(async { tokio::time::timeout(wait, self.worker.next()).await });
        Ok(job.ok().transpose()?.map(|job| self.wrap(job)))
    }

    /// See [`driver::QueueWorker::try_next`].
    pub fn try_next(&self) -> Option<QueueJob> {
        self.worker.try_next().map(|job| self.wrap(job))
    }

    /// See [`driver::QueueWorker::close`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn close(self) -> Result<(), ClientError> {
        self.io_thread.wait(self.worker.close())
    }

    fn wrap(&self, job: driver::QueueJob) -> QueueJob {
        QueueJob { job, io_thread: Arc::clone(&self.io_thread) }
    }
}

impl QueueJob {
    /// See [`driver::QueueJob::delivery_count`].
    pub fn delivery_count(&self) -> u16 {
        self.job.delivery_count()
    }

    /// See [`driver::QueueJob::ack`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn ack(self) -> Result<(), ClientError> {
        self.io_thread.wait(self.job.ack())
    }

    /// See [`driver::QueueJob::retry`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn retry(self) -> Result<(), ClientError> {
        self.io_thread.wait(self.job.retry())
    }

    /// See [`driver::QueueJob::give_back`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn give_back(self) -> Result<(), ClientError> {
        self.io_thread.wait(self.job.give_back())
    }

    /// See [`driver::QueueJob::retry_with`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn retry_with(self, failure: JobFailure) -> Result<(), ClientError> {
        self.io_thread.wait(self.job.retry_with(failure))
    }

    /// See [`driver::QueueJob::reject_with`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn reject_with(self, failure: JobFailure) -> Result<(), ClientError> {
        self.io_thread.wait(self.job.reject_with(failure))
    }

    /// See [`driver::QueueJob::reject`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn reject(self) -> Result<(), ClientError> {
        self.io_thread.wait(self.job.reject())
    }
}

impl Deref for QueueJob {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.job
    }
}
