//! Producer handles.

mod in_span;

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::ids::TimestampMs;

use super::complaint::complain;
use super::receipt::{PendingDelivery, Receipts};
use super::{Client, Phase, Shared, State, since_epoch};
use crate::core::{
    AppendError, Appended, ClientCore, ProduceRecord, ProducerConfig, ProducerIdentity, ProducerKey,
    RecordTag,
};
use crate::error::ClientError;
use crate::progress::{METADATA, ROOM};

/// Sends records. Cheap to clone; clones share buffer, order and producer id, and the failure that a flush tells: the
/// first of them to flush hears of it. Where that matters, keep the futures of [`Producer::send`], or a producer each.
///
/// Dropping the last clone without [`Producer::flush`] or [`Producer::close`] abandons what has no outcome yet, and says
/// how many those were: in the log, or on stderr where the program has none.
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

    /// Opens a producer that sends the records of an earlier one again, each stored once:
    /// [`ClientCore::resume_producer`] says what has to be the same.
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
    /// Who it is to the broker; waits until the broker has said so.
    ///
    /// # Errors
    /// When that takes longer than a record may wait for its outcome, as for ever with a producer that is not idempotent.
    pub async fn identity(&self) -> Result<ProducerIdentity, ClientError> {
        let known = self.shared().wait_for(|state| match state.phase {
            Phase::Closed => Some(Err(ClientError::Closed)),
            _ => state.core.producer_identity(self.handle.key).map(Ok),
        });
        let timed_out = || ClientError::TimedOut { waited_for: "a producer id".to_owned() };
        tokio::time::timeout(self.handle.delivery_timeout, known).await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Takes a record into the buffer, waiting while there is no room. Whether it was stored is told by
    /// [`Producer::flush`] and [`Producer::close`]: a program that ends without either may lose it.
    ///
    /// # Errors
    /// Those of [`Producer::send`].
    pub async fn post(&self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), ClientError> {
        self.take_in_span(topic, record, |_, _| ()).await
    }

    /// Takes a record into the buffer, waiting while there is no room, and returns the future of its outcome.
    ///
    /// Records of one partition are stored in the order in which they were taken. Those who wait for room do not queue:
    /// a large record may wait for as long as others keep the buffer full of small ones.
    ///
    /// # Errors
    /// When the record cannot be produced, or there was no room or no topic within the delivery timeout. It was not taken then, and is
    /// not stored. Of an error of its future, [`ClientError::may_have_happened`] says that.
    pub async fn send(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
    ) -> Result<PendingDelivery, ClientError> {
        self.take_in_span(topic, record, |state, taken| self.receipt(state, taken)).await
    }

    /// Takes a record into the buffer if that is possible at once.
    ///
    /// # Errors
    /// [`AppendError::Full`] and [`AppendError::AwaitingMetadata`] pass; see [`Producer::send`], which waits.
    pub fn try_send(&self, topic: &str, record: &ProduceRecord<'_>) -> Result<PendingDelivery, AppendError> {
        self.try_take_in_span(topic, record, |state, taken| self.receipt(state, taken))
    }

    /// [`Producer::try_send`] for whoever does not ask what became of the record.
    pub(crate) fn try_post(&self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), AppendError> {
        self.try_take(topic, record, |_, _| ())
    }

    /// Sends everything taken so far without lingering, and waits until all of it has its outcome.
    ///
    /// # Errors
    /// The first failure of a record that nobody was told of yet, by its future or by a flush of any clone. A future tells its own
    /// in any case.
    /// [`ClientError::Closed`] when the client has ended.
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
                // Outcomes that the core knows are told before this returns.
                state.hand_out();
                let failure = || state.receipts.get_mut(&key).and_then(Receipts::take_failure);
                state.core.is_flushed(key, mark).then(failure).map(|failure| failure.map_or(Ok(()), Err))
            })
            .await
    }

    /// Takes no more records, from clones neither, and waits until all that were taken have their outcome.
    ///
    /// # Errors
    /// Those of [`Producer::flush`].
    pub async fn close(&self) -> Result<(), ClientError> {
        self.shared().command(|state, _| state.core.end_producer(self.handle.key));
        self.flush().await
    }

    /// Takes a record, waiting while there is no room; `then` looks at it before anything can have become of it.
    async fn take<T>(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        then: impl Fn(&mut State, Taken) -> T,
    ) -> Result<T, ClientError> {
        // Appending never waits while there is room: without this a busy loop would keep the carrier from its turn.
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
                let bell = if is_full { &shared.room } else { &shared.changed };
                let look = |state: &mut State| match self.append(state, topic, record) {
                    Ok(taken) => Some(Ok(then(state, taken))),
                    Err(AppendError::Full) if is_full => None,
                    Err(AppendError::AwaitingMetadata) if !is_full => None,
                    Err(other) => Some(Err(other)),
                };
                match shared.wait_on(bell, look).await {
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
            let waited_for = if is_full { ROOM } else { METADATA };
            let error = ClientError::TimedOut { waited_for: waited_for.to_owned() };
            shared.command(|state, now| state.core.handle_not_taken(now, &error));
            Err(error)
        })
    }

    fn try_take<T>(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        then: impl Fn(&mut State, Taken) -> T,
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
        // Most records join a batch: waking the carrier for each would cost more than the record.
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
    ) -> Result<Taken, AppendError> {
        if matches!(state.phase, Phase::Closed) {
            return Err(AppendError::Refused(ClientError::Closed));
        }
        let (now, key) = (self.shared().now(), self.handle.key);
        let timestamp = record
            .timestamp
            .unwrap_or_else(|| state.wall_clock.at(now, || (since_epoch(), self.shared().now())));
        let record = ProduceRecord { timestamp: Some(timestamp), ..*record };
        let appended = state.core.append(now, key, topic, &record, UNTAGGED)?;
        Ok(Taken { appended, timestamp })
    }

    fn receipt(&self, state: &mut State, taken: Taken) -> PendingDelivery {
        let receipts = state.receipts.get_mut(&self.handle.key).expect("kept as long as the handle");
        receipts.wait(taken.appended, taken.timestamp)
    }

    fn shared(&self) -> &Shared {
        self.handle.client.shared()
    }
}

/// A record that was taken into the buffer.
struct Taken {
    appended: Appended,
    timestamp: TimestampMs,
}

/// Batches are told apart by their serial, and records within by their place.
const UNTAGGED: RecordTag = RecordTag(0);

impl Drop for Handle {
    fn drop(&mut self) {
        let (records, lost) = self.client.shared().command(|state, _| {
            state.hand_out();
            let lost = state.receipts.get_mut(&self.key).and_then(Receipts::take_lost);
            let abandoned = state.core.close_producer(self.key);
            let records: usize = abandoned.iter().map(|delivery| delivery.records.len()).sum();
            if let Some(mut receipts) = state.receipts.remove(&self.key) {
                abandoned.into_iter().for_each(|delivery| receipts.deliver(delivery));
            }
            (records, lost)
        });
        if let Some((lost, error)) = lost {
            let records = if lost == 1 { "record was" } else { "records were" };
            complain(&format!("{lost} posted {records} not stored: {error}; flush and close report it"));
        }
        if records > 0 {
            let ending = if records == 1 { "" } else { "s" };
            complain(&format!(
                "a producer was dropped with {records} record{ending} that had no outcome yet: flush or close it first"
            ));
        }
    }
}
