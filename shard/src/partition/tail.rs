//! The newest batches of a partition, as slices of the frozen commit groups in which they were written.

use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wal::group::{Generation, Sequence};
use ringmain_wire::ids::{Offset, TimestampMs};

/// The number of newest batches that are scanned linearly before falling back to a binary search.
const LINEAR_SCAN_MAX: usize = 8;

/// The position of an entry across all logs that ever held its partition. View: node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The generation (run of the node) that wrote the entry.
    pub generation: Generation,
    /// The sequence number of its commit group.
    pub sequence: Sequence,
}

/// Batches in memory, oldest first, with contiguous offsets.
#[derive(Debug, Default)]
pub struct Tail {
    batches: VecDeque<TailBatch>,
    charged_bytes: usize,
}

/// One whole record batch.
#[derive(Clone, Debug)]
pub struct TailBatch {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// The offset after its last record.
    pub next_offset: Offset,
    /// Largest timestamp of its records.
    pub max_timestamp: TimestampMs,
    /// The batch as stored in the log.
    pub bytes: Bytes,
    /// The memory that it holds: its fraction of the commit group's buffer, including padding.
    pub charge: usize,
    /// Its position in the log.
    pub log_position: LogPosition,
    /// Its byte position in the commit group's file. `None` if it was relogged or written in an earlier run.
    pub position: Option<u32>,
    /// Its arrival time. `None` if it arrived in an earlier run.
    pub arrived: Option<TimestampMs>,
}

impl Tail {
    /// Returns the memory held by the batches, in bytes.
    pub fn charged_bytes(&self) -> usize {
        self.charged_bytes
    }

    /// Returns the batches, oldest first.
    #[inline]
    pub fn batches(&self) -> impl DoubleEndedIterator<Item = &TailBatch> {
        self.batches.iter()
    }

    /// Returns the offset of the oldest record.
    pub fn start(&self) -> Option<Offset> {
        self.batches.front().map(|batch| batch.base_offset)
    }

    /// Returns the batches starting with the one that contains `offset`.
    #[inline]
    pub fn from(&self, offset: Offset) -> impl Iterator<Item = &TailBatch> + Clone {
        self.batches.range(self.below(offset)..)
    }

    /// Returns whether any batch starts at or before `offset`.
    pub fn starts_at_or_before(&self, offset: Offset) -> bool {
        let starts_at_or_before =
            |batch: Option<&TailBatch>| batch.is_some_and(|batch| batch.base_offset <= offset);
        starts_at_or_before(self.batches.back()) || starts_at_or_before(self.batches.front())
    }

    /// Returns the number of batches entirely below `offset`. Checks the newest first, because most lookups are for those and a binary
    /// search touches cold memory.
    #[inline(always)]
    fn below(&self, offset: Offset) -> usize {
        let newest = self.batches.iter().rev().take(LINEAR_SCAN_MAX);
        let behind = newest.take_while(|batch| batch.next_offset > offset).count();
        if behind < LINEAR_SCAN_MAX {
            self.batches.len() - behind
        } else {
            self.batches.partition_point(|batch| batch.next_offset <= offset)
        }
    }

    /// Appends a batch.
    ///
    /// # Panics
    /// Panics if it does not directly follow the last one.
    #[inline(always)]
    pub fn push(&mut self, batch: TailBatch) {
        if let Some(last) = self.batches.back() {
            assert_eq!(last.next_offset, batch.base_offset, "gap in a partition's tail");
        }
        self.charged_bytes += batch.charge;
        self.batches.push_back(batch);
    }

    /// Removes and returns the oldest batch if all its records are below `offset`.
    pub fn pop_below(&mut self, offset: Offset) -> Option<TailBatch> {
        if self.batches.front()?.next_offset > offset {
            return None;
        }
        let batch = self.batches.pop_front()?;
        self.charged_bytes -= batch.charge;
        Some(batch)
    }

    /// Drops the oldest batches that are at or before `log_position` in the log and entirely below `offset`.
    pub fn evict(&mut self, log_position: LogPosition, offset: Offset) {
        while self.batches.front().is_some_and(|batch| batch.log_position <= log_position) {
            if self.pop_below(offset).is_none() {
                return;
            }
        }
    }

    /// Records that the batch at `base_offset` was relogged, and switches to the newer copy's memory. Does nothing if the batch is gone or
    /// another has taken its offset.
    pub fn carry(&mut self, base_offset: Offset, carried: Carried) {
        let index = self.batches.partition_point(|batch| batch.base_offset < base_offset);
        if let Some(batch) = self.batches.get_mut(index)
            && batch.base_offset == base_offset
            && batch.log_position < carried.log_position
            && batch.bytes == carried.bytes
        {
            self.charged_bytes = self.charged_bytes - batch.charge + carried.charge;
            batch.bytes = carried.bytes;
            batch.charge = carried.charge;
            batch.log_position = carried.log_position;
            batch.position = None;
        }
    }

    /// Drops batches that hold a record at or above `end`.
    pub fn truncate(&mut self, end: Offset) {
        while self.batches.back().is_some_and(|batch| batch.next_offset > end) {
            if let Some(batch) = self.batches.pop_back() {
                self.charged_bytes -= batch.charge;
            }
        }
    }
}

/// The newer copy of a relogged batch.
#[derive(Clone, Debug)]
pub struct Carried {
    /// The batch.
    pub bytes: Bytes,
    /// The memory that it holds.
    pub charge: usize,
    /// Its new position in the log.
    pub log_position: LogPosition,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_found_among_the_newest_and_among_all() {
        let (start, end) = (10, 10 + 6 * LINEAR_SCAN_MAX as i64);
        let mut tail = Tail::default();
        for base in (start..end).step_by(2) {
            tail.push(TailBatch {
                base_offset: Offset(base),
                next_offset: Offset(base + 2),
                max_timestamp: TimestampMs(0),
                bytes: Bytes::new(),
                charge: 1,
                log_position: LogPosition::default(),
                arrived: None,
                position: None,
            });
        }
        for offset in start - 2..end + 2 {
            let holder = (offset < end).then(|| Offset((offset & !1).max(start)));
            let found = tail.from(Offset(offset)).next().map(|batch| batch.base_offset);
            assert_eq!(found, holder, "{offset}");
            assert_eq!(tail.starts_at_or_before(Offset(offset)), offset >= start, "{offset}");
        }
        assert_eq!(Tail::default().from(Offset(0)).count(), 0);
    }
}
