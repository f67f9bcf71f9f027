//! What a partition knows of transactions: which are open, which were aborted, and each producer's last marker. Every copy derives that
//! from its batches.
//!
//! Nothing that comes late changes a transaction. A coordinator says where it has logged that a partition belongs to one, and where that
//! it has ended; the partition takes a first batch or a marker only if that is a later word than the producer's last marker.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ringmain_wal::state::{AbortedTransaction, LastMarker, OpenTransaction, TransactionsState};
use ringmain_wire::batch::{BatchHeader, CoordinatorPosition, Marker};
use ringmain_wire::ids::{Offset, ProducerEpoch, ProducerId};

use super::producers::PRODUCERS_MAX;
use crate::reason::Reason;

/// Transactions that may be open in a partition: unlike producers, none of them can be forgotten.
pub const OPEN_MAX: usize = PRODUCERS_MAX / 2;
/// Aborted transactions of which a partition may have records. They go into the log with its state, so their records are removed
/// long before there are so many; further transactions wait for that.
pub const ABORTED_MAX: usize = 100_000;

/// Of a partition that has never had one.
pub(super) static NONE: Transactions = Transactions::new();

/// The transactions of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transactions {
    /// As before the first of `since`: what truncation and replay rebuild from.
    settled: Table,
    /// Oldest first, from the settled end on or from before it.
    since: VecDeque<Event>,
    /// As behind the last one.
    current: Table,
    /// By their markers.
    aborted: VecDeque<AbortedTransaction>,
    /// None of them spans more offsets.
    aborted_span_max: i64,
    /// The marker of the last one that was forgotten, since this start.
    last_forgotten: Option<Offset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Table {
    open: BTreeMap<ProducerId, OpenTransaction>,
    /// Where those begin.
    firsts: BTreeSet<Offset>,
    markers: BTreeMap<ProducerId, LastMarker>,
}

/// A batch of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Event {
    offset: Offset,
    kind: EventKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EventKind {
    Records(ProducerId, ProducerEpoch),
    /// With where the transaction began that it has ended, if there was one.
    End(Marker, Option<Offset>),
}

/// What to do with a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerCheck {
    /// Append this in its place.
    Append(Marker),
    /// It stands at this offset already.
    Repeat(Offset),
    /// An operator ends what is not open.
    Needless,
    /// Refuse it.
    Refused(Reason),
}

/// Aborted transactions, to look batches up in.
#[derive(Clone, Debug, Default)]
pub struct AbortedSet(BTreeMap<(ProducerId, Offset), Offset>);

impl AbortedSet {
    /// Whether the records of a batch belong to one of them.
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

    /// The transaction that a producer has open.
    pub fn open_of(&self, producer: ProducerId) -> Option<&OpenTransaction> {
        self.current.open.get(&producer)
    }

    /// All that are open, by producer.
    pub fn open(&self) -> impl Iterator<Item = &OpenTransaction> {
        self.current.open.values()
    }

    /// The last marker of a producer.
    pub fn last_marker(&self, producer: ProducerId) -> Option<&LastMarker> {
        self.current.markers.get(&producer)
    }

    /// How many aborted ones are remembered.
    pub fn aborted_count(&self) -> usize {
        self.aborted.len()
    }

    /// How many of them have their markers at or behind `offset`.
    pub fn aborted_from(&self, offset: Offset) -> usize {
        self.aborted.len() - self.aborted.partition_point(|it| it.marker < offset)
    }

    /// Changes whenever some are forgotten: batches that were read before may be theirs, and must not be shown.
    pub const fn last_forgotten(&self) -> Option<Offset> {
        self.last_forgotten
    }

    /// Aborted ones that have records or markers within `offsets`, by their markers.
    pub fn aborted_within(&self, offsets: Range<Offset>) -> impl Iterator<Item = AbortedTransaction> {
        let from = self.aborted.partition_point(|it| it.marker < offsets.start);
        let may_reach =
            move |it: &AbortedTransaction| it.marker.get() - self.aborted_span_max < offsets.end.get();
        self.aborted.range(from..).copied().take_while(may_reach).filter(move |it| it.first < offsets.end)
    }

    /// Where the oldest one begins that is open, or whose marker is not below `high_watermark`.
    pub(super) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        let uncommitted = self.since.iter().rev().take_while(|event| event.offset >= high_watermark);
        let ending = uncommitted.filter_map(|event| match event.kind {
            EventKind::End(_, began) => began,
            EventKind::Records(..) => None,
        });
        ending.chain(self.current.firsts.first().copied()).min()
    }

    /// Judges a batch of a producer. `enrolled` is where its coordinator has said that the partition belongs to its transaction, if that
    /// was asked.
    ///
    /// # Errors
    /// Why it is refused; [`Reason::NotEnrolled`] where the coordinator has to be asked.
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
            // The marker of the one before is on its way: its coordinator answers when that is here.
            Some(_) => Err(Reason::NotEnrolled),
            None if enrolled.is_none() => Err(Reason::NotEnrolled),
            None if self.current.open.len() >= OPEN_MAX || self.aborted.len() >= ABORTED_MAX => {
                Err(Reason::OverBudget)
            }
            None => Ok(()),
        }
    }

    /// Judges a marker.
    pub fn check_marker(&self, marker: &Marker) -> MarkerCheck {
        let (open, last) = (self.open_of(marker.producer), self.last_marker(marker.producer));
        let decided = last.map_or(CoordinatorPosition::NONE, |last| last.decided);
        match (marker.position(), last) {
            (Some(position), Some(last)) if position == decided => return MarkerCheck::Repeat(last.offset),
            (Some(position), _) if position < decided => {
                return MarkerCheck::Refused(Reason::FencedLeaderEpoch);
            }
            // Also where nothing is open: a batch may be on its way that was enrolled before.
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

    /// Takes note of a transactional batch at the end. Never judges: what the log holds is what happened.
    pub(super) fn record(&mut self, header: &BatchHeader, batch: &[u8], offset: Offset) {
        let kind = match header.is_control().then(|| Marker::decode(batch)) {
            Some(Some(marker)) => EventKind::End(marker, None),
            None if header.records > 0 => EventKind::Records(header.producer, header.producer_epoch),
            // Compaction has left nothing of it.
            Some(None) | None => return,
        };
        self.push(Event { offset, kind });
    }

    fn push(&mut self, mut event: Event) {
        self.current.apply(&mut event);
        // The marker says it, also to a copy that has not seen the beginning.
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

    /// No replay will go back before `end`.
    pub(super) fn settle(&mut self, end: Offset) {
        while let Some(mut event) = self.since.pop_front_if(|event| event.offset < end) {
            self.settled.apply(&mut event);
        }
    }

    /// No records are left of aborted transactions whose markers lie below `offset`.
    pub(super) fn forget_aborted(&mut self, offset: Offset) {
        while let Some(aborted) = self.aborted.pop_front_if(|aborted| aborted.marker < offset) {
            self.last_forgotten = Some(aborted.marker);
        }
        if self.aborted.is_empty() {
            (self.aborted, self.aborted_span_max) = (VecDeque::new(), 0);
        }
    }

    /// Forgets the last markers of all but so many producers.
    pub(super) fn keep_latest(&mut self, producers: usize) {
        self.settled.keep_latest(producers);
        self.current.keep_latest(producers);
    }

    /// What is said of the batches below `end`.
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

    /// That is what is said of the batches below `end`; those behind them stay.
    pub(super) fn restore(&mut self, state: TransactionsState, end: Offset) {
        let since = core::mem::replace(self, Self::new()).since;
        self.settled = Table {
            firsts: state.open.iter().map(|open| open.first).collect(),
            open: state.open.into_iter().map(|open| (open.producer, open)).collect(),
            markers: state.markers.into_iter().map(|last| (last.producer, last)).collect(),
        };
        self.current = self.settled.clone();
        state.aborted.into_iter().for_each(|aborted| self.note_aborted(aborted));
        since.into_iter().filter(|event| event.offset >= end).for_each(|event| self.push(event));
    }

    /// Batches from `end` on are cut off.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.since.retain(|event| event.offset < end);
        let from = self.since.front().map_or(end, |event| event.offset);
        self.restore(self.snapshot(from), from);
    }

    /// What its state takes in the log at most, in bytes.
    pub(super) fn state_bytes_max(&self) -> usize {
        let [open, marker, aborted] = TransactionsState::BYTES_EACH;
        let of = |table: &Table| table.open.len() * open + table.markers.len() * marker;
        16 + of(&self.settled) + of(&self.current) + self.aborted.len() * aborted
    }

    /// What it takes in memory, about, in bytes.
    pub(super) fn bytes(&self) -> usize {
        2 * self.state_bytes_max() + self.since.capacity() * size_of::<Event>()
    }
}

impl Table {
    const fn new() -> Self {
        Self { open: BTreeMap::new(), firsts: BTreeSet::new(), markers: BTreeMap::new() }
    }

    /// An end learns where its transaction began.
    fn apply(&mut self, Event { offset, kind }: &mut Event) {
        match kind {
            &mut EventKind::Records(producer, epoch) => {
                let open = self.open.entry(producer).or_insert_with(|| {
                    self.firsts.insert(*offset);
                    OpenTransaction { producer, epoch, first: *offset }
                });
                open.epoch = epoch;
            }
            EventKind::End(marker, began) => {
                let producer = marker.producer;
                *began = self.open.remove(&producer).map(|open| open.first);
                if let Some(first) = began {
                    self.firsts.remove(first);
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

    /// Those of producers with an open transaction stay: a late marker would end that.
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
