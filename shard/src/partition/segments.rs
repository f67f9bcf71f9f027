//! The settled part of a partition: which of its records lie in which segment file.

use std::collections::BTreeSet;

use ringmain_wal::names::SegmentName;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, TimestampMs};

/// The segments of one partition, oldest first, their offsets rising.
#[derive(Clone, Debug, Default)]
pub struct Segments {
    extents: Vec<SegmentExtent>,
    /// Whether the last one may grow. Never one that a former start wrote, nor one that was cut: what stands behind the
    /// bytes that count in it is never written over.
    is_last_open: bool,
    /// Names of files that were put aside because they are none of them.
    strays: Vec<SegmentName>,
    /// Below this offset nothing is kept that a later record below it replaces.
    compacted_upto: Offset,
    /// Bases of those whose newest time is what an earlier start says: a version that took it from headers may have written them,
    /// and some producers leave it open there.
    doubted: BTreeSet<Offset>,
}

/// How old the records of a segment are, as far as that is known.
#[derive(Clone, Copy, Debug)]
pub struct SegmentAge<'a> {
    /// The segment; one record at least has its newest time.
    pub extent: &'a SegmentExtent,
    /// Younger ones may be among them.
    pub is_doubted: bool,
    /// When the next segment was begun: by then, all of them had come.
    pub followed: Option<TimestampMs>,
}

impl Segments {
    /// Segments that replay found; none of them grows any more.
    pub fn closed(extents: Vec<SegmentExtent>, compacted_upto: Offset) -> Self {
        let doubted = extents.iter().map(|extent| extent.base).collect();
        Self { extents, is_last_open: false, strays: Vec::new(), compacted_upto, doubted }
    }

    /// All of them.
    pub fn extents(&self) -> &[SegmentExtent] {
        &self.extents
    }

    /// Names of files that were put aside because they are no segment of the partition, which is damaged: for whoever
    /// repairs it.
    pub fn strays(&self) -> &[SegmentName] {
        &self.strays
    }

    /// Below this offset they hold nothing that a later record below it replaces.
    pub fn compacted_upto(&self) -> Offset {
        self.compacted_upto
    }

    /// The segment that takes the next batches, if one may.
    pub fn open(&self) -> Option<&SegmentExtent> {
        self.extents.last().filter(|_| self.is_last_open)
    }

    /// Bytes of all.
    pub fn bytes(&self) -> u64 {
        self.extents.iter().map(|extent| extent.bytes).sum()
    }

    /// The segment that holds `offset`, or the next one after it.
    pub fn at(&self, offset: Offset) -> Option<&SegmentExtent> {
        self.extents.get(self.extents.partition_point(|extent| extent.end <= offset))
    }

    /// The segment named by its base.
    pub fn based(&self, base: Offset) -> Option<&SegmentExtent> {
        let place = self.extents.binary_search_by_key(&base, |extent| extent.base).ok()?;
        self.extents.get(place)
    }

    /// The ages of all.
    pub fn ages(&self) -> impl Iterator<Item = SegmentAge<'_>> {
        let followed = self.extents.iter().skip(1).map(|next| Some(next.created)).chain([None]);
        self.extents.iter().zip(followed).map(|(extent, followed)| SegmentAge {
            extent,
            is_doubted: self.doubted.contains(&extent.base),
            followed,
        })
    }

    /// Every record of a segment was looked at, as it is in `seen`.
    pub(super) fn prove_newest_time(&mut self, seen: &SegmentExtent, newest: TimestampMs) {
        let proved =
            self.extents.iter_mut().find(|extent| (extent.name(), extent.end) == (seen.name(), seen.end));
        if let Some(extent) = proved {
            extent.max_timestamp = newest;
            self.doubted.remove(&seen.base);
        }
    }

    /// Files were found beside them.
    pub(super) fn note_strays(&mut self, strays: Vec<SegmentName>) {
        self.strays = strays;
    }

    /// What was written, synced and logged: a segment that grew, or a new one.
    ///
    /// # Panics
    /// When a new one does not lie behind the last.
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

    /// One compacted segment takes the place of those that it was made of. False, and nothing happens, where they are not there
    /// any more as they were.
    pub(super) fn replace(&mut self, sources: &[SegmentExtent], compacted: SegmentExtent) -> bool {
        let Some(first) = sources.first() else { return false };
        let Some(place) = self.extents.iter().position(|extent| extent == first) else { return false };
        let end = place + sources.len();
        let is_open = self.is_last_open && end == self.extents.len();
        if is_open || self.extents.get(place..end) != Some(sources) {
            return false;
        }
        self.extents.splice(place..end, [compacted]);
        self.doubted.retain(|base| sources.iter().all(|source| source.base != *base));
        true
    }

    /// Everything below `offset` was compacted.
    pub(super) fn note_compacted(&mut self, offset: Offset) {
        self.compacted_upto = self.compacted_upto.max(offset);
    }

    /// Takes no more batches into the last one.
    pub(super) fn close(&mut self) {
        self.is_last_open = false;
    }

    /// Drops everything at or above `cut`; gives the segments whose files are void now.
    pub(super) fn truncate(&mut self, cut: Offset) -> Vec<SegmentExtent> {
        self.compacted_upto = self.compacted_upto.min(cut);
        let kept = self.extents.partition_point(|extent| extent.base < cut);
        let void = self.extents.split_off(kept);
        self.doubted.split_off(&cut);
        if let Some(last) = self.extents.last_mut()
            && last.end > cut
        {
            // Its bytes are an upper bound from now on: readers stop at the end.
            last.end = cut;
            self.is_last_open = false;
        }
        self.is_last_open &= void.is_empty();
        void
    }

    /// Drops segments whose records all lie below `log_start`; gives them.
    pub(super) fn drop_below(&mut self, log_start: Offset) -> Vec<SegmentExtent> {
        let gone = self.extents.partition_point(|extent| extent.end <= log_start);
        self.is_last_open &= gone < self.extents.len();
        self.doubted =
            self.extents.get(gone).map_or_else(BTreeSet::new, |left| self.doubted.split_off(&left.base));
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
