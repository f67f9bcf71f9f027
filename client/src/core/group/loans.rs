//! Tracks the records of one partition that the application processes concurrently and finishes in any order.

use core::time::Duration;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::Offset;

use super::positions::Partition;
use crate::core::Record;

/// Identifies a record that was handed to the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) partition: Partition,
    pub(crate) offset: Offset,
    /// Distinguishes this delivery from other deliveries of the same record, since the partition may have been reassigned in between.
    pub(super) delivery_id: u64,
}

/// The status of a record that a member has handed to the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoanStatus {
    /// Its partition is still being read.
    Held,
    /// Its partition is released once the record is finished.
    Revoking,
    /// Its outcome no longer counts.
    Stale,
}

/// The unfinished records of one partition. There are never more than the application has held at once.
#[derive(Debug, Default)]
pub(super) struct Leases {
    /// Records being processed, each with its ticket and start time.
    in_progress: SortedMap<Offset, (u64, Duration)>,
    /// Records that were returned unfinished and will be delivered again.
    returned: SortedMap<Offset, Record>,
    /// The offset after the last finished record.
    finished: Option<Offset>,
}

impl Leases {
    pub(super) fn first_unfinished(&self) -> Option<Offset> {
        self.in_progress.keys().next().into_iter().chain(self.returned.keys().next()).min().copied()
    }

    /// Returns the offset after the last record that is finished or being processed.
    pub(super) fn progress_end(&self) -> Option<Offset> {
        self.in_progress.keys().next_back().map(|last| last.plus(1)).max(self.finished)
    }

    /// Returns when processing of the oldest record began, or `None` if none is being processed.
    pub(super) fn since(&self) -> Option<Duration> {
        self.in_progress.values().map(|&(_, since)| since).min()
    }

    pub(super) fn has_in_progress(&self) -> bool {
        !self.in_progress.is_empty()
    }

    pub(super) fn is_in_progress(&self, loan: &Lease) -> bool {
        self.in_progress.get(&loan.offset).is_some_and(|&(delivery_id, _)| delivery_id == loan.delivery_id)
    }

    pub(super) fn has_returned(&self) -> bool {
        !self.returned.is_empty()
    }

    pub(super) fn lend(&mut self, now: Duration, loan: &Lease) {
        self.in_progress.insert(loan.offset, (loan.delivery_id, now));
    }

    /// Sets when processing of a record began; `None` while it is queued.
    pub(super) fn set_begun(&mut self, loan: &Lease, begun: Option<Duration>) {
        if self.is_in_progress(loan) {
            self.lend(begun.unwrap_or(Duration::MAX), loan);
        }
    }

    /// Completes a loan: the record is either finished or returned as `unfinished`.
    pub(super) fn settle(&mut self, loan: &Lease, unfinished: Option<Record>) {
        if !self.is_in_progress(loan) {
            return;
        }
        self.in_progress.remove(&loan.offset);
        match unfinished {
            Some(record) => drop(self.returned.insert(loan.offset, record)),
            None => self.finished = self.finished.max(Some(loan.offset.plus(1))),
        }
    }

    /// Takes the first returned record, which the caller must deliver again immediately.
    pub(super) fn poll_returned(&mut self) -> Option<Record> {
        self.returned.pop_first().map(|(_, record)| record)
    }

    /// Marks all records before `next` as finished.
    pub(super) fn finish_before(&mut self, next: Offset) {
        self.in_progress = self.in_progress.split_off(&next);
        self.returned = self.returned.split_off(&next);
    }

    /// Forgets the records from `offset` on, because they will be read again.
    pub(super) fn forget_from(&mut self, offset: Offset) {
        self.in_progress.split_off(&offset);
        self.returned.split_off(&offset);
        self.finished = self.finished.min(Some(offset));
    }
}
