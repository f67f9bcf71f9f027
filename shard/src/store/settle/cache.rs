//! Keeps flushed records in memory for likely readers, as long as nothing else needs the memory.

use std::collections::VecDeque;

use ringmain_wire::ids::Offset;

use super::SegmentFlushConfig;
use super::bucket::TokenBucket;
use crate::partition::tail::{LogPosition, Tail};
use crate::store::Store;
use crate::time::Mono;

/// Eviction granularity: the bytes that trigger a flush cycle, divided by this.
const EVICTION_STEPS_PER_CYCLE: usize = 32;

/// Memory of deleted records that is freed per iteration. Freeing a gigabyte at once takes 100 ms.
const FREED_BYTES_PER_ITERATION: usize = 8 << 20;

/// Maximum growth rate of record memory beyond what flush cycles need, in bytes per second, granted in quarters. The kernel must find and
/// zero each new page, which with large batches costs more than everything else, whereas memory freed by evicting the oldest records is
/// ready for use.
const GROWTH_BYTES: usize = 32 << 20;

/// The current limit on record memory, enforced by evicting flushed records.
#[derive(Debug)]
pub(super) struct GrowthLimit {
    bytes_max: usize,
    /// The memory that flush cycles need.
    bytes_min: usize,
    bucket: TokenBucket,
}

impl GrowthLimit {
    pub(super) fn new(config: &SegmentFlushConfig) -> Self {
        let bytes_min = (config.start_bytes / 2 * 3).max(2 * GROWTH_BYTES);
        Self {
            bytes_max: bytes_min,
            bytes_min,
            bucket: TokenBucket::full(GROWTH_BYTES as u64, GROWTH_BYTES as u64),
        }
    }

    /// Updates the limit for a current usage of `bytes`. Memory that was freed counts as new when it is used again.
    fn note(&mut self, now: Mono, bytes: usize) {
        self.bytes_max = self.bytes_max.min(bytes + GROWTH_BYTES).max(self.bytes_min);
        while bytes > self.bytes_max && self.bucket.take(now, GROWTH_BYTES as u64 / 4).is_ok() {
            self.bytes_max += GROWTH_BYTES / 4;
        }
    }
}

/// Eviction points in the log, and the bytes appended between them.
#[derive(Debug, Default)]
pub(super) struct EvictionPoints {
    /// The points, oldest first, each with the bytes since the previous one.
    eviction_points: VecDeque<(LogPosition, usize)>,
    /// Bytes since the newest point.
    bytes_since: usize,
    /// Bytes since the last evicted point.
    bytes: usize,
}

impl EvictionPoints {
    /// Records that the write of a commit group with `bytes` of records has started.
    pub(super) fn note_group(
        &mut self,
        log_position: LogPosition,
        bytes: usize,
        config: &SegmentFlushConfig,
    ) {
        self.note_recovered(bytes);
        if self.bytes_since >= config.start_bytes / EVICTION_STEPS_PER_CYCLE {
            self.note(log_position);
        }
    }

    /// Records that replay has put `bytes` of records into memory.
    pub(super) fn note_recovered(&mut self, bytes: usize) {
        self.bytes_since += bytes;
        self.bytes += bytes;
    }

    /// Adds an eviction point at `log_position`: records up to it can be evicted without later ones.
    pub(super) fn note(&mut self, log_position: LogPosition) {
        let at = self.eviction_points.partition_point(|&(mark, _)| mark < log_position);
        match self.eviction_points.get(at) {
            None => self.eviction_points.push_back((log_position, core::mem::take(&mut self.bytes_since))),
            Some(&(mark, _)) if mark == log_position => {}
            // The next point's byte count already includes this one's.
            Some(_) => self.eviction_points.insert(at, (log_position, 0)),
        }
    }

    /// Removes and returns the oldest point, unless it is after `upto`.
    fn pop(&mut self, upto: LogPosition) -> Option<LogPosition> {
        let (position, bytes) = self.eviction_points.pop_front_if(|(position, _)| *position <= upto)?;
        self.bytes -= bytes;
        Some(position)
    }
}

/// Batches of removed partitions, or below a new log start, whose memory is freed gradually.
#[derive(Debug, Default)]
pub(in crate::store) struct Leaving(VecDeque<Tail>);

impl Leaving {
    pub(in crate::store) fn push(&mut self, gone: Tail) {
        if gone.start().is_some() {
            self.0.push_back(gone);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn go_on(&mut self) {
        let mut left_bytes = FREED_BYTES_PER_ITERATION;
        while let Some(tail) = self.0.front_mut()
            && left_bytes > 0
        {
            match tail.pop_below(Offset(i64::MAX)) {
                Some(batch) => left_bytes = left_bytes.saturating_sub(batch.charge),
                None => drop(self.0.pop_front()),
            }
        }
    }
}

impl Store {
    /// Frees the memory of deleted records, and evicts flushed ones if memory is scarce.
    pub(super) fn trim_memory(&mut self, now: Mono) {
        self.flushing.growth.note(now, self.tail_bytes);
        self.flushing.leaving.go_on();
        self.bound_cache();
    }

    /// Evicts the oldest flushed records while memory is or might be scarce. A batch keeps alive the whole buffer that it was appended to,
    /// so a few batches left from a long log can hold far more than their charge.
    pub(super) fn bound_cache(&mut self) {
        while (self.is_memory_scarce()
            || self.tail_bytes > self.flushing.growth.bytes_max
            || self.flushing.eviction_points.bytes > self.config.settle.pressure_bytes)
            && let Some(position) = self.flushing.eviction_points.pop(self.flushing.last_cycle_upto)
        {
            for here in self.partition_entries.iter_mut().flatten() {
                let charged = here.partition.tail().charged_bytes();
                here.partition.evict(position);
                self.tail_bytes -= charged - here.partition.tail().charged_bytes();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ringmain_wal::group::Sequence;
    use ringmain_wire::ids::TimestampMs;

    use super::*;
    use crate::partition::tail::TailBatch;

    #[test]
    fn marks_track_the_bytes_that_follow_them() {
        let at = |sequence| LogPosition { sequence: Sequence(sequence), ..LogPosition::default() };
        let config = SegmentFlushConfig::within(EVICTION_STEPS_PER_CYCLE * 4 * 100, u64::MAX);
        let mut eviction_points = EvictionPoints::default();
        for sequence in 1..=5 {
            eviction_points.note_group(at(sequence), 60, &config);
        }
        // Every second commit group fills a part. Since then, a flush cycle has ended at the third group.
        eviction_points.note(at(3));
        assert_eq!(eviction_points.eviction_points, [(at(2), 120), (at(3), 0), (at(4), 120)]);
        let mut pop = |upto| eviction_points.pop(at(upto)).map(|position| (position, eviction_points.bytes));
        assert_eq!([pop(1), pop(3), pop(3), pop(3)], [None, Some((at(2), 180)), Some((at(3), 180)), None]);
        assert_eq!([pop(5), pop(5)], [Some((at(4), 60)), None]);
    }

    #[test]
    fn memory_grows_at_a_limited_rate_also_after_it_was_released() {
        const MIB: usize = 1 << 20;
        let mut growth = GrowthLimit::new(&SegmentFlushConfig::within(4096 * MIB, 1 << 30));
        let mut allowed = |second: u64, bytes: usize| {
            growth.note(Mono(second * 1_000_000_000), bytes * MIB);
            growth.bytes_max / MIB
        };
        assert_eq!([allowed(1, 0), allowed(1, 390), allowed(1, 900), allowed(1, 900)], [384, 392, 416, 416]);
        assert_eq!([allowed(2, 900), allowed(3, 900), allowed(9, 470), allowed(9, 0)], [448, 480, 480, 384]);
    }

    #[test]
    fn memory_of_a_deleted_partition_is_freed_over_several_iterations() {
        let mut tail = Tail::default();
        for offset in 0..5 {
            tail.push(TailBatch {
                base_offset: Offset(offset),
                next_offset: Offset(offset + 1),
                max_timestamp: TimestampMs(0),
                bytes: Bytes::new(),
                charge: FREED_BYTES_PER_ITERATION / 2,
                log_position: LogPosition::default(),
                arrived: None,
                position: None,
            });
        }
        let mut leaving = Leaving([tail].into());
        let mut left = || {
            leaving.go_on();
            leaving.0.front().map(|tail| tail.batches().count())
        };
        assert_eq!([left(), left(), left()], [Some(3), Some(1), None]);
        assert!(leaving.is_empty());
    }
}
