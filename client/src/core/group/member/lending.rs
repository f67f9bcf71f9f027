//! Records that are worked on at the same time: each is done when the program says so of it, and holds its partition until then.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use ringmain_wire::ids::Offset;

use super::{Member, Phase};
use crate::core::Record;
use crate::core::group::loans::{Loan, Standing};
use crate::core::group::places::Partition;

/// What lasts over all generations.
#[derive(Debug, Default)]
pub(super) struct Lending {
    ticket_next: u64,
    /// Records that the program has, also those of partitions that are lost.
    pub(super) out: usize,
    /// One of them took too long: the member stays out of its group until all are back.
    pub(super) is_stuck: bool,
    /// Some may have come back unfinished.
    has_returned: bool,
    paused: BTreeSet<Partition>,
}

impl Member {
    /// Whether records of a partition may be given out, unless it is paused.
    pub(crate) fn reads(&self, partition: &Partition) -> bool {
        self.is_reading() && self.places.has(partition) && !self.handover.gives_back(partition)
    }

    pub(crate) const fn paused(&self) -> &BTreeSet<Partition> {
        &self.lending.paused
    }

    pub(crate) fn standing(&self, loan: &Loan) -> Standing {
        let is_out = self.places.loans(&loan.partition).is_some_and(|loans| loans.is_out(loan));
        match self.phase {
            Phase::Ending { is_lost: true } | Phase::Over => Standing::Void,
            _ if !is_out => Standing::Void,
            _ if self.reads(&loan.partition) && !self.is_leaving() => Standing::Held,
            _ => Standing::Awaited,
        }
    }

    /// Holds whether or not it has the partition, and over rebalances.
    pub(crate) fn set_paused(&mut self, partition: Partition, is_paused: bool) {
        if is_paused {
            self.lending.paused.insert(partition);
        } else {
            self.lending.paused.remove(&partition);
            self.lending.has_returned = true;
        }
    }

    /// A record is given out for the first time; `next` is behind it.
    pub(crate) fn lend(&mut self, now: Duration, record: &Record, next: Offset) -> Loan {
        let loan = self.open_loan(record);
        self.places.lend(now, &loan, next);
        self.note_given_last(&loan.partition);
        loan
    }

    /// The time that a record may take counts from then; none while it waits for earlier ones, whose time counts.
    pub(crate) fn set_begun(&mut self, loan: &Loan, begun: Option<Duration>) {
        if let Some(loans) = self.places.loans_mut(&loan.partition) {
            loans.set_begun(loan, begun);
        }
    }

    /// Gives a record out again that came back unfinished.
    pub(crate) fn lend_again(&mut self, now: Duration) -> Option<(Record, Loan)> {
        if !self.lending.has_returned || !self.is_reading() {
            return None;
        }
        let (handover, paused) = (&self.handover, &self.lending.paused);
        let record = self.places.poll_returned(|it| !handover.gives_back(it) && !paused.contains(it));
        self.lending.has_returned = record.is_some();
        let loan = self.open_loan(record.as_ref()?);
        self.places.loans_mut(&loan.partition)?.lend(now, &loan);
        Some((record?, loan))
    }

    /// There are no records at these offsets, among some that are lent.
    pub(crate) fn skip_among_loans(&mut self, partition: &Partition, offsets: Range<Offset>) {
        self.places.skip(partition, offsets, true);
    }

    /// The program is through with a record: it is done, or comes back `unfinished`. Once for each loan. Whether the member may have
    /// waited for that.
    pub(crate) fn settle(&mut self, loan: &Loan, unfinished: Option<Record>) -> bool {
        let is_awaited = self.standing(loan) != Standing::Held;
        self.lending.out -= 1;
        self.lending.is_stuck &= self.lending.out > 0;
        self.lending.has_returned |= unfinished.is_some();
        if let Some(loans) = self.places.loans_mut(&loan.partition) {
            loans.settle(loan, unfinished);
        }
        is_awaited
    }

    /// Whether the program has not come back from records that took too long, or may yet do so.
    pub(super) const fn is_held_up(&self) -> bool {
        self.busy_since.is_some() || self.lending.is_stuck
    }

    /// Whether some partition has to wait for records that are worked on.
    pub(super) fn awaits_loans(&self, now: Duration) -> bool {
        self.places.partitions().iter().any(|partition| self.awaits_loans_of(now, partition))
    }

    pub(super) fn awaits_loans_of(&self, now: Duration, partition: &Partition) -> bool {
        self.loans_until().is_none_or(|until| now < until)
            && self.places.loans(partition).is_some_and(|loans| loans.is_any_out())
    }

    fn open_loan(&mut self, record: &Record) -> Loan {
        self.lending.out += 1;
        self.lending.ticket_next += 1;
        let partition = (Arc::clone(&record.topic), record.partition);
        Loan { partition, offset: record.offset, ticket: self.lending.ticket_next }
    }
}
