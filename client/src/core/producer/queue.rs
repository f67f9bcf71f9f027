//! The batches of one partition, from the first record to the broker's answer, in the order of the records.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use ringmain_wire::batch::{BatchBuilder, BatchError, HEADER_BYTES, stamp_producer};
use ringmain_wire::ids::{PartitionId, ProducerEpoch, ProducerId, ProducerSequence};
use ringmain_wire::native::errors::ErrorCode;

use super::buffers::Buffers;
use super::{BatchSerial, Delivery, ProduceRecord, ProducerConfig, SentRecord, Stored};
use crate::core::ConnectionId;
use crate::core::tries::Tries;
use crate::error::ClientError;
use crate::progress::Progress;

/// Batches of one partition that may be on their way at once; as many as a broker remembers to recognise duplicates.
pub(super) const IN_FLIGHT_MAX: usize = 5;

/// A producer id and its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) producer: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

/// One batch and what became of it so far.
#[derive(Debug)]
pub(super) struct Batch {
    /// Names it among all batches of the producer, in the order in which they were begun.
    pub(super) serial: u64,
    content: Content,
    pub(super) records: Vec<SentRecord>,
    /// What its records count against the producer's buffer.
    pub(super) bytes: usize,
    pub(super) created: Duration,
    /// Takes no more records and waits no longer for them.
    closed: bool,
    /// Assigned when it is first sent, kept over every retry.
    sequence: Option<ProducerSequence>,
    /// Its number among the sequences of the partition; without meaning before it has one.
    ordinal: u64,
    in_flight: bool,
    /// An earlier attempt under this sequence had no answer, or one that leaves it open.
    may_be_stored: bool,
    /// An earlier attempt was refused by a node that may have given it to others before it lost the lead. If so, the next leader
    /// has it, and knows the producer.
    may_be_copied: bool,
    /// All attempts, under whichever sequence: what its records are told when it fails.
    tries: Tries,
}

#[derive(Debug)]
enum Content {
    Open(Box<BatchBuilder>),
    Sealed(Bytes),
}

/// What a partition needs to decide what may be sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SendRules {
    pub(super) linger: Duration,
    pub(super) in_flight_max: usize,
    pub(super) idempotent: bool,
    /// The producer's current identity, for partitions that have none of their own yet.
    pub(super) identity: Option<Identity>,
}

/// One partition's part of a producer. Batches leave at the front; those in flight are the first ones, except while a
/// failed one waits for those behind it to come back.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) partition: PartitionId,
    topic: Arc<str>,
    batches: VecDeque<Batch>,
    /// The connection that carries what is in flight: another one could overtake it.
    in_flight_on: Option<ConnectionId>,
    /// A batch failed while later ones were in flight: nothing is sent until they have come back.
    draining: bool,
    /// One of those that have come back since then was refused for a while.
    is_refused: bool,
    attempts: u32,
    retry_at: Duration,
    identity: Option<Identity>,
    sequence_next: ProducerSequence,
    ordinal_next: u64,
    last_error: Option<ClientError>,
    /// Records and bytes of the batch sealed last: the next one is likely to need as much.
    sealed_records: usize,
    sealed_bytes: usize,
}

/// Which batch a record came into.
#[derive(Clone, Copy, Debug)]
pub(super) struct Joined {
    pub(super) batch: BatchSerial,
    /// Its place there, from 0.
    pub(super) place: u32,
    /// Whether the batch takes no more.
    pub(super) fills: bool,
}

/// What a batch begins with, if one has to be begun.
pub(super) struct Opening<'a> {
    pub(super) now: Duration,
    /// Its name.
    pub(super) serial: u64,
    pub(super) buffers: &'a mut Buffers,
}

/// Whether a batch that failed for good may have been stored all the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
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

    /// Whether there is a batch that takes records.
    pub(super) fn has_open(&self) -> bool {
        self.open_bytes().is_some()
    }

    /// Whether there is a batch that takes records, but not one that counts `bytes`.
    pub(super) fn is_full_for(&self, bytes: usize, config: &ProducerConfig) -> bool {
        self.open_bytes().is_some_and(|open| open + bytes > config.batch_bytes)
    }

    /// Adds a record to the open batch, or to a new one where it does not fit.
    pub(super) fn append(
        &mut self,
        config: &ProducerConfig,
        opening: Opening<'_>,
        record: &ProduceRecord<'_>,
        sent: SentRecord,
        bytes: usize,
    ) -> Joined {
        if !self.has_open() || self.is_full_for(bytes, config) {
            self.close_open();
            // Rounded up: one that is a little larger must not be moved for that.
            let Opening { now, serial, buffers } = opening;
            let buffer = buffers.take(HEADER_BYTES + self.sealed_bytes.next_power_of_two());
            self.batches.push_back(Batch {
                serial,
                content: Content::Open(Box::new(BatchBuilder::in_buffer(config.codec, buffer))),
                records: Vec::with_capacity(self.sealed_records),
                bytes: 0,
                created: now,
                closed: false,
                sequence: None,
                ordinal: 0,
                in_flight: false,
                may_be_stored: false,
                may_be_copied: false,
                tries: Tries::default(),
            });
        }
        let batch = self.batches.back_mut().expect("one is open");
        let Content::Open(builder) = &mut batch.content else { unreachable!("the last batch is open") };
        builder.append(sent.timestamp, record.key, record.value, record.headers);
        batch.closed = builder.size_estimate_bytes() >= config.batch_bytes;
        let place = batch.records.len() as u32;
        batch.records.push(sent);
        batch.bytes += bytes;
        Joined { batch: BatchSerial(batch.serial), place, fills: batch.closed }
    }

    /// Lets the open batch go as soon as its turn comes.
    pub(super) fn close_open(&mut self) {
        if let Some(batch) = self.batches.back_mut() {
            batch.closed = true;
        }
    }

    /// The oldest batch that is not settled.
    pub(super) fn oldest_serial(&self) -> Option<u64> {
        self.batches.front().map(|batch| batch.serial)
    }

    /// Whether a batch may be sent now, on a connection that [`Queue::can_use`] accepts.
    pub(super) fn is_due(&self, now: Duration, rules: SendRules) -> bool {
        let in_flight = self.in_flight();
        if in_flight >= rules.in_flight_max || now < self.retry_at || (self.draining && in_flight > 0) {
            return false;
        }
        let Some(batch) = self.batches.get(in_flight) else { return false };
        if rules.idempotent && batch.sequence.is_none() {
            match self.identity {
                Some(_) => {}
                // A fresh identity begins only when nothing of the last one is left in front of it.
                None if in_flight > 0 || rules.identity.is_none() => return false,
                None => {}
            }
        }
        // A retry may be refused though its batch is stored, and later ones accepted meanwhile: the oldest must stay
        // among those that the broker remembers.
        let oldest = &self.batches[0];
        let ordinal = if batch.sequence.is_some() { batch.ordinal } else { self.ordinal_next };
        if oldest.sequence.is_some() && ordinal - oldest.ordinal >= IN_FLIGHT_MAX as u64 {
            return false;
        }
        batch.closed || now >= batch.created.saturating_add(rules.linger)
    }

    /// Whether one more batch may be in flight.
    pub(super) fn has_slot(&self, in_flight_max: usize) -> bool {
        self.in_flight() < in_flight_max
    }

    /// Whether a batch sent on `connection` stays behind those that are in flight.
    pub(super) fn can_use(&self, connection: ConnectionId) -> bool {
        self.in_flight() == 0 || self.in_flight_on == Some(connection)
    }

    /// Whether the next batch to be sent was sent before.
    pub(super) fn is_retry(&self) -> bool {
        matches!(self.batches.get(self.in_flight()), Some(Batch { content: Content::Sealed(_), .. }))
    }

    /// Size of the next batch to be sent, before compression if it never was.
    pub(super) fn next_bytes(&self) -> usize {
        match self.batches.get(self.in_flight()).map(|batch| &batch.content) {
            Some(Content::Open(builder)) => builder.size_estimate_bytes(),
            Some(Content::Sealed(bytes)) => bytes.len(),
            None => 0,
        }
    }

    /// Takes the next batch to be sent, as its bytes; [`Queue::is_due`] has said that there is one.
    ///
    /// # Errors
    /// When it cannot be built; it has to be dropped.
    pub(super) fn send(
        &mut self,
        rules: SendRules,
        connection: ConnectionId,
    ) -> Result<(u64, Bytes), BatchError> {
        let place = self.in_flight();
        if place == 0 {
            (self.draining, self.is_refused) = (false, false);
        }
        let batch = &mut self.batches[place];
        batch.closed = true;
        let needs_sequence = rules.idempotent && batch.sequence.is_none();
        let identity = needs_sequence
            .then(|| self.identity.or(rules.identity).expect("due only with an identity"))
            .map(|identity| (identity, self.sequence_next));
        batch.content = match core::mem::replace(&mut batch.content, Content::Sealed(Bytes::new())) {
            Content::Open(mut builder) => {
                self.sealed_records = batch.records.len();
                self.sealed_bytes = builder.size_estimate_bytes();
                // Before the checksum, which covers it.
                if let Some((identity, sequence)) = identity {
                    builder.set_producer(identity.producer, identity.epoch, sequence);
                }
                Content::Sealed(builder.finish_smallest()?)
            }
            Content::Sealed(bytes) => Content::Sealed(match identity {
                Some((identity, sequence)) => stamped(bytes, identity, sequence),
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
        batch.in_flight = true;
        batch.tries.handle_sent();
        self.in_flight_on = Some(connection);
        let Content::Sealed(bytes) = &batch.content else { unreachable!("sealed above") };
        Ok((batch.serial, bytes.clone()))
    }

    /// Takes the batch that could not be built.
    pub(super) fn take_next(&mut self) -> Batch {
        let place = self.in_flight();
        self.batches.remove(place).expect("send has looked at it")
    }

    /// The broker stored a batch, or will not say (acks=0). `None` when it was given up meanwhile.
    pub(super) fn handle_stored(&mut self, serial: u64) -> Option<Batch> {
        let place = self.place(serial)?;
        self.attempts = 0;
        self.last_error = None;
        self.batches.remove(place)
    }

    /// An attempt came to nothing: it is made again at `retry_at`, after those in flight behind it have come back.
    pub(super) fn handle_retriable(&mut self, serial: u64, error: ClientError, retry_at: Duration) {
        let Some(place) = self.place(serial) else { return };
        let batch = &mut self.batches[place];
        batch.in_flight = false;
        batch.may_be_stored |= matches!(error.code(), ErrorCode::TimedOut | ErrorCode::StorageFailed);
        batch.may_be_copied |= error.code() == ErrorCode::NotLeader;
        self.draining = true;
        // Those that were under way together have failed together: the others do not make the wait longer.
        if !core::mem::replace(&mut self.is_refused, true) {
            self.attempts += 1;
            self.retry_at = retry_at;
        }
        self.last_error = Some(error);
    }

    /// What came back does not wait: it was no failure.
    pub(super) fn retry_at_once(&mut self) {
        (self.attempts, self.retry_at) = (0, Duration::ZERO);
    }

    /// The connection was lost with a batch in flight: whether it was stored is not known, and it goes again.
    pub(super) fn handle_lost(&mut self, serial: u64) {
        if let Some(place) = self.place(serial) {
            self.batches[place].may_be_stored = true;
            self.handle_gap(serial);
        }
    }

    /// The broker refused a batch because one in front of it is missing: it goes again behind that one.
    pub(super) fn handle_gap(&mut self, serial: u64) {
        if let Some(place) = self.place(serial) {
            self.batches[place].in_flight = false;
            self.draining = true;
        }
    }

    /// The broker knows the producer no more, because many others have come since it sent the last batch, and refused this one.
    /// Whether all goes again under a fresh identity: not where something may be stored under the former.
    pub(super) fn handle_forgotten(&mut self, serial: u64) -> bool {
        !self.batches.iter().any(|batch| batch.may_be_stored) && self.begin_anew(serial)
    }

    /// Nothing from this batch on is stored. Whether all goes again under a fresh identity: not where this one was given up meanwhile,
    /// for that says nothing of the others.
    pub(super) fn begin_anew(&mut self, serial: u64) -> bool {
        let oldest = self.batches.front().filter(|oldest| oldest.serial == serial);
        let follows =
            oldest.is_some_and(|oldest| oldest.sequence.is_some_and(|it| it != ProducerSequence(0)));
        if !follows {
            return false;
        }
        self.identity = None;
        self.sequence_next = ProducerSequence(0);
        for batch in &mut self.batches {
            (batch.sequence, batch.may_be_stored, batch.may_be_copied) = (None, false, false);
        }
        self.handle_gap(serial);
        true
    }

    /// Nothing of an attempt is stored.
    pub(super) fn note_refused(&mut self, serial: u64) {
        if let Some(place) = self.place(serial) {
            self.batches[place].tries.handle_refused();
        }
    }

    /// No answer came: worth telling unless the broker had said more before.
    pub(super) fn note_connection_lost(&mut self) {
        self.last_error.get_or_insert(ClientError::ConnectionLost { request: "produce" });
    }

    /// Whether a gap before this batch is explained by a batch that failed before it, and closes by sending again.
    pub(super) fn explains_gap(&self, serial: u64) -> bool {
        self.place(serial).is_some_and(|place| place > 0 || self.batches[place].sequence.is_none())
    }

    /// A batch failed for good. Returns it, and those that have to fail with it.
    pub(super) fn handle_failed(&mut self, serial: u64, fate: Fate) -> Vec<Batch> {
        let Some(place) = self.place(serial) else { return Vec::new() };
        let failed = self.batches.remove(place).expect("found above");
        let broke_sequence = failed.sequence.is_some();
        // What is refused now may have been taken before, and those behind it with it.
        let fate = if failed.may_be_stored || failed.may_be_copied { Fate::Unknown } else { fate };
        let mut taken = vec![failed];
        if broke_sequence {
            // What was sent behind it would leave a gap: this partition goes on under a fresh identity.
            self.identity = None;
            self.sequence_next = ProducerSequence(0);
            self.draining = true;
            match fate {
                // The gap proves that nothing behind it was stored: it takes new sequences when it goes again.
                Fate::NotStored => {
                    for batch in self.batches.iter_mut().skip(place) {
                        (batch.sequence, batch.may_be_stored, batch.may_be_copied) = (None, false, false);
                    }
                }
                Fate::Unknown => {
                    while self.batches.get(place).is_some_and(|batch| batch.sequence.is_some()) {
                        taken.extend(self.batches.remove(place));
                    }
                }
            }
        }
        taken
    }

    /// The oldest batch, when it is older than `timeout`.
    pub(super) fn expired(&self, now: Duration, timeout: Duration) -> Option<u64> {
        let expired = |batch: &&Batch| now >= batch.created.saturating_add(timeout);
        self.batches.front().filter(expired).map(|batch| batch.serial)
    }

    /// Why the oldest batch was not delivered at the last attempt.
    pub(super) fn last_error(&self) -> Option<&ClientError> {
        // The loss of a connection with an earlier batch would put in doubt what is certain of this one.
        let is_certain =
            self.batches.front().is_some_and(|batch| batch.tries.progress() != Progress::Unknown);
        self.last_error.as_ref().filter(|error| !(is_certain && error.code() == ErrorCode::TimedOut))
    }

    /// The same refusal with the topic's name where the broker, which knows only an id, has said nothing.
    pub(super) fn named(&self, error: ClientError) -> ClientError {
        error.naming_topic(&self.topic)
    }

    /// How often in a row attempts came to nothing.
    pub(super) const fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Whether the broker knows it by sequences.
    pub(super) const fn has_identity(&self) -> bool {
        self.identity.is_some()
    }

    /// Takes everything.
    pub(super) fn take_all(&mut self) -> Vec<Batch> {
        self.identity = None;
        self.sequence_next = ProducerSequence(0);
        self.batches.drain(..).collect()
    }

    /// When time alone changes something after `now`.
    pub(super) fn deadline(&self, now: Duration, linger: Duration, timeout: Duration) -> Option<Duration> {
        let expires = self.batches.front()?.created.saturating_add(timeout);
        let open = self.batches.back().filter(|batch| !batch.closed);
        let lingers = open.map(|batch| batch.created.saturating_add(linger));
        [Some(expires), lingers, Some(self.retry_at)].into_iter().flatten().filter(|&at| at > now).min()
    }

    /// What became of a batch of this partition.
    pub(super) fn delivery(&self, batch: Batch, outcome: Result<Stored, ClientError>) -> Delivery {
        Delivery {
            batch: BatchSerial(batch.serial),
            topic: Arc::clone(&self.topic),
            partition: self.partition.index,
            records: batch.records,
            outcome: outcome.map_err(|error| error.after(batch.tries.progress())),
        }
    }

    /// Bytes of the batch that takes records, header included and before compression.
    fn open_bytes(&self) -> Option<usize> {
        let batch = self.batches.back().filter(|batch| !batch.closed)?;
        match &batch.content {
            Content::Open(builder) => Some(builder.size_estimate_bytes()),
            Content::Sealed(_) => None,
        }
    }

    fn in_flight(&self) -> usize {
        self.batches.iter().take(IN_FLIGHT_MAX).filter(|batch| batch.in_flight).count()
    }

    fn place(&self, serial: u64) -> Option<usize> {
        self.batches.binary_search_by_key(&serial, |batch| batch.serial).ok()
    }
}

impl Batch {
    /// Whether it was sent under an identity, and what follows it depends on it.
    pub(super) const fn has_sequence(&self) -> bool {
        self.sequence.is_some()
    }

    /// The bytes that were sent, which nobody needs again once it is stored.
    pub(super) fn take_sealed(&mut self) -> Bytes {
        match &mut self.content {
            Content::Open(_) => Bytes::new(),
            Content::Sealed(bytes) => core::mem::take(bytes),
        }
    }
}

/// A sealed batch that goes on under another identity.
fn stamped(batch: Bytes, identity: Identity, sequence: ProducerSequence) -> Bytes {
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
        let (config, mut buffers) = (ProducerConfig::default(), Buffers::default());
        let identity = Some(Identity { producer: ProducerId(7), epoch: ProducerEpoch(0) });
        let rules = SendRules { linger: Duration::ZERO, in_flight_max: 5, idempotent: true, identity };
        let record = ProduceRecord { partition: None, timestamp: None, key: None, value: None, headers: &[] };
        let mut send = |queue: &mut Queue, serial| {
            let opening = Opening { now: Duration::ZERO, serial, buffers: &mut buffers };
            let sent = SentRecord { tag: RecordTag(serial), timestamp: TimestampMs(0) };
            queue.append(&config, opening, &record, sent, 1);
            queue.send(rules, ConnectionId(serial)).unwrap();
        };
        send(&mut queue, 0);
        queue.handle_failed(0, Fate::Unknown);
        send(&mut queue, 1);
        queue.handle_stored(1).unwrap();
        send(&mut queue, 2);
        queue.handle_lost(2);
        assert!(!queue.begin_anew(0));
        assert!(!queue.handle_forgotten(2), "it may be stored, and would be twice");
        assert!(queue.begin_anew(2));
    }
}
