//! Finds partitions whose first segment begins with deleted records, so that a [compaction](crate::store::compaction) rewrites it without
//! them. A batch that is in no segment yet and has such records is flushed to one first.

use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::Offset;

use crate::store::{PartitionEntry, Store};
use crate::time::Mono;

/// What is known of the deleted records at the beginning of a partition.
#[derive(Debug, Default)]
pub(super) struct FirstSegment {
    /// No segment has a record below this offset.
    trimmed_upto: Offset,
    /// The base offset of the segment or batch that begins with deleted records, and when a check first found it.
    found: Option<(Offset, Mono)>,
    /// Its wait is over.
    is_due: bool,
}

impl PartitionEntry {
    /// Returns the base offset and size of the first segment or batch, if it may have deleted records.
    fn untrimmed(&self) -> Option<(Offset, u64)> {
        let partition = &self.partition;
        let segment = partition.segments().extents().first().map(|extent| (extent.base, extent.bytes));
        let batch = || partition.unsettled().next().map(|batch| (batch.base_offset, 0));
        let trimmed_upto = self.remnants.first_segment.trimmed_upto;
        segment.or_else(batch).filter(|&(base, _)| base.max(trimmed_upto) < partition.log_start())
    }

    /// Returns whether it is time to remove the deleted records at the beginning of the partition.
    pub(in crate::store) fn is_trim_due(&self) -> bool {
        let FirstSegment { found, is_due, .. } = self.remnants.first_segment;
        is_due && found.zip(self.untrimmed()).is_some_and(|((found, _), (base, _))| found == base)
    }

    /// Returns when a check first found those records, unless they are gone.
    pub(super) fn untrimmed_since(&self) -> Option<Mono> {
        let (found, since) = self.remnants.first_segment.found?;
        self.untrimmed().filter(|&(base, _)| base == found).map(|_| since)
    }

    /// Returns whether those records have to be moved into a closed segment first.
    pub(in crate::store) fn has_deleted_unclosed(&self) -> bool {
        let segments = self.partition.segments();
        self.is_trim_due() && segments.extents().first() == segments.open()
    }

    /// Returns the segment to rewrite without its deleted records.
    pub(in crate::store) fn trimmable(&self) -> Option<SegmentExtent> {
        if !self.is_trim_due() || self.has_deleted_unclosed() {
            return None;
        }
        let first = self.partition.segments().extents().first();
        first.filter(|first| first.end <= self.partition.flushed_durably()).copied()
    }

    /// Records that no segment has a record below `offset`.
    pub(in crate::store) fn note_trimmed(&mut self, offset: Offset) {
        self.remnants.first_segment = FirstSegment { trimmed_upto: offset, ..FirstSegment::default() };
    }
}

impl Store {
    /// Marks the partitions whose deleted records are due to be removed. Requests another check while any has such records.
    pub(super) fn check_first_segments(&mut self, now: Mono) {
        for here in self.partition_entries.iter_mut().flatten() {
            let Some((base, bytes)) = here.untrimmed() else { continue };
            let first = &mut here.remnants.first_segment;
            let since = first.found.filter(|&(found, _)| found == base).map_or(now, |(_, since)| since);
            first.found = Some((base, since));
            first.is_due = self.erasure.config.is_copy_due(bytes, since, now);
            self.compaction.want(first.is_due);
            self.erasure.want();
        }
    }
}
