//! By when records of compacted topics lie in a closed segment, where they can be compacted: after `segment.ms`, however few others
//! have come since.
//!
//! It is looked for what is due whenever it is looked for what to compact. Settling takes it a few partitions at a time, beside the
//! windows that make room in the log.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use super::{PartitionLimits, Resident, Store};
use crate::partition::tail::TailBatch;

/// Partitions that settling takes at a time. While it does, the log gives nothing back.
const AT_A_TIME: usize = 64;

/// When the oldest record came of each segment that was begun by this start and not compacted yet, by the segment's base.
#[derive(Debug, Default)]
pub(super) struct Arrivals(BTreeMap<Offset, TimestampMs>);

/// Partitions with records that are due.
#[derive(Debug, Default)]
pub(super) struct Aged(BTreeSet<PartitionId>);

/// What the age of records is told by.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    /// The time that it is.
    pub(super) now: TimestampMs,
    /// When this start looked first: what it found had come by then.
    pub(super) began: TimestampMs,
}

impl Arrivals {
    /// A segment is begun with a batch that came then; `oldest` is the first one that is still there.
    pub(super) fn begin(&mut self, base: Offset, came: TimestampMs, oldest: Offset) {
        self.forget_below(oldest);
        self.0.insert(base, came);
    }

    /// What lies below this offset was compacted, or is gone.
    pub(super) fn forget_below(&mut self, offset: Offset) {
        self.0 = self.0.split_off(&offset);
    }
}

impl Aged {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next few.
    pub(super) fn take(&mut self) -> Vec<PartitionId> {
        core::iter::from_fn(|| self.0.pop_first()).take(AT_A_TIME).collect()
    }
}

impl Clock {
    /// Whether what came then has come so long ago. A time that is still to come was told by a clock that was put right since.
    fn is_past(self, came: TimestampMs, age_ms: u64) -> bool {
        let came = if came > self.now { self.began } else { came };
        u64::try_from(self.now.get().saturating_sub(came.get())).is_ok_and(|passed_ms| passed_ms >= age_ms)
    }

    /// When a batch came. Of one that a former start took the records tell it.
    pub(super) fn arrival(self, batch: &TailBatch) -> TimestampMs {
        let told = Some(batch.max_timestamp).filter(|time| time.get() >= 0);
        batch.arrived.unwrap_or_else(|| told.map_or(self.began, |time| time.min(self.began)))
    }
}

impl PartitionLimits {
    /// Milliseconds after which records of a compacted partition lie in a closed segment.
    fn closed_within_ms(&self) -> Option<u64> {
        self.compaction.map(|compaction| compaction.lag_max_ms.min(self.segment_ms))
    }
}

impl Resident {
    /// Whether it has records in no closed segment that should lie in one by now.
    pub(super) fn is_aged(&self, clock: Clock, aborted_kept: usize) -> bool {
        if self.has_aborted_unclosed(aborted_kept) {
            return true;
        }
        let Some(within_ms) = self.limits.closed_within_ms() else { return false };
        let came = match self.partition.segments().open() {
            Some(open) => Some(self.arrivals.0.get(&open.base).copied().unwrap_or(open.created)),
            None => self.partition.unsettled().next().map(|batch| clock.arrival(batch)),
        };
        came.is_some_and(|came| clock.is_past(came, within_ms))
    }

    /// Whether one of these closed segments has records that should be compacted by now (`max.compaction.lag.ms`).
    pub(super) fn is_late(&self, extents: &[SegmentExtent], clock: Clock) -> bool {
        let (Some(compaction), Some(within_ms)) = (self.limits.compaction, self.limits.closed_within_ms())
        else {
            return false;
        };
        let compacted_upto = self.partition.segments().compacted_upto();
        let first = extents.iter().find(|extent| extent.end > compacted_upto);
        first.is_some_and(|extent| {
            // Of a segment that a former start wrote only that is known: nothing had waited for longer than that.
            let at_least = || TimestampMs(extent.created.get().saturating_sub_unsigned(within_ms));
            let came = self.arrivals.0.get(&extent.base).copied().unwrap_or_else(at_least);
            clock.is_past(came, compaction.lag_max_ms)
        })
    }
}

impl Store {
    /// Closes segments that are old enough, and has records settled that should be in one.
    pub(super) fn look_for_aged(&mut self, clock: Clock) {
        let aborted_kept = self.aborted_kept();
        let is_free = |here: &&Resident| {
            !here.partition.is_damaged() && !self.settling.works_on(here.partition.id(), None)
        };
        let aged =
            self.residents.iter().flatten().filter(|here| here.is_aged(clock, aborted_kept)).filter(is_free);
        let aged: Vec<PartitionId> = aged.map(|here| here.partition.id()).collect();
        for id in aged {
            self.close_open_segment(id);
            let slot = self.slots[&id];
            if self.residents[slot.0].as_ref().is_some_and(|here| here.is_aged(clock, aborted_kept)) {
                self.settling.aged.0.insert(id);
            }
        }
    }
}
