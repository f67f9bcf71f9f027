//! The flushed part of a partition: which records are in which segment file.

use ringmain_wal::damage_mark::DamageMark;
use ringmain_wal::names::SegmentName;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{Offset, TimestampMs};

/// The segments of one partition, in ascending offset order.
#[derive(Clone, Debug, Default)]
pub struct Segments {
    extents: Vec<SegmentExtent>,
    /// Whether the last segment may grow. Never set for one from an earlier run or a truncated one, because bytes after a segment's valid
    /// range are never overwritten.
    is_last_open: bool,
    /// The names of files that were set aside because they are not segments of this partition.
    strays: Vec<SegmentName>,
    /// The damage that earlier runs have found, until the store takes it over.
    pub(super) damage_marks: Vec<DamageMark>,
    /// Below this offset, no record remains that is replaced by a later record below it.
    compacted_upto: Offset,
    /// The bases of segments whose newest timestamp comes from an earlier run and is unverified. An older version may have taken it from
    /// batch headers, where some producers leave it unset.
    unverified: SortedSet<Offset>,
}

/// What is known about the age of a segment's records.
#[derive(Clone, Copy, Debug)]
pub struct SegmentAge<'a> {
    /// The segment. At least one record has its newest timestamp.
    pub extent: &'a SegmentExtent,
    /// Whether the segment may contain newer records than that timestamp.
    pub is_unverified: bool,
    /// The creation time of the next segment, by which all records of this one had arrived.
    pub followed: Option<TimestampMs>,
}

impl Segments {
    /// Creates the list from segments found by replay, all of them closed.
    pub fn closed(extents: Vec<SegmentExtent>, compacted_upto: Offset) -> Self {
        let unverified = extents.iter().map(|extent| extent.base).collect();
        Self { extents, compacted_upto, unverified, ..Self::default() }
    }

    /// Returns all segments.
    pub fn extents(&self) -> &[SegmentExtent] {
        &self.extents
    }

    /// Returns the names of files that were set aside because they are not segments of this damaged partition. They are kept for repair.
    pub fn strays(&self) -> &[SegmentName] {
        &self.strays
    }

    /// Returns the offset below which no record remains that is replaced by a later record below it.
    pub fn compacted_upto(&self) -> Offset {
        self.compacted_upto
    }

    /// Returns the segment that takes the next batches, if one is open.
    pub fn open(&self) -> Option<&SegmentExtent> {
        self.extents.last().filter(|_| self.is_last_open)
    }

    /// Returns the total size in bytes.
    pub fn bytes(&self) -> u64 {
        self.extents.iter().map(|extent| extent.bytes).sum()
    }

    /// Returns the segment that contains `offset`, or the next one after it.
    pub fn at(&self, offset: Offset) -> Option<&SegmentExtent> {
        self.extents.get(self.extents.partition_point(|extent| extent.end <= offset))
    }

    /// Returns the segment with the given base offset.
    pub fn based(&self, base: Offset) -> Option<&SegmentExtent> {
        let index = self.extents.binary_search_by_key(&base, |extent| extent.base).ok()?;
        self.extents.get(index)
    }

    /// Returns the age of each segment.
    pub fn ages(&self) -> impl Iterator<Item = SegmentAge<'_>> {
        let followed = self.extents.iter().skip(1).map(|next| Some(next.created)).chain([None]);
        self.extents.iter().zip(followed).map(|(extent, followed)| SegmentAge {
            extent,
            is_unverified: self.unverified.contains(&extent.base),
            followed,
        })
    }

    /// Sets a segment's newest timestamp after all records in the extent `seen` were scanned.
    pub(super) fn prove_newest_time(&mut self, seen: &SegmentExtent, newest: TimestampMs) {
        let proved =
            self.extents.iter_mut().find(|extent| (extent.name(), extent.end) == (seen.name(), seen.end));
        if let Some(extent) = proved {
            extent.max_timestamp = newest;
            self.unverified.remove(&seen.base);
        }
    }

    /// Records the stray files found next to the segments.
    pub(super) fn note_strays(&mut self, strays: Vec<SegmentName>) {
        self.strays = strays;
    }

    /// Records a grown or new segment that was written, synced and logged.
    ///
    /// # Panics
    /// Panics if a new segment does not follow the last one.
    pub(super) fn settle(&mut self, settled: SegmentExtent) {
        match self.extents.last_mut() {
            Some(last) if last.base == settled.base && self.is_last_open => *last = settled,
            last => {
                assert!(
                    last.is_none_or(|last| last.end <= settled.base),
                    "a segment overlaps the one before"
                );
                self.extents.push(settled);
            }
        }
        self.is_last_open = true;
    }

    /// Replaces `sources` with their compacted segment. Returns `false` and does nothing if the sources have changed or are gone.
    pub(super) fn replace(&mut self, sources: &[SegmentExtent], compacted: SegmentExtent) -> bool {
        let Some(first) = sources.first() else { return false };
        let Some(index) = self.extents.iter().position(|extent| extent == first) else { return false };
        let end = index + sources.len();
        let is_open = self.is_last_open && end == self.extents.len();
        if is_open || self.extents.get(index..end) != Some(sources) {
            return false;
        }
        self.extents.splice(index..end, [compacted]);
        self.unverified.retain(|base| sources.iter().all(|source| source.base != *base));
        true
    }

    /// Records that everything below `offset` is compacted.
    pub(super) fn note_compacted(&mut self, offset: Offset) {
        self.compacted_upto = self.compacted_upto.max(offset);
    }

    /// Closes the last segment to further batches.
    pub(super) fn close(&mut self) {
        self.is_last_open = false;
    }

    /// Drops everything at or above `cut`. Returns the segments whose files are now obsolete.
    pub(super) fn truncate(&mut self, cut: Offset) -> Vec<SegmentExtent> {
        self.compacted_upto = self.compacted_upto.min(cut);
        let kept = self.extents.partition_point(|extent| extent.base < cut);
        let obsolete = self.extents.split_off(kept);
        self.unverified.split_off(&cut);
        if let Some(last) = self.extents.last_mut()
            && last.end > cut
        {
            // Its byte count is now only an upper bound. Readers stop at the end offset.
            last.end = cut;
            self.is_last_open = false;
        }
        self.is_last_open &= obsolete.is_empty();
        obsolete
    }

    /// Removes and returns the segments whose records are all below `log_start`.
    pub(super) fn drop_below(&mut self, log_start: Offset) -> Vec<SegmentExtent> {
        let gone = self.extents.partition_point(|extent| extent.end <= log_start);
        self.is_last_open &= gone < self.extents.len();
        self.unverified =
            self.extents.get(gone).map_or_else(SortedSet::new, |left| self.unverified.split_off(&left.base));
        self.extents.drain(..gone).collect()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::TimestampMs;

    use super::*;

    fn extent(base: i64, end: i64) -> SegmentExtent {
        SegmentExtent {
            base: Offset(base),
            end: Offset(end),
            bytes: 100,
            created: TimestampMs(0),
            max_timestamp: TimestampMs(end),
            revision: 0,
            shared: None,
        }
    }

    fn segments() -> Segments {
        let mut segments = Segments::default();
        for (base, end) in [(0, 10), (10, 20), (20, 30)] {
            segments.close();
            segments.settle(extent(base, end));
        }
        segments
    }

    #[test]
    fn finds_the_segment_of_an_offset() {
        let segments = segments();
        assert_eq!(segments.at(Offset(10)).unwrap().base, Offset(10));
        assert_eq!(segments.at(Offset(29)).unwrap().base, Offset(20));
        assert!(segments.at(Offset(30)).is_none());
    }

    #[test]
    fn a_compacted_segment_takes_the_place_of_those_that_it_was_made_of_and_of_no_others() {
        let compacted = SegmentExtent { revision: 1, bytes: 10, ..extent(0, 20) };
        let sources = [extent(0, 10), extent(10, 20)];
        let mut segments = segments();
        assert!(!segments.replace(&[extent(10, 20), extent(20, 30)], extent(10, 30)), "the last one is open");
        assert!(!segments.replace(&[extent(0, 10), extent(10, 19)], compacted));
        assert!(segments.replace(&sources, compacted));
        assert_eq!(segments.extents(), [compacted, extent(20, 30)]);
        assert!(!segments.replace(&sources, compacted), "they are gone");
        segments.note_compacted(Offset(20));
        segments.truncate(Offset(15));
        assert_eq!(segments.compacted_upto(), Offset(15));
    }

    #[test]
    fn an_open_segment_grows_and_a_cut_one_does_not() {
        let mut segments = segments();
        segments.settle(extent(20, 35));
        assert_eq!(segments.extents().len(), 3);
        assert!(segments.truncate(Offset(25)).is_empty());
        assert_eq!((segments.open(), segments.extents()[2].end), (None, Offset(25)));
        segments.settle(extent(25, 40));
        assert_eq!(segments.truncate(Offset(20)).len(), 2);
        assert!(segments.open().is_none());
        assert_eq!(segments.drop_below(Offset(15)).len(), 1);
        assert_eq!(segments.drop_below(Offset(20)).len(), 1);
        assert!(segments.extents().is_empty());
    }
}
