//! A partition's state for idempotent producers, which ensures that a resent batch is stored only once (KIP-98).

use core::ops::Range;
use std::collections::VecDeque;

use crate::reason::Reason;
use ringmain_wal::state::{ProducerSnapshot, RecentBatch};
use ringmain_wire::batch::{BatchHeader, TimestampType};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};

/// The number of batches tracked per producer: as many as a producer may have in flight (KIP-98).
pub const TRACKED_BATCHES_MAX: usize = 5;

/// The maximum number of producers tracked per partition. Their state is kept in memory and logged in every flush cycle, so it must be
/// bounded. Beyond the limit, the producers that appended least recently are evicted, and only their late resends can be stored twice.
/// Fewer are kept if the state of all partitions of a shard would not fit in its log.
pub const PRODUCERS_MAX: usize = 16_384;

/// The maximum size in bytes of one producer in a logged state: id, epoch, batch count and batches.
pub const PRODUCER_STATE_BYTES_MAX: usize = 14 + TRACKED_BATCHES_MAX * 24;

/// The number of producers evicted at once, which amortizes the cost of selecting them.
const EVICTION_BATCH_SIZE: usize = PRODUCERS_MAX / 8;

/// The producer state of one partition. It is derived from the batches in the log and outlives their deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerTable {
    producers: SortedMap<ProducerId, ProducerState>,
    /// The timestamps that the broker gave to tracked batches, by base offset. They are not part of a snapshot.
    append_times: SortedMap<Offset, TimestampMs>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ProducerState {
    epoch: ProducerEpoch,
    /// Oldest first, never empty.
    batches: VecDeque<RecentBatch>,
}

/// The sequences at which a producer that is unknown to the partition may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewProducerPolicy {
    /// Only 0. For native clients, a rejection proves that nothing after a missing batch is stored.
    AtZero,
    /// Any sequence, as in Kafka, whose clients continue their sequence in a recreated topic. The caller must itself block the batches that
    /// follow a rejected one.
    Anywhere,
}

/// The result of checking the sequence of an idempotent producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch is the next in sequence. Append it.
    InOrder,
    /// The batch was already appended. Return the original response once that batch is durable.
    Duplicate(RecentBatch),
    /// Reject the batch.
    Refused(Reason),
}

impl ProducerTable {
    /// Returns the number of tracked producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Returns whether no producer is tracked.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Returns the approximate memory usage in bytes.
    pub fn bytes(&self) -> usize {
        let batches = TRACKED_BATCHES_MAX * size_of::<RecentBatch>();
        self.producers.len() * (size_of::<(ProducerId, ProducerState)>() + batches)
            + self.append_times.len() * size_of::<(Offset, TimestampMs)>()
    }

    /// Checks a batch's sequence before it is appended. Batches without a producer are always in order.
    pub fn check(&self, header: &BatchHeader, newcomers: NewProducerPolicy) -> SequenceCheck {
        if !has_sequence(header) {
            return SequenceCheck::InOrder;
        }
        let Some(state) = self.producers.get(&header.producer) else {
            let may_begin =
                header.base_sequence == ProducerSequence(0) || newcomers == NewProducerPolicy::Anywhere;
            return if may_begin {
                SequenceCheck::InOrder
            } else {
                // Accepting it could admit a duplicate of a batch that is no longer tracked.
                SequenceCheck::Refused(Reason::UnknownProducer)
            };
        };
        match header.producer_epoch.cmp(&state.epoch) {
            core::cmp::Ordering::Less => SequenceCheck::Refused(Reason::ProducerFenced),
            core::cmp::Ordering::Greater if header.base_sequence == ProducerSequence(0) => {
                SequenceCheck::InOrder
            }
            core::cmp::Ordering::Greater => SequenceCheck::Refused(Reason::OutOfOrderSequence),
            core::cmp::Ordering::Equal => state.check(header),
        }
    }

    /// Returns whether a batch has a sequence but its producer is not tracked.
    pub(super) fn is_untracked(&self, header: &BatchHeader) -> bool {
        has_sequence(header) && !self.producers.contains_key(&header.producer)
    }

    /// Records a batch that was appended or replayed. It is not validated, because the log is authoritative.
    pub fn record(&mut self, header: &BatchHeader, base_offset: Offset) {
        if !has_sequence(header) {
            return;
        }
        let batch = RecentBatch {
            first: header.base_sequence,
            last: last_sequence(header),
            base_offset,
            next_offset: base_offset.plus(header.offsets()),
        };
        self.remember(header.producer, header.producer_epoch, batch);
        if header.timestamp_type() == TimestampType::LogAppendTime {
            self.record_append_time(base_offset, header.max_timestamp);
        }
    }

    fn record_append_time(&mut self, base_offset: Offset, time: TimestampMs) {
        self.append_times.insert(base_offset, time);
        if self.append_times.len() > 2 * TRACKED_BATCHES_MAX * self.producers.len() {
            let with_time = |offset| Some((offset, *self.append_times.get(&offset)?));
            self.append_times = self.remembered().filter_map(with_time).collect();
        }
    }

    /// Returns the append time of the batch that `header` repeats, if it is known.
    pub fn append_time_of(&self, header: &BatchHeader) -> Option<TimestampMs> {
        let SequenceCheck::Duplicate(batch) = self.check(header, NewProducerPolicy::AtZero) else {
            return None;
        };
        self.append_times.get(&batch.base_offset).copied()
    }

    #[inline(always)]
    fn remember(&mut self, producer: ProducerId, epoch: ProducerEpoch, batch: RecentBatch) {
        let state = self
            .producers
            .entry(producer)
            .or_insert_with(|| ProducerState { epoch, batches: VecDeque::new() });
        if state.epoch != epoch {
            state.epoch = epoch;
            state.batches.clear();
        }
        if state.batches.len() == TRACKED_BATCHES_MAX {
            state.batches.pop_front();
        }
        state.batches.push_back(batch);
        if self.producers.len() > PRODUCERS_MAX {
            self.keep_latest(PRODUCERS_MAX + 1 - EVICTION_BATCH_SIZE);
        }
    }

    /// Keeps only the `producers` producers that appended most recently.
    pub fn keep_latest(&mut self, producers: usize) {
        let Some(last_forgotten) = self.producers.len().checked_sub(producers + 1) else { return };
        let mut ends: Vec<Offset> = self.producers.values().map(ProducerState::end).collect();
        let (_, &mut newest_forgotten, _) = ends.select_nth_unstable(last_forgotten);
        self.producers.retain(|_, state| state.end() > newest_forgotten);
    }

    /// Returns the tracked batches of a producer.
    pub(super) fn batches_of(&self, producer: ProducerId) -> impl Iterator<Item = &RecentBatch> {
        self.producers.get(&producer).into_iter().flat_map(|state| &state.batches)
    }

    /// Returns the base offsets of the tracked batches.
    pub fn remembered(&self) -> impl Iterator<Item = Offset> {
        self.producers.values().flat_map(|state| state.batches.iter().map(|batch| batch.base_offset))
    }

    /// Returns a snapshot of the table, which can be stored independently of the batches.
    pub fn snapshot(&self) -> Vec<ProducerSnapshot> {
        let snapshot = |(&producer, state): (&ProducerId, &ProducerState)| ProducerSnapshot {
            producer,
            epoch: state.epoch,
            batches: state.batches.iter().copied().collect(),
        };
        self.producers.iter().map(snapshot).collect()
    }

    /// The inverse of [`snapshot`](Self::snapshot).
    pub fn restored(snapshot: Vec<ProducerSnapshot>) -> Self {
        let state = |producer: ProducerSnapshot| {
            (producer.producer, ProducerState { epoch: producer.epoch, batches: producer.batches.into() })
        };
        Self { producers: snapshot.into_iter().map(state).collect(), ..Self::default() }
    }

    /// Merges in the batches that `other` tracks within `offsets`. These must be above all batches in this table.
    pub fn merge(&mut self, other: &Self, offsets: Range<Offset>) {
        for (&producer, state) in &other.producers {
            for batch in state.batches.iter().filter(|batch| offsets.contains(&batch.base_offset)) {
                self.remember(producer, state.epoch, *batch);
                if let Some(&time) = other.append_times.get(&batch.base_offset) {
                    self.record_append_time(batch.base_offset, time);
                }
            }
        }
    }

    /// Drops the batches that extend beyond `end`, because they were truncated.
    pub fn truncate(&mut self, end: Offset) {
        self.append_times.retain(|&offset, _| offset < end);
        self.producers.retain(|_, state| {
            state.batches.retain(|batch| batch.next_offset <= end);
            !state.batches.is_empty()
        });
    }
}

impl ProducerState {
    /// Returns the offset after the producer's last batch.
    fn end(&self) -> Offset {
        self.batches.back().map_or(Offset::ZERO, |batch| batch.next_offset)
    }

    fn check(&self, header: &BatchHeader) -> SequenceCheck {
        let expected = self.batches.back().map_or(ProducerSequence(0), |batch| batch.last.plus(1));
        let is_repeated =
            |batch: &&RecentBatch| batch.first == header.base_sequence && batch.last == last_sequence(header);
        if header.base_sequence == expected {
            SequenceCheck::InOrder
        } else if let Some(&batch) = self.batches.iter().find(is_repeated) {
            SequenceCheck::Duplicate(batch)
        } else if header.base_sequence.is_before(expected) {
            // All batches since the producer's first one here are tracked. This one is older, so it is not known to be stored.
            let is_older =
                self.batches.front().is_some_and(|first| header.base_sequence.is_before(first.first));
            let is_unknown = is_older && self.batches.len() < TRACKED_BATCHES_MAX;
            SequenceCheck::Refused(if is_unknown {
                Reason::UnknownProducer
            } else {
                Reason::DuplicateSequence
            })
        } else {
            SequenceCheck::Refused(Reason::OutOfOrderSequence)
        }
    }
}

/// Returns whether a batch has a sequence. Markers and transactional offset commits have a producer but no sequence.
fn has_sequence(header: &BatchHeader) -> bool {
    header.is_idempotent() && header.base_sequence.get() >= 0
}

/// Returns a batch's last sequence. It is computed from the offsets, which compaction preserves, and not from the record count.
fn last_sequence(header: &BatchHeader) -> ProducerSequence {
    header.base_sequence.plus(header.offsets() - 1)
}

#[cfg(test)]
mod tests {
    use super::NewProducerPolicy::{Anywhere, AtZero};
    use super::*;
    use crate::partition::testing::header;

    fn table_after(sequences: &[i32]) -> ProducerTable {
        let mut table = ProducerTable::default();
        for (index, &sequence) in sequences.iter().enumerate() {
            let header = header(7, 0, sequence, 1);
            assert_eq!(table.check(&header, AtZero), SequenceCheck::InOrder);
            table.record(&header, Offset(100 + index as i64));
        }
        table
    }

    #[test]
    fn resent_batch_gets_its_original_offset() {
        let table = table_after(&[0, 1, 2]);
        let SequenceCheck::Duplicate(batch) = table.check(&header(7, 0, 1, 1), AtZero) else {
            panic!("not a duplicate")
        };
        assert_eq!((batch.base_offset, batch.next_offset), (Offset(101), Offset(102)));
    }

    #[test]
    fn duplicate_older_than_the_remembered_ones_is_distinguished_from_a_gap() {
        let table = table_after(&[0, 1, 2, 3, 4, 5]);
        assert_eq!(
            table.check(&header(7, 0, 0, 1), AtZero),
            SequenceCheck::Refused(Reason::DuplicateSequence)
        );
        assert_eq!(
            table.check(&header(7, 0, 7, 1), AtZero),
            SequenceCheck::Refused(Reason::OutOfOrderSequence)
        );
        assert_eq!(table.check(&header(7, 0, 6, 1), AtZero), SequenceCheck::InOrder);
    }

    #[test]
    fn an_unknown_producer_begins_at_zero_or_not_at_all() {
        let table = ProducerTable::default();
        assert_eq!(table.check(&header(1, 0, 3, 1), AtZero), SequenceCheck::Refused(Reason::UnknownProducer));
        assert_eq!(table.check(&header(1, 0, 0, 1), AtZero), SequenceCheck::InOrder);
    }

    #[test]
    fn unknown_producer_may_continue_where_allowed() {
        let mut table = ProducerTable::default();
        for sequence in 3..8 {
            let before = SequenceCheck::Refused(Reason::UnknownProducer);
            assert_eq!(table.check(&header(1, 0, 2, 1), AtZero), before, "it was not stored here");
            assert_eq!(table.check(&header(1, 0, sequence, 1), Anywhere), SequenceCheck::InOrder);
            table.record(&header(1, 0, sequence, 1), Offset(sequence.into()));
        }
        let gap = SequenceCheck::Refused(Reason::OutOfOrderSequence);
        assert_eq!(table.check(&header(1, 0, 9, 1), Anywhere), gap);
        assert!(matches!(table.check(&header(1, 0, 3, 1), Anywhere), SequenceCheck::Duplicate(_)));
        table.record(&header(1, 0, 8, 1), Offset(8));
        let forgotten = SequenceCheck::Refused(Reason::DuplicateSequence);
        assert_eq!(table.check(&header(1, 0, 3, 1), Anywhere), forgotten);
    }

    #[test]
    fn a_higher_epoch_fences_the_lower_ones_and_begins_at_zero() {
        let mut table = table_after(&[0, 1]);
        assert_eq!(
            table.check(&header(7, 1, 2, 1), AtZero),
            SequenceCheck::Refused(Reason::OutOfOrderSequence)
        );
        assert_eq!(table.check(&header(7, 1, 0, 1), AtZero), SequenceCheck::InOrder);
        table.record(&header(7, 1, 0, 1), Offset(200));
        assert_eq!(table.check(&header(7, 0, 2, 1), AtZero), SequenceCheck::Refused(Reason::ProducerFenced));
        assert_eq!(table.check(&header(7, 1, 1, 1), AtZero), SequenceCheck::InOrder);
    }

    #[test]
    fn longest_idle_producers_are_evicted_at_the_limit() {
        let mut table = ProducerTable::default();
        let max = PRODUCERS_MAX as i64;
        for position in 0..max {
            table.record(&header(position, 0, 0, 1), Offset(position));
        }
        // The oldest producer becomes active again.
        table.record(&header(0, 0, 1, 1), Offset(max));
        assert_eq!(table.len(), PRODUCERS_MAX);
        table.record(&header(max, 0, 0, 1), Offset(max + 1));
        assert_eq!(table.len(), PRODUCERS_MAX + 1 - EVICTION_BATCH_SIZE);
        let check = |producer, sequence| table.check(&header(producer, 0, sequence, 1), AtZero);
        assert_eq!([check(0, 2), check(max, 1)], [SequenceCheck::InOrder; 2]);
        let unknown = SequenceCheck::Refused(Reason::UnknownProducer);
        let last_forgotten = EVICTION_BATCH_SIZE as i64;
        assert_eq!([check(1, 1), check(last_forgotten, 1)], [unknown; 2]);
        assert_eq!(check(last_forgotten + 1, 1), SequenceCheck::InOrder);
        assert_eq!(ProducerTable::restored(table.snapshot()), table);
    }

    #[test]
    fn sequences_wrap_to_zero() {
        let mut table = ProducerTable::default();
        table.record(&header(7, 0, i32::MAX - 1, 2), Offset(0));
        assert_eq!(table.check(&header(7, 0, 0, 1), AtZero), SequenceCheck::InOrder);
        assert_eq!(
            table.check(&header(7, 0, i32::MAX - 5, 1), AtZero),
            SequenceCheck::Refused(Reason::UnknownProducer)
        );
    }
}
