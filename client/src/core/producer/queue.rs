//! The batches of one partition, in record order, from their first record until the broker's response.

mod split;

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use ringmain_wire::batch::{BatchBuilder, BatchError, HEADER_BYTES, stamp_producer};
use ringmain_wire::ids::{PartitionId, ProducerEpoch, ProducerId, ProducerSequence};
use ringmain_wire::native::errors::ErrorCode;

use super::buffers::BufferPool;
use super::{BatchSerial, Delivery, ProduceRecord, ProducerConfig, SentRecord, Stored};
use crate::core::ConnectionId;
use crate::core::attempts::AttemptTracker;
use crate::error::ClientError;
use crate::progress::{Failure, Progress};

/// Maximum in-flight batches per partition: as many as a broker remembers to detect duplicates.
pub(super) const IN_FLIGHT_MAX: usize = 5;

/// A producer id and its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) producer: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

/// One batch and its delivery state.
#[derive(Debug)]
pub(super) struct Batch {
    /// Identifies the batch among all batches of the producer, in creation order. The parts of a split batch share it.
    pub(super) serial: u64,
    /// The index that its first record had before the batch was split.
    first: u32,
    /// Whether it has the last record of its serial.
    is_last: bool,
    content: Content,
    pub(super) records: Vec<SentRecord>,
    /// The bytes that its records count against the producer's buffer.
    pub(super) bytes: usize,
    pub(super) created: Duration,
    /// Whether the batch has stopped accepting and waiting for records.
    closed: bool,
    /// Assigned when the batch is first sent, and kept across retries.
    sequence: Option<ProducerSequence>,
    /// Its index among the partition's sequenced batches; meaningless until it has a sequence.
    ordinal: u64,
    in_flight: bool,
    /// Whether an earlier batch was in flight at the last attempt. A node that forwards both may send them along different routes.
    may_have_overtaken: bool,
    /// Whether an earlier attempt with this sequence got no response, or an inconclusive one.
    may_be_stored: bool,
    /// Whether an earlier attempt was rejected by a node that may have replicated it before losing leadership. If it did, the next leader
    /// has the batch and knows the producer.
    may_be_replicated: bool,
    /// All attempts, under any sequence; used to report progress if the batch fails.
    tries: AttemptTracker,
}

#[derive(Debug)]
enum Content {
    Open(Box<BatchBuilder>),
    Sealed(Bytes),
}

/// The settings that a partition needs to decide what may be sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SendRules {
    pub(super) linger: Duration,
    pub(super) in_flight_max: usize,
    pub(super) idempotent: bool,
    /// The producer's current identity, for partitions that have none of their own yet.
    pub(super) identity: Option<Identity>,
}

/// A producer's queue for one partition. Batches leave at the front. Those in flight come first, except while a failed batch waits for the
/// responses to later ones.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) partition: PartitionId,
    topic: Arc<str>,
    batches: VecDeque<Batch>,
    /// The connection of the in-flight batches. A batch on another connection could overtake them.
    in_flight_on: Option<ConnectionId>,
    /// Whether a batch failed while later ones were in flight. Nothing is sent until those have completed.
    draining: bool,
    /// Whether a batch has been rejected with a retriable error since draining began.
    is_refused: bool,
    attempts: u32,
    retry_at: Duration,
    identity: Option<Identity>,
    sequence_next: ProducerSequence,
    ordinal_next: u64,
    last_error: Option<ClientError>,
    /// Record count and size of the last sealed batch, as a capacity hint for the next.
    sealed_records: usize,
    sealed_bytes: usize,
}

/// The batch that a record was added to.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchSlot {
    pub(super) batch: BatchSerial,
    /// The record's index in the batch.
    pub(super) position: u32,
    /// Whether the batch is now full.
    pub(super) fills_batch: bool,
}

/// What is needed to open a new batch, if one is required.
pub(super) struct NewBatchContext<'a> {
    pub(super) now: Duration,
    /// The new batch's serial.
    pub(super) serial: u64,
    pub(super) buffers: &'a mut BufferPool,
}

/// Whether a batch that failed permanently may have been stored anyway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreStatus {
    NotStored,
    Unknown,
}

impl Queue {
    pub(super) fn new(partition: PartitionId, topic: Arc<str>) -> Self {
        Self {
            partition,
            topic,
            batches: VecDeque::new(),
            in_flight_on: None,
            draining: false,
            is_refused: false,
            attempts: 0,
            retry_at: Duration::ZERO,
            identity: None,
            sequence_next: ProducerSequence(0),
            ordinal_next: 0,
            last_error: None,
            sealed_records: 0,
            sealed_bytes: 0,
        }
    }

    /// Returns whether there is an open batch.
    pub(super) fn has_open(&self) -> bool {
        self.open_bytes().is_some()
    }

    /// Returns whether there is an open batch that has no space for `bytes` more.
    pub(super) fn is_full_for(&self, bytes: usize, config: &ProducerConfig) -> bool {
        self.open_bytes().is_some_and(|open| open + bytes > config.batch_bytes)
    }

    /// Adds a record to the open batch, or to a new one if it does not fit.
    pub(super) fn append(
        &mut self,
        config: &ProducerConfig,
        opening: NewBatchContext<'_>,
        record: &ProduceRecord<'_>,
        sent: SentRecord,
        bytes: usize,
    ) -> BatchSlot {
        if !self.has_open() || self.is_full_for(bytes, config) {
            self.close_open();
            // Round the size up, so that a slightly larger batch needs no reallocation.
            let NewBatchContext { now, serial, buffers } = opening;
            let buffer = buffers.take(HEADER_BYTES + self.sealed_bytes.next_power_of_two());
            self.batches.push_back(Batch {
                serial,
                first: 0,
                is_last: true,
                content: Content::Open(Box::new(BatchBuilder::in_buffer(config.codec, buffer))),
                records: Vec::with_capacity(self.sealed_records),
                bytes: 0,
                created: now,
                closed: false,
                sequence: None,
                ordinal: 0,
                in_flight: false,
                may_have_overtaken: false,
                may_be_stored: false,
                may_be_replicated: false,
                tries: AttemptTracker::default(),
            });
        }
        let batch = self.batches.back_mut().expect("one is open");
        let Content::Open(builder) = &mut batch.content else { unreachable!("the last batch is open") };
        builder.append(sent.timestamp, record.key, record.value, record.headers);
        batch.closed = builder.size_estimate_bytes() >= config.batch_bytes;
        let position = batch.records.len() as u32;
        batch.records.push(sent);
        batch.bytes += bytes;
        BatchSlot { batch: BatchSerial(batch.serial), position, fills_batch: batch.closed }
    }

    /// Closes the open batch, so that it is sent without lingering.
    pub(super) fn close_open(&mut self) {
        if let Some(batch) = self.batches.back_mut() {
            batch.closed = true;
        }
    }

    /// Returns the serial of the oldest incomplete batch.
    pub(super) fn oldest_serial(&self) -> Option<u64> {
        self.batches.front().map(|batch| batch.serial)
    }

    /// Returns whether a batch may be sent now, on a connection that [`Queue::can_use`] accepts.
    pub(super) fn is_due(&self, now: Duration, send_rules: SendRules) -> bool {
        let in_flight = self.in_flight();
        if in_flight >= send_rules.in_flight_max || now < self.retry_at || (self.draining && in_flight > 0) {
            return false;
        }
        let Some(batch) = self.batches.get(in_flight) else { return false };
        if in_flight > 0 && self.batches[0].is_part() {
            return false;
        }
        if send_rules.idempotent && batch.sequence.is_none() {
            match self.identity {
                Some(_) => {}
                // A new identity is used only once no batch of the previous one is in flight.
                None if in_flight > 0 || send_rules.identity.is_none() => return false,
                None => {}
            }
        }
        // A retry may be rejected although its batch is stored, while later batches are accepted. The oldest batch must therefore stay
        // within the window that the broker remembers.
        let oldest = &self.batches[0];
        let ordinal = if batch.sequence.is_some() { batch.ordinal } else { self.ordinal_next };
        if oldest.sequence.is_some() && ordinal - oldest.ordinal >= IN_FLIGHT_MAX as u64 {
            return false;
        }
        batch.closed || now >= batch.created.saturating_add(send_rules.linger)
    }

    /// Returns whether one more batch may be in flight.
    pub(super) fn has_slot(&self, in_flight_max: usize) -> bool {
        self.in_flight() < in_flight_max
    }

    /// Returns whether a batch sent on `connection` cannot overtake those in flight.
    pub(super) fn can_use(&self, connection: ConnectionId) -> bool {
        self.in_flight() == 0 || self.in_flight_on == Some(connection)
    }

    /// Returns whether the next batch to be sent was sent before.
    pub(super) fn is_retry(&self) -> bool {
        matches!(self.batches.get(self.in_flight()), Some(Batch { content: Content::Sealed(_), .. }))
    }

    /// Returns the size of the next batch to be sent, before compression if it is not sealed yet.
    pub(super) fn next_bytes(&self) -> usize {
        match self.batches.get(self.in_flight()).map(|batch| &batch.content) {
            Some(Content::Open(builder)) => builder.size_estimate_bytes(),
            Some(Content::Sealed(bytes)) => bytes.len(),
            None => 0,
        }
    }

    /// Marks the next batch as in flight and returns its serial and bytes. [`Queue::is_due`] must have returned true.
    ///
    /// # Errors
    /// Returns an error if the batch cannot be built. The caller must then drop it.
    pub(super) fn send(
        &mut self,
        send_rules: SendRules,
        connection: ConnectionId,
    ) -> Result<(u64, Bytes), BatchError> {
        let index = self.in_flight();
        if index == 0 {
            (self.draining, self.is_refused) = (false, false);
        }
        let batch = &mut self.batches[index];
        batch.closed = true;
        let needs_sequence = send_rules.idempotent && batch.sequence.is_none();
        let identity = needs_sequence
            .then(|| self.identity.or(send_rules.identity).expect("due only with an identity"))
            .map(|identity| (identity, self.sequence_next));
        batch.content = match core::mem::replace(&mut batch.content, Content::Sealed(Bytes::new())) {
            Content::Open(mut builder) => {
                self.sealed_records = batch.records.len();
                self.sealed_bytes = builder.size_estimate_bytes();
                // Set the producer before computing the checksum, which covers it.
                if let Some((identity, sequence)) = identity {
                    builder.set_producer(identity.producer, identity.epoch, sequence);
                }
                Content::Sealed(builder.finish_smallest()?)
            }
            Content::Sealed(bytes) => Content::Sealed(match identity {
                Some((identity, sequence)) => restamp(bytes, identity, sequence),
                None => bytes,
            }),
        };
        if let Some((identity, sequence)) = identity {
            self.identity = Some(identity);
            batch.sequence = Some(sequence);
            batch.ordinal = self.ordinal_next;
            self.ordinal_next += 1;
            self.sequence_next = self.sequence_next.plus(batch.records.len() as u32);
        }
        (batch.in_flight, batch.may_have_overtaken) = (true, index > 0);
        batch.tries.handle_sent();
        self.in_flight_on = Some(connection);
        let Content::Sealed(bytes) = &batch.content else { unreachable!("sealed above") };
        Ok((batch.serial, bytes.clone()))
    }

    /// Takes the batch that could not be built.
    pub(super) fn take_next(&mut self) -> Batch {
        let position = self.in_flight();
        self.batches.remove(position).expect("send has looked at it")
    }

    /// Removes a batch that the broker stored or will not acknowledge (acks=0). Returns `None` if it was already abandoned.
    pub(super) fn handle_stored(&mut self, serial: u64, is_duplicate: bool) -> Option<Batch> {
        let position = self.position(serial)?;
        self.attempts = 0;
        self.last_error = None;
        let batch = self.batches.remove(position)?;
        if !batch.is_last && batch.has_sequence() && !is_duplicate {
            self.handle_part_stored(serial);
        }
        Some(batch)
    }

    /// Handles a retriable failure: the batch is resent at `retry_at`, after the later in-flight batches have completed.
    pub(super) fn handle_retriable(&mut self, serial: u64, error: ClientError, retry_at: Duration) {
        let Some(position) = self.position(serial) else { return };
        let batch = &mut self.batches[position];
        batch.in_flight = false;
        batch.may_be_stored |= matches!(error.code(), ErrorCode::TimedOut | ErrorCode::StorageFailed);
        batch.may_be_replicated |= error.code() == ErrorCode::NotLeader;
        self.draining = true;
        // Batches that were in flight together fail together, so only the first one increases the backoff.
        if !core::mem::replace(&mut self.is_refused, true) {
            self.attempts += 1;
            self.retry_at = retry_at;
        }
        self.last_error = Some(error);
    }

    /// Clears the backoff, because the rejection was not a failure.
    pub(super) fn retry_at_once(&mut self) {
        (self.attempts, self.retry_at) = (0, Duration::ZERO);
    }

    /// Handles a connection that was lost with a batch in flight. The batch may have been stored, and is resent.
    pub(super) fn handle_lost(&mut self, serial: u64) {
        if let Some(position) = self.position(serial) {
            self.batches[position].may_be_stored = true;
            self.handle_gap(serial);
        }
    }

    /// Handles a batch that was rejected because an earlier one is missing. It is resent after that one.
    pub(super) fn handle_gap(&mut self, serial: u64) {
        if let Some(position) = self.position(serial) {
            self.batches[position].in_flight = false;
            self.draining = true;
        }
    }

    /// Handles a batch that was rejected because the broker has evicted this producer in favour of many newer ones. Returns whether all
    /// batches are resent under a new identity, which is not done if any may be stored under the old one.
    pub(super) fn handle_producer_evicted(&mut self, serial: u64) -> bool {
        !self.batches.iter().any(|batch| batch.may_be_stored) && self.reset_sequence(serial)
    }

    /// Restarts the sequence, given that nothing from this batch on is stored. Returns whether all batches are resent under a new identity.
    /// They are not if this batch was already abandoned, since its rejection then says nothing about the others.
    pub(super) fn reset_sequence(&mut self, serial: u64) -> bool {
        let oldest = self.batches.front().filter(|oldest| oldest.serial == serial);
        let follows =
            oldest.is_some_and(|oldest| oldest.sequence.is_some_and(|it| it != ProducerSequence(0)));
        if !follows {
            return false;
        }
        self.identity = None;
        self.sequence_next = ProducerSequence(0);
        for batch in &mut self.batches {
            (batch.sequence, batch.may_be_stored, batch.may_be_replicated) = (None, false, false);
        }
        self.handle_gap(serial);
        true
    }

    /// Records that an attempt stored nothing.
    pub(super) fn note_refused(&mut self, serial: u64) {
        if let Some(position) = self.position(serial) {
            self.batches[position].tries.handle_refused();
        }
    }

    /// Records a lost connection as the last error, unless the broker already reported a more specific one.
    pub(super) fn note_connection_lost(&mut self) {
        self.last_error.get_or_insert(ClientError::ConnectionLost { request: "produce" });
    }

    /// Returns whether a gap before this batch may be due to an earlier batch that failed or arrived later, so that resending closes it.
    pub(super) fn explains_gap(&self, serial: u64) -> bool {
        self.position(serial).is_some_and(|index| {
            let batch = &self.batches[index];
            index > 0 || batch.may_have_overtaken || batch.sequence.is_none()
        })
    }

    /// Removes a batch that failed permanently. Returns it and the batches that must fail with it.
    pub(super) fn handle_failed(&mut self, serial: u64, fate: StoreStatus) -> Vec<Batch> {
        let Some(position) = self.position(serial) else { return Vec::new() };
        let mut failed = self.batches.remove(position).expect("found above");
        if fate == StoreStatus::NotStored
            && failed.sequence.is_some_and(|sequence| self.reuse_sequence(&failed, sequence))
        {
            failed.sequence = None;
        }
        let broke_sequence = failed.sequence.is_some();
        // A batch rejected now may have been accepted earlier, along with those after it.
        let fate = if failed.may_be_stored || failed.may_be_replicated { StoreStatus::Unknown } else { fate };
        let mut taken = vec![failed];
        if broke_sequence {
            // Later batches would leave a sequence gap, so this partition continues under a new identity.
            self.identity = None;
            self.sequence_next = ProducerSequence(0);
            self.draining = true;
            match fate {
                // The gap proves that no later batch was stored, so they get new sequences when resent.
                StoreStatus::NotStored => {
                    for batch in self.batches.iter_mut().skip(position) {
                        (batch.sequence, batch.may_be_stored, batch.may_be_replicated) = (None, false, false);
                    }
                }
                StoreStatus::Unknown => {
                    while self.batches.get(position).is_some_and(|batch| batch.sequence.is_some()) {
                        taken.extend(self.batches.remove(position));
                    }
                }
            }
        }
        taken
    }

    /// Returns the serial of the oldest batch, if it is older than `timeout`.
    pub(super) fn expired(&self, now: Duration, timeout: Duration) -> Option<u64> {
        let expired = |batch: &&Batch| now >= batch.created.saturating_add(timeout);
        self.batches.front().filter(expired).map(|batch| batch.serial)
    }

    /// Returns the error of the last attempt to deliver the oldest batch.
    pub(super) fn last_error(&self) -> Option<&ClientError> {
        // A connection lost with an earlier batch must not cast doubt on this batch if its fate is certain.
        let is_certain =
            self.batches.front().is_some_and(|batch| batch.tries.progress() != Progress::Unknown);
        self.last_error.as_ref().filter(|error| !(is_certain && error.code() == ErrorCode::TimedOut))
    }

    /// Adds the topic's name to an error from the broker, which knows only the topic ID.
    pub(super) fn named(&self, error: ClientError) -> ClientError {
        error.with_topic_name(&self.topic)
    }

    /// Returns the number of consecutive failed attempts.
    pub(super) const fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Returns whether the queue has sent batches with sequence numbers under an identity.
    pub(super) const fn has_identity(&self) -> bool {
        self.identity.is_some()
    }

    /// Removes and returns all batches.
    pub(super) fn take_all(&mut self) -> Vec<Batch> {
        self.identity = None;
        self.sequence_next = ProducerSequence(0);
        self.batches.drain(..).collect()
    }

    /// Returns the next deadline after `now`.
    pub(super) fn deadline(&self, now: Duration, linger: Duration, timeout: Duration) -> Option<Duration> {
        let expires = self.batches.front()?.created.saturating_add(timeout);
        let open = self.batches.back().filter(|batch| !batch.closed);
        let lingers = open.map(|batch| batch.created.saturating_add(linger));
        [Some(expires), lingers, Some(self.retry_at)].into_iter().flatten().filter(|&at| at > now).min()
    }

    /// Builds the delivery report for a batch of this partition.
    pub(super) fn delivery(&self, batch: Batch, outcome: Result<Stored, Failure>) -> Delivery {
        Delivery {
            batch: BatchSerial(batch.serial),
            topic: Arc::clone(&self.topic),
            partition: self.partition.index,
            records: batch.records,
            first: batch.first,
            is_last: batch.is_last,
            outcome: outcome.map_err(|failure| failure.into_error(batch.tries.progress())),
        }
    }

    /// Returns the size of the open batch, including the header and before compression.
    fn open_bytes(&self) -> Option<usize> {
        let batch = self.batches.back().filter(|batch| !batch.closed)?;
        match &batch.content {
            Content::Open(builder) => Some(builder.size_estimate_bytes()),
            Content::Sealed(_) => None,
        }
    }

    fn in_flight(&self) -> usize {
        // A split moves the batches in flight back by one.
        self.batches.iter().take(IN_FLIGHT_MAX + 1).filter(|batch| batch.in_flight).count()
    }

    /// Finds a batch, or the first of its remaining parts.
    fn position(&self, serial: u64) -> Option<usize> {
        let position = self.batches.partition_point(|batch| batch.serial < serial);
        self.batches.get(position).filter(|batch| batch.serial == serial).map(|_| position)
    }
}

impl Batch {
    /// Returns whether the batch was sent under an identity, so that later batches depend on it.
    pub(super) const fn has_sequence(&self) -> bool {
        self.sequence.is_some()
    }

    /// Takes the bytes that were sent, which are not needed once the batch is stored.
    pub(super) fn take_sealed(&mut self) -> Bytes {
        match &mut self.content {
            Content::Open(_) => Bytes::new(),
            Content::Sealed(bytes) => core::mem::take(bytes),
        }
    }
}

/// Restamps a sealed batch with a new identity and sequence.
fn restamp(batch: Bytes, identity: Identity, sequence: ProducerSequence) -> Bytes {
    let mut batch = batch.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    stamp_producer(&mut batch, identity.producer, identity.epoch, sequence);
    batch.freeze()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TimestampMs, TopicId};

    use super::super::RecordTag;
    use super::*;

    #[test]
    fn a_late_answer_to_a_batch_that_was_given_up_says_nothing_of_those_behind_it() {
        let partition = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        let mut queue = Queue::new(partition, "orders".into());
        let (config, mut buffers) = (ProducerConfig::default(), BufferPool::default());
        let identity = Some(Identity { producer: ProducerId(7), epoch: ProducerEpoch(0) });
        let send_rules = SendRules { linger: Duration::ZERO, in_flight_max: 5, idempotent: true, identity };
        let record = ProduceRecord { partition: None, timestamp: None, key: None, value: None, headers: &[] };
        let mut send = |queue: &mut Queue, serial| {
            let opening = NewBatchContext { now: Duration::ZERO, serial, buffers: &mut buffers };
            let sent = SentRecord { tag: RecordTag(serial), timestamp: TimestampMs(0) };
            queue.append(&config, opening, &record, sent, 1);
            queue.send(send_rules, ConnectionId(serial)).unwrap();
        };
        send(&mut queue, 0);
        queue.handle_failed(0, StoreStatus::Unknown);
        send(&mut queue, 1);
        queue.handle_stored(1, false).unwrap();
        send(&mut queue, 2);
        queue.handle_lost(2);
        assert!(!queue.reset_sequence(0));
        assert!(!queue.handle_producer_evicted(2), "it may be stored, and would be twice");
        assert!(queue.reset_sequence(2));
    }
}
