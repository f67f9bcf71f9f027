//! Producer handles.

mod in_span;

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::ids::TimestampMs;

use super::receipt::{PendingDelivery, Receipts};
use super::warning::log_warning;
use super::{Client, Phase, Shared, State, since_epoch};
use crate::core::{
    AppendError, Appended, ClientCore, ProduceRecord, ProducerConfig, ProducerIdentity, ProducerKey,
    RecordTag,
};
use crate::error::ClientError;
use crate::progress::Prerequisite;

/// Sends records. Cheap to clone; clones share the buffer, ordering, producer ID and flush errors: only the first clone to flush gets a
/// failure. If that matters, keep the futures from [`Producer::send`] or use separate producers.
///
/// Dropping the last clone without [`Producer::flush`] or [`Producer::close`] abandons the records that have no outcome yet. Their number
/// is logged, or written to stderr if the program has no log.
#[derive(Clone, Debug)]
pub struct Producer {
    handle: Arc<Handle>,
}

#[derive(Debug)]
struct Handle {
    client: Client,
    key: ProducerKey,
    delivery_timeout: Duration,
}

impl Client {
    /// Opens a producer; idempotent unless configured otherwise.
    pub fn producer(&self, config: ProducerConfig) -> Producer {
        self.open(config, ClientCore::open_producer)
    }

    /// Opens a producer that resends the records of an earlier one, storing each once. See [`ClientCore::resume_producer`] for what must be
    /// the same.
    pub fn resume_producer(&self, config: ProducerConfig, identity: ProducerIdentity) -> Producer {
        self.open(config, |core, config| core.resume_producer(config, identity))
    }

    fn open(
        &self,
        config: ProducerConfig,
        open: impl FnOnce(&mut ClientCore, ProducerConfig) -> ProducerKey,
    ) -> Producer {
        let delivery_timeout = config.delivery_timeout;
        let key = self.shared().command(|state, _| {
            let key = open(&mut state.core, config);
            state.receipts.insert(key, Receipts::default());
            key
        });
        Producer { handle: Arc::new(Handle { client: self.clone(), key, delivery_timeout }) }
    }
}

impl Producer {
    /// Returns the producer's ID and epoch, waiting until the broker has assigned them.
    ///
    /// # Errors
    /// Returns an error if that takes longer than the delivery timeout, which is always the case for a producer that is not idempotent.
    pub async fn identity(&self) -> Result<ProducerIdentity, ClientError> {
        let known = self.shared().wait_for(|state| match state.phase {
            Phase::Closed => Some(Err(ClientError::Closed)),
            _ => state.core.producer_identity(self.handle.key).map(Ok),
        });
        let timed_out = || ClientError::timed_out("a producer id");
        tokio::time::timeout(self.handle.delivery_timeout, known).await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Appends a record to the buffer, waiting while it is full. [`Producer::flush`] and [`Producer::close`] report whether it was stored;
    /// a program that exits without calling either may lose it.
    ///
    /// # Errors
    /// Those of [`Producer::send`].
    pub async fn post(&self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), ClientError> {
        self.enqueue_in_span(topic, record, |_, _| ()).await
    }

    /// Appends a record to the buffer, waiting while it is full, and returns a future for its outcome.
    ///
    /// Records of one partition are stored in the order in which they were accepted. Callers that wait for space are not queued: a large
    /// record may wait for as long as other callers keep the buffer full of small ones.
    ///
    /// # Errors
    /// Returns an error if the record cannot be produced, or if buffer space or the topic did not become available within the delivery
    /// timeout. The record is then not stored. For an error from the returned future, [`ClientError::may_have_happened`] indicates whether
    /// it may be.
    pub async fn send(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
    ) -> Result<PendingDelivery, ClientError> {
        self.enqueue_in_span(topic, record, |state, taken| self.receipt(state, taken)).await
    }

    /// Appends a record to the buffer if that is possible without waiting.
    ///
    /// # Errors
    /// [`AppendError::Full`] and [`AppendError::AwaitingMetadata`] are temporary; see [`Producer::send`], which waits.
    pub fn try_send(&self, topic: &str, record: &ProduceRecord<'_>) -> Result<PendingDelivery, AppendError> {
        self.try_enqueue_in_span(topic, record, |state, taken| self.receipt(state, taken))
    }

    /// Like [`Producer::try_send`], for callers that do not need the record's outcome.
    pub(crate) fn try_send_untracked(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
    ) -> Result<(), AppendError> {
        self.try_take(topic, record, |_, _| ())
    }

    /// Sends all accepted records without lingering, and waits until each has an outcome.
    ///
    /// # Errors
    /// Returns the first record failure not yet reported by its future or by a flush of any clone. A future always reports its own failure.
    /// Returns [`ClientError::Closed`] if the client is closed.
    pub async fn flush(&self) -> Result<(), ClientError> {
        let (key, shared) = (self.handle.key, self.shared());
        let mark = shared.command(|state, _| {
            state.core.flush(key);
            state.core.flush_mark(key)
        });
        shared
            .wait_for(|state| {
                if matches!(state.phase, Phase::Closed) {
                    return Some(Err(ClientError::Closed));
                }
                // Deliver the outcomes that the core already has before returning.
                state.deliver_outcomes();
                let failure = || state.receipts.get_mut(&key).and_then(Receipts::take_failure);
                state.core.is_flushed(key, mark).then(failure).map(|failure| failure.map_or(Ok(()), Err))
            })
            .await
    }

    /// Stops accepting records, including from clones, and waits until all accepted records have an outcome.
    ///
    /// # Errors
    /// Those of [`Producer::flush`].
    pub async fn close(&self) -> Result<(), ClientError> {
        self.shared().command(|state, _| state.core.end_producer(self.handle.key));
        self.flush().await
    }

    /// Appends a record, waiting while the buffer is full. `then` runs before the record can have an outcome.
    async fn take<T>(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        then: impl Fn(&mut State, Enqueued) -> T,
    ) -> Result<T, ClientError> {
        // Appending never waits while there is space, so without this a busy loop would starve the driver task.
        tokio::task::coop::consume_budget().await;
        let mut is_full = match self.try_take(topic, record, &then) {
            Ok(taken) => return Ok(taken),
            Err(AppendError::Refused(error)) => return Err(error),
            Err(AppendError::Full) => true,
            Err(AppendError::AwaitingMetadata) => false,
        };
        let shared = self.shared();
        shared.command(|state, now| state.core.begin_waiting(now, self.handle.delivery_timeout))?;
        let taken = async {
            loop {
                let notify = if is_full { &shared.capacity_freed } else { &shared.changed };
                let check = |state: &mut State| match self.append(state, topic, record) {
                    Ok(taken) => Some(Ok(then(state, taken))),
                    Err(AppendError::Full) if is_full => None,
                    Err(AppendError::AwaitingMetadata) if !is_full => None,
                    Err(other) => Some(Err(other)),
                };
                match shared.wait_on(notify, check).await {
                    Ok(taken) => return Ok(taken),
                    Err(AppendError::Refused(error)) => return Err(error),
                    Err(AppendError::Full) => is_full = true,
                    Err(AppendError::AwaitingMetadata) => is_full = false,
                }
            }
        };
        let taken = tokio::time::timeout(self.handle.delivery_timeout, taken).await;
        shared.work.notify_one();
        taken.unwrap_or_else(|_| {
            let error =
                if is_full { Prerequisite::BufferSpace } else { Prerequisite::Metadata(None) }.timed_out();
            shared.command(|state, now| state.core.handle_not_taken(now, &error));
            Err(error)
        })
    }

    fn try_take<T>(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        then: impl Fn(&mut State, Enqueued) -> T,
    ) -> Result<T, AppendError> {
        let shared = self.shared();
        let mut is_due = true;
        let taken = {
            let mut state = shared.lock();
            self.append(&mut state, topic, record).map(|taken| {
                is_due = taken.appended.is_due;
                then(&mut state, taken)
            })
        };
        // Most records just join a batch, and waking the driver task for each would cost more than the record.
        if is_due {
            shared.work.notify_one();
        }
        taken
    }

    fn append(
        &self,
        state: &mut State,
        topic: &str,
        record: &ProduceRecord<'_>,
    ) -> Result<Enqueued, AppendError> {
        if matches!(state.phase, Phase::Closed) {
            return Err(AppendError::Refused(ClientError::Closed));
        }
        let (now, key) = (self.shared().now(), self.handle.key);
        let timestamp = record
            .timestamp
            .unwrap_or_else(|| state.wall_clock.at(now, || (since_epoch(), self.shared().now())));
        let record = ProduceRecord { timestamp: Some(timestamp), ..*record };
        let appended = state.core.append(now, key, topic, &record, UNTAGGED)?;
        Ok(Enqueued { appended, timestamp })
    }

    fn receipt(&self, state: &mut State, taken: Enqueued) -> PendingDelivery {
        let receipts = state.receipts.get_mut(&self.handle.key).expect("kept as long as the handle");
        receipts.wait(taken.appended, taken.timestamp)
    }

    fn shared(&self) -> &Shared {
        self.handle.client.shared()
    }
}

/// A record that was appended to the buffer.
struct Enqueued {
    appended: Appended,
    timestamp: TimestampMs,
}

/// No tag is needed: batches are identified by their serial, and records by their index in the batch.
const UNTAGGED: RecordTag = RecordTag(0);

impl Drop for Handle {
    fn drop(&mut self) {
        let (records, lost) = self.client.shared().command(|state, _| {
            state.deliver_outcomes();
            let lost = state.receipts.get_mut(&self.key).and_then(Receipts::take_untracked_failures);
            let abandoned = state.core.close_producer(self.key);
            let records: usize = abandoned.iter().map(|delivery| delivery.records.len()).sum();
            if let Some(mut receipts) = state.receipts.remove(&self.key) {
                abandoned.into_iter().for_each(|delivery| receipts.deliver(delivery));
            }
            (records, lost)
        });
        if let Some((lost, error)) = lost {
            let records = if lost == 1 { "record was" } else { "records were" };
            log_warning(&format!("{lost} posted {records} not stored: {error}; flush and close report it"));
        }
        if records > 0 {
            let ending = if records == 1 { "" } else { "s" };
            log_warning(&format!(
                "a producer was dropped with {records} record{ending} that had no outcome yet: flush or close it first"
            ));
        }
    }
}
