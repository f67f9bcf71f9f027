//! Records of one partition that the program works on at the same time, and finishes in any order.

use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_wire::ids::Offset;

use super::places::Partition;
use crate::core::Record;

/// Names a record that was lent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Loan {
    pub(crate) partition: Partition,
    pub(crate) offset: Offset,
    /// Tells it from the same record at another time: the partition may have been with others in between.
    pub(super) ticket: u64,
}

/// What a member has to do with a record that it has lent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Its partition is read on.
    Held,
    /// Its partition goes back when it is finished.
    Awaited,
    /// Nothing that becomes of it counts.
    Void,
}

/// Those of one partition that are not done. They are never more than the program has had in hand at once.
#[derive(Debug, Default)]
pub(super) struct Loans {
    /// With their tickets, and since when.
    out: BTreeMap<Offset, (u64, Duration)>,
    /// They came back unfinished, and are lent again.
    returned: BTreeMap<Offset, Record>,
    /// Behind the last one that is done.
    finished: Option<Offset>,
}

impl Loans {
    pub(super) fn first_unfinished(&self) -> Option<Offset> {
        self.out.keys().next().into_iter().chain(self.returned.keys().next()).min().copied()
    }

    /// Behind the last one that is done or worked on.
    pub(super) fn reach(&self) -> Option<Offset> {
        self.out.keys().next_back().map(|last| last.plus(1)).max(self.finished)
    }

    /// Since when the oldest one is worked on; `None` where none is.
    pub(super) fn since(&self) -> Option<Duration> {
        self.out.values().map(|&(_, since)| since).min()
    }

    pub(super) fn is_any_out(&self) -> bool {
        !self.out.is_empty()
    }

    pub(super) fn is_out(&self, loan: &Loan) -> bool {
        self.out.get(&loan.offset).is_some_and(|&(ticket, _)| ticket == loan.ticket)
    }

    pub(super) fn has_returned(&self) -> bool {
        !self.returned.is_empty()
    }

    pub(super) fn lend(&mut self, now: Duration, loan: &Loan) {
        self.out.insert(loan.offset, (loan.ticket, now));
    }

    /// Work on a record has begun then; none while it waits its turn.
    pub(super) fn set_begun(&mut self, loan: &Loan, begun: Option<Duration>) {
        if self.is_out(loan) {
            self.lend(begun.unwrap_or(Duration::MAX), loan);
        }
    }

    /// The program is through with a record: it is done, or comes back `unfinished`.
    pub(super) fn settle(&mut self, loan: &Loan, unfinished: Option<Record>) {
        if !self.is_out(loan) {
            return;
        }
        self.out.remove(&loan.offset);
        match unfinished {
            Some(record) => drop(self.returned.insert(loan.offset, record)),
            None => self.finished = self.finished.max(Some(loan.offset.plus(1))),
        }
    }

    /// The first one that came back; it is to be lent at once.
    pub(super) fn poll_returned(&mut self) -> Option<Record> {
        self.returned.pop_first().map(|(_, record)| record)
    }

    /// The program says that all before `next` are done.
    pub(super) fn finish_before(&mut self, next: Offset) {
        self.out = self.out.split_off(&next);
        self.returned = self.returned.split_off(&next);
    }

    /// The partition is read from `offset` on again.
    pub(super) fn forget_from(&mut self, offset: Offset) {
        self.out.split_off(&offset);
        self.returned.split_off(&offset);
        self.finished = self.finished.min(Some(offset));
    }
}
