//! An open transaction.

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::groups::{CommitOffsetsRequest, GroupCaller, GroupOffset};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::line::Line;
use super::{TransactionStatus, TransactionalProducer};
use crate::core::producer::outbox::{Outbox, PendingBatch};
use crate::core::{AppendError, ProduceRecord, Topic};
use crate::driver::spans::SendSpan;
use crate::driver::{GroupConsumer, since_epoch};
use crate::error::{ClientError, Fault};

/// Batches may always linger this long, because no record is readable before the commit, which flushes them.
const LINGER_MIN: Duration = Duration::from_millis(5);

/// Records and offsets that are committed atomically. Once one of its methods has failed, it cannot be committed.
///
/// If dropped, it is aborted: immediately if the runtime is alive and the broker responds, and in any case before the next transaction
/// begins.
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    producer: &'a mut TransactionalProducer,
    outbox: watch::Sender<Outbox>,
    /// One sending task for each partition that has batches.
    senders: JoinSet<()>,
    topics: SortedMap<Arc<str>, Arc<Topic>>,
    /// Whether the broker may know of this transaction.
    has_begun: bool,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(producer: &'a mut TransactionalProducer) -> Self {
        let seed = producer.line.client.shared().lock().core.next_seed();
        let outbox = watch::Sender::new(Outbox::new(producer.config.clone(), producer.holder, seed));
        Self { producer, outbox, senders: JoinSet::new(), topics: SortedMap::new(), has_begun: false }
    }

    /// Appends a record to the buffer, waiting while it is full. Records of one partition are stored in the order in which they were
    /// accepted.
    ///
    /// # Errors
    /// Returns an error if the record cannot be produced or the transaction has already failed.
    pub async fn send(&mut self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), ClientError> {
        tokio::task::coop::consume_budget().await;
        let client = &self.producer.line.client;
        let span = client.has_spans().then(|| SendSpan::begin(client, topic, record));
        let headers = span.as_ref().map(|span| span.headers(record));
        let record = headers.as_ref().map_or(*record, |headers| record.headers(headers));
        let taken = self
            .take(topic, &record)
            .await
            .inspect_err(|error| span.iter().for_each(|span| span.fail(error)));
        self.fail_on_error(taken)
    }

    /// Adds to this transaction the offsets of all records that a group member has delivered so far. The member must [commit
    /// manually](crate::GroupConfig::commit_by_hand).
    ///
    /// # Errors
    /// [`ClientError::Group`] if the group has rebalanced since the member delivered records whose offsets are in no transaction, so that
    /// other members read them again. [`InvalidRequest`](crate::ErrorCode::InvalidRequest) if the offsets would skip the input of a transaction
    /// that has not committed: drop the member and subscribe again, or [seek](GroupConsumer::seek) back. Otherwise returns the broker's error.
    pub async fn commit_consumed(&mut self, consumer: &GroupConsumer) -> Result<(), ClientError> {
        match consumer.offsets_for_transaction(&self.producer.line.id, &self.producer.outcome).await {
            Ok(commit) => self.add_offsets(commit).await,
            Err(error) => self.fail_on_error(Err(error)),
        }
    }

    /// Adds the offsets of a group without members to this transaction.
    ///
    /// # Errors
    /// Returns the broker's error.
    pub async fn commit_offsets(
        &mut self,
        group: &str,
        offsets: Vec<GroupOffset>,
    ) -> Result<(), ClientError> {
        let from = GroupCaller { group: group.to_owned(), generation: -1, ..GroupCaller::default() };
        self.add_offsets(CommitOffsetsRequest { from, offsets }).await
    }

    /// Waits until the broker has stored all accepted records. They are not readable before the commit.
    ///
    /// # Errors
    /// Returns the first failure of the transaction.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        self.outbox.send_modify(Outbox::start_flush);
        until(&self.outbox, Outbox::is_drained).await;
        self.outbox.borrow().failure().cloned().map_or(Ok(()), Err)
    }

    /// Waits until the transaction has failed. For programs that wait for their input at the same time.
    pub async fn failed(&self) -> ClientError {
        until(&self.outbox, |outbox| outbox.failure().is_some()).await;
        self.outbox.borrow().failure().cloned().expect("a failure stays")
    }

    /// Commits the transaction. If the future is dropped, for example by a timeout, [`TransactionalProducer::resolve`] or the next
    /// [`begin`](TransactionalProducer::begin) returns the outcome.
    ///
    /// # Errors
    /// [`ClientError::CommitUnknown`] if the outcome is unknown; [`TransactionalProducer::resolve`] determines it. After any other error,
    /// nothing is committed and the transaction is aborted.
    pub fn commit(mut self) -> impl Future<Output = Result<(), ClientError>> + use<'a> {
        // Set this here, because the future may be dropped before it is polled.
        self.producer.status = TransactionStatus::Uncommitted;
        async move {
            let outcome = self.flush_and_commit().await;
            if self.producer.status == TransactionStatus::Uncommitted {
                // The failure is reported now; the next transaction only waits for the abort.
                self.producer.status = TransactionStatus::Open;
            }
            outcome
        }
    }

    /// Aborts the transaction. After a transaction has timed out, this lets the producer continue.
    ///
    /// # Errors
    /// Nothing is committed even if this fails. [`Fenced`](crate::TransactionErrorCode::Fenced) means that another producer has the ID or
    /// an operator aborted the transaction, and that this producer is no longer usable.
    pub async fn abort(mut self) -> Result<(), ClientError> {
        self.senders.abort_all();
        self.producer.abort().await
    }

    async fn flush_and_commit(&mut self) -> Result<(), ClientError> {
        if let Err(failure) = self.flush().await {
            self.senders.abort_all();
            // The first failure is the one to report.
            drop(self.producer.abort().await);
            return Err(failure);
        }
        if !self.has_begun {
            self.producer.status = TransactionStatus::Ended;
            self.producer.outcome.handle_committed();
            return Ok(());
        }
        self.producer.commit().await
    }

    async fn take(&mut self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), ClientError> {
        let topic = self.topic(topic, record).await?;
        let timestamp = record.timestamp.unwrap_or_else(|| {
            let shared = self.producer.line.client.shared();
            shared.lock().wall_clock.at(shared.now(), || (since_epoch(), shared.now()))
        });
        let placed = loop {
            let mut outcome = Err(AppendError::Full);
            // Most records just join a batch, and waking the sending tasks for each would cost more than the record.
            self.outbox.send_if_modified(|outbox| {
                outcome = outbox.append(&topic, record, timestamp);
                outcome.as_ref().is_ok_and(|placed| placed.closes_batch)
            });
            match outcome {
                Ok(placed) => break placed,
                Err(AppendError::Refused(error)) => return Err(error),
                Err(AppendError::Full | AppendError::AwaitingMetadata) => {}
            }
            self.outbox.send_modify(Outbox::start_flush);
            until(&self.outbox, |outbox| outbox.has_capacity_for(record)).await;
        };
        self.has_begun = true;
        if placed.needs_sender {
            while self.senders.try_join_next().is_some() {}
            let TransactionalProducer { line, config, runtime, .. } = &*self.producer;
            let carrier = PartitionSender { line: line.clone(), outbox: self.outbox.clone(), topic };
            self.senders.spawn_on(carrier.carry(placed.partition, config.linger.max(LINGER_MIN)), runtime);
        }
        Ok(())
    }

    /// Returns the topic to whose partitions this transaction sends under that name, even if the topic is created again meanwhile.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist or the request times out.
    pub async fn resolve_topic(&mut self, name: &str) -> Result<Arc<Topic>, ClientError> {
        self.topic(name, &ProduceRecord::new("")).await
    }

    async fn topic(&mut self, name: &str, record: &ProduceRecord<'_>) -> Result<Arc<Topic>, ClientError> {
        let fits = |topic: &Topic| record.partition.is_none_or(|index| index.get() < topic.partitions());
        if let Some(topic) = self.topics.get(name).filter(|topic| fits(topic)) {
            return Ok(Arc::clone(topic));
        }
        let client = &self.producer.line.client;
        let mut topic = client.topic(name).await?;
        if !fits(&topic) {
            // The topic may have gained partitions since its metadata was fetched.
            topic = client.refreshed_topic(name).await?;
        }
        self.topics.insert(Arc::clone(&topic.name), Arc::clone(&topic));
        Ok(topic)
    }

    async fn add_offsets(&mut self, commit: CommitOffsetsRequest) -> Result<(), ClientError> {
        self.outbox.borrow().failure().cloned().map_or(Ok(()), Err)?;
        if commit.offsets.is_empty() {
            return Ok(());
        }
        self.has_begun = true;
        // Offsets usually come last, so send the records in parallel.
        self.outbox.send_modify(Outbox::start_flush);
        let is_member = !commit.from.member.is_empty();
        let mut guard = AddOffsetsGuard(Some(&self.outbox));
        let added = self.producer.line.commit_offsets(self.producer.holder, commit).await;
        guard.0 = None;
        self.fail_on_error(if is_member { added.map_err(ClientError::for_member) } else { added })
    }

    /// Fails the whole transaction if `outcome` is an error.
    fn fail_on_error(&self, outcome: Result<(), ClientError>) -> Result<(), ClientError> {
        outcome.inspect_err(|error| self.outbox.send_modify(|outbox| outbox.handle_failed(error.clone())))
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if !self.producer.outcome.is_committed() {
            self.producer.line.client.handle_aborted(&self.producer.line.id);
        }
        if self.has_begun
            && matches!(self.producer.status, TransactionStatus::Open | TransactionStatus::Uncommitted)
        {
            // Readers wait for the transaction to end. If this request arrives late, its epoch is stale and it has no effect.
            let (line, holder) = (self.producer.line.clone(), self.producer.holder);
            self.producer.runtime.spawn(async move {
                let timeout = line.attempts().timeout();
                drop(line.end(holder, false, timeout).await);
            });
        }
    }
}

/// Fails the transaction if the future that adds offsets is dropped, because it is then unknown whether they were added.
struct AddOffsetsGuard<'a>(Option<&'a watch::Sender<Outbox>>);

impl Drop for AddOffsetsGuard<'_> {
    fn drop(&mut self) {
        if let Some(outbox) = self.0 {
            let error = ClientError::timed_out("the offsets of a transaction");
            outbox.send_modify(|outbox| outbox.handle_failed(error));
        }
    }
}

/// Sends the batches of one partition, one after the other.
struct PartitionSender {
    line: Line,
    outbox: watch::Sender<Outbox>,
    topic: Arc<Topic>,
}

impl PartitionSender {
    async fn carry(self, partition: PartitionId, linger: Duration) {
        loop {
            // Send the batch once it is due or the linger time has passed.
            let _ =
                tokio::time::timeout(linger, until(&self.outbox, |outbox| outbox.is_due(partition))).await;
            let mut next = None;
            self.outbox.send_if_modified(|outbox| {
                next = outbox.poll_batch(partition);
                false
            });
            let Some(PendingBatch { builder, bytes }) = next else { return };
            let stored = match builder.finish_smallest() {
                Ok(batch) => self.line.produce(partition, batch).await,
                Err(error) => Err(ClientError::Batch { partition: None, error }),
            };
            if stored.as_ref().is_err_and(|error| error.fault() == Fault::Caller) {
                // The topic may have been replaced by another with the same name.
                self.line.client.shared().command(|state, _| state.core.refresh_topic(&self.topic.name));
            }
            self.outbox.send_modify(|outbox| match stored {
                Ok(()) => outbox.handle_stored(bytes),
                Err(error) => outbox.handle_failed(error),
            });
        }
    }
}

async fn until(outbox: &watch::Sender<Outbox>, holds: impl FnMut(&Outbox) -> bool) {
    // This can fail only if the sender is dropped.
    drop(outbox.subscribe().wait_for(holds).await);
}
