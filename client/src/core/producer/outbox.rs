//! The records of one transaction on their way: batches by partition, of which one at a time is sent.

use std::collections::{BTreeMap, VecDeque};

use ringmain_wire::batch::BatchBuilder;
use ringmain_wire::ids::{PartitionId, PartitionIndex, ProducerSequence, TimestampMs, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::transactions::Incarnation;
use ringmain_wire::partitioner::partition_for_key;

use super::{AppendError, ProduceRecord, ProducerConfig, RECORD_OVERHEAD_BYTES, record_bytes};
use crate::core::Topic;
use crate::error::ClientError;

/// What a transaction has taken and the broker has not stored yet. Owned by that transaction.
#[derive(Debug)]
pub(crate) struct Outbox {
    config: ProducerConfig,
    holder: Incarnation,
    queues: BTreeMap<PartitionId, Queue>,
    /// How often records without a key have moved on to the next partition.
    moves: BTreeMap<TopicId, u64>,
    /// Says where they begin.
    seed: u64,
    buffered_bytes: usize,
    /// Somebody waits for what is there: nothing lingers.
    is_hurried: bool,
    failure: Option<ClientError>,
}

#[derive(Debug, Default)]
struct Queue {
    batches: VecDeque<Gathered>,
    sequence_next: i32,
    /// Somebody asks for its batches until there are none.
    is_carried: bool,
}

/// A batch, and what it takes of the buffer.
#[derive(Debug)]
pub(crate) struct Gathered {
    pub(crate) builder: BatchBuilder,
    pub(crate) bytes: usize,
}

/// What follows from a record that was taken.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Placed {
    pub(crate) partition: PartitionId,
    /// Nobody asks for the batches of that partition yet.
    pub(crate) needs_carrier: bool,
    /// The batch before its own is full.
    pub(crate) closes_batch: bool,
}

impl Outbox {
    pub(crate) const fn new(config: ProducerConfig, holder: Incarnation, seed: u64) -> Self {
        Self {
            config,
            holder,
            queues: BTreeMap::new(),
            moves: BTreeMap::new(),
            seed,
            buffered_bytes: 0,
            is_hurried: false,
            failure: None,
        }
    }

    /// Why the transaction cannot be committed any more.
    pub(crate) const fn failure(&self) -> Option<&ClientError> {
        self.failure.as_ref()
    }

    /// Whether all that was taken is stored, or never will be.
    pub(crate) const fn is_settled(&self) -> bool {
        self.buffered_bytes == 0 || self.failure.is_some()
    }

    /// Whether [`Outbox::append`] would not say that it is full. An empty one takes any record.
    pub(crate) fn has_room_for(&self, record: &ProduceRecord<'_>) -> bool {
        let bytes = record_bytes(record) + RECORD_OVERHEAD_BYTES;
        self.is_settled() || self.buffered_bytes + bytes <= self.config.buffer_bytes_max
    }

    /// Whether there is no reason to wait for more records of a partition.
    pub(crate) fn is_due(&self, partition: PartitionId) -> bool {
        self.is_hurried || self.queues.get(&partition).is_none_or(|queue| queue.batches.len() != 1)
    }

    /// Takes a record, into the partition that any producer would choose.
    pub(crate) fn append(
        &mut self,
        topic: &Topic,
        record: &ProduceRecord<'_>,
        timestamp: TimestampMs,
    ) -> Result<Placed, AppendError> {
        if let Some(failure) = &self.failure {
            return Err(AppendError::Refused(failure.clone()));
        }
        let (bytes, bytes_max) = (record_bytes(record), self.config.record_bytes_max);
        if bytes > bytes_max {
            let message = format!("record of {bytes} bytes: the largest allowed is {bytes_max}");
            return Err(AppendError::Refused(ClientError::Refused {
                code: ErrorCode::MessageTooLarge,
                message,
            }));
        }
        if !self.has_room_for(record) {
            return Err(AppendError::Full);
        }
        let bytes = bytes + RECORD_OVERHEAD_BYTES;
        let partition = self.choose(topic, record, bytes).map_err(AppendError::Refused)?;
        let closes_batch = self.is_full_for(partition, bytes);
        let queue = self.queues.entry(partition).or_default();
        if closes_batch || queue.batches.is_empty() {
            let mut builder = BatchBuilder::new(self.config.codec);
            builder.set_producer(
                self.holder.producer,
                self.holder.epoch,
                ProducerSequence(queue.sequence_next),
            );
            builder.set_transactional();
            queue.batches.push_back(Gathered { builder, bytes: 0 });
        }
        let batch = queue.batches.back_mut().expect("begun above");
        batch.builder.append(timestamp, record.key, record.value, record.headers);
        batch.bytes += bytes;
        queue.sequence_next = queue.sequence_next.checked_add(1).unwrap_or(0);
        self.buffered_bytes += bytes;
        self.is_hurried = false;
        Ok(Placed {
            partition,
            needs_carrier: !core::mem::replace(&mut queue.is_carried, true),
            closes_batch,
        })
    }

    /// Lets everything go without lingering.
    pub(crate) const fn hurry(&mut self) {
        self.is_hurried = true;
    }

    /// The next batch of a partition, once the one before is stored. After `None` the partition needs a carrier again.
    pub(crate) fn poll_batch(&mut self, partition: PartitionId) -> Option<Gathered> {
        let queue = self.queues.get_mut(&partition)?;
        let batch = queue.batches.pop_front();
        queue.is_carried = batch.is_some();
        batch
    }

    /// The broker has stored a batch that took so much of the buffer.
    pub(crate) const fn handle_stored(&mut self, bytes: usize) {
        self.buffered_bytes -= bytes;
    }

    /// Something of the transaction has failed: nothing more is sent.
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
        let after = |moves: u64| {
            let index = seed.wrapping_add(moves) % u64::from(partitions);
            PartitionId::new(topic.id, PartitionIndex(index as u32))
        };
        let mut moves = self.moves.get(&topic.id).copied().unwrap_or(0);
        if self.is_full_for(after(moves), bytes) {
            moves += 1;
            self.moves.insert(topic.id, moves);
        }
        Ok(after(moves))
    }

    /// Whether the last batch of a partition would become too large.
    fn is_full_for(&self, partition: PartitionId, bytes: usize) -> bool {
        let last = self.queues.get(&partition).and_then(|queue| queue.batches.back());
        last.is_some_and(|last| last.builder.size_estimate_bytes() + bytes > self.config.batch_bytes)
    }
}
