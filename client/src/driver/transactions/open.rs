//! A transaction while it is open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::groups::{CommitOffsetsRequest, GroupCaller, GroupOffset};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::line::Line;
use super::{Standing, TransactionalProducer};
use crate::core::producer::outbox::{Gathered, Outbox};
use crate::core::{AppendError, ProduceRecord, Topic};
use crate::driver::spans::SendSpan;
use crate::driver::{GroupConsumer, since_epoch};
use crate::error::{ClientError, Fault};

/// Nobody reads a record before the commit, which lets nothing linger: so batches may always wait that long.
const LINGER_MIN: Duration = Duration::from_millis(5);

/// Records and offsets of which all count or none. Once one of its methods has failed it cannot be committed.
///
/// Dropped, it is aborted: at once where the runtime lives on and the broker answers, and in any case before the next one begins.
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    producer: &'a mut TransactionalProducer,
    outbox: watch::Sender<Outbox>,
    /// One for each partition that has batches.
    carriers: JoinSet<()>,
    topics: BTreeMap<Arc<str>, Arc<Topic>>,
    /// The broker may have heard of it.
    has_begun: bool,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(producer: &'a mut TransactionalProducer) -> Self {
        let seed = producer.line.client.shared().lock().core.draw_seed();
        let outbox = watch::Sender::new(Outbox::new(producer.config.clone(), producer.holder, seed));
        Self { producer, outbox, carriers: JoinSet::new(), topics: BTreeMap::new(), has_begun: false }
    }

    /// Takes a record into the buffer, waiting while there is no room. Records of one partition are stored in the order in which they
    /// were taken.
    ///
    /// # Errors
    /// When the record cannot be produced, or something of the transaction has failed before.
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
        self.note(taken)
    }

    /// Commits with this transaction all that a member of a group has given out so far. The member has to
    /// [commit by hand](crate::GroupConfig::commit_by_hand). It does not go back when the transaction is aborted: drop it then, and
    /// subscribe again.
    ///
    /// # Errors
    /// [`ClientError::Group`] when the group has rebalanced since the member gave out records whose offsets are in no transaction: others
    /// read them again. Else what the broker answered.
    pub async fn commit_consumed(&mut self, consumer: &GroupConsumer) -> Result<(), ClientError> {
        match consumer.offsets_for_transaction().await {
            Ok(commit) => self.add_offsets(commit).await,
            Err(error) => self.note(Err(error)),
        }
    }

    /// Commits offsets of a group without members with this transaction.
    ///
    /// # Errors
    /// What the broker answered.
    pub async fn commit_offsets(
        &mut self,
        group: &str,
        offsets: Vec<GroupOffset>,
    ) -> Result<(), ClientError> {
        let from = GroupCaller { group: group.to_owned(), generation: -1, ..GroupCaller::default() };
        self.add_offsets(CommitOffsetsRequest { from, offsets }).await
    }

    /// Waits until the broker has stored all records that were taken. Nobody reads them before the commit.
    ///
    /// # Errors
    /// The first failure of the transaction.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        self.outbox.send_modify(Outbox::hurry);
        until(&self.outbox, Outbox::is_settled).await;
        self.outbox.borrow().failure().cloned().map_or(Ok(()), Err)
    }

    /// Waits until something of the transaction has failed, for programs that wait for their input meanwhile.
    pub async fn failed(&self) -> ClientError {
        until(&self.outbox, |outbox| outbox.failure().is_some()).await;
        self.outbox.borrow().failure().cloned().expect("a failure stays")
    }

    /// Makes all of it count. Where the future is dropped, as by a time-out, [`TransactionalProducer::resolve`] gives its outcome, or else
    /// the next [`begin`](TransactionalProducer::begin).
    ///
    /// # Errors
    /// [`ClientError::CommitUnknown`] when it may or may not be committed: [`TransactionalProducer::resolve`] finds out. After any
    /// other nothing of it counts, and it is aborted.
    pub fn commit(mut self) -> impl Future<Output = Result<(), ClientError>> + use<'a> {
        // Here, for the future may be dropped before it is polled.
        self.producer.standing = Standing::Uncommitted;
        async move {
            let outcome = self.flush_and_commit().await;
            if self.producer.standing == Standing::Uncommitted {
                // Its failure is told now; the next transaction only waits for the abort.
                self.producer.standing = Standing::Open;
            }
            outcome
        }
    }

    /// Makes nothing of it count. After its time-out this lets the producer go on.
    ///
    /// # Errors
    /// Nothing of it counts all the same. [`Fenced`](crate::TransactionErrorCode::Fenced): another producer has the id, or an operator
    /// has aborted the transaction, and this producer has come to its end.
    pub async fn abort(mut self) -> Result<(), ClientError> {
        self.carriers.abort_all();
        self.producer.abort().await
    }

    async fn flush_and_commit(&mut self) -> Result<(), ClientError> {
        if let Err(failure) = self.flush().await {
            self.carriers.abort_all();
            // What failed first is what has to be told.
            drop(self.producer.abort().await);
            return Err(failure);
        }
        if !self.has_begun {
            self.producer.standing = Standing::Ended;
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
            // Most records join a batch: waking the carriers for each would cost more than the record.
            self.outbox.send_if_modified(|outbox| {
                outcome = outbox.append(&topic, record, timestamp);
                outcome.as_ref().is_ok_and(|placed| placed.closes_batch)
            });
            match outcome {
                Ok(placed) => break placed,
                Err(AppendError::Refused(error)) => return Err(error),
                Err(AppendError::Full | AppendError::AwaitingMetadata) => {}
            }
            self.outbox.send_modify(Outbox::hurry);
            until(&self.outbox, |outbox| outbox.has_room_for(record)).await;
        };
        self.has_begun = true;
        if placed.needs_carrier {
            while self.carriers.try_join_next().is_some() {}
            let TransactionalProducer { line, config, runtime, .. } = &*self.producer;
            let carrier = Carrier { line: line.clone(), outbox: self.outbox.clone(), topic };
            self.carriers.spawn_on(carrier.carry(placed.partition, config.linger.max(LINGER_MIN)), runtime);
        }
        Ok(())
    }

    async fn topic(&mut self, name: &str, record: &ProduceRecord<'_>) -> Result<Arc<Topic>, ClientError> {
        let fits = |topic: &Topic| record.partition.is_none_or(|index| index.get() < topic.partitions());
        if let Some(topic) = self.topics.get(name).filter(|topic| fits(topic)) {
            return Ok(Arc::clone(topic));
        }
        let client = &self.producer.line.client;
        let mut topic = client.topic(name).await?;
        if !fits(&topic) {
            // It may have more partitions than when it was last heard of.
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
        // Offsets tend to come last: the records travel meanwhile.
        self.outbox.send_modify(Outbox::hurry);
        let is_member = !commit.from.member.is_empty();
        let mut unanswered = Unanswered(Some(&self.outbox));
        let added = self.producer.line.commit_offsets(self.producer.holder, commit).await;
        unanswered.0 = None;
        self.note(if is_member { added.map_err(ClientError::for_member) } else { added })
    }

    /// A failure is one of the whole transaction.
    fn note(&self, outcome: Result<(), ClientError>) -> Result<(), ClientError> {
        outcome.inspect_err(|error| self.outbox.send_modify(|outbox| outbox.handle_failed(error.clone())))
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.has_begun && matches!(self.producer.standing, Standing::Open | Standing::Uncommitted) {
            // Readers wait for its end. Should this come late it names an epoch that is over, and does nothing.
            let (line, holder) = (self.producer.line.clone(), self.producer.holder);
            self.producer.runtime.spawn(async move {
                let timeout = line.attempts().timeout();
                drop(line.end(holder, false, timeout).await);
            });
        }
    }
}

/// Fails a transaction of which nobody knows whether it has its offsets, because the future was dropped that added them.
struct Unanswered<'a>(Option<&'a watch::Sender<Outbox>>);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(outbox) = self.0 {
            let error = ClientError::TimedOut { waited_for: "the offsets of a transaction".to_owned() };
            outbox.send_modify(|outbox| outbox.handle_failed(error));
        }
    }
}

/// Sends the batches of one partition, one after the other.
struct Carrier {
    line: Line,
    outbox: watch::Sender<Outbox>,
    topic: Arc<Topic>,
}

impl Carrier {
    async fn carry(self, partition: PartitionId, linger: Duration) {
        loop {
            // Due or late: it goes.
            let _ =
                tokio::time::timeout(linger, until(&self.outbox, |outbox| outbox.is_due(partition))).await;
            let mut next = None;
            self.outbox.send_if_modified(|outbox| {
                next = outbox.poll_batch(partition);
                false
            });
            let Some(Gathered { builder, bytes }) = next else { return };
            let stored = match builder.finish_smallest() {
                Ok(batch) => self.line.produce(partition, batch).await,
                Err(error) => Err(ClientError::Batch { partition: None, error }),
            };
            if stored.as_ref().is_err_and(|error| error.fault() == Fault::Caller) {
                // Another topic may have its name by now.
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
    // It fails only without a sender.
    drop(outbox.subscribe().wait_for(holds).await);
}
