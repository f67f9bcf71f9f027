//! Caches the positions of batches in segments, as learned from flush jobs and from scans.
//!
//! The cache is only an optimization: without it, a scan begins at the start of the segment.

use std::ops::RangeInclusive;

use ringmain_wal::segment::{Index, IndexBuilder, IndexEntry};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, TimestampMs};

use super::recency::Recency;
use super::request::SegmentId;

/// The indexes of the most recently used segments.
#[derive(Debug)]
pub(super) struct Indexes {
    entries_max: usize,
    entries: usize,
    cached: SortedMap<SegmentId, CachedIndex>,
    recency: Recency<SegmentId>,
}

/// The cached index data of one segment.
#[derive(Debug, Default)]
pub(super) struct CachedIndex {
    /// The index from a flush job or the index file. It covers the whole segment, or the part from where the job began.
    learned: Index,
    /// Whether loading the index file has been attempted.
    was_load_attempted: bool,
    /// The index that scans built from the segment's start, for the part that `learned` does not cover.
    scanned: IndexBuilder,
    /// Bytes of the segment that `scanned` covers.
    scanned_bytes: u64,
    /// The offset at the end of those bytes.
    scanned_end: Offset,
}

impl Indexes {
    pub(super) const fn new(entries_max: usize) -> Self {
        Self { entries_max, entries: 0, cached: SortedMap::new(), recency: Recency::new() }
    }

    /// Caches the index that a flush job has built.
    pub(super) fn learn(&mut self, segment: SegmentId, learned: Index) {
        let cached = self.take(segment);
        self.put(segment, CachedIndex { learned, ..cached });
    }

    /// Records the result of loading the segment's index file. `found` is `None` if there is no reliable one.
    pub(super) fn handle_load_attempted(&mut self, segment: SegmentId, found: Option<Index>) {
        let cached = self.take(segment);
        let learned = found.unwrap_or_else(|| cached.learned.clone());
        self.put(segment, CachedIndex { learned, was_load_attempted: true, ..cached });
    }

    /// Handles a newly written index file. Drops the scan results, so that the next read loads the more complete file.
    pub(super) fn handle_written(&mut self, segment: SegmentId) {
        let CachedIndex { learned, .. } = self.take(segment);
        if !learned.entries().is_empty() && learned.has_timestamps() {
            self.put(segment, CachedIndex { learned, ..CachedIndex::default() });
        }
    }

    /// Removes and returns a segment's entry, to be used, extended and [put](Self::put) back.
    pub(super) fn take(&mut self, segment: SegmentId) -> CachedIndex {
        self.recency.remove(segment);
        let cached = self.cached.remove(&segment);
        self.entries -= cached.as_ref().map_or(0, CachedIndex::charge);
        cached.unwrap_or_default()
    }

    /// Stores a segment's entry as the most recently used, and evicts the least recently used ones if over the limit.
    pub(super) fn put(&mut self, segment: SegmentId, cached: CachedIndex) {
        self.entries += cached.charge();
        self.cached.insert(segment, cached);
        self.recency.touch(segment);
        while self.entries > self.entries_max
            && let Some(oldest) = self.recency.oldest()
        {
            self.take(oldest);
        }
    }

    /// Forgets segments whose files are removed or truncated.
    pub(super) fn forget(&mut self, segments: &RangeInclusive<SegmentId>) {
        let gone: Vec<_> = self.cached.range(segments.clone()).map(|(&segment, _)| segment).collect();
        for segment in gone {
            self.take(segment);
        }
    }

    /// Returns the number of cached entries over all segments.
    pub(super) const fn entries(&self) -> usize {
        self.entries
    }
}

impl CachedIndex {
    /// Returns whether the index file is worth loading, because nothing is cached yet.
    pub(super) fn is_worth_loading(&self) -> bool {
        !self.was_load_attempted && self.learned.entries().is_empty() && self.scanned_bytes == 0
    }

    /// Returns whether the index file, not yet loaded, may lead past damage that a scan has found.
    pub(super) fn may_lead_past_damage(&self) -> bool {
        !self.was_load_attempted
    }

    /// Returns the last known batch that begins at or before `offset`, from which to scan. `None` means the segment's start.
    pub(super) fn entry_for(&self, offset: Offset) -> Option<IndexEntry> {
        self.last_entry(|index| index.position_for(offset))
    }

    /// Returns the last known batch before which all timestamps are below `timestamp`, from which to scan. `None` means the segment's
    /// start.
    pub(super) fn entry_for_timestamp(&self, timestamp: TimestampMs) -> Option<IndexEntry> {
        self.last_entry(|index| index.position_for_timestamp(timestamp))
    }

    /// Returns whether the batch at `position` would extend the cached index.
    pub(super) fn lacks(&self, header: &BatchHeader, position: u64) -> bool {
        let is_next = position == self.scanned_bytes && header.base_offset >= self.scanned_end;
        let first_learned = self.learned.entries().first();
        is_next && first_learned.is_none_or(|entry| entry.position > position)
    }

    /// Records a batch that a scan verified at `position`. `header` must have the newest timestamp of its records.
    pub(super) fn note(&mut self, header: &BatchHeader, position: u64) {
        if self.lacks(header, position) {
            self.scanned.append(header, position);
            self.scanned_bytes = position + u64::from(header.length);
            self.scanned_end = header.next_offset();
        }
    }

    /// Returns the entry with the greatest position that either index yields.
    fn last_entry(&self, position_in: impl Fn(&Index) -> u64) -> Option<IndexEntry> {
        let entries = [&self.learned, self.scanned.index()].into_iter().filter_map(|index| {
            let (entries, position) = (index.entries(), position_in(index));
            entries
                .binary_search_by_key(&position, |entry| entry.position)
                .ok()
                .map(|entry_index| entries[entry_index])
        });
        entries.max_by_key(|entry| entry.position)
    }

    /// Returns how many entries this counts against the limit, including one for the segment itself.
    fn charge(&self) -> usize {
        1 + self.learned.entries().len() + self.scanned.index().entries().len()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::PartitionId;

    use super::*;

    const BATCH_BYTES: u32 = 40_000;

    fn segment(base: i64) -> SegmentId {
        SegmentId { partition: PartitionId::default(), name: Offset(base).into() }
    }

    /// Returns the header of the batch at `entry_index` in a series of single-record batches.
    fn header(entry_index: u32) -> BatchHeader {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(entry_index.into()), None, None, &[]);
        let header = BatchHeader::parse(&builder.finish().unwrap()).unwrap();
        BatchHeader { base_offset: Offset(entry_index.into()), length: BATCH_BYTES, ..header }
    }

    fn position(entry_index: u32) -> u64 {
        u64::from(entry_index * BATCH_BYTES)
    }

    #[test]
    fn scans_extend_what_is_known_only_where_it_ends() {
        let mut cached = CachedIndex::default();
        cached.note(&header(1), position(1));
        assert_eq!(cached.entry_for(Offset(9)), None, "there may be anything before it");
        for entry_index in [0, 1, 0, 1, 2, 4] {
            cached.note(&header(entry_index), position(entry_index));
        }
        let entry = cached.entry_for(Offset(9)).unwrap();
        assert_eq!((entry.base, entry.position), (Offset(2), position(2)));
        assert_eq!(cached.entry_for_timestamp(TimestampMs(2)), Some(entry));
        assert_eq!(cached.entry_for_timestamp(TimestampMs(1)), None);
    }

    #[test]
    fn index_left_by_a_flush_job_is_not_rebuilt() {
        let mut learned = IndexBuilder::new();
        (0..100).for_each(|entry_index| learned.append(&header(entry_index), position(entry_index)));
        let entries = learned.index().entries().len();
        let mut indexes = Indexes::new(1_000);
        indexes.learn(segment(0), learned.index().clone());
        let mut cached = indexes.take(segment(0));
        (0..100).for_each(|entry_index| cached.note(&header(entry_index), position(entry_index)));
        assert_eq!(cached.charge(), 1 + entries);
        assert_eq!(cached.entry_for(Offset(99)).unwrap().position, position(98));
    }

    #[test]
    fn least_recently_used_index_is_evicted_first() {
        let mut indexes = Indexes::new(100);
        for base in 0..20 {
            let mut cached = indexes.take(segment(base));
            (0..20).for_each(|entry_index| cached.note(&header(entry_index), position(entry_index)));
            indexes.put(segment(base), cached);
            let first = indexes.take(segment(0));
            indexes.put(segment(0), first);
            assert!(indexes.entries() <= 100);
        }
        let is_known =
            |indexes: &mut Indexes, base| indexes.take(segment(base)).entry_for(Offset(19)).is_some();
        assert!(!is_known(&mut indexes, 1));
        assert!(is_known(&mut indexes, 0) && is_known(&mut indexes, 19));
        indexes.forget(&SegmentId::range(PartitionId::default(), None));
        assert_eq!((indexes.entries(), is_known(&mut indexes, 18)), (0, false));
    }
}
