//! Keeps the batches that follow lost entries of the WAL, for a partition that has no other replica.
//!
//! The lost offsets become a segment without a file. So readers get an error at exactly those offsets, as with any missing segment, and the
//! partition's end does not move back.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ringmain_wal::group::EntryHead;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{Offset, TimestampMs};

use super::Partition;
use super::tail::LogPosition;

/// A batch that was read from the WAL.
#[derive(Debug)]
pub(crate) struct ReplayedBatch {
    pub(crate) header: BatchHeader,
    pub(crate) head: EntryHead,
    pub(crate) bytes: Bytes,
    pub(crate) charge: usize,
    pub(crate) log_position: LogPosition,
}

impl ReplayedBatch {
    pub(crate) fn next_offset(&self) -> Offset {
        self.head.offset.plus(self.head.records)
    }

    pub(crate) fn append_to(self, partition: &mut Partition) {
        partition.replayed(&self.header, self.head.leader_epoch, self.bytes, self.charge, self.log_position);
    }
}

/// What the WAL shows of a damaged partition beyond its contiguous records.
#[derive(Debug, Default)]
pub struct Unapplied {
    /// By base offset.
    batches: BTreeMap<Offset, ReplayedBatch>,
    /// The highest offset that the partition is known to have reached.
    end: Offset,
    /// Any number of records may be lost after `end`.
    is_end_unknown: bool,
    /// The log start, and the entry that set it. The partition's own stops at the first gap.
    log_start: Option<(Offset, LogPosition)>,
    /// A transaction was open at a gap. Its marker may be lost, so a later one must not decide it.
    ignores_markers: bool,
}

impl Unapplied {
    pub(crate) fn push(&mut self, batch: ReplayedBatch) {
        self.extend_to(batch.next_offset());
        self.batches.insert(batch.head.offset, batch);
    }

    pub(crate) fn extend_to(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// If records may be lost at the end, lets one offset stand for them, so that no reader seems to have read all.
    pub fn extend_if_end_unknown(&mut self, partition: &Partition) {
        if core::mem::take(&mut self.is_end_unknown) {
            self.end = self.end.max(partition.end).plus(1);
        }
    }

    /// Returns whether `partition` has yet to reach the end.
    pub fn is_beyond(&self, partition: &Partition) -> bool {
        partition.end < self.end
    }

    /// Returns whether any intact batch is left.
    pub fn has_batches(&self) -> bool {
        !self.batches.is_empty()
    }

    /// Skips the offsets that are lost at the end of `partition`, and appends the batches up to the next gap. Returns those offsets,
    /// unless they are deleted, and the latest time that they are assumed to have.
    ///
    /// # Panics
    /// Panics unless the partition is flushed.
    pub fn apply_next(
        &mut self,
        partition: &mut Partition,
        now: TimestampMs,
    ) -> (Range<Offset>, TimestampMs) {
        assert!(partition.unsettled().next().is_none(), "the records before a gap are in segments");
        if let Some((&base, batch)) = self.batches.range(..partition.end).next_back()
            && partition.end == partition.log_start
            && batch.next_offset() > partition.end
        {
            // The log starts inside this batch.
            (partition.end, partition.flushed_end, partition.flushed_durably) = (base, base, base);
        }
        self.batches = self.batches.split_off(&partition.end);
        let next_time = self.batches.values().next().map(|batch| batch.header.max_timestamp);
        let time = next_time.filter(|time| (0..now.get()).contains(&time.get())).unwrap_or(now);
        let lost = partition.end..self.batches.keys().next().copied().unwrap_or(self.end);
        if !lost.is_empty() {
            self.ignores_markers |= partition.stable_end() < partition.end;
            partition.flushed_by_replay(SegmentExtent {
                base: lost.start,
                end: lost.end,
                // The size is unknown. An empty segment would be read without opening its file.
                bytes: 1,
                created: now,
                max_timestamp: time,
                revision: 0,
                shared: None,
            });
            (partition.end, partition.high_watermark) = (lost.end, lost.end);
        }
        while let Some(batch) = self.batches.remove(&partition.end) {
            if partition.is_epoch_stale(batch.head.leader_epoch) {
                break;
            } else if self.ignores_markers {
                let ReplayedBatch { header, head, bytes, charge, log_position } = batch;
                partition.replayed_records(&header, head.leader_epoch, bytes, charge, log_position);
            } else {
                batch.append_to(partition);
            }
        }
        if let Some((offset, position)) = self.log_start {
            partition.move_log_start(offset, position);
        }
        (lost.start.max(partition.log_start)..lost.end, time)
    }
}

impl Partition {
    pub(crate) fn unapplied(&mut self) -> &mut Unapplied {
        self.unapplied.get_or_insert_default()
    }

    pub(crate) fn truncate_unapplied(&mut self, end: Offset) {
        if let Some(unapplied) = &mut self.unapplied {
            unapplied.batches.retain(|_, batch| batch.next_offset() <= end);
            unapplied.end = unapplied.end.min(end);
            unapplied.log_start = unapplied.log_start.map(|(offset, position)| (offset.min(end), position));
        }
    }

    /// Keeps a batch of a damaged partition, unless other replicas have it.
    pub(crate) fn keep_unapplied(&mut self, batch: ReplayedBatch) {
        if !self.is_replicated() {
            self.unapplied().push(batch);
        }
    }

    /// Applies a replayed log start, which may be beyond a gap.
    pub(crate) fn replayed_log_start(&mut self, offset: Offset, log_position: LogPosition) {
        self.move_log_start(offset, log_position);
        if offset > self.end {
            let unapplied = self.unapplied();
            unapplied.extend_to(offset);
            unapplied.log_start = unapplied.log_start.max(Some((offset, log_position)));
        }
    }

    /// Records that any number of records may be lost at the end.
    pub(crate) fn mark_end_unknown(&mut self) {
        self.unapplied().is_end_unknown = true;
    }

    /// Removes what replay could not apply, and returns it if no other replica can repair the partition.
    pub fn take_unapplied(&mut self) -> Option<Box<Unapplied>> {
        self.unapplied.take().filter(|_| self.damaged && !self.is_replicated())
    }

    /// Discards all records, and continues at `log_start`, which the entry at `log_position` has set.
    pub(crate) fn skip_to(&mut self, log_start: Offset, log_position: LogPosition) {
        self.high_watermark = log_start;
        self.move_log_start(log_start, log_position);
        self.end_at_log_start();
    }
}
