//! Concurrently processed records: each is finished explicitly by the application and keeps its partition from being released until then.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use ringmain_wire::ids::Offset;

use super::{Member, Phase};
use crate::core::Record;
use crate::core::group::loans::{Loan, Standing};
use crate::core::group::positions::Partition;

/// Loan state that persists across generations.
#[derive(Debug, Default)]
pub(super) struct Lending {
    ticket_next: u64,
    /// The number of records that the application holds, including those of lost partitions.
    pub(super) out: usize,
    /// Whether a record took too long. The member then stays out of its group until all records are back.
    pub(super) is_stuck: bool,
    /// Whether some records may have been returned unfinished.
    has_returned: bool,
    paused: BTreeSet<Partition>,
}

impl Member {
    /// Returns whether records of a partition may be delivered, ignoring whether it is paused.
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

    /// Pauses or resumes a partition. This persists across rebalances, whether or not the member owns the partition.
    pub(crate) fn set_paused(&mut self, partition: Partition, is_paused: bool) {
        if is_paused {
            self.lending.paused.insert(partition);
        } else {
            self.lending.paused.remove(&partition);
            self.lending.has_returned = true;
        }
    }

    /// Lends a record for the first time. `next` is the offset after it.
    pub(crate) fn lend(&mut self, now: Duration, record: &Record, next: Offset) -> Loan {
        let loan = self.open_loan(record);
        self.places.lend(now, &loan, next);
        self.note_delivered_last(&loan.partition);
        loan
    }

    /// Sets when a record's processing time starts to count; `None` while it waits for earlier records, whose time counts instead.
    pub(crate) fn set_begun(&mut self, loan: &Loan, begun: Option<Duration>) {
        if let Some(loans) = self.places.loans_mut(&loan.partition) {
            loans.set_begun(loan, begun);
        }
    }

    /// Lends a record that was returned unfinished.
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

    /// Skips offsets that have no records, between lent records.
    pub(crate) fn skip_among_loans(&mut self, partition: &Partition, offsets: Range<Offset>) {
        self.places.skip(partition, offsets, true);
    }

    /// Completes a loan: the record is either finished or returned as `unfinished`. Call once per loan. Returns whether the member may have
    /// been waiting for this.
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

    /// Returns whether the application is still busy with records that have taken too long, or still may.
    pub(super) const fn is_held_up(&self) -> bool {
        self.busy_since.is_some() || self.lending.is_stuck
    }

    /// Returns whether any partition must wait for records that are being processed.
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
