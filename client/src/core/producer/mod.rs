//! Turns records into batches and requests: partitioning, lingering, ordering and sequence numbers across retries, and delivery reports.

mod buffers;
mod config;
pub(crate) mod outbox;
mod queue;
mod record;
mod responses;

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::batch::{Codec, HEADER_BYTES};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::{InitProducerResponse, PRODUCE_PARTS_MAX, ProducePart, ProduceRequest};
use ringmain_wire::partitioner::partition_for_key;

pub use self::config::{Acks, ProducerConfig};
pub use self::record::{
    AppendError, Appended, BatchSerial, Delivery, ProduceRecord, ProducerIdentity, RecordTag, SentRecord,
    Stored,
};

use self::buffers::BufferPool;
use self::queue::{
    Batch, BatchSlot, IN_FLIGHT_MAX, Identity, NewBatchContext, Queue, SendRules, StoreStatus,
};
use super::backoff::Jitter;
use super::{ConnectionId, Latencies, Topic};
use crate::error::ClientError;
use crate::progress::Failure;

/// Identifies one batch in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentBatch {
    partition: PartitionId,
    serial: u64,
}

/// A request to be sent.
#[derive(Debug)]
pub(crate) struct ProduceCommand {
    pub(crate) body: ProduceRequest,
    pub(crate) payload: Vec<Bytes>,
    pub(crate) batches: Vec<SentBatch>,
    /// How many of the batches are retries.
    pub(crate) retried: u32,
}

/// A batch taken from its queue for a request.
struct TakenBatch {
    serial: u64,
    bytes: Bytes,
    is_retry: bool,
}

/// One producer: its partitions' queues and its identity. Owned by one client.
#[derive(Debug)]
pub(crate) struct Producer {
    config: ProducerConfig,
    queues: SortedMap<PartitionId, Queue>,
    /// Partitions that have batches or recently had some. The others cost nothing.
    filled: SortedSet<PartitionId>,
    sticky: SortedMap<TopicId, PartitionIndex>,
    identity: IdentityState,
    jitter: Jitter,
    serial_next: u64,
    buffered_bytes: usize,
    /// Whether an append found the buffer full.
    awaits_capacity: bool,
    buffers: BufferPool,
    deliveries: VecDeque<Delivery>,
    /// Whether the producer has stopped accepting records.
    ended: bool,
    /// Whether its identity was supplied by the caller, in which case it is never replaced.
    is_resumed: bool,
    /// Whether a rejected batch fails as a whole, instead of being split to store its valid records.
    keeps_batches_whole: bool,
    /// How long its records took to be stored.
    pub(super) latencies: Latencies,
}

/// The state of the producer's request for an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IdentityState {
    NotNeeded,
    Wanted { retry_at: Duration, attempts: u32 },
    Requested { attempts: u32 },
    Known(Identity),
}

impl IdentityState {
    /// Requests a new identity for partitions that start from now on.
    const fn renew(&mut self) {
        if matches!(self, Self::Known(_)) {
            *self = IDENTITY_WANTED;
        }
    }
}

const IDENTITY_WANTED: IdentityState = IdentityState::Wanted { retry_at: Duration::ZERO, attempts: 0 };
/// Largest request, unless a single batch is larger: more would only queue in the socket.
const REQUEST_BYTES: usize = 1024 * 1024;
/// The value in Kafka's format for a record without a timestamp.
const NO_TIMESTAMP: TimestampMs = TimestampMs(-1);
/// The memory overhead of a record beyond its bytes.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// A generous bound on the size of a request excluding its batches.
const REQUEST_OVERHEAD_BYTES: usize = 64 * 1024;

impl Producer {
    pub(crate) fn new(mut config: ProducerConfig, seed: u64) -> Self {
        config.idempotent &= config.acks != Acks::None;
        let identity = if config.idempotent { IDENTITY_WANTED } else { IdentityState::NotNeeded };
        Self {
            config,
            queues: SortedMap::new(),
            filled: SortedSet::new(),
            sticky: SortedMap::new(),
            identity,
            jitter: Jitter::new(seed),
            serial_next: 0,
            buffered_bytes: 0,
            awaits_capacity: false,
            buffers: BufferPool::default(),
            deliveries: VecDeque::new(),
            ended: false,
            is_resumed: false,
            keeps_batches_whole: false,
            latencies: Latencies::default(),
        }
    }

    /// Creates a producer with the identity of an earlier one: see [`ClientCore::resume_producer`](super::ClientCore::resume_producer).
    pub(crate) fn resumed(config: ProducerConfig, seed: u64, identity: ProducerIdentity) -> Self {
        let identity = Identity { producer: identity.id, epoch: identity.epoch };
        let config = ProducerConfig { idempotent: true, ..config };
        // The broker recognises a repetition only if it has the same batches.
        Self { identity: IdentityState::Known(identity), is_resumed: true, ..Self::atomic(config, seed) }
    }

    /// Creates a producer whose batches are each stored whole or not at all.
    pub(crate) fn atomic(config: ProducerConfig, seed: u64) -> Self {
        Self { keeps_batches_whole: true, ..Self::new(config, seed) }
    }

    /// Returns the producer's identity, once the broker has assigned it.
    pub(crate) const fn identity(&self) -> Option<ProducerIdentity> {
        match self.identity {
            IdentityState::Known(Identity { producer, epoch }) => {
                Some(ProducerIdentity { id: producer, epoch })
            }
            _ => None,
        }
    }

    /// Returns the memory used by records without an outcome.
    pub(crate) const fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Returns the free space in the buffer.
    pub(crate) const fn available_bytes(&self) -> usize {
        self.config.buffer_bytes_max.saturating_sub(self.buffered_bytes)
    }

    /// Returns whether, since the last call, space has become available after an append found none. Also true once the producer has ended,
    /// since there is then nothing to wait for.
    pub(crate) fn take_room(&mut self) -> bool {
        (self.ended || !self.is_draining()) && core::mem::take(&mut self.awaits_capacity)
    }

    /// A full buffer counts as full until a quarter of it is free. Otherwise waiters would be woken for every batch, and other callers
    /// would take the space first.
    const fn is_draining(&self) -> bool {
        self.awaits_capacity && self.buffered_bytes > self.config.buffer_bytes_max / 4 * 3
    }

    /// Returns the next batch serial. A flush waits for all incomplete batches below it.
    pub(crate) const fn serial_next(&self) -> u64 {
        self.serial_next
    }

    /// Returns the serial of the oldest incomplete batch.
    pub(crate) fn oldest_serial(&self) -> Option<u64> {
        self.filled().filter_map(Queue::oldest_serial).min()
    }

    /// Returns whether the broker responds to this producer's batches.
    pub(crate) fn expects_responses(&self) -> bool {
        self.config.acks != Acks::None
    }

    /// Returns the topics whose batches the broker can reject only by closing the connection (acks=0).
    pub(crate) fn unacknowledged_topics(&self) -> impl Iterator<Item = TopicId> {
        let topics = self.queues.keys().map(|partition| partition.topic);
        topics.filter(|_| !self.expects_responses())
    }

    /// Appends a record to a batch.
    pub(crate) fn append(
        &mut self,
        now: Duration,
        topic: &Topic,
        record: &ProduceRecord<'_>,
        tag: RecordTag,
    ) -> Result<Appended, AppendError> {
        if self.ended {
            return Err(AppendError::Refused(ClientError::Closed));
        }
        let bytes = record_bytes(record);
        if bytes > self.config.record_bytes_max {
            return Err(AppendError::Refused(ClientError::refused(
                ErrorCode::MessageTooLarge,
                format!("record of {bytes} bytes: the largest allowed is {}", self.config.record_bytes_max),
            )));
        }
        // An empty producer accepts any record, so that no limit can block one forever.
        let bytes = bytes + RECORD_OVERHEAD_BYTES;
        let is_full = self.is_draining() || self.buffered_bytes + bytes > self.config.buffer_bytes_max;
        if self.buffered_bytes > 0 && is_full {
            self.awaits_capacity = true;
            return Err(AppendError::Full);
        }
        let (mut partition, sticky) = self.choose(topic, record).map_err(AppendError::Refused)?;
        let mut queue = queue_of(&mut self.queues, topic, partition);
        if sticky && queue.is_full_for(bytes, &self.config) {
            partition.index = self.move_sticky(topic.id, topic.partitions());
            queue = queue_of(&mut self.queues, topic, partition);
        }
        let sent = SentRecord { tag, timestamp: record.timestamp.unwrap_or(NO_TIMESTAMP) };
        let opening = NewBatchContext { now, serial: self.serial_next, buffers: &mut self.buffers };
        let BatchSlot { batch, position, fills_batch } =
            queue.append(&self.config, opening, record, sent, bytes);
        let begins = position == 0;
        // Without a free slot, sending is triggered by the response that frees one.
        let is_due = (begins || fills_batch) && queue.has_slot(in_flight_max(&self.config));
        if begins {
            self.filled.insert(partition);
        }
        self.serial_next += u64::from(begins);
        self.buffered_bytes += bytes;
        if fills_batch && sticky {
            self.move_sticky(topic.id, topic.partitions());
        }
        Ok(Appended { batch, place: position, is_due })
    }

    /// Stops accepting records.
    pub(crate) const fn end(&mut self) {
        self.ended = true;
    }

    /// Closes all open batches, so that they are sent without lingering.
    pub(crate) fn flush(&mut self) {
        for partition in &self.filled {
            self.queues.get_mut(partition).into_iter().for_each(Queue::close_open);
        }
    }

    /// Returns whether a producer ID must be requested now, and if so marks it as requested.
    pub(crate) fn poll_identity(&mut self, now: Duration) -> bool {
        match self.identity {
            IdentityState::Wanted { retry_at, attempts } if now >= retry_at => {
                self.identity = IdentityState::Requested { attempts };
                true
            }
            _ => false,
        }
    }

    /// Handles the response with a producer ID.
    pub(crate) fn handle_identity(&mut self, response: &InitProducerResponse) {
        self.identity = IdentityState::Known(Identity { producer: response.producer, epoch: response.epoch });
    }

    /// Handles a failed request for a producer ID.
    pub(crate) fn handle_identity_failed(&mut self, now: Duration, error: &ClientError) {
        let IdentityState::Requested { attempts } = self.identity else { return };
        let retry_at = now + self.jitter.delay(attempts);
        self.identity = IdentityState::Wanted { retry_at, attempts: attempts + 1 };
        if error.fault() == crate::error::Fault::Caller {
            self.fail_all(error);
        }
    }

    /// Returns the partitions with a batch that may be sent now.
    pub(crate) fn due(&self, now: Duration) -> Vec<PartitionId> {
        let send_rules = self.send_rules();
        self.filled().filter(|queue| queue.is_due(now, send_rules)).map(|queue| queue.partition).collect()
    }

    /// Builds a request with at most one batch from each of `partitions`, which the shard behind `connection` must own. Returns `None` if
    /// nothing may be sent on it.
    pub(crate) fn poll_request(
        &mut self,
        now: Duration,
        connection: ConnectionId,
        frame_bytes_max: u32,
        partitions: &[PartitionId],
    ) -> Option<ProduceCommand> {
        let batch_bytes_max = (frame_bytes_max as usize).saturating_sub(REQUEST_OVERHEAD_BYTES);
        let (mut parts, mut payload, mut batches) = (Vec::new(), Vec::new(), Vec::new());
        let (mut bytes_total, mut retried) = (0, 0);
        for &partition in partitions {
            if bytes_total >= REQUEST_BYTES || parts.len() == PRODUCE_PARTS_MAX {
                break;
            }
            // The first batch may turn out smaller than its estimate, because compression comes last.
            let room =
                if parts.is_empty() { usize::MAX } else { batch_bytes_max.saturating_sub(bytes_total) };
            let taken = self.take_batch(now, connection, partition, room, batch_bytes_max);
            let Some(TakenBatch { serial, bytes, is_retry }) = taken else { continue };
            bytes_total += bytes.len();
            retried += u32::from(is_retry);
            parts.push(ProducePart {
                topic: partition.topic,
                partition: partition.index,
                length: bytes.len() as u32,
            });
            payload.push(bytes);
            batches.push(SentBatch { partition, serial });
        }
        let acks = match self.config.acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        };
        let timeout_ms = RESPONSE_TIMEOUT_MS;
        (!parts.is_empty()).then(|| ProduceCommand {
            body: ProduceRequest { acks, timeout_ms, parts },
            payload,
            batches,
            retried,
        })
    }

    /// Completes the batches of an acks=0 request once it is written to the socket.
    pub(crate) fn handle_sent(&mut self, now: Duration, batches: &[SentBatch]) {
        for sent in batches {
            self.handle_stored(now, *sent, Stored { base_offset: None, duplicate: false });
        }
    }

    /// Completes a batch that the broker stored or will not acknowledge.
    fn handle_stored(&mut self, now: Duration, sent: SentBatch, stored: Stored) {
        let Some(queue) = self.queues.get_mut(&sent.partition) else { return };
        let Some(mut batch) = queue.handle_stored(sent.serial, stored.duplicate) else { return };
        self.buffered_bytes -= batch.bytes;
        self.latencies.note(now.saturating_sub(batch.created), batch.records.len() as u32);
        let sealed = batch.take_sealed();
        // The buffer of a compressed batch is too small for the next batch.
        if self.config.codec == Codec::None {
            self.buffers.give(sealed);
        }
        self.deliveries.push_back(queue.delivery(batch, Ok(stored)));
    }

    /// Fails all batches of a deleted topic.
    pub(crate) fn handle_topic_gone(&mut self, topic: TopicId, error: &ClientError) {
        let first = PartitionId::new(topic, PartitionIndex(0));
        let last = PartitionId::new(topic, PartitionIndex(u32::MAX));
        let gone: Vec<_> = self.queues.range(first..=last).map(|(&partition, _)| partition).collect();
        for partition in gone {
            if let Some(mut queue) = self.queues.remove(&partition) {
                if queue.has_identity() {
                    // If the same topic reappears, it still knows the sequences that this queue forgets.
                    self.identity.renew();
                }
                for batch in queue.take_all() {
                    self.complete(&queue, batch, Err(error.clone()));
                }
            }
        }
        self.sticky.remove(&topic);
    }

    /// Fails batches that are older than the delivery timeout.
    pub(crate) fn handle_timeout(&mut self, now: Duration) {
        let has_batches = |partition: &PartitionId| {
            self.queues.get(partition).is_some_and(|queue| queue.oldest_serial().is_some())
        };
        self.filled.retain(has_batches);
        let timeout = self.config.delivery_timeout;
        let expired = |queue: &Queue| queue.expired(now, timeout).map(|serial| (queue.partition, serial));
        loop {
            let Some((partition, serial)) = self.filled().find_map(expired) else { return };
            let failure = Failure::Timeout {
                waited_for: format!("delivery within {} ms", timeout.as_millis()),
                last_error: self.queues[&partition].last_error().cloned(),
            };
            self.fail(partition, serial, StoreStatus::Unknown, failure);
        }
    }

    /// Fails all batches that have no outcome yet.
    pub(crate) fn fail_all(&mut self, error: &ClientError) {
        let mut queues = core::mem::take(&mut self.queues);
        for queue in queues.values_mut() {
            for batch in queue.take_all() {
                self.complete(queue, batch, Err(error.clone()));
            }
        }
    }

    /// Returns the next delivery report.
    pub(crate) fn poll_delivery(&mut self) -> Option<Delivery> {
        if self.buffered_bytes == 0 {
            self.buffers.release();
        }
        self.deliveries.pop_front()
    }

    /// Returns the next deadline after `now`.
    pub(crate) fn deadline(&self, now: Duration) -> Option<Duration> {
        let identity = match self.identity {
            IdentityState::Wanted { retry_at, .. } if retry_at > now => Some(retry_at),
            _ => None,
        };
        self.filled()
            .filter_map(|queue| queue.deadline(now, self.linger(), self.config.delivery_timeout))
            .chain(identity)
            .min()
    }

    fn filled(&self) -> impl Iterator<Item = &Queue> {
        self.filled.iter().filter_map(|partition| self.queues.get(partition))
    }

    /// Returns the linger time, which is zero while a caller waits for the buffer space that lingering batches hold.
    const fn linger(&self) -> Duration {
        if self.awaits_capacity { Duration::ZERO } else { self.config.linger }
    }

    fn send_rules(&self) -> SendRules {
        SendRules {
            linger: self.linger(),
            in_flight_max: in_flight_max(&self.config),
            idempotent: self.config.idempotent,
            identity: match self.identity {
                IdentityState::Known(identity) => Some(identity),
                _ => None,
            },
        }
    }

    /// Takes the next batch of a partition, if it may be sent and is no larger than `room`. A batch that is too large for the broker is split
    /// or fails, which unblocks those behind it.
    fn take_batch(
        &mut self,
        now: Duration,
        connection: ConnectionId,
        partition: PartitionId,
        room: usize,
        batch_bytes_max: usize,
    ) -> Option<TakenBatch> {
        loop {
            // Recomputed on each pass, because a failure may have invalidated the identity.
            let send_rules = self.send_rules();
            let queue = self.queues.get_mut(&partition)?;
            if !queue.is_due(now, send_rules) || !queue.can_use(connection) || queue.next_bytes() > room {
                return None;
            }
            let is_retry = queue.is_retry();
            let sent = queue.send(send_rules, connection);
            if !queue.has_open()
                && let Some(stuck) = self.sticky.get_mut(&partition.topic)
                && *stuck == partition.index
            {
                // Sending closed the batch, so keyless records move to the next partition. `sticky_partition` wraps at the last partition.
                *stuck = PartitionIndex(stuck.get() + 1);
            }
            match sent {
                Ok((serial, bytes)) if bytes.len() <= batch_bytes_max => {
                    return Some(TakenBatch { serial, bytes, is_retry });
                }
                Ok((serial, bytes)) => {
                    queue.note_refused(serial);
                    if !self.keeps_batches_whole && queue.split(serial, 1, self.config.codec) {
                        continue;
                    }
                    let length = bytes.len();
                    let error = ClientError::refused(
                        ErrorCode::MessageTooLarge,
                        format!("batch of {length} bytes: this broker takes {batch_bytes_max}"),
                    );
                    self.fail(partition, serial, StoreStatus::NotStored, error.into());
                }
                Err(error) => {
                    let batch = queue.take_next();
                    self.buffered_bytes -= batch.bytes;
                    let error = ClientError::Batch { partition: None, error };
                    self.deliveries.push_back(queue.delivery(batch, Err(error.into())));
                }
            }
        }
    }

    /// Returns the partition for a record, and whether the sticky partitioner chose it.
    fn choose(
        &mut self,
        topic: &Topic,
        record: &ProduceRecord<'_>,
    ) -> Result<(PartitionId, bool), ClientError> {
        if let Some(partition) = record.partition {
            return Ok((topic.partition(partition)?, false));
        }
        let partitions = topic.partitions();
        if partitions == 0 {
            return Err(ClientError::Protocol { violation: "a topic without partitions" });
        }
        if let Some(key) = record.key {
            return Ok((PartitionId::new(topic.id, partition_for_key(key, partitions)), false));
        }
        Ok((PartitionId::new(topic.id, self.sticky_partition(topic.id, partitions)), true))
    }

    /// Returns the partition that gets a topic's keyless records until its batch closes. The first is chosen by the seed.
    fn sticky_partition(&mut self, topic: TopicId, partitions: u32) -> PartitionIndex {
        let jitter = &mut self.jitter;
        let stuck = self
            .sticky
            .entry(topic)
            .or_insert_with(|| PartitionIndex((jitter.next() >> 32) as u32 % partitions));
        *stuck = PartitionIndex(stuck.get() % partitions);
        *stuck
    }

    fn move_sticky(&mut self, topic: TopicId, partitions: u32) -> PartitionIndex {
        let next = PartitionIndex((self.sticky_partition(topic, partitions).get() + 1) % partitions);
        self.sticky.insert(topic, next);
        next
    }

    fn fail(&mut self, partition: PartitionId, serial: u64, fate: StoreStatus, failure: Failure) {
        let Some(queue) = self.queues.get_mut(&partition) else { return };
        let failed = queue.handle_failed(serial, fate);
        let mut failure = Some(failure);
        for batch in failed {
            if batch.has_sequence() {
                // The partition must never continue under an identity whose sequence is broken.
                self.identity.renew();
            }
            self.buffered_bytes -= batch.bytes;
            let failure = failure.take().unwrap_or(ClientError::OrderBroken.into());
            self.deliveries.push_back(queue.delivery(batch, Err(failure)));
        }
        if self.is_resumed {
            // Under a new identity, the remaining records would be stored again if this identity is later resumed.
            self.ended = true;
            self.fail_all(&ClientError::OrderBroken);
        }
    }

    fn complete(&mut self, queue: &Queue, batch: Batch, outcome: Result<Stored, ClientError>) {
        self.buffered_bytes -= batch.bytes;
        self.deliveries.push_back(queue.delivery(batch, outcome.map_err(Failure::from)));
    }
}

/// How long a broker may wait for replicas before it responds; less than the client waits for the response.
const RESPONSE_TIMEOUT_MS: u32 = 20_000;

/// Returns the maximum number of in-flight batches per partition.
fn in_flight_max(config: &ProducerConfig) -> usize {
    if config.idempotent || config.acks == Acks::None { IN_FLIGHT_MAX } else { 1 }
}

fn queue_of<'a>(
    queues: &'a mut SortedMap<PartitionId, Queue>,
    topic: &Topic,
    partition: PartitionId,
) -> &'a mut Queue {
    queues.entry(partition).or_insert_with(|| Queue::new(partition, Arc::clone(&topic.name)))
}

fn record_bytes(record: &ProduceRecord<'_>) -> usize {
    let field = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers: usize = record.headers.iter().map(|&(name, value)| name.len() + field(value)).sum();
    field(record.key) + field(record.value) + headers
}

const _: () = assert!(HEADER_BYTES < REQUEST_OVERHEAD_BYTES);
