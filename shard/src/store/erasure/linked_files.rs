//! Finds linked files that have erased records, of the partitions that have linked them or of others. A
//! [compaction](crate::store::compaction) copies the remaining segments out of such a file, which goes with its last link.
//!
//! A file's table lists the first offset of every partition in it. A partition that is not on this shard counts as erased, because its
//! erasure would go unnoticed here. So does everything in a file whose table has no such list.

use core::ops::Bound;

use ringmain_wal::names::{SegmentName, segment_file_name};
use ringmain_wal::segment::shared::{TRAILER_BYTES, Table};
use ringmain_wal::state::{LinkedFile, SegmentExtent};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId};

use crate::effect::{Effect, Effects, FileId, FileOperation, OpenMode};
use crate::event::{FileError, FileOutcome};
use crate::partition::Partition;
use crate::store::Store;
use crate::store::token::StoreToken;
use crate::time::Mono;

/// Number of partitions, segments and table rows checked per iteration. A partition's segments are checked together.
const CHECKED_PER_ITERATION: usize = 2_000;
/// Maximum number of files emptied at a time. A file's space is freed only once all its live data exists twice.
const FILES_MAX: usize = 32;
/// The ID of the file whose table is being read.
const FILE: FileId = FileId((1 << 31 | 1 << 29) + 1);

/// The state and results of the scan for linked files with erased records.
#[derive(Debug, Default)]
pub(in crate::store) struct LinkedFiles {
    /// The contents of the files whose tables have been read.
    contents: SortedMap<LinkedFile, Vec<(PartitionId, Offset)>>,
    /// Where the current scan continues.
    scan_from: Option<Bound<PartitionId>>,
    /// The files that the current scan has met.
    seen: SortedSet<LinkedFile>,
    /// Files whose tables are to be read, each with one of its links.
    unread: SortedMap<LinkedFile, (PartitionId, SegmentName)>,
    reading: Option<(LinkedFile, Step)>,
    /// Files with erased records, and when each was first found.
    suspects: SortedMap<LinkedFile, Mono>,
    /// Files waiting to be emptied.
    found: SortedSet<LinkedFile>,
    /// Files being emptied.
    in_hand: SortedSet<LinkedFile>,
}

/// The operation in flight on the file whose table is being read.
#[derive(Clone, Copy, Debug)]
enum Step {
    Open,
    Read,
    Close,
}

/// Why a file has erased records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) enum Erased {
    /// A log start has passed them. Retention may be about to delete the rest of the file too.
    Deleted,
    /// They were removed with their partition, or by compaction.
    Removed,
}

impl LinkedFiles {
    pub(super) fn begin_scan(&mut self) {
        self.scan_from = Some(Bound::Unbounded);
        self.seen.clear();
    }

    /// Returns when the scan continues.
    pub(in crate::store) fn deadline(&self) -> Option<Mono> {
        self.scan_from.map(|_| Mono::default())
    }

    /// Returns when the oldest file that still has erased records was found.
    pub(super) fn suspected_since(&self) -> Option<Mono> {
        self.suspects.values().min().copied()
    }

    /// Returns whether any file needs rewriting.
    pub(in crate::store) fn has_found(&self) -> bool {
        !self.found.is_empty() || !self.in_hand.is_empty()
    }

    /// Moves on to the next files once nothing more can be done for the current ones.
    pub(in crate::store) fn take_next(&mut self) {
        self.in_hand = core::iter::from_fn(|| self.found.pop_first()).take(FILES_MAX).collect();
    }

    /// Returns the partition's segments in the files being emptied, or `None` if there are none.
    pub(in crate::store) fn segments_of(&self, partition: &Partition) -> Option<Vec<SegmentExtent>> {
        let extents = if self.in_hand.is_empty() { &[] } else { partition.segments().extents() };
        let is_in_hand =
            |extent: &&SegmentExtent| extent.shared.is_some_and(|file| self.in_hand.contains(&file));
        let found: Vec<SegmentExtent> = extents.iter().filter(is_in_hand).copied().collect();
        (!found.is_empty()).then_some(found)
    }

    /// Forgets the files that no partition has a segment in any more.
    fn finish_scan(&mut self) {
        let seen = core::mem::take(&mut self.seen);
        self.contents.retain(|file, _| seen.contains(file));
        self.suspects.retain(|file, _| seen.contains(file));
        self.unread.retain(|file, _| seen.contains(file));
        self.found.retain(|file| seen.contains(file));
        self.scan_from = None;
    }
}

impl Store {
    /// Returns why records are erased in a file that has these partitions from these offsets on, if any are. Compaction counts only in
    /// partitions that promise a time for it. Otherwise each compaction of consumers' offsets would have nearly all files copied.
    pub(in crate::store) fn erased_among(
        &self,
        contents: impl Iterator<Item = (PartitionId, Offset)>,
    ) -> Option<Erased> {
        let erased = |(id, first): (PartitionId, Offset)| {
            let Some(here) = self.slots.get(&id).and_then(|slot| self.partition_entries[slot.0].as_ref())
            else {
                return Some(Erased::Removed);
            };
            if here.limits.has_compaction_deadline() && first < here.partition.segments().compacted_upto() {
                return Some(Erased::Removed);
            }
            (first < here.partition.log_start()).then_some(Erased::Deleted)
        };
        contents.filter_map(erased).max()
    }

    /// Continues the current scan, and the reading of tables.
    pub(super) fn scan_linked_files<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        let mut checked = 0;
        while checked < CHECKED_PER_ITERATION
            && let Some(from) = self.linked_files.scan_from
        {
            let next = self.slots.range((from, Bound::Unbounded)).next().map(|(&id, _)| id);
            match next {
                Some(id) => {
                    self.linked_files.scan_from = Some(Bound::Excluded(id));
                    checked += 1 + self.check_linked_segments(id, now);
                }
                None => self.linked_files.finish_scan(),
            }
        }
        if self.linked_files.reading.is_none()
            && let Some((file, (id, name))) = self.linked_files.unread.pop_first()
        {
            self.linked_files.reading = Some((file, Step::Open));
            let path = segment_file_name(id, name);
            let operation = FileOperation::Open { file: FILE, path, mode: OpenMode::Read };
            effects.push(Effect::File { token: StoreToken::ReadTable.encode(), operation });
        }
    }

    /// Handles the result of a step in reading a table. After a failure the next scan tries again, if the file still exists.
    pub(in crate::store) fn handle_table_step<M>(
        &mut self,
        now: Mono,
        result: Result<FileOutcome, FileError>,
        effects: &mut Effects<M>,
    ) {
        let (file, step) = self.linked_files.reading.take().expect("a table is being read");
        if result.is_err() {
            self.erasure.want();
        }
        let (step, operation) = match (step, result) {
            (Step::Open, Ok(_)) => {
                let (position, length) = (file.bytes.into(), TRAILER_BYTES as u32);
                (Step::Read, FileOperation::Read { file: FILE, position, length })
            }
            (Step::Read, result) => {
                if let Ok(FileOutcome::Read(trailer)) = result {
                    let table = Table::decode_trailer(&trailer).unwrap_or_default();
                    self.linked_files.contents.insert(file, table.contents);
                    self.check_linked_file(file, now);
                }
                (Step::Close, FileOperation::Close { file: FILE })
            }
            (Step::Open | Step::Close, _) => return,
        };
        self.linked_files.reading = Some((file, step));
        effects.push(Effect::File { token: StoreToken::ReadTable.encode(), operation });
    }

    /// Checks the files of a partition's linked segments that this scan has not met yet. Returns the amount of work.
    fn check_linked_segments(&mut self, id: PartitionId, now: Mono) -> usize {
        let extents = self.partition(id).map_or(&[][..], |partition| partition.segments().extents());
        let mut checked = extents.len();
        let links = Vec::from_iter(extents.iter().filter_map(|extent| Some((extent.shared?, extent.name()))));
        for (file, name) in links {
            if !self.linked_files.seen.insert(file) {
                continue;
            }
            match self.linked_files.contents.get(&file) {
                Some(contents) => {
                    checked += contents.len();
                    self.check_linked_file(file, now);
                }
                None => drop(self.linked_files.unread.insert(file, (id, name))),
            }
        }
        checked
    }

    /// Has a file whose table is known emptied, if it has erased records and its wait is over. Requests another check while it has any.
    fn check_linked_file(&mut self, file: LinkedFile, now: Mono) {
        let contents = &self.linked_files.contents[&file];
        let unknown = contents.is_empty().then_some(Erased::Removed);
        let Some(erased) = unknown.or_else(|| self.erased_among(contents.iter().copied())) else { return };
        let since = *self.linked_files.suspects.entry(file).or_insert(now);
        let bytes = self.linked_files.suspects.len() as u64 * u64::from(file.bytes);
        if erased == Erased::Removed || self.erasure.config.is_copy_due(bytes, since, now) {
            self.linked_files.found.insert(file);
            self.compaction.want(true);
        }
        self.erasure.want();
    }
}
