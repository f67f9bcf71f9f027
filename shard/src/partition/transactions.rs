//! A partition's transaction state: open and aborted transactions, and each producer's last marker. Every replica derives it from its
//! batches.
//!
//! A delayed request never changes a transaction. The coordinator supplies the position in its log at which it added the partition to a
//! transaction or ended one. The partition accepts a first batch or a marker only if that position is later than that of the producer's
//! last marker.

use core::ops::Range;
use std::collections::VecDeque;

use ringmain_wal::state::{AbortedTransaction, LastMarker, OpenTransaction, TransactionsState};
use ringmain_wire::batch::{BatchHeader, CoordinatorPosition, Marker};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, ProducerEpoch, ProducerId};

use super::producers::PRODUCERS_MAX;
use crate::reason::Reason;

/// The maximum number of open transactions in a partition. Unlike producers, they cannot be evicted.
pub const OPEN_MAX: usize = PRODUCERS_MAX / 2;
/// The maximum number of aborted transactions whose records a partition may hold. They are logged with its state, so their records are
/// removed long before this limit. At the limit, new transactions wait for that.
pub const ABORTED_MAX: usize = 100_000;

/// The state of a partition that has never had a transaction.
pub(super) static NONE: Transactions = Transactions::new();

/// The transactions of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transactions {
    /// The state before the first event in `since`, from which truncation and replay rebuild.
    settled: Table,
    /// The events from the flushed end on, or from earlier, oldest first.
    since: VecDeque<Event>,
    /// The state after the last event.
    current: Table,
    /// The aborted transactions, ordered by marker offset.
    aborted: VecDeque<AbortedTransaction>,
    /// An upper bound on the number of offsets that an aborted transaction spans.
    aborted_span_max: i64,
    /// The marker offset of the last aborted transaction that was dropped in this run.
    last_forgotten: Option<Offset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Table {
    open: SortedMap<ProducerId, OpenTransaction>,
    /// The first offsets of the open transactions.
    first_offsets: SortedSet<Offset>,
    markers: SortedMap<ProducerId, LastMarker>,
}

/// A transactional batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Event {
    offset: Offset,
    kind: EventKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EventKind {
    Records(ProducerId, ProducerEpoch),
    /// A marker, and the first offset of the transaction that it ended, if one was open.
    End(Marker, Option<Offset>),
}

/// The result of validating a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerCheck {
    /// Append this marker instead of the given one.
    Append(Marker),
    /// The marker is already at this offset.
    Repeat(Offset),
    /// An operator is ending a transaction that is not open.
    Needless,
    /// Reject the marker.
    Refused(Reason),
}

/// A set of aborted transactions for looking up batches.
#[derive(Clone, Debug, Default)]
pub struct AbortedSet(SortedMap<(ProducerId, Offset), Offset>);

impl AbortedSet {
    /// Returns whether a batch belongs to one of these transactions.
    pub fn has(&self, header: &BatchHeader) -> bool {
        let begun = (header.producer, Offset::ZERO)..=(header.producer, header.base_offset);
        header.is_transactional()
            && self.0.range(begun).next_back().is_some_and(|(_, &marker)| header.base_offset < marker)
    }
}

impl FromIterator<AbortedTransaction> for AbortedSet {
    fn from_iter<I: IntoIterator<Item = AbortedTransaction>>(aborted: I) -> Self {
        Self(aborted.into_iter().map(|it| ((it.producer, it.first), it.marker)).collect())
    }
}

impl Transactions {
    pub(super) const fn new() -> Self {
        Self {
            settled: Table::new(),
            since: VecDeque::new(),
            current: Table::new(),
            aborted: VecDeque::new(),
            aborted_span_max: 0,
            last_forgotten: None,
        }
    }

    /// Returns a producer's open transaction.
    pub fn open_of(&self, producer: ProducerId) -> Option<&OpenTransaction> {
        self.current.open.get(&producer)
    }

    /// Returns all open transactions, ordered by producer.
    pub fn open(&self) -> impl Iterator<Item = &OpenTransaction> {
        self.current.open.values()
    }

    /// Returns a producer's last marker.
    #[inline(always)]
    pub fn last_marker(&self, producer: ProducerId) -> Option<&LastMarker> {
        self.current.markers.get(&producer)
    }

    /// Returns the offsets of the markers that are still known: the recent ones, and each producer's last before those.
    pub(super) fn marker_offsets(&self) -> impl Iterator<Item = Offset> {
        let recent = self.since.iter().filter(|event| matches!(event.kind, EventKind::End(..)));
        self.settled.markers.values().map(|last| last.offset).chain(recent.map(|event| event.offset))
    }

    /// Returns the number of tracked aborted transactions.
    pub fn aborted_count(&self) -> usize {
        self.aborted.len()
    }

    /// Returns the number of aborted transactions whose markers are at or after `offset`.
    pub fn aborted_from(&self, offset: Offset) -> usize {
        self.aborted.len() - self.aborted.partition_point(|it| it.marker < offset)
    }

    /// Returns a value that changes whenever aborted transactions are dropped. Batches read before a change may belong to them and must not
    /// be served.
    pub const fn last_forgotten(&self) -> Option<Offset> {
        self.last_forgotten
    }

    /// Returns the aborted transactions that have records or markers within `offsets`, ordered by marker offset.
    pub fn aborted_within(&self, offsets: Range<Offset>) -> impl Iterator<Item = AbortedTransaction> {
        let from = self.aborted.partition_point(|it| it.marker < offsets.start);
        let may_reach =
            move |it: &AbortedTransaction| it.marker.get() - self.aborted_span_max < offsets.end.get();
        self.aborted.range(from..).copied().take_while(may_reach).filter(move |it| it.first < offsets.end)
    }

    /// Returns the first offset of the oldest transaction that is open or whose marker is not below `high_watermark`.
    pub(super) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        let uncommitted = self.since.iter().rev().take_while(|event| event.offset >= high_watermark);
        let ending = uncommitted.filter_map(|event| match event.kind {
            EventKind::End(_, began) => began,
            EventKind::Records(..) => None,
        });
        ending.chain(self.current.first_offsets.first().copied()).min()
    }

    /// Validates a producer's batch. `enrolled` is the position at which the coordinator confirmed that the partition belongs to the
    /// transaction, if it was queried.
    ///
    /// # Errors
    /// Returns the reason for rejection. [`Reason::NotEnrolled`] means that the coordinator must be queried.
    pub fn check(&self, header: &BatchHeader, enrolled: Option<CoordinatorPosition>) -> Result<(), Reason> {
        let (open, last) = (self.open_of(header.producer), self.last_marker(header.producer));
        let newest = open.map(|open| open.epoch).max(last.map(|last| last.epoch));
        if Some(header.producer_epoch) < newest {
            return Err(Reason::ProducerFenced);
        }
        if !header.is_transactional() {
            return if open.is_some() { Err(Reason::InvalidTransactionState) } else { Ok(()) };
        }
        let is_late = enrolled.zip(last).is_some_and(|(enrolled, last)| enrolled <= last.decided);
        match open {
            _ if is_late => Err(Reason::NotEnrolled),
            Some(open) if open.epoch == header.producer_epoch => Ok(()),
            // The previous transaction's marker is in flight. The coordinator responds once it has arrived.
            Some(_) => Err(Reason::NotEnrolled),
            None if enrolled.is_none() => Err(Reason::NotEnrolled),
            None if self.current.open.len() >= OPEN_MAX || self.aborted.len() >= ABORTED_MAX => {
                Err(Reason::OverBudget)
            }
            None => Ok(()),
        }
    }

    /// Validates a marker.
    pub fn check_marker(&self, marker: &Marker) -> MarkerCheck {
        let (open, last) = (self.open_of(marker.producer), self.last_marker(marker.producer));
        let decided = last.map_or(CoordinatorPosition::NONE, |last| last.decided);
        match (marker.position(), last) {
            (Some(position), Some(last)) if position == decided => return MarkerCheck::Repeat(last.offset),
            (Some(position), _) if position < decided => {
                return MarkerCheck::Refused(Reason::FencedLeaderEpoch);
            }
            // Append it even if nothing is open, because a batch that was enrolled earlier may be in flight.
            (Some(_), _) => {}
            (None, _) if marker.coordinator_epoch < decided.epoch => {
                return MarkerCheck::Refused(Reason::FencedLeaderEpoch);
            }
            (None, _) => match open {
                Some(open) if marker.epoch < open.epoch => {
                    return MarkerCheck::Refused(Reason::ProducerFenced);
                }
                Some(_) => {}
                None => return MarkerCheck::Needless,
            },
        }
        let first = open.filter(|_| !marker.commits).map(|open| open.first);
        MarkerCheck::Append(Marker { first, ..*marker })
    }

    /// Records an appended transactional batch. It is not validated, because the log is authoritative.
    pub(super) fn record(&mut self, header: &BatchHeader, batch: &[u8], offset: Offset) {
        let kind = match header.is_control().then(|| Marker::decode(batch)) {
            Some(Some(marker)) => EventKind::End(marker, None),
            None if header.records > 0 => EventKind::Records(header.producer, header.producer_epoch),
            // Compaction has emptied this batch.
            Some(None) | None => return,
        };
        self.push(Event { offset, kind });
    }

    fn push(&mut self, mut event: Event) {
        self.current.apply(&mut event);
        // The marker carries the first offset, so this also works on a replica that has not seen the transaction's start.
        if let EventKind::End(Marker { producer, commits: false, first: Some(first), .. }, _) = event.kind
            && (Offset::ZERO..event.offset).contains(&first)
        {
            self.note_aborted(AbortedTransaction { producer, first, marker: event.offset });
        }
        self.since.push_back(event);
    }

    fn note_aborted(&mut self, aborted: AbortedTransaction) {
        self.aborted_span_max = self.aborted_span_max.max(aborted.marker.get() - aborted.first.get());
        self.aborted.push_back(aborted);
    }

    /// Folds the events below `end` into the base state, because no replay will go back before it.
    pub(super) fn settle(&mut self, end: Offset) {
        while let Some(mut event) = self.since.pop_front_if(|event| event.offset < end) {
            self.settled.apply(&mut event);
        }
    }

    /// Drops the aborted transactions whose markers are below `offset`. None of their records remain.
    pub(super) fn forget_aborted(&mut self, offset: Offset) {
        while let Some(aborted) = self.aborted.pop_front_if(|aborted| aborted.marker < offset) {
            self.last_forgotten = Some(aborted.marker);
        }
        if self.aborted.is_empty() {
            (self.aborted, self.aborted_span_max) = (VecDeque::new(), 0);
        }
    }

    /// Keeps the last markers of only the `producers` most recent producers.
    pub(super) fn keep_latest(&mut self, producers: usize) {
        self.settled.keep_latest(producers);
        self.current.keep_latest(producers);
    }

    /// Returns the state as of the batches below `end`.
    pub(super) fn snapshot(&self, end: Offset) -> TransactionsState {
        let mut table = self.settled.clone();
        let below = self.since.iter().take_while(|event| event.offset < end);
        below.copied().for_each(|mut event| table.apply(&mut event));
        TransactionsState {
            open: table.open.into_values().filter(|open| open.first < end).collect(),
            markers: table.markers.into_values().filter(|last| last.offset < end).collect(),
            aborted: self.aborted.iter().copied().take_while(|aborted| aborted.marker < end).collect(),
        }
    }

    /// Restores `state` as the state of the batches below `end`. Later events are kept and reapplied.
    pub(super) fn restore(&mut self, state: TransactionsState, end: Offset) {
        let since = core::mem::replace(self, Self::new()).since;
        self.settled = Table {
            first_offsets: state.open.iter().map(|open| open.first).collect(),
            open: state.open.into_iter().map(|open| (open.producer, open)).collect(),
            markers: state.markers.into_iter().map(|last| (last.producer, last)).collect(),
        };
        self.current = self.settled.clone();
        state.aborted.into_iter().for_each(|aborted| self.note_aborted(aborted));
        since.into_iter().filter(|event| event.offset >= end).for_each(|event| self.push(event));
    }

    /// Drops the effects of the batches from `end` on.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.since.retain(|event| event.offset < end);
        let from = self.since.front().map_or(end, |event| event.offset);
        self.restore(self.snapshot(from), from);
    }

    /// Returns the maximum size of the logged state, in bytes.
    pub(super) fn state_bytes_max(&self) -> usize {
        let [open, marker, aborted] = TransactionsState::ENCODED_SIZES;
        let of = |table: &Table| table.open.len() * open + table.markers.len() * marker;
        16 + of(&self.settled) + of(&self.current) + self.aborted.len() * aborted
    }

    /// Returns the approximate memory usage in bytes.
    pub(super) fn bytes(&self) -> usize {
        2 * self.state_bytes_max() + self.since.capacity() * size_of::<Event>()
    }
}

impl Table {
    const fn new() -> Self {
        Self { open: SortedMap::new(), first_offsets: SortedSet::new(), markers: SortedMap::new() }
    }

    /// Applies an event. For a marker, also stores the transaction's first offset in the event.
    fn apply(&mut self, Event { offset, kind }: &mut Event) {
        match kind {
            &mut EventKind::Records(producer, epoch) => {
                let open = self.open.entry(producer).or_insert_with(|| {
                    self.first_offsets.insert(*offset);
                    OpenTransaction { producer, epoch, first: *offset }
                });
                open.epoch = epoch;
            }
            EventKind::End(marker, began) => {
                let producer = marker.producer;
                *began = self.open.remove(&producer).map(|open| open.first);
                if let Some(first) = began {
                    self.first_offsets.remove(first);
                }
                let before = self.markers.get(&producer).map(|last| last.decided);
                let decided = marker.position().or(before).unwrap_or(CoordinatorPosition::NONE);
                self.markers
                    .insert(producer, LastMarker { producer, epoch: marker.epoch, offset: *offset, decided });
                if self.markers.len() > PRODUCERS_MAX {
                    self.keep_latest(PRODUCERS_MAX - PRODUCERS_MAX / 8);
                }
            }
        }
    }

    /// Evicts the oldest markers. Producers with an open transaction keep theirs, because a delayed marker could otherwise end it.
    fn keep_latest(&mut self, producers: usize) {
        let Some(last_forgotten) = self.markers.len().checked_sub(producers + 1) else { return };
        let mut offsets: Vec<Offset> = self.markers.values().map(|last| last.offset).collect();
        let (_, &mut newest_forgotten, _) = offsets.select_nth_unstable(last_forgotten);
        self.markers
            .retain(|producer, last| last.offset > newest_forgotten || self.open.contains_key(producer));
    }
}

#[cfg(test)]
#[path = "transactions_tests.rs"]
mod tests;
