//! Preserves the order of a producer's in-flight batches when some of them are rejected.
//!
//! Idempotent producers have up to five batches in flight. When one is rejected, the later ones still arrive. The next would be rejected
//! for its sequence gap, which Kafka clients interpret as lost records: librdkafka then bumps the epoch for all its partitions, and any
//! batch that had timed out is stored twice. If the partition does not know the producer and accepts any sequence, the next batch would be
//! stored, and the first would count as stored too. So a rejected batch is recorded, and until it is resent, later batches only get a
//! retriable error.

use core::time::Duration;

use ringmain_metadata::controller::NAME_BYTES_MAX;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::partition::Admission;
use ringmain_shard::partition::producers::NewProducerPolicy;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, ProducerEpoch, ProducerId, ProducerSequence, TopicId};

use super::produce::Begun;
use super::{Acks, PartError, Within};
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// A rejection is remembered for one to two such periods, which is longer than in-flight batches can wait for capacity. It must expire, so
/// that a client that has abandoned the batch eventually learns of the gap.
const REMEMBERED_FOR: Duration = Duration::from_secs(15);
/// Maximum number of rejections remembered per period. Beyond that, the oldest expire early.
const REFUSALS_MAX: usize = 4_096;

/// Which side keeps the batches of an idempotent producer in order when some are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The client: native clients understand a sequence gap, and that nothing after it is stored.
    ByClient,
    /// The broker, for Kafka clients.
    ByBroker {
        /// An earlier batch was rejected before it reached its partition's shard.
        is_behind: bool,
    },
}

impl Order {
    /// Returns the sequence at which a producer may start if the partition does not know it.
    pub(super) const fn newcomers(self) -> NewProducerPolicy {
        match self {
            Self::ByBroker { is_behind: false } => NewProducerPolicy::Anywhere,
            Self::ByClient | Self::ByBroker { is_behind: true } => NewProducerPolicy::AtZero,
        }
    }
}

/// Batches that were rejected and have not been resent.
#[derive(Debug, Default)]
pub struct Refusals {
    /// Rejected by the shard that owns the partition.
    by_partition: RefusalTable<PartitionId>,
    /// Rejected before the partition was resolved, or because another node leads it. Keyed by the client's name for the partition.
    by_connection: RefusalTable<(ConnectionId, String, TopicId, i32)>,
}

/// A client's name for a partition: the topic's name or its id, and the index. With neither name nor id, it stands for that partition of
/// every topic that the client identifies by id.
type NamedPartition<'a> = (&'a str, &'a TopicId, i32);

/// The first rejected batch of each producer for each key `P`.
#[derive(Debug)]
struct RefusalTable<P> {
    newer: SortedMap<(P, ProducerId), FirstRefused>,
    older: SortedMap<(P, ProducerId), FirstRefused>,
    /// When `newer` is rotated into `older`.
    due: Mono,
}

#[derive(Clone, Copy, Debug)]
struct FirstRefused {
    epoch: ProducerEpoch,
    sequence: ProducerSequence,
}

impl<P> Default for RefusalTable<P> {
    fn default() -> Self {
        Self { newer: SortedMap::new(), older: SortedMap::new(), due: Mono(0) }
    }
}

impl<P: Ord> RefusalTable<P> {
    fn is_empty(&self) -> bool {
        self.newer.is_empty() && self.older.is_empty()
    }

    fn handle_time(&mut self, now: Mono) {
        if now >= self.due || self.newer.len() >= REFUSALS_MAX {
            let is_over = now >= self.due + REMEMBERED_FOR;
            self.older = core::mem::take(&mut self.newer);
            if is_over {
                self.older.clear();
            }
            self.due = now + REMEMBERED_FOR;
        }
    }

    /// Records a batch that was rejected for a reason other than its sequence.
    fn note(&mut self, now: Mono, position: P, header: &BatchHeader) {
        self.handle_time(now);
        let key = (position, header.producer);
        let refused = FirstRefused { epoch: header.producer_epoch, sequence: header.base_sequence };
        let before = self.older.remove(&key);
        let first = self.newer.entry(key).or_insert_with(|| before.unwrap_or(refused));
        if first.epoch != refused.epoch || refused.sequence.is_before(first.sequence) {
            *first = refused;
        }
    }

    /// Whether a batch follows one that was rejected. Clears the entry when the rejected batch itself is resent.
    fn is_behind(&mut self, now: Mono, position: P, header: &BatchHeader) -> bool {
        self.compare(now, position, header, true)
    }

    fn compare(&mut self, now: Mono, position: P, header: &BatchHeader, may_clear: bool) -> bool {
        if self.is_empty() {
            return false;
        }
        self.handle_time(now);
        let key = (position, header.producer);
        let Some(&first) = self.newer.get(&key).or_else(|| self.older.get(&key)) else { return false };
        let is_behind =
            first.epoch == header.producer_epoch && first.sequence.is_before(header.base_sequence);
        if first.epoch != header.producer_epoch || may_clear && first.sequence == header.base_sequence {
            self.newer.remove(&key);
            self.older.remove(&key);
        }
        is_behind
    }
}

impl Refusals {
    /// Records a client's batch that is rejected before it reaches its partition's shard.
    pub fn note(
        &mut self,
        now: Mono,
        client: ConnectionId,
        (topic, id, index): NamedPartition<'_>,
        batch: &[u8],
    ) {
        // A topic with such a name cannot exist, so no later batch can be stored, and the name may be as long as a request.
        if topic.len() <= NAME_BYTES_MAX
            && let Some(header) = idempotent_header(batch)
        {
            self.by_connection.note(now, (client, topic.to_owned(), *id, index), &header);
        }
    }

    /// Records a batch that is rejected on its partition's shard before it reaches the partition.
    pub(crate) fn record_partition_refusal(&mut self, now: Mono, partition: PartitionId, batch: &[u8]) {
        if let Some(header) = idempotent_header(batch) {
            self.by_partition.note(now, partition, &header);
        }
    }

    /// Whether a client's batch follows one that was rejected before reaching its partition's shard.
    pub fn is_behind(
        &mut self,
        now: Mono,
        client: ConnectionId,
        (topic, id, index): NamedPartition<'_>,
        batch: &[u8],
    ) -> bool {
        // Copy the topic name only if some batch was rejected.
        !self.by_connection.is_empty()
            && idempotent_header(batch).is_some_and(|header| {
                let position = |id| (client, topic.to_owned(), id, index);
                // A batch of another topic may have the same sequence, so the entry for all topics stays until it expires.
                self.by_connection.is_behind(now, position(*id), &header)
                    || topic.is_empty()
                        && self.by_connection.compare(now, position(TopicId::default()), &header, false)
            })
    }
}

impl ShardHost {
    /// Appends a batch to a partition of this shard, unless an earlier batch of its producer was rejected.
    #[inline(always)]
    pub(crate) fn produce_in_order(
        &mut self,
        now: Now,
        partition: PartitionId,
        (acks, order, within): (Acks, Order, Within),
        batch: &[u8],
        ticket: Ticket,
    ) -> Begun {
        let numbered = match order {
            Order::ByBroker { is_behind } => idempotent_header(batch).map(|header| (header, is_behind)),
            Order::ByClient => None,
        };
        let Some((header, is_behind)) = numbered else {
            return self.produce_traced(now, partition, (acks, order, within), batch, ticket);
        };
        let is_behind = self.data.refusals.by_partition.is_behind(now.mono, partition, &header) || is_behind;
        let order = Order::ByBroker { is_behind };
        let mut begun = self.produce_traced(now, partition, (acks, order, within), batch, ticket);
        if let Some(Err(error)) = &mut begun.result {
            match error.reason {
                Reason::OutOfOrderSequence | Reason::UnknownProducer if is_behind => {
                    let message = "an earlier batch was rejected and must be stored first".to_owned();
                    *error = PartError::because(Reason::OverBudget, message);
                }
                Reason::OutOfOrderSequence
                | Reason::UnknownProducer
                | Reason::ProducerFenced
                | Reason::DuplicateSequence => {}
                // It is not resent, and its transaction is aborted with any later batch.
                Reason::InvalidBatch if header.is_transactional() => {}
                _ => self.data.refusals.by_partition.note(now.mono, partition, &header),
            }
        }
        begun
    }
}

impl ShardState {
    /// Returns the error for a batch that would be rejected with `error` for lack of replicas. An already stored batch does not get that
    /// error; `None` means that the store reports it as a duplicate.
    pub(super) fn error_unless_stored(
        &self,
        partition: PartitionId,
        header: &BatchHeader,
        error: PartError,
    ) -> Option<PartError> {
        let Some(found) = self.store.partition(partition) else { return Some(error) };
        match found.admit(header, NewProducerPolicy::AtZero) {
            Admission::Duplicate(batch) if batch.next_offset <= found.high_watermark() => None,
            Admission::Duplicate(_) => Some(self.ack_timeout_error()),
            _ => Some(error),
        }
    }
}

/// Returns the header of a batch if its producer is idempotent.
fn idempotent_header(batch: &[u8]) -> Option<BatchHeader> {
    BatchHeader::parse(batch).ok().filter(BatchHeader::is_idempotent)
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec, stamp_producer};
    use ringmain_wire::ids::TimestampMs;

    use super::*;

    fn header(epoch: i16, sequence: i32) -> BatchHeader {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(5), None, None, &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        stamp_producer(&mut batch, ProducerId(7), ProducerEpoch(epoch), ProducerSequence(sequence));
        idempotent_header(&batch).unwrap()
    }

    #[test]
    fn what_stands_behind_a_refused_batch_is_reported_apart_until_that_one_comes_again() {
        let (now, mut noted) = (Mono(9), RefusalTable::default());
        assert!(!noted.is_behind(now, 'a', &header(0, 6)));
        noted.note(now, 'a', &header(0, 5));
        noted.note(now, 'a', &header(0, 6));
        let mut is_behind =
            |position, epoch, sequence| noted.is_behind(now, position, &header(epoch, sequence));
        assert!(is_behind('a', 0, 6) && is_behind('a', 0, 7));
        assert!(!is_behind('b', 0, 6) && !is_behind('a', 0, 4), "another partition, or one in front");
        assert!(!is_behind('a', 0, 5) && !is_behind('a', 0, 6), "it has come again");
        noted.note(now, 'a', &header(0, 6));
        noted.note(now, 'a', &header(0, 5));
        assert!(noted.is_behind(now, 'a', &header(0, 6)), "the first of both counts");
        assert!(!noted.is_behind(now, 'a', &header(1, 6)), "the producer has begun anew");
        assert!(noted.is_empty());
    }

    #[test]
    fn a_batch_that_never_comes_again_is_forgotten() {
        let (mut now, mut noted) = (Mono(9), RefusalTable::default());
        noted.note(now, 0, &header(0, 5));
        now = now + REMEMBERED_FOR;
        assert!(noted.is_behind(now, 0, &header(0, 6)));
        noted.note(now, 1, &header(0, 5));
        now = now + REMEMBERED_FOR;
        assert_eq!([0, 1].map(|position| noted.is_behind(now, position, &header(0, 6))), [false, true]);
        assert!(!noted.is_behind(now + REMEMBERED_FOR * 2, 1, &header(0, 6)));
        for position in 0..3 * REFUSALS_MAX {
            noted.note(now, position, &header(0, 5));
        }
        assert_eq!(noted.newer.len() + noted.older.len(), 2 * REFUSALS_MAX);
        assert!(noted.is_behind(now, 3 * REFUSALS_MAX - 1, &header(0, 6)));
    }

    #[test]
    fn names_that_no_topic_has_are_not_remembered() {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(5), None, None, &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        stamp_producer(&mut batch, ProducerId(7), ProducerEpoch(0), ProducerSequence(5));
        let client = ConnectionId { slot: 0, generation: 0 };
        let mut refusals = Refusals::default();
        for (name_bytes, is_noted) in [(NAME_BYTES_MAX + 1, false), (NAME_BYTES_MAX, true)] {
            refusals.note(Mono(9), client, (&"x".repeat(name_bytes), &TopicId::default(), 0), &batch);
            assert_eq!(!refusals.by_connection.is_empty(), is_noted, "{name_bytes}");
        }
    }
}
