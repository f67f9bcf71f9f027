//! Buffers the records of one transaction in batches per partition, and sends one batch per partition at a time.

use std::collections::VecDeque;

use ringmain_wire::batch::BatchBuilder;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, PartitionIndex, ProducerSequence, TimestampMs, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::transactions::Incarnation;
use ringmain_wire::partitioner::partition_for_key;

use super::{AppendError, ProduceRecord, ProducerConfig, RECORD_OVERHEAD_BYTES, record_bytes};
use crate::core::Topic;
use crate::error::ClientError;

/// The records that a transaction has accepted and the broker has not stored yet. Owned by that transaction.
#[derive(Debug)]
pub(crate) struct Outbox {
    config: ProducerConfig,
    incarnation: Incarnation,
    queues: SortedMap<PartitionId, Queue>,
    /// How often keyless records have moved on to the next partition.
    sticky_rotations: SortedMap<TopicId, u64>,
    /// Selects the first partition for keyless records.
    seed: u64,
    buffered_bytes: usize,
    /// Whether a caller is waiting for the buffered records, so that nothing lingers.
    is_flushing: bool,
    failure: Option<ClientError>,
}

#[derive(Debug, Default)]
struct Queue {
    batches: VecDeque<PendingBatch>,
    sequence_next: i32,
    /// Whether a task is sending this queue's batches until none are left.
    has_sender: bool,
}

/// A batch and the buffer space that it uses.
#[derive(Debug)]
pub(crate) struct PendingBatch {
    pub(crate) builder: BatchBuilder,
    pub(crate) bytes: usize,
}

/// The result of appending a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendOutcome {
    pub(crate) partition: PartitionId,
    /// Whether a task must be started to send this partition's batches.
    pub(crate) needs_sender: bool,
    /// Whether the batch before the record's own is full.
    pub(crate) closes_batch: bool,
}

impl Outbox {
    pub(crate) const fn new(config: ProducerConfig, incarnation: Incarnation, seed: u64) -> Self {
        Self {
            config,
            incarnation,
            queues: SortedMap::new(),
            sticky_rotations: SortedMap::new(),
            seed,
            buffered_bytes: 0,
            is_flushing: false,
            failure: None,
        }
    }

    /// Returns the error that prevents the transaction from committing.
    pub(crate) const fn failure(&self) -> Option<&ClientError> {
        self.failure.as_ref()
    }

    /// Returns whether all accepted records are stored or never will be.
    pub(crate) const fn is_drained(&self) -> bool {
        self.buffered_bytes == 0 || self.failure.is_some()
    }

    /// Returns whether [`Outbox::append`] has space for the record. An empty outbox accepts any record.
    pub(crate) fn has_capacity_for(&self, record: &ProduceRecord<'_>) -> bool {
        let bytes = record_bytes(record) + RECORD_OVERHEAD_BYTES;
        self.is_drained() || self.buffered_bytes + bytes <= self.config.buffer_bytes_max
    }

    /// Returns whether a partition's next batch should be sent without waiting for more records.
    pub(crate) fn is_due(&self, partition: PartitionId) -> bool {
        self.is_flushing || self.queues.get(&partition).is_none_or(|queue| queue.batches.len() != 1)
    }

    /// Appends a record, choosing its partition as a normal producer would.
    pub(crate) fn append(
        &mut self,
        topic: &Topic,
        record: &ProduceRecord<'_>,
        timestamp: TimestampMs,
    ) -> Result<AppendOutcome, AppendError> {
        if let Some(failure) = &self.failure {
            return Err(AppendError::Refused(failure.clone()));
        }
        let (bytes, bytes_max) = (record_bytes(record), self.config.record_bytes_max);
        if bytes > bytes_max {
            let message = format!("record of {bytes} bytes: the largest allowed is {bytes_max}");
            return Err(AppendError::Refused(ClientError::refused(ErrorCode::MessageTooLarge, message)));
        }
        if !self.has_capacity_for(record) {
            return Err(AppendError::Full);
        }
        let bytes = bytes + RECORD_OVERHEAD_BYTES;
        let partition = self.choose(topic, record, bytes).map_err(AppendError::Refused)?;
        let closes_batch = self.is_full_for(partition, bytes);
        let queue = self.queues.entry(partition).or_default();
        if closes_batch || queue.batches.is_empty() {
            let mut builder = BatchBuilder::new(self.config.codec);
            builder.set_producer(
                self.incarnation.producer,
                self.incarnation.epoch,
                ProducerSequence(queue.sequence_next),
            );
            builder.set_transactional();
            queue.batches.push_back(PendingBatch { builder, bytes: 0 });
        }
        let batch = queue.batches.back_mut().expect("begun above");
        batch.builder.append(timestamp, record.key, record.value, record.headers);
        batch.bytes += bytes;
        queue.sequence_next = queue.sequence_next.checked_add(1).unwrap_or(0);
        self.buffered_bytes += bytes;
        self.is_flushing = false;
        Ok(AppendOutcome {
            partition,
            needs_sender: !core::mem::replace(&mut queue.has_sender, true),
            closes_batch,
        })
    }

    /// Sends all batches without lingering.
    pub(crate) const fn start_flush(&mut self) {
        self.is_flushing = true;
    }

    /// Takes the next batch of a partition; call it once the previous one is stored. After `None`, the partition needs a new sending task.
    pub(crate) fn poll_batch(&mut self, partition: PartitionId) -> Option<PendingBatch> {
        let queue = self.queues.get_mut(&partition)?;
        let batch = queue.batches.pop_front();
        queue.has_sender = batch.is_some();
        batch
    }

    /// Releases the buffer space of a stored batch.
    pub(crate) const fn handle_stored(&mut self, bytes: usize) {
        self.buffered_bytes -= bytes;
    }

    /// Fails the transaction: nothing more is sent.
    pub(crate) fn handle_failed(&mut self, error: ClientError) {
        self.failure.get_or_insert(error);
        self.queues.clear();
    }

    fn choose(
        &mut self,
        topic: &Topic,
        record: &ProduceRecord<'_>,
        bytes: usize,
    ) -> Result<PartitionId, ClientError> {
        if let Some(partition) = record.partition {
            return topic.partition(partition);
        }
        let partitions = topic.partitions();
        if partitions == 0 {
            return Err(ClientError::Protocol { violation: "a topic without partitions" });
        }
        if let Some(key) = record.key {
            return topic.partition(partition_for_key(key, partitions));
        }
        let seed = self.seed;
        let after = |sticky_rotations: u64| {
            let index = seed.wrapping_add(sticky_rotations) % u64::from(partitions);
            PartitionId::new(topic.id, PartitionIndex(index as u32))
        };
        let mut sticky_rotations = self.sticky_rotations.get(&topic.id).copied().unwrap_or(0);
        if self.is_full_for(after(sticky_rotations), bytes) {
            sticky_rotations += 1;
            self.sticky_rotations.insert(topic.id, sticky_rotations);
        }
        Ok(after(sticky_rotations))
    }

    /// Returns whether adding `bytes` would make a partition's last batch too large.
    fn is_full_for(&self, partition: PartitionId, bytes: usize) -> bool {
        let last = self.queues.get(&partition).and_then(|queue| queue.batches.back());
        last.is_some_and(|last| last.builder.size_estimate_bytes() + bytes > self.config.batch_bytes)
    }
}
