//! Finds linked files that are mostly unused, because partitions have moved away or deleted their records much earlier than the others. A
//! [compaction](crate::store::compaction) that drops nothing rewrites the remaining data, and the file is removed.
//!
//! A shard counts the bytes of its own partitions. After a restart with a different number of shards, other shards have parts of the same
//! files. The link count gives their number, and they are assumed to be of the same size.

use core::ops::Bound;

use ringmain_wal::names::{SegmentName, segment_file_name};
use ringmain_wal::state::{LinkedFile, SegmentExtent};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::PartitionId;

use super::SharingConfig;
use crate::effect::{Effect, Effects, FileOperation};
use crate::event::{FileError, FileOutcome};
use crate::partition::Partition;
use crate::store::Store;
use crate::store::token::StoreToken;
use crate::time::Mono;

/// Number of segments and partitions counted per iteration. A partition's segments are counted together.
const COUNTED_PER_ITERATION: usize = 2_000;
/// Maximum number of files emptied at a time. A file's space is freed only once all its live data exists twice.
const FILES_MAX: usize = 32;

/// The state and results of the scan for mostly unused files.
#[derive(Debug)]
pub(in crate::store) struct Sparse {
    /// Needed even if linking is disabled, because earlier linked files still exist.
    config: SharingConfig,
    /// Linked files may have lost parts since the last scan began.
    is_wanted: bool,
    due: Option<Mono>,
    /// The last partition that the current scan has counted.
    counted: Option<PartitionId>,
    /// The live data of each file, as counted so far.
    needed: SortedMap<LinkedFile, LiveData>,
    /// Files found by the last scan. Their other parts may be about to expire.
    suspects: SortedSet<LinkedFile>,
    /// Files found by the last two scans, whose link count is to be queried.
    uncounted: Vec<(LinkedFile, LiveData)>,
    counting: Option<(LinkedFile, LiveData)>,
    /// Files waiting to be emptied.
    found: SortedSet<LinkedFile>,
    /// Files being emptied.
    in_hand: SortedSet<LinkedFile>,
}

/// The live data that this shard's partitions have in a file.
#[derive(Clone, Copy, Debug)]
struct LiveData {
    bytes: u64,
    names: u64,
    /// One of the file's links.
    name: (PartitionId, SegmentName),
}

impl Sparse {
    /// Creates the scan state. `has_shared` is whether recovery found linked segments.
    pub(in crate::store) fn new(config: Option<SharingConfig>, has_shared: bool) -> Self {
        Self {
            config: config.unwrap_or_else(|| SharingConfig::within(0)),
            is_wanted: has_shared,
            due: None,
            counted: None,
            needed: SortedMap::new(),
            suspects: SortedSet::new(),
            uncounted: Vec::new(),
            counting: None,
            found: SortedSet::new(),
            in_hand: SortedSet::new(),
        }
    }

    /// Requests a scan because a linked segment is being removed.
    pub(in crate::store) const fn want(&mut self) {
        self.is_wanted = true;
    }

    /// Returns when the next scan is due.
    pub(in crate::store) const fn deadline(&self) -> Option<Mono> {
        self.due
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

    fn finish_scan(&mut self) {
        let mut sparse = core::mem::take(&mut self.needed);
        sparse.retain(|file, needed| self.config.is_sparse(needed.bytes, file.bytes.into()));
        let suspects = sparse.keys().copied().collect();
        let before = core::mem::replace(&mut self.suspects, suspects);
        self.uncounted = sparse.into_iter().filter(|(file, _)| before.contains(file)).collect();
        self.is_wanted |= self.uncounted.len() < self.suspects.len();
        (self.counted, self.due) = (None, None);
    }
}

impl Store {
    /// Continues the scan for mostly unused files, if one is due.
    pub(in crate::store) fn scan_for_sparse_files<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if self.sparse.due.is_some_and(|due| due <= now) {
            self.count_live_data();
        }
        let sparse = &mut self.sparse;
        if sparse.is_wanted && sparse.due.is_none() {
            sparse.due = Some(now + sparse.config.sparse_scan_every);
        }
        if sparse.counting.is_none()
            && let Some(next @ (_, LiveData { name: (id, name), .. })) = sparse.uncounted.pop()
        {
            sparse.counting = Some(next);
            let operation = FileOperation::Status { path: segment_file_name(id, name) };
            effects.push(Effect::File { token: StoreToken::Sparse.encode(), operation });
        }
    }

    /// Handles the result of a link count query. The file may be gone.
    pub(in crate::store) fn handle_link_count(&mut self, result: &Result<FileOutcome, FileError>) {
        let sparse = &mut self.sparse;
        let (file, LiveData { bytes, names, .. }) = sparse.counting.take().expect("they were asked for");
        if let Ok(FileOutcome::Status { links, .. }) = *result
            && sparse.config.is_sparse(bytes * u64::from(links) / names, file.bytes.into())
        {
            sparse.found.insert(file);
            self.compaction.want(true);
        }
    }

    fn count_live_data(&mut self) {
        let sparse = &mut self.sparse;
        sparse.is_wanted &= sparse.counted.is_some();
        let (from, mut counted) = (sparse.counted.map_or(Bound::Unbounded, Bound::Excluded), 0);
        for (&id, slot) in self.slots.range((from, Bound::Unbounded)) {
            if counted >= COUNTED_PER_ITERATION {
                return;
            }
            let here = self.partition_entries[slot.0].as_ref().expect("a slot that is named is taken");
            let extents = here.partition.segments().extents();
            for (file, extent) in extents.iter().filter_map(|extent| Some((extent.shared?, extent))) {
                let first = LiveData { bytes: 0, names: 0, name: (id, extent.name()) };
                let needed = sparse.needed.entry(file).or_insert(first);
                (needed.bytes, needed.names) = (needed.bytes + extent.bytes, needed.names + 1);
            }
            counted += 1 + extents.len();
            sparse.counted = Some(id);
        }
        sparse.finish_scan();
    }
}
