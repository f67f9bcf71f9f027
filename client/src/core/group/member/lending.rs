//! Concurrently processed records: each is finished explicitly by the application and keeps its partition from being released until then.

use core::ops::Range;
use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::Offset;

use super::{Member, Phase};
use crate::core::Record;
use crate::core::group::loans::{Lease, LoanStatus};
use crate::core::group::positions::Partition;

/// Loan state that persists across generations.
#[derive(Debug, Default)]
pub(super) struct LeaseState {
    delivery_id_next: u64,
    /// The number of records that the application holds, including those of lost partitions.
    pub(super) outstanding: usize,
    /// Whether a record took too long. The member then stays out of its group until all records are back.
    pub(super) is_stuck: bool,
    /// Whether some records may have been returned unfinished.
    has_returned: bool,
    paused: SortedSet<Partition>,
}

impl Member {
    /// Returns whether records of a partition may be delivered, ignoring whether it is paused.
    pub(crate) fn is_deliverable(&self, partition: &Partition) -> bool {
        self.is_reading() && self.positions.has(partition) && !self.handover.is_revoking(partition)
    }

    pub(crate) const fn paused(&self) -> &SortedSet<Partition> {
        &self.lending.paused
    }

    pub(crate) fn status(&self, loan: &Lease) -> LoanStatus {
        let is_in_progress =
            self.positions.loans(&loan.partition).is_some_and(|loans| loans.is_in_progress(loan));
        match self.phase {
            Phase::Releasing { is_lost: true } | Phase::Ended => LoanStatus::Stale,
            _ if !is_in_progress => LoanStatus::Stale,
            _ if self.is_deliverable(&loan.partition) && !self.is_leaving() => LoanStatus::Held,
            _ => LoanStatus::Revoking,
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
    pub(crate) fn lend(&mut self, now: Duration, record: &Record, next: Offset) -> Lease {
        let loan = self.open_lease(record);
        self.positions.lend(now, &loan, next);
        self.note_delivered_last(&loan.partition);
        loan
    }

    /// Sets when a record's processing time starts to count; `None` while it waits for earlier records, whose time counts instead.
    pub(crate) fn set_begun(&mut self, loan: &Lease, begun: Option<Duration>) {
        if let Some(loans) = self.positions.leases_mut(&loan.partition) {
            loans.set_begun(loan, begun);
        }
    }

    /// Lends a record that was returned unfinished.
    pub(crate) fn redeliver(&mut self, now: Duration) -> Option<(Record, Lease)> {
        if !self.lending.has_returned || !self.is_reading() {
            return None;
        }
        let (handover, paused) = (&self.handover, &self.lending.paused);
        let record = self.positions.poll_returned(|it| !handover.is_revoking(it) && !paused.contains(it));
        self.lending.has_returned = record.is_some();
        let loan = self.open_lease(record.as_ref()?);
        self.positions.leases_mut(&loan.partition)?.lend(now, &loan);
        Some((record?, loan))
    }

    /// Skips offsets that have no records, between lent records.
    pub(crate) fn skip_between_leases(&mut self, partition: &Partition, offsets: Range<Offset>) {
        self.positions.skip(partition, offsets, true);
    }

    /// Completes a loan: the record is either finished or returned as `unfinished`. Call once per loan. Returns whether the member may have
    /// been waiting for this.
    pub(crate) fn settle(&mut self, loan: &Lease, unfinished: Option<Record>) -> bool {
        let is_awaited = self.status(loan) != LoanStatus::Held;
        self.lending.outstanding -= 1;
        self.lending.is_stuck &= self.lending.outstanding > 0;
        self.lending.has_returned |= unfinished.is_some();
        if let Some(loans) = self.positions.leases_mut(&loan.partition) {
            loans.settle(loan, unfinished);
        }
        is_awaited
    }

    /// Returns whether the application is still busy with records that have taken too long, or still may.
    pub(super) const fn is_blocked(&self) -> bool {
        self.busy_since.is_some() || self.lending.is_stuck
    }

    /// Returns whether any partition must wait for records that are being processed.
    pub(super) fn awaits_leases(&self, now: Duration) -> bool {
        self.positions.partitions().iter().any(|partition| self.awaits_leases_of(now, partition))
    }

    pub(super) fn awaits_leases_of(&self, now: Duration, partition: &Partition) -> bool {
        self.drain_deadline().is_none_or(|until| now < until)
            && self.positions.loans(partition).is_some_and(|loans| loans.has_in_progress())
    }

    fn open_lease(&mut self, record: &Record) -> Lease {
        self.lending.outstanding += 1;
        self.lending.delivery_id_next += 1;
        let partition = (Arc::clone(&record.topic), record.partition);
        Lease { partition, offset: record.offset, delivery_id: self.lending.delivery_id_next }
    }
}
