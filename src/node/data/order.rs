//! The order of what a producer has under way when some of it is refused.
//!
//! Idempotent producers have up to five batches in flight. When one is refused, those behind it arrive all the same. The next would be
//! refused for the gap in front of it, and Kafka's clients take that for lost records: librdkafka gives all its partitions a new epoch
//! then, and whatever had been answered with a time-out is stored twice. Where the partition does not remember the producer, and takes any
//! sequence, it would be stored, and the first one would count as stored, too. So what was refused is noted, and until it comes again,
//! what stands behind it is only told to come again.

use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_metadata::controller::NAME_BYTES_MAX;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::partition::Admission;
use ringmain_shard::partition::producers::Newcomers;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{PartitionId, ProducerEpoch, ProducerId, ProducerSequence};

use super::produce::Begun;
use super::{Acks, PartError, Within};
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// A refusal is remembered for so long, and for twice that at most: longer than batches that are under way may wait for room. A client
/// that has given the batch up has to hear of the gap in the end.
const REMEMBERED_FOR: Duration = Duration::from_secs(15);
/// Refusals remembered in that time. Of more, the oldest are forgotten sooner.
const REFUSALS_MAX: usize = 4_096;

/// Who keeps the batches of an idempotent producer in order when some are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The client: native ones know what a gap means, and that nothing behind it is stored.
    ByClient,
    /// The broker, for clients of Kafka.
    ByBroker {
        /// A batch in front of it was refused before it came to its partition's shard.
        is_behind: bool,
    },
}

impl Order {
    /// How a producer may begin where the partition does not remember it.
    pub(super) const fn newcomers(self) -> Newcomers {
        match self {
            Self::ByBroker { is_behind: false } => Newcomers::Anywhere,
            Self::ByClient | Self::ByBroker { is_behind: true } => Newcomers::AtZero,
        }
    }
}

/// Batches that were refused and have not come again.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// By the shards that own the partitions.
    of_partitions: Noted<PartitionId>,
    /// Before anybody knew the partition, or because another node leads it: as the client names it.
    of_connections: Noted<(ConnectionId, String, i32)>,
}

/// The first refused batch of each producer in each place.
#[derive(Debug)]
struct Noted<P> {
    newer: BTreeMap<(P, ProducerId), FirstRefused>,
    older: BTreeMap<(P, ProducerId), FirstRefused>,
    /// When the newer ones become the older ones.
    due: Mono,
}

#[derive(Clone, Copy, Debug)]
struct FirstRefused {
    epoch: ProducerEpoch,
    sequence: ProducerSequence,
}

impl<P> Default for Noted<P> {
    fn default() -> Self {
        Self { newer: BTreeMap::new(), older: BTreeMap::new(), due: Mono(0) }
    }
}

impl<P: Ord> Noted<P> {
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

    /// A batch was refused for another reason than its sequence.
    fn note(&mut self, now: Mono, place: P, header: &BatchHeader) {
        self.handle_time(now);
        let key = (place, header.producer);
        let refused = FirstRefused { epoch: header.producer_epoch, sequence: header.base_sequence };
        let before = self.older.remove(&key);
        let first = self.newer.entry(key).or_insert_with(|| before.unwrap_or(refused));
        if first.epoch != refused.epoch || refused.sequence.is_before(first.sequence) {
            *first = refused;
        }
    }

    /// Whether a batch stands behind one that was refused. That one is no longer missing when it comes again.
    fn is_behind(&mut self, now: Mono, place: P, header: &BatchHeader) -> bool {
        if self.is_empty() {
            return false;
        }
        self.handle_time(now);
        let key = (place, header.producer);
        let Some(&first) = self.newer.get(&key).or_else(|| self.older.get(&key)) else { return false };
        let is_behind =
            first.epoch == header.producer_epoch && first.sequence.is_before(header.base_sequence);
        if first.epoch != header.producer_epoch || first.sequence == header.base_sequence {
            self.newer.remove(&key);
            self.older.remove(&key);
        }
        is_behind
    }
}

impl Refusals {
    /// A client's batch is refused before its partition's shard hears of it.
    pub(crate) fn note(
        &mut self,
        now: Mono,
        client: ConnectionId,
        (topic, index): (&str, i32),
        batch: &[u8],
    ) {
        // Nothing can come behind it where there can be no topic, and such names may be as long as a request.
        if topic.len() <= NAME_BYTES_MAX
            && let Some(header) = idempotent(batch)
        {
            self.of_connections.note(now, (client, topic.to_owned(), index), &header);
        }
    }

    /// A batch is refused on its partition's shard, before the partition hears of it.
    pub(crate) fn note_at_partition(&mut self, now: Mono, partition: PartitionId, batch: &[u8]) {
        if let Some(header) = idempotent(batch) {
            self.of_partitions.note(now, partition, &header);
        }
    }

    /// Whether a client's batch stands behind one that was refused so.
    pub(crate) fn is_behind(
        &mut self,
        now: Mono,
        client: ConnectionId,
        (topic, index): (&str, i32),
        batch: &[u8],
    ) -> bool {
        // Names are copied only where something was refused.
        !self.of_connections.is_empty()
            && idempotent(batch).is_some_and(|header| {
                self.of_connections.is_behind(now, (client, topic.to_owned(), index), &header)
            })
    }
}

impl ShardHost {
    /// Appends a batch to a partition of this shard, unless one in front of it was refused.
    pub(crate) fn produce_in_order(
        &mut self,
        now: Now,
        partition: PartitionId,
        (acks, order, within): (Acks, Order, Within),
        batch: &[u8],
        ticket: Ticket,
    ) -> Begun {
        let numbered = match order {
            Order::ByBroker { is_behind } => idempotent(batch).map(|header| (header, is_behind)),
            Order::ByClient => None,
        };
        let Some((header, is_behind)) = numbered else {
            return self.produce_traced(now, partition, (acks, order, within), batch, ticket);
        };
        let is_behind = self.data.refusals.of_partitions.is_behind(now.mono, partition, &header) || is_behind;
        let order = Order::ByBroker { is_behind };
        let mut begun = self.produce_traced(now, partition, (acks, order, within), batch, ticket);
        if let Some(Err(error)) = &mut begun.result {
            match error.reason {
                Reason::OutOfOrderSequence | Reason::UnknownProducer if is_behind => {
                    let message = "a batch in front of it was refused, and has to be stored first".to_owned();
                    *error = PartError::because(Reason::OverBudget, message);
                }
                Reason::OutOfOrderSequence
                | Reason::UnknownProducer
                | Reason::ProducerFenced
                | Reason::DuplicateSequence => {}
                _ => self.data.refusals.of_partitions.note(now.mono, partition, &header),
            }
        }
        begun
    }
}

impl ShardState {
    /// What is said of a batch that would be refused with `error` for want of copies: not that, if it is there. None where the store has
    /// the answer.
    pub(super) fn unless_stored(
        &self,
        partition: PartitionId,
        header: &BatchHeader,
        error: PartError,
    ) -> Option<PartError> {
        let Some(found) = self.store.partition(partition) else { return Some(error) };
        match found.admit(header, Newcomers::AtZero) {
            Admission::Duplicate(batch) if batch.next_offset <= found.high_watermark() => None,
            Admission::Duplicate(_) => Some(self.why_timed_out()),
            _ => Some(error),
        }
    }
}

/// The header of a batch whose producer numbers what it sends.
fn idempotent(batch: &[u8]) -> Option<BatchHeader> {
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
        idempotent(&batch).unwrap()
    }

    #[test]
    fn what_stands_behind_a_refused_batch_is_told_apart_until_that_one_comes_again() {
        let (now, mut noted) = (Mono(9), Noted::default());
        assert!(!noted.is_behind(now, 'a', &header(0, 6)));
        noted.note(now, 'a', &header(0, 5));
        noted.note(now, 'a', &header(0, 6));
        let mut is_behind = |place, epoch, sequence| noted.is_behind(now, place, &header(epoch, sequence));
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
        let (mut now, mut noted) = (Mono(9), Noted::default());
        noted.note(now, 0, &header(0, 5));
        now = now + REMEMBERED_FOR;
        assert!(noted.is_behind(now, 0, &header(0, 6)));
        noted.note(now, 1, &header(0, 5));
        now = now + REMEMBERED_FOR;
        assert_eq!([0, 1].map(|place| noted.is_behind(now, place, &header(0, 6))), [false, true]);
        assert!(!noted.is_behind(now + REMEMBERED_FOR * 2, 1, &header(0, 6)));
        for place in 0..3 * REFUSALS_MAX {
            noted.note(now, place, &header(0, 5));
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
            refusals.note(Mono(9), client, (&"x".repeat(name_bytes), 0), &batch);
            assert_eq!(!refusals.of_connections.is_empty(), is_noted, "{name_bytes}");
        }
    }
}
