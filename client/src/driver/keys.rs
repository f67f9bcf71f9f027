//! Lookups by key, conditional appends and schedules.

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::batch::DECOMPRESSED_BYTES_MAX;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::conditions::{
    ABSENT, Conflict, DELIVER_AT, EXPECT_KEY_OFFSET, EXPECT_OFFSET, EXPECT_PREVIOUS, is_condition,
};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, BODY_BYTES_MAX};
use ringmain_wire::native::keys::{KeyFeatures, KeyStatus, LookupRequest, LookupResponse};
use ringmain_wire::partitioner::partition_for_key;

use super::receipt::Receipts;
use super::{Client, Delivered, PendingDelivery, Phase, Shared, State, since_epoch};
use crate::core::{
    AppendError, Call, ProduceRecord, ProducerConfig, ProducerKey, Record, RecordTag, Topic, read_batch,
};
use crate::error::ClientError;

/// For how long a topic is taken to have a feature without asking again.
const FEATURES_AGE_MAX: Duration = Duration::from_secs(1);
const IDLE_PRODUCERS_MAX: usize = 256;

/// The condition of [`Client::append_if`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expect {
    /// The partition ends at this offset, so the first record gets it.
    Offset(Offset),
    /// The latest record with the first record's key has this offset.
    KeyOffset(Offset),
    /// The first record's key has no record, or its latest is a tombstone.
    KeyAbsent,
}

#[derive(Debug, Default)]
pub(super) struct KeyState {
    /// What topics support, and until when that is believed.
    features: SortedMap<TopicId, (KeyFeatures, Duration)>,
    idle_producers: Vec<ProducerKey>,
}

/// An idempotent producer with one batch. A batch behind a rejected one would still be stored, so none is ever sent.
struct BatchProducer<'a> {
    shared: &'a Shared,
    key: ProducerKey,
    is_reusable: bool,
}

impl Client {
    /// Returns the latest committed record of a key in a topic with `key.index=true`, or `None` if it has none or that is a tombstone. The
    /// result includes every write that was acknowledged with `acks=all` before the call.
    ///
    /// # Errors
    /// Returns an error if the topic has no index, or the request times out.
    pub async fn get(&self, topic: &str, key: impl AsRef<[u8]>) -> Result<Option<Record>, ClientError> {
        match self.look_up(&*self.topic(topic).await?, key.as_ref()).await {
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => {
                self.look_up(&*self.refreshed_topic(topic).await?, key.as_ref()).await
            }
            result => result,
        }
    }

    /// Stores all of `records` or none, in a topic with `append.conditions`. They must belong to one partition, and get consecutive offsets.
    /// Returns where the last one is. Retries store them once.
    ///
    /// ```no_run
    /// # use ringmain_client::*;
    /// # async fn rename(client: Client) -> Result<(), ClientError> {
    /// let expect = client.get("names", "ann").await?.map_or(Expect::KeyAbsent, |it| Expect::KeyOffset(it.offset));
    /// client.append_if("names", &[ProduceRecord::new("Ann Lee").key("ann")], expect).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ClientError::Conflict`] if the condition does not hold. After a timeout, see [`ClientError::may_have_happened`].
    pub async fn append_if(
        &self,
        topic: &str,
        records: &[ProduceRecord<'_>],
        expect: Expect,
    ) -> Result<Delivered, ClientError> {
        let (name, expected) = match expect {
            Expect::Offset(offset) => (EXPECT_OFFSET, offset),
            Expect::KeyOffset(offset) => (EXPECT_KEY_OFFSET, offset),
            Expect::KeyAbsent => (EXPECT_KEY_OFFSET, ABSENT),
        };
        let text = expected.to_string();
        let (first, others) = records.split_first().ok_or_else(|| invalid("there are no records"))?;
        let headers = with_header(first, (name, &text));
        let records = [&[first.headers(&headers)], others].concat();
        self.append_batch(topic, &records).await
    }

    /// Stores a record in a topic with `schedule.target`, from where the broker delivers it at `at`. Its key names the schedule, and replaces
    /// an earlier one. For many schedules, or within a transaction, produce records with the header `ringmain.deliver.at` instead.
    ///
    /// # Errors
    /// Returns an error if the topic has no target, the record has no key or value, or the request times out.
    pub async fn schedule(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        at: TimestampMs,
    ) -> Result<Delivered, ClientError> {
        if record.key.is_none() || record.value.is_none() {
            return Err(invalid("a schedule needs a key and a value"));
        }
        let at = at.get().to_string();
        self.append_batch(topic, &[record.headers(&with_header(record, (DELIVER_AT, &at)))]).await
    }

    /// Cancels the schedule with this key, if there is one. One that is already due may still be delivered.
    ///
    /// # Errors
    /// Returns an error if the topic has no target, or the request times out.
    pub async fn cancel_schedule(
        &self,
        topic: &str,
        key: impl AsRef<[u8]>,
    ) -> Result<Delivered, ClientError> {
        self.require_features(topic, &KeyFeatures { has_schedules: true, ..KeyFeatures::default() }).await?;
        self.append_batch(topic, &[ProduceRecord::tombstone(key.as_ref())]).await
    }

    /// Stores records as one batch, unless the topic would ignore the conditions or delivery times in their headers.
    #[doc(hidden)]
    pub async fn append_batch(
        &self,
        topic: &str,
        records: &[ProduceRecord<'_>],
    ) -> Result<Delivered, ClientError> {
        match self.append_to_known_topic(topic, records).await {
            Err(error)
                if error.code() == ErrorCode::UnknownTopicOrPartition && !error.may_have_happened() =>
            {
                self.refreshed_topic(topic).await?;
                self.append_to_known_topic(topic, records).await
            }
            result => result,
        }
    }

    async fn append_to_known_topic(
        &self,
        topic: &str,
        records: &[ProduceRecord<'_>],
    ) -> Result<Delivered, ClientError> {
        let headers = || records.iter().flat_map(|record| record.headers);
        let needed = KeyFeatures::needed_by(headers().map(|header| header.0));
        let mut producer = BatchProducer::take(self.shared());
        let delivery = loop {
            let known = self.require_features(topic, &needed).await?;
            if let Some(delivery) =
                self.shared().command(|state, now| producer.append(state, now, &known, records))?
            {
                break delivery;
            }
        };
        let result = delivery.await;
        producer.is_reusable = !result.as_ref().is_err_and(ClientError::may_have_happened);
        result.map_err(|error| {
            let ClientError::Refused { message, .. } = &error else { return error };
            let Some(Conflict { current, .. }) = Conflict::parse(message) else { return error };
            // An attempt without a response may still arrive, and succeed unless the offset that it expects is gone for good.
            let expected = headers()
                .filter(|it| is_condition(it.0))
                .filter_map(|it| str::from_utf8(it.1?).ok()?.parse().ok());
            let is_gone =
                |expected| expected != ABSENT && current.is_some_and(|it| it == ABSENT || it > expected);
            if producer.is_reusable || expected.map(Offset).all(is_gone) {
                ClientError::Conflict { current }
            } else {
                error
            }
        })
    }

    /// Returns a topic, or an error that names the setting which it lacks.
    #[doc(hidden)]
    pub async fn require_features(
        &self,
        name: &str,
        needed: &KeyFeatures,
    ) -> Result<Arc<Topic>, ClientError> {
        let (topic, shared) = (self.topic(name).await?, self.shared());
        let is_known =
            |(features, until): &(KeyFeatures, _)| shared.now() < *until && features.lacks(needed).is_none();
        if *needed == KeyFeatures::default()
            || shared.lock().keys.features.get(&topic.id).is_some_and(is_known)
        {
            return Ok(topic);
        }
        let topic = self.refreshed_topic(name).await?;
        let request = Call::query(Api::KeyFeatures, PartitionId::new(topic.id, PartitionIndex(0)));
        let features: KeyFeatures = self.send_admin(request).await?;
        if let Some(setting) = features.lacks(needed) {
            let message = format!(
                "topic {name:?} lacks the setting for that; run `ringmain topic alter {name} --set {setting}`"
            );
            return Err(ClientError::refused(ErrorCode::InvalidConfig, message));
        }
        let (now, known) = (shared.now(), &mut shared.lock().keys.features);
        known.retain(|_, (_, until)| now < *until);
        known.insert(topic.id, (features, now + FEATURES_AGE_MAX));
        Ok(topic)
    }

    /// Returns the status of a partition's key index.
    #[doc(hidden)]
    pub async fn key_status(&self, partition: PartitionId) -> Result<KeyStatus, ClientError> {
        self.send_admin(Call::query(Api::KeyStatus, partition)).await
    }

    async fn look_up(&self, topic: &Topic, key: &[u8]) -> Result<Option<Record>, ClientError> {
        let partition = PartitionId::new(topic.id, partition_for_key(key, topic.partitions()));
        if key.len() > BODY_BYTES_MAX as usize / 2 {
            return Err(invalid("the key is too long for a lookup"));
        }
        let request =
            Call::for_leader(partition, Api::LookupKey, LookupRequest { partition, key: key.to_vec() });
        let LookupResponse { batch } = self.send_admin(request).await?;
        if batch.is_empty() {
            return Ok(None);
        }
        let read = ringmain_wire::batch::check(&batch).and_then(|_| {
            read_batch(&mut batch.into(), &topic.name, partition.index, Offset::ZERO, DECOMPRESSED_BYTES_MAX)
        });
        let partition = || Some(format!("{}/{}", topic.name, partition.index));
        Ok(read.map_err(|error| ClientError::Batch { partition: partition(), error })?.1.pop())
    }
}

impl Delivered {
    /// Returns where all `records` of a batch are, of which this is the last.
    #[doc(hidden)]
    pub fn with_previous(self, records: usize) -> impl Iterator<Item = Self> {
        (0..records as i64)
            .rev()
            .map(move |back| Self { offset: self.offset.map(|last| Offset(last.get() - back)), ..self })
    }
}

impl<'a> BatchProducer<'a> {
    fn take(shared: &'a Shared) -> Self {
        let state = &mut *shared.lock();
        let key = state.keys.idle_producers.pop().unwrap_or_else(|| {
            // Only the broker limits the batch, so it is never split.
            let unlimited = usize::MAX / 8;
            let key = state.core.open_atomic_producer(ProducerConfig {
                batch_bytes: unlimited,
                record_bytes_max: unlimited,
                buffer_bytes_max: unlimited,
                delivery_timeout: shared.request_timeout,
                ..ProducerConfig::default()
            });
            state.receipts.insert(key, Receipts::default());
            key
        });
        Self { shared, key, is_reusable: true }
    }

    /// Queues the batch, or returns `None` if the topic has to be looked up again.
    fn append(
        &mut self,
        state: &mut State,
        now: Duration,
        topic: &Topic,
        records: &[ProduceRecord<'_>],
    ) -> Result<Option<PendingDelivery>, ClientError> {
        if matches!(state.phase, Phase::Closed) {
            return Err(ClientError::Closed);
        }
        let partition = Some(common_partition(topic, records)?);
        if state.core.topic(&topic.name)?.is_none_or(|known| known.id != topic.id) {
            return Ok(None);
        }
        let (time, mut last) = (state.wall_clock.at(now, || (since_epoch(), self.shared.now())), None);
        self.is_reusable = false;
        let mut follows_condition = false;
        for record in records {
            let has_condition = record.headers.iter().any(|header| is_condition(header.0));
            let headers =
                (follows_condition && !has_condition).then(|| with_header(record, (EXPECT_PREVIOUS, "")));
            let headers = headers.as_deref().unwrap_or(record.headers);
            follows_condition |= has_condition;
            let timestamp = record.timestamp.unwrap_or(time);
            let record = ProduceRecord { partition, timestamp: Some(timestamp), headers, ..*record };
            match state.core.append(now, self.key, &topic.name, &record, RecordTag(0)) {
                Ok(appended) => last = Some((appended, timestamp)),
                Err(error) => {
                    // Before the lock is released, so that no part of the batch is sent.
                    state.core.close_producer(self.key);
                    return Err(if let AppendError::Refused(error) = error {
                        error
                    } else {
                        ClientError::Closed
                    });
                }
            }
        }
        Ok(state
            .receipts
            .get_mut(&self.key)
            .zip(last)
            .map(|(receipts, (appended, time))| receipts.wait(appended, time)))
    }
}

impl Drop for BatchProducer<'_> {
    fn drop(&mut self) {
        let state = &mut *self.shared.lock();
        if self.is_reusable && state.keys.idle_producers.len() < IDLE_PRODUCERS_MAX {
            state.receipts.get_mut(&self.key).and_then(Receipts::take_failure);
            state.keys.idle_producers.push(self.key);
        } else {
            state.core.close_producer(self.key);
            state.receipts.remove(&self.key);
        }
    }
}

fn common_partition(topic: &Topic, records: &[ProduceRecord<'_>]) -> Result<PartitionIndex, ClientError> {
    let of = |it: &ProduceRecord<'_>| {
        it.partition.or_else(|| Some(partition_for_key(it.key?, topic.partitions())))
    };
    let mut partitions = records.iter().filter_map(of);
    match partitions.next().or((topic.partitions() == 1).then_some(PartitionIndex(0))) {
        _ if records.is_empty() => Err(invalid("there are no records")),
        Some(first) if partitions.all(|it| it == first) => topic.partition(first).map(|_| first),
        _ => Err(invalid(
            "records with a condition must belong to one partition; give them the same key, or name the partition",
        )),
    }
}

fn with_header<'a>(
    record: &ProduceRecord<'a>,
    (name, value): (&'a str, &'a str),
) -> Vec<(&'a [u8], Option<&'a [u8]>)> {
    [record.headers, &[(name.as_bytes(), Some(value.as_bytes()))]].concat()
}

fn invalid(message: &str) -> ClientError {
    ClientError::refused(ErrorCode::InvalidRequest, message.to_owned())
}
