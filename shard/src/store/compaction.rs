//! Chooses the next partition to compact and swaps in the results. One compaction runs at a time, in the background.
//!
//! A rewritten segment has a different name than its sources. It is on stable storage before the store references it, and the sources are
//! removed only once the log durably records that nothing depends on them. A crash at any point therefore leaves either the sources or the
//! result intact, and the next startup removes unreferenced files.

use core::time::Duration;

use ringmain_wal::names::{SegmentName, parse_segment_name};
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use super::aging::Clock;
use super::removal::Obsolete;
use super::{PartitionEntry, PartitionLimits, Store};
use crate::compaction::{
    Compacted, CompactionError, CompactionEvent, CompactionGroup, CompactionRequest, Probe, Replacement,
};
use crate::effect::{Effect, Effects};
use crate::partition::Partition;
use crate::partition::transactions::AbortedSet;
use crate::time::{Mono, Now};

/// Backoff after a compaction that could not run for lack of disk space, descriptors or an executor.
const BACKOFF: Duration = Duration::from_secs(60);
/// With time-based retention, segments are merged only if their newest records differ by at most the retention time divided by this,
/// because old records are kept as long as the newest one in their segment.
const RETENTION_DIVISOR: u64 = 8;

/// The running compaction, the candidates, and the time of the next scan.
#[derive(Debug, Default)]
pub(super) struct Compactions {
    /// Whether any partition may need compaction.
    is_wanted: bool,
    due: Option<Mono>,
    /// The partitions found by the last scan. The next to compact is last.
    candidates: Vec<PartitionId>,
    /// The time of the first scan in this run.
    began: Option<TimestampMs>,
    under_way: Option<RunningCompaction>,
    /// Partitions with an unreadable segment. They are skipped until the next restart.
    unreadable: SortedSet<PartitionId>,
    /// The segments whose damaged batches an operator has given up, until their rewriting begins.
    given_up: Vec<(PartitionId, Offset)>,
    /// Whether such a segment has been replaced since that was last polled.
    has_salvaged: bool,
}

#[derive(Debug)]
struct RunningCompaction {
    partition: PartitionId,
    /// The partition's truncation count when the compaction began. The result is void if it has changed.
    truncations: u64,
    /// The remaining source segments and their targets.
    groups: Vec<CompactionGroup>,
    /// Tombstones below this offset may be dropped.
    deletions_upto: Offset,
    /// Records below this offset are dropped.
    log_start: Offset,
    only_aborted: bool,
    /// Only deleted records are dropped, not even aborted ones.
    is_copy: bool,
    probe: Option<Probe>,
    is_cancelled: bool,
}

impl Compactions {
    /// Enables compaction scans if `is_wanted`, for example after a partition's limits changed.
    pub(super) fn want(&mut self, is_wanted: bool) {
        self.is_wanted |= is_wanted;
    }

    /// Makes a partition eligible again after it was reset, which removed its unreadable segments.
    pub(super) fn reset_partition(&mut self, partition: PartitionId) {
        self.unreadable.remove(&partition);
    }

    /// Makes a partition the next candidate.
    pub(super) fn add(&mut self, partition: PartitionId) {
        self.candidates.push(partition);
    }

    /// Suspends compaction until `until`.
    fn rest(&mut self, until: Mono) {
        self.candidates.clear();
        self.due = Some(until);
    }

    /// Returns when compaction next has work to do without an external event.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let is_free = self.is_wanted && self.under_way.is_none();
        let due = if self.candidates.is_empty() { self.due.unwrap_or_default() } else { Mono::default() };
        is_free.then_some(due)
    }

    /// Returns whether compaction is reading or writing the given segment of `partition`, or any of its segments if `base` is `None`.
    pub(super) fn works_on(&self, partition: PartitionId, base: Option<Offset>) -> bool {
        let is_in = |group: &CompactionGroup| {
            base.is_none_or(|base| group.sources.iter().any(|source| source.base == base))
        };
        let mut under_way = self.under_way.iter().filter(|under_way| under_way.partition == partition);
        under_way.any(|under_way| base.is_none() || under_way.groups.iter().any(is_in))
    }

    /// Returns the names of the target segments that may already exist for a partition.
    pub(super) fn begun(&self, partition: PartitionId) -> Vec<SegmentName> {
        let under_way = self.under_way.iter().filter(|under_way| under_way.partition == partition);
        under_way.flat_map(|under_way| under_way.groups.iter().map(|group| group.target)).collect()
    }
}

impl PartitionEntry {
    /// Returns the offset below which all replicas have the tombstones, so that they may be dropped.
    pub(super) fn deletions_upto(&self) -> Offset {
        if self.partition.is_replicated() { self.fully_replicated_upto } else { Offset(i64::MAX) }
    }
}

impl Store {
    /// Returns the interval between scans for partitions to compact.
    pub const fn compaction_every(&self) -> Duration {
        self.config.upkeep.compaction_every
    }

    /// Starts a compaction if one is due, and cancels one that is void or blocks other work.
    pub(super) fn compact<M>(&mut self, now: Now, effects: &mut Effects<M>) {
        if self.is_compaction_obsolete()
            && let Some(under_way) = &mut self.compaction.under_way
        {
            under_way.is_cancelled = true;
            effects.push(Effect::CancelCompaction);
        }
        let is_due = self.compaction.deadline().is_some_and(|due| due <= now.mono);
        if !is_due || self.closing {
            return;
        }
        let clock = self.clock(now);
        if self.compaction.due.is_none_or(|due| due <= now.mono) {
            self.compaction.due = Some(now.mono + self.config.upkeep.compaction_every);
            self.compaction.is_wanted = self.linked_files.has_found()
                || self.partition_entries.iter().flatten().any(PartitionEntry::may_be_compacted);
            self.erasure.note_compaction_stalled(now.mono, self.is_compaction_stalled(clock));
            if self.is_ready() {
                self.check_aged_partitions(clock);
                if self.linked_files.has_found()
                    && self.partition_entries.iter().flatten().all(|here| self.copyable(here).is_none())
                {
                    self.linked_files.take_next();
                }
                self.compaction.candidates = self.dirty_partitions(clock);
            }
        }
        // A rewrite needs space before its sources free any: on disk, and in the log, where the partition's state is written with every
        // segment.
        if self.is_disk_full()
            || self.lacks_log_space(false, self.commit.buffered_bytes())
            || self.retention.is_paused
        {
            return self.compaction.candidates.clear();
        }
        let salvage = self.salvage_request(clock).map(|request| (request, true));
        let mut candidates = core::mem::take(&mut self.compaction.candidates);
        let next = salvage.or_else(|| {
            core::iter::from_fn(|| candidates.pop()).find_map(|id| {
                let sifting = self.compaction_request(id, clock).or_else(|| self.purge_request(id, clock));
                let copy = || {
                    let copy = self.copy_request(id, clock).or_else(|| self.trim_request(id, clock));
                    copy.or_else(|| self.search_request(id, clock))
                };
                sifting.map(|request| (request, false)).or_else(|| Some((copy()?, true)))
            })
        });
        self.compaction.candidates = candidates;
        if let Some((request, is_copy)) = next {
            self.compaction.under_way = Some(RunningCompaction {
                partition: request.partition,
                truncations: self.partition(request.partition).map_or(0, Partition::truncations),
                groups: request.groups.clone(),
                deletions_upto: request.deletions_upto,
                log_start: request.log_start,
                only_aborted: request.only_aborted,
                is_copy,
                probe: request.probe,
                is_cancelled: false,
            });
            effects.push(Effect::Compact { request: Box::new(request) });
        }
    }

    /// Returns whether a partition is past its deadline for compaction, and a full disk or its own files keep it from being compacted.
    fn is_compaction_stalled(&self, clock: Clock) -> bool {
        self.partition_entries.iter().flatten().filter(|here| here.limits.has_compaction_deadline()).any(
            |here| {
                let partition = &here.partition;
                (self.lacks_disk_space()
                    || partition.is_damaged()
                    || self.compaction.unreadable.contains(&partition.id()))
                    && (here.is_aged(clock, usize::MAX)
                        || here.is_compaction_overdue(partition.segments().extents(), clock))
            },
        )
    }

    /// Returns the base offsets of a partition's segments whose damage [`give_up_damage`](Self::give_up_damage) would remove.
    pub fn salvageable_segments(&self, id: PartitionId) -> Vec<Offset> {
        let Some(partition) = self.partition(id).filter(|it| !it.is_damaged()) else { return Vec::new() };
        let open = partition.segments().open().map(|open| open.base);
        let damaged = self.unserved.iter().filter(|&&segment| segment.0 == id && self.has_segment(segment));
        damaged.map(|&(_, base)| base).filter(|&base| Some(base) != open).collect()
    }

    /// Rewrites the damaged segments of a partition without other replicas. Empty batches take the offsets of those that cannot be read.
    pub fn give_up_damage(&mut self, id: PartitionId) {
        for base in self.salvageable_segments(id) {
            self.compaction.given_up.push((id, base));
            self.compaction.want(true);
            self.compaction.add(id);
        }
    }

    /// Returns whether a segment has been rewritten without its damage since the last call.
    pub fn poll_salvaged(&mut self) -> bool {
        core::mem::take(&mut self.compaction.has_salvaged)
    }

    /// Returns a request that rewrites the next segment whose damage was given up.
    fn salvage_request(&mut self, clock: Clock) -> Option<CompactionRequest> {
        let (id, base) = self.compaction.given_up.pop()?;
        self.compaction.unreadable.remove(&id);
        let here = self.partition_entries[self.slots.get(&id)?.0].as_ref()?;
        let extent = here.partition.segments().based(base).filter(|_| self.unserved.contains(&(id, base)))?;
        self.request_to_copy(here, &[*extent], Some(Probe::IntactBatches), clock)
    }

    /// Records that all replicas of a partition have its log below `offset`, so tombstones there may be dropped when they expire. The
    /// offset may move back when a replica is reset.
    pub fn note_fully_replicated(&mut self, id: PartitionId, offset: Offset) {
        if let Some(&slot) = self.slots.get(&id) {
            super::resident(&mut self.partition_entries, slot).fully_replicated_upto = offset;
        }
    }

    /// Handles a progress report from the running compaction.
    ///
    /// # Panics
    /// Panics if no compaction is running.
    pub fn handle_compacted<M>(&mut self, now: Now, compacted: Compacted, effects: &mut Effects<M>) {
        let Compacted { partition: id, news } = compacted;
        match news {
            CompactionEvent::Written(replacement) => {
                let drops_needed_records = self.drops_needed_records();
                // The remaining log space is reserved for the entries that free log files; without them the shard would stall.
                let lacks_log_space = self.lacks_log_space(true, self.commit.buffered_bytes());
                let under_way = self.compaction.under_way.as_mut().expect("a compaction is under way");
                let group = under_way.groups.remove(0);
                let is_void = under_way.is_cancelled || drops_needed_records || lacks_log_space;
                if is_void || !self.replace(id, *replacement, effects) {
                    self.remove_unreferenced_targets(id, vec![group.target]);
                    // The remaining groups depend on the one that could not be replaced.
                    if let Some(under_way) = &mut self.compaction.under_way
                        && !core::mem::replace(&mut under_way.is_cancelled, true)
                    {
                        effects.push(Effect::CancelCompaction);
                    }
                }
            }
            CompactionEvent::Searched(tombstones) => {
                let under_way = self.compaction.under_way.as_mut().expect("a compaction is under way");
                // No target was written.
                under_way.groups.clear();
                if let Some(&slot) = self.slots.get(&id) {
                    super::resident(&mut self.partition_entries, slot).note_tombstones(tombstones);
                }
            }
            CompactionEvent::Ended(result) => {
                let is_void = self.is_compaction_obsolete();
                let under_way = self.compaction.under_way.take().expect("a compaction ends once");
                self.remove_unreferenced_targets(
                    id,
                    under_way.groups.iter().map(|group| group.target).collect(),
                );
                let is_void = is_void || under_way.is_cancelled;
                if result.is_ok() && !is_void && under_way.probe == Some(Probe::DeletedRecords) {
                    let here = super::resident(&mut self.partition_entries, self.slots[&id]);
                    here.note_trimmed(under_way.log_start);
                }
                self.counters.compactions += u64::from(result.is_ok() && under_way.probe.is_none());
                self.handle_compaction_result(now.mono, id, is_void, result);
            }
        }
    }

    /// Removes target segments that were written but never referenced. Those of a removed partition are removed with it.
    fn remove_unreferenced_targets(&mut self, id: PartitionId, begun: Vec<SegmentName>) {
        if !begun.is_empty() && self.partition(id).is_some() {
            self.removal.remove(Obsolete::Segments(id, begun));
        }
    }

    fn handle_compaction_result(
        &mut self,
        now: Mono,
        id: PartitionId,
        is_void: bool,
        result: Result<(), CompactionError>,
    ) {
        let mut damaged_segment = None;
        let (path, problem) = match result {
            // More may remain that did not fit into this pass.
            Ok(()) => return self.compaction.add(id),
            Err(CompactionError::Cancelled) => return,
            Err(CompactionError::Unavailable) => return self.compaction.rest(now + BACKOFF),
            Err(CompactionError::Failed { error, .. }) if error.is_shortage() => {
                self.counters.compactions_failed += 1;
                return self.compaction.rest(now + BACKOFF);
            }
            // The source may have become obsolete, and its file may have been removed legitimately.
            Err(_) if is_void => return,
            Err(CompactionError::Damaged { path, position, reason }) => {
                self.damaged.insert(id);
                damaged_segment = path.rsplit('/').next().and_then(parse_segment_name);
                (path, format!("damaged at byte {position}: {reason}; its partition is not compacted"))
            }
            Err(CompactionError::Failed { path, error }) => (path, format!("cannot be compacted: {error}")),
            Err(CompactionError::Key { path, error }) => (path, format!("cannot be compacted: {error}")),
        };
        self.counters.compactions_failed += 1;
        self.compaction.unreadable.insert(id);
        match damaged_segment {
            Some((name, _)) => self.note_unserved((id, name.base), path, problem),
            None => self.note_fault(id, path, problem),
        };
    }

    /// Replaces source segments with their rewritten segment. Returns false if the sources have changed meanwhile.
    fn replace<M>(&mut self, id: PartitionId, replacement: Replacement, effects: &mut Effects<M>) -> bool {
        let Replacement { sources, segment, index, compacted_upto, forgotten_upto, tombstones } = replacement;
        let truncations = self.compaction.under_way.as_ref().map(|under_way| under_way.truncations);
        let only_aborted = self.compaction.under_way.as_ref().is_some_and(|under_way| under_way.only_aborted);
        let is_copy = self.compaction.under_way.as_ref().is_some_and(|under_way| under_way.is_copy);
        let Some(&slot) = self.slots.get(&id) else { return false };
        let partition = &mut super::resident(&mut self.partition_entries, slot).partition;
        if Some(partition.truncations()) != truncations
            || !partition.compacted(&sources, segment, compacted_upto.filter(|_| !only_aborted))
        {
            return false;
        }
        // Record this immediately: reads from now on lack the dropped records.
        partition.note_forgotten(forgotten_upto);
        // The records of these transactions were dropped in an earlier pass, so they are no longer read.
        partition.forget_aborted(forgotten_upto);
        if !only_aborted {
            let here = super::resident(&mut self.partition_entries, slot);
            here.arrivals.forget_below(segment.end);
            if compacted_upto.is_some() {
                here.note_tombstones(tombstones);
                self.erasure.want();
            }
        } else if !is_copy {
            self.handle_purged(slot, segment.end);
        }
        if self.compaction.under_way.as_ref().is_some_and(|it| it.probe == Some(Probe::IntactBatches)) {
            self.unserved.remove(&(id, segment.base));
            self.upkeep.corrupt.remove(&(id, segment.base));
            self.damage_marks.request_cleanup();
            self.compaction.has_salvaged = true;
        }
        for source in &sources {
            self.reading.forget(id, Some(source.base), effects);
        }
        self.cache_index(id, segment.name(), &index);
        self.upkeep.want(id, segment.base);
        let bytes: u64 = sources.iter().map(|source| source.bytes).sum();
        self.counters.compacted_away_bytes += bytes.saturating_sub(segment.bytes);
        // This fails only while the log is closing. The next run then finds the sources and compacts them again.
        if let Ok(sequence) = self.log_state(id) {
            let names = sources.iter().map(SegmentExtent::name).collect();
            self.removal.promise(sequence, Obsolete::Segments(id, names));
        }
        true
    }

    /// Returns whether the running compaction can no longer succeed, or blocks a removal.
    fn is_compaction_obsolete(&self) -> bool {
        let under_way = self.compaction.under_way.as_ref().filter(|under_way| !under_way.is_cancelled);
        under_way.is_some_and(|under_way| {
            let id = under_way.partition;
            let truncations = self.partition(id).map(Partition::truncations);
            let mut sources = under_way.groups.iter().flat_map(|group| &group.sources);
            self.closing
                || truncations != Some(under_way.truncations)
                || self.drops_needed_records()
                || sources.any(|source| self.removal.has_pending_segment(id, source.name()))
        })
    }

    /// Returns whether the running compaction drops records that must now be kept. That is so if the topic is no longer compacted, if they are pinned, or if a
    /// replica was reset, which may receive a deleted record and then needs its tombstone too.
    fn drops_needed_records(&self) -> bool {
        let Some(under_way) = self.compaction.under_way.as_ref().filter(|under_way| !under_way.only_aborted)
        else {
            return false;
        };
        let slot = self.slots.get(&under_way.partition);
        let here = slot.and_then(|slot| self.partition_entries[slot.0].as_ref());
        here.is_some_and(|here| {
            let is_held =
                !here.partition.is_replicated() || here.fully_replicated_upto >= under_way.deletions_upto;
            let last = under_way.groups.last().and_then(|group| group.sources.last());
            let is_pinned =
                last.is_some_and(|last| last.end > here.limits.pinned_from(here.partition.leader_epoch()));
            here.limits.compaction.is_none() || !is_held || is_pinned
        })
    }

    /// Returns the reference times for computing the age of records.
    pub(super) fn clock(&mut self, now: Now) -> Clock {
        let now = self.retention.time(now);
        Clock { now, began: *self.compaction.began.get_or_insert(now) }
    }

    /// Returns the partitions that are dirty enough or overdue. The overdue and the dirtiest ones come last.
    fn dirty_partitions(&self, clock: Clock) -> Vec<PartitionId> {
        let dirty = self.partition_entries.iter().flatten().filter_map(|here| {
            let purge = || here.purgeable(self.purge_threshold()).map(|_| (true, 0));
            let copy = || {
                let has_erased = self.copyable(here).is_some() || here.is_trim_due();
                (has_erased || here.has_unknown_tombstones()).then_some((has_erased, 0))
            };
            let urgency =
                self.compactable(here, clock).map(|(_, urgency)| urgency).or_else(purge).or_else(copy)?;
            Some((urgency, here.partition.id()))
        });
        let mut dirty: Vec<_> = dirty.collect();
        dirty.sort_unstable();
        dirty.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns the segments to compact, if compaction is due, and the urgency: whether it is overdue, and the dirty ratio in parts per
    /// million.
    fn compactable<'a>(
        &self,
        here: &'a PartitionEntry,
        clock: Clock,
    ) -> Option<(&'a [SegmentExtent], (bool, u32))> {
        let (partition, limits) = (&here.partition, here.limits.compaction?);
        let compacted_upto = partition.segments().compacted_upto();
        let has_expired = here.has_expired_tombstones(clock.now);
        // Fast path: most partitions are fully compacted.
        partition.segments().extents().last().filter(|last| last.end > compacted_upto || has_expired)?;
        let extents = old_enough(partition, &here.limits, clock.now);
        let parts = dirty_parts(extents, compacted_upto);
        let is_compaction_overdue = parts > 0 && here.is_compaction_overdue(extents, clock)
            || has_expired && extents.last().is_some_and(|last| last.end >= compacted_upto);
        let is_possible =
            (is_compaction_overdue || parts > limits.dirty_parts) && self.can_rewrite(partition, extents);
        is_possible.then_some((extents, (is_compaction_overdue, parts)))
    }

    fn can_rewrite(&self, partition: &Partition, extents: &[SegmentExtent]) -> bool {
        let is_free = |extent: &SegmentExtent| {
            let names = [extent.name(), next_name(extent)];
            !names.into_iter().any(|name| self.removal.has_pending_segment(partition.id(), name))
        };
        !partition.is_damaged()
            && !self.compaction.unreadable.contains(&partition.id())
            && extents.iter().all(is_free)
    }

    /// Returns a request that drops only a partition's aborted records, if that is due.
    fn purge_request(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.partition_entries[self.slots.get(&id)?.0].as_ref()?;
        let extents =
            here.purgeable(self.purge_threshold()).filter(|it| self.can_rewrite(&here.partition, it))?;
        let alone =
            |extent: &SegmentExtent| CompactionGroup { sources: vec![*extent], target: next_name(extent) };
        let request = self.request_for(here, extents.iter().map(alone).collect(), clock)?;
        // With nothing left to compact, no keys are read.
        Some(CompactionRequest { only_aborted: true, compacted_upto: extents.last()?.end, ..request })
    }

    /// Returns the partition's segments in linked files that are being emptied.
    fn copyable(&self, here: &PartitionEntry) -> Option<Vec<SegmentExtent>> {
        self.linked_files.segments_of(&here.partition).filter(|it| self.can_rewrite(&here.partition, it))
    }

    /// Returns a request that copies segments out of linked files that are being emptied, into files of their own.
    fn copy_request(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.partition_entries[self.slots.get(&id)?.0].as_ref()?;
        let extents = self.copyable(here)?;
        self.request_to_copy(here, &extents, None, clock)
    }

    /// Returns a request that drops the deleted records of a partition's first segment, if that is due.
    fn trim_request(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.partition_entries[self.slots.get(&id)?.0].as_ref()?;
        self.request_to_copy(here, &[here.trimmable()?], Some(Probe::DeletedRecords), clock)
    }

    /// Returns a request that searches a partition's compacted segments for tombstones, if those are not known.
    fn search_request(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.partition_entries[self.slots.get(&id)?.0].as_ref()?;
        let segments = here.has_unknown_tombstones().then(|| here.partition.segments())?;
        let compacted = segments.extents().partition_point(|extent| extent.base < segments.compacted_upto());
        self.request_to_copy(here, &segments.extents()[..compacted], Some(Probe::Tombstones), clock)
    }

    fn request_to_copy(
        &self,
        here: &PartitionEntry,
        extents: &[SegmentExtent],
        probe: Option<Probe>,
        clock: Clock,
    ) -> Option<CompactionRequest> {
        let request = self.request_for(here, group(extents, &here.limits), clock)?;
        let (aborted, compacted_upto) = (AbortedSet::default(), extents.last()?.end);
        self.can_rewrite(&here.partition, extents).then_some(CompactionRequest {
            only_aborted: true,
            probe,
            aborted,
            compacted_upto,
            ..request
        })
    }

    /// Returns a request to compact a partition, if that is due.
    fn compaction_request(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.partition_entries[self.slots.get(&id)?.0].as_ref()?;
        let (extents, _) = self.compactable(here, clock)?;
        self.request_for(here, group(extents, &here.limits), clock)
    }

    fn request_for(
        &self,
        here: &PartitionEntry,
        groups: Vec<CompactionGroup>,
        clock: Clock,
    ) -> Option<CompactionRequest> {
        let (partition, limits) = (&here.partition, here.limits.compaction.unwrap_or_default());
        let config = &self.config.upkeep;
        let end = groups.last()?.sources.last()?.end;
        let mut remembered: Vec<Offset> =
            partition.producers().remembered().filter(|offset| *offset < end).collect();
        remembered.sort_unstable();
        Some(CompactionRequest {
            partition: partition.id(),
            groups,
            only_aborted: false,
            probe: None,
            compacted_upto: partition.segments().compacted_upto(),
            log_start: partition.log_start(),
            deletions_upto: here.deletions_upto(),
            epochs: partition.epochs().clone(),
            remembered,
            aborted: partition.transactions().aborted_within(Offset::ZERO..end).collect(),
            now: clock.now,
            delete_retention_ms: limits.delete_retention_ms,
            keys_max: config.compaction_keys_max,
            secret: self.config.commit.salt,
            keyring: self.reading.keyring.clone(),
            bytes_per_second: config.compaction_bytes_per_second,
        })
    }
}

/// Returns the oldest segments, up to the first one that is open or has a record that is unstable, pinned or too young to compact.
fn old_enough<'a>(
    partition: &'a Partition,
    limits: &PartitionLimits,
    now: TimestampMs,
) -> &'a [SegmentExtent] {
    let extents = partition.segments().extents();
    let open = partition.segments().open().map(|open| open.base);
    let lag_ms = limits.compaction.map_or(0, |compaction| compaction.lag_ms);
    let lag_ms = i64::try_from(lag_ms).unwrap_or(i64::MAX);
    let is_young = |extent: &SegmentExtent| {
        lag_ms > 0 && newest_timestamp(extent).get() > now.get().saturating_sub(lag_ms)
    };
    let stable_end = partition.stable_end().min(limits.pinned_from(partition.leader_epoch()));
    let end = extents
        .iter()
        .position(|extent| Some(extent.base) == open || is_young(extent) || extent.end > stable_end);
    &extents[..end.unwrap_or(extents.len())]
}

/// Returns the timestamp of a segment's newest record, or its creation time if no record has a timestamp.
const fn newest_timestamp(extent: &SegmentExtent) -> TimestampMs {
    if extent.max_timestamp.get() < 0 { extent.created } else { extent.max_timestamp }
}

/// Returns the fraction of bytes in segments that are not fully compacted, in parts per million, rounded up.
fn dirty_parts(extents: &[SegmentExtent], compacted_upto: Offset) -> u32 {
    let dirty = extents.iter().filter(|extent| extent.end > compacted_upto);
    let dirty: u128 = dirty.map(|extent| u128::from(extent.bytes)).sum();
    let all: u128 = extents.iter().map(|extent| u128::from(extent.bytes)).sum();
    (dirty * 1_000_000).div_ceil(all.max(1)) as u32
}

/// Returns the name that a segment gets when it is rewritten.
const fn next_name(extent: &SegmentExtent) -> SegmentName {
    SegmentName { base: extent.base, revision: extent.revision + 1, is_linked: false }
}

/// Groups adjacent segments that fit into one segment and expire at about the same time. Each group's target is the next revision of its
/// first segment.
fn group(extents: &[SegmentExtent], limits: &PartitionLimits) -> Vec<CompactionGroup> {
    // Spans are aligned to a fixed origin, so repeated merging cannot widen them.
    let span_of = |extent: &SegmentExtent| {
        limits.retention_ms.map(|age_ms| {
            let span_ms = i64::try_from(age_ms / RETENTION_DIVISOR).unwrap_or(i64::MAX).max(1);
            newest_timestamp(extent).get().div_euclid(span_ms)
        })
    };
    let mut groups: Vec<CompactionGroup> = Vec::new();
    for &extent in extents {
        let joined = groups.last_mut().filter(|group| {
            let bytes: u64 = group.sources.iter().map(|source| source.bytes).sum();
            let is_next = |last: &SegmentExtent| last.end == extent.base && span_of(last) == span_of(&extent);
            group.sources.last().is_some_and(is_next) && bytes + extent.bytes <= limits.segment_bytes
        });
        match joined {
            Some(group) => group.sources.push(extent),
            None => {
                groups.push(CompactionGroup { sources: vec![extent], target: next_name(&extent) });
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_joined_only_with_others_that_go_at_about_the_same_time() {
        const HOUR_MS: i64 = 3_600_000;
        let extent = |hour: i64| SegmentExtent {
            base: Offset(hour),
            end: Offset(hour + 1),
            bytes: 10,
            created: TimestampMs(0),
            max_timestamp: TimestampMs(hour * HOUR_MS),
            revision: 0,
            shared: None,
        };
        let extents: Vec<SegmentExtent> = (0..48).map(extent).collect();
        let joined = |retention_ms: Option<u64>| -> Vec<usize> {
            let limits = PartitionLimits { retention_ms, ..PartitionLimits::default() };
            group(&extents, &limits).iter().map(|group| group.sources.len()).collect()
        };
        assert_eq!(joined(None), [48]);
        assert_eq!(joined(Some(24 * HOUR_MS.cast_unsigned())), [3; 16]);
        assert_eq!(joined(Some(0)), [1; 48]);
    }
}
