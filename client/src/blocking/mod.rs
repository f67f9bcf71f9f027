//! The client for programs without an executor: the same handles, with blocking methods. Each client drives its connections on one
//! background thread.
//!
//! Must not be called from within a tokio runtime.

mod group;
mod keys;
mod layout;
mod queue;
mod reading;
mod storage;
#[cfg(feature = "opentelemetry")]
mod telemetry;
mod transactions;
mod trash;

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::cluster::{ClusterDescription, NodeDriver, TopicReplicas};
use ringmain_wire::native::messages::{
    AlterTopicRequest, CreateTopicRequest, ListedOffset, StagesResponse, StatsResponse, TopicDescription,
    TopicMetadata, TopicSummary,
};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::core::{
    AppendError, ClientConfig, ClientMetrics, ConsumerConfig, Fetched, Position, ProduceRecord,
    ProducerConfig, Record, Topic,
};
use crate::driver::{self, Delivered, Start};
use crate::error::ClientError;
use crate::security::Security;

pub use self::group::{Committer, DeadLetters, GroupConsumer};
pub use self::queue::{QueueJob, QueueWorker};
pub use self::transactions::{Transaction, TransactionalProducer};

/// A client of one cluster; see [`driver::Client`].
#[derive(Clone, Debug)]
pub struct Client {
    // Declared before `io_thread`, so that it is dropped while the runtime is still running.
    client: driver::Client,
    io_thread: Arc<IoThread>,
}

/// Sends records; see [`driver::Producer`].
#[derive(Clone, Debug)]
pub struct Producer {
    producer: driver::Producer,
    io_thread: Arc<IoThread>,
}

/// Reads partitions; see [`driver::Consumer`].
#[derive(Clone, Debug)]
pub struct Consumer {
    consumer: driver::Consumer,
    io_thread: Arc<IoThread>,
}

/// A blocking iterator over records, which ends when the range ends or the client is closed; see [`Consumer::records`].
#[derive(Debug)]
pub struct Records {
    records: driver::Records,
    io_thread: Arc<IoThread>,
}

/// A record whose delivery is in progress.
#[derive(Debug)]
pub struct PendingDelivery {
    pending: driver::PendingDelivery,
    io_thread: Arc<IoThread>,
}

impl Client {
    /// See [`driver::Client::connect`].
    ///
    /// # Errors
    /// [`ClientError::Connect`] as soon as none of the addresses can be reached. Also fails if the background thread cannot be started.
    pub fn connect(brokers: &str, config: ClientConfig) -> Result<Self, ClientError> {
        Self::connect_with(brokers, config, Security::default())
    }

    /// See [`driver::Client::connect_with`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method, or if the background thread cannot be started.
    pub fn connect_with(
        brokers: &str,
        config: ClientConfig,
        security: impl Into<Security>,
    ) -> Result<Self, ClientError> {
        let io_thread = Arc::new(IoThread::start()?);
        let client = io_thread.wait(driver::Client::connect_with(brokers, config, security))?;
        Ok(Self { client, io_thread })
    }

    /// See [`driver::Client::through_one_node`].
    #[must_use]
    pub fn through_one_node(self) -> Self {
        Self { client: self.client.through_one_node(), io_thread: self.io_thread }
    }

    /// See [`driver::Client::with_circuit_breaker`].
    #[must_use]
    pub fn with_circuit_breaker(self, breaker: crate::CircuitBreaker) -> Self {
        Self { client: self.client.with_circuit_breaker(breaker), io_thread: self.io_thread }
    }

    /// See [`driver::Client::producer`].
    pub fn producer(&self, config: ProducerConfig) -> Producer {
        Producer { producer: self.client.producer(config), io_thread: Arc::clone(&self.io_thread) }
    }

    /// See [`driver::Client::consumer`].
    pub fn consumer(&self, config: ConsumerConfig) -> Consumer {
        Consumer { consumer: self.client.consumer(config), io_thread: Arc::clone(&self.io_thread) }
    }

    /// See [`driver::Client::topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn topic(&self, name: &str) -> Result<Arc<Topic>, ClientError> {
        self.io_thread.wait(self.client.topic(name))
    }

    /// See [`driver::Client::offset_of`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn offset_of(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.io_thread.wait(self.client.offset_of(topic, partition, start))
    }

    /// See [`driver::Client::known_offset_of`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn known_offset_of(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.io_thread.wait(self.client.known_offset_of(topic, partition, start))
    }

    /// See [`driver::Client::create_topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn create_topic(&self, request: CreateTopicRequest) -> Result<TopicDescription, ClientError> {
        self.io_thread.wait(self.client.create_topic(request))
    }

    /// See [`driver::Client::create_topic_with_replicas`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn create_topic_with_replicas(
        &self,
        request: CreateTopicRequest,
    ) -> Result<TopicDescription, ClientError> {
        self.io_thread.wait(self.client.create_topic_with_replicas(request))
    }

    /// See [`driver::Client::list_topics`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn list_topics(&self, internal: bool) -> Result<Vec<TopicSummary>, ClientError> {
        self.io_thread.wait(self.client.list_topics(internal))
    }

    /// See [`driver::Client::stats`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn stats(&self) -> Result<StatsResponse, ClientError> {
        self.io_thread.wait(self.client.stats())
    }

    /// See [`driver::Client::describe_cluster`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        self.io_thread.wait(self.client.describe_cluster())
    }

    /// See [`driver::Client::drivers`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn drivers(&self) -> Result<Vec<NodeDriver>, ClientError> {
        self.io_thread.wait(self.client.drivers())
    }

    /// See [`driver::Client::describe_replicas`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn describe_replicas(&self, topic: &str) -> Result<TopicReplicas, ClientError> {
        self.io_thread.wait(self.client.describe_replicas(topic))
    }

    /// See [`driver::Client::stages`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn stages(&self) -> Result<StagesResponse, ClientError> {
        self.io_thread.wait(self.client.stages())
    }

    /// See [`driver::Client::describe_topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn describe_topic(&self, name: &str) -> Result<TopicDescription, ClientError> {
        self.io_thread.wait(self.client.describe_topic(name))
    }

    /// See [`driver::Client::alter_topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn alter_topic(&self, request: AlterTopicRequest) -> Result<TopicDescription, ClientError> {
        self.io_thread.wait(self.client.alter_topic(request))
    }

    /// See [`driver::Client::add_partitions`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn add_partitions(&self, name: &str, partitions: u32) -> Result<TopicDescription, ClientError> {
        self.io_thread.wait(self.client.add_partitions(name, partitions))
    }

    /// See [`driver::Client::delete_topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn delete_topic(&self, name: &str) -> Result<TopicId, ClientError> {
        self.io_thread.wait(self.client.delete_topic(name))
    }

    /// See [`driver::Client::metadata`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn metadata(&self, topics: Option<Vec<String>>) -> Result<Vec<TopicMetadata>, ClientError> {
        self.io_thread.wait(self.client.metadata(topics))
    }

    /// See [`driver::Client::metrics`].
    pub fn metrics(&self) -> ClientMetrics {
        self.client.metrics()
    }

    /// See [`driver::Client::report_metrics`]. The callback runs on the client's background thread.
    ///
    /// # Panics
    /// Panics if `period` is zero.
    pub fn report_metrics(&self, period: Duration, report: impl FnMut(&ClientMetrics) + Send + 'static) {
        let _runtime = self.io_thread.handle.enter();
        self.client.report_metrics(period, report);
    }

    /// See [`driver::Client::list_offset`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn list_offset(
        &self,
        topic: &str,
        partition: PartitionIndex,
        timestamp: TimestampMs,
    ) -> Result<ListedOffset, ClientError> {
        self.io_thread.wait(self.client.list_offset(topic, partition, timestamp))
    }
}

impl Producer {
    /// See [`driver::Producer::post`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn post(&self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), ClientError> {
        if self.producer.has_spans() {
            return self.io_thread.wait(self.producer.post(topic, record));
        }
        match self.producer.try_send_untracked(topic, record) {
            Ok(()) => Ok(()),
            Err(AppendError::Refused(error)) => Err(error),
            Err(AppendError::Full | AppendError::AwaitingMetadata) => {
                self.io_thread.wait(self.producer.post(topic, record))
            }
        }
    }

    /// See [`driver::Producer::send`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn send(&self, topic: &str, record: &ProduceRecord<'_>) -> Result<PendingDelivery, ClientError> {
        if self.producer.has_spans() {
            let pending = self.io_thread.wait(self.producer.send(topic, record))?;
            return Ok(PendingDelivery { pending, io_thread: Arc::clone(&self.io_thread) });
        }
        let pending = match self.producer.try_send(topic, record) {
            Ok(pending) => pending,
            Err(AppendError::Refused(error)) => return Err(error),
            Err(AppendError::Full | AppendError::AwaitingMetadata) => {
                self.io_thread.wait(self.producer.send(topic, record))?
            }
        };
        Ok(PendingDelivery { pending, io_thread: Arc::clone(&self.io_thread) })
    }

    /// See [`driver::Producer::flush`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn flush(&self) -> Result<(), ClientError> {
        self.io_thread.wait(self.producer.flush())
    }

    /// See [`driver::Producer::close`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn close(&self) -> Result<(), ClientError> {
        self.io_thread.wait(self.producer.close())
    }
}

impl PendingDelivery {
    /// Blocks until the outcome is known.
    ///
    /// # Errors
    /// Returns an error if the record was not delivered.
    pub fn wait(mut self) -> Result<Delivered, ClientError> {
        match self.pending.try_take() {
            Some(outcome) => outcome,
            None => self.io_thread.wait(self.pending),
        }
    }

    /// Returns the outcome if it is already known.
    pub fn try_take(&mut self) -> Option<Result<Delivered, ClientError>> {
        self.pending.try_take()
    }
}

impl Consumer {
    /// See [`driver::Consumer::assign`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn assign(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.io_thread.wait(self.consumer.assign(topic, partition, start))
    }

    /// See [`driver::Consumer::assign_all`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn assign_all(
        &self,
        topic: &str,
        partitions: &[(PartitionIndex, Start)],
    ) -> Result<Vec<Offset>, ClientError> {
        self.io_thread.wait(self.consumer.assign_all(topic, partitions))
    }

    /// See [`driver::Consumer::assign_topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn assign_topic(&self, topic: &str, start: Start) -> Result<Vec<Offset>, ClientError> {
        self.io_thread.wait(self.consumer.assign_topic(topic, start))
    }

    /// See [`driver::Consumer::follow`].
    pub fn follow(&self, topic: &Topic) {
        self.consumer.follow(topic);
    }

    /// See [`driver::Consumer::seek`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn seek(&self, topic: &str, partition: PartitionIndex, start: Start) -> Result<Offset, ClientError> {
        self.io_thread.wait(self.consumer.seek(topic, partition, start))
    }

    /// See [`driver::Consumer::unassign`].
    pub fn unassign(&self, topic: &str, partition: PartitionIndex) {
        self.consumer.unassign(topic, partition);
    }

    /// See [`driver::Consumer::pause`].
    pub fn pause(&self, topic: &str, partition: PartitionIndex) {
        self.consumer.pause(topic, partition);
    }

    /// See [`driver::Consumer::resume`].
    pub fn resume(&self, topic: &str, partition: PartitionIndex) {
        self.consumer.resume(topic, partition);
    }

    /// See [`driver::Consumer::position`].
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Position> {
        self.consumer.position(topic, partition)
    }

    /// See [`driver::Consumer::next`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn next(&self) -> Result<Fetched, ClientError> {
        match self.consumer.try_next() {
            Some(fetched) => fetched,
            None => self.io_thread.wait(self.consumer.next()),
        }
    }

    /// See [`driver::Consumer::try_next`].
    pub fn try_next(&self) -> Option<Result<Fetched, ClientError>> {
        self.consumer.try_next()
    }

    /// Returns an iterator over the records. An error means that a partition is no longer read. See [`driver::Records`].
    pub fn records(&self) -> Records {
        Records { records: self.consumer.records(), io_thread: Arc::clone(&self.io_thread) }
    }
}

impl Iterator for Records {
    type Item = Result<Record, ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.records.try_next() {
            Some(record) => Some(record),
            None => self.io_thread.wait(self.records.next()),
        }
    }
}

/// The background thread whose runtime drives the connections.
#[derive(Debug)]
struct IoThread {
    handle: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl IoThread {
    fn start() -> Result<Self, ClientError> {
        let failed = |error: std::io::Error| ClientError::Environment { reason: error.to_string() };
        let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("ringmain-client".to_owned())
            .spawn(move || {
                // Sent or dropped: both mean that the last handle is gone.
                let _ = runtime.block_on(stopped);
                // Do not wait for pending DNS lookups: another node may have advertised a name that does not resolve here.
                runtime.shutdown_background();
            })
            .map_err(failed)?;
        Ok(Self { handle, stop: Some(stop), thread: Some(thread) })
    }

    fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        // Erase the future's type, so that the runtime's code is not instantiated for every method.
        let future: Pin<&mut dyn Future<Output = T>> = future.as_mut();
        self.handle.block_on(future)
    }
}

impl Drop for IoThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was printed when it happened; do not panic again here.
            drop(thread.join());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_client_ends_while_a_name_is_looked_up() {
        let io_thread = IoThread::start().unwrap();
        let ((begin, begun), (end, ended)) = (channel(), channel::<()>());
        // Name lookups run on such a blocking thread.
        io_thread.handle.spawn_blocking(move || {
            begin.send(()).unwrap();
            let _ = ended.recv_timeout(Duration::from_secs(10));
        });
        begun.recv().unwrap();
        drop(io_thread);
        assert!(end.send(()).is_ok(), "it was waited for");
    }
}
