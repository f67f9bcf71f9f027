//! Which partition is compacted next, and how what comes of it takes its place: one at a time, beside the loop.
//!
//! A segment that was written anew has another name than those that it was made of. It is on stable storage before the store
//! names it, and they go only when the log says durably that nothing rests on them. So a crash at any point leaves one or the
//! other whole, and the next start removes what nobody names.

use core::time::Duration;
use std::collections::BTreeSet;

use ringmain_wal::names::SegmentName;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use super::aging::Clock;
use super::removal::Void;
use super::{PartitionLimits, Resident, Store};
use crate::compaction::{
    Compacted, CompactionGroup, CompactionNews, CompactionRequest, Obstacle, Replacement,
};
use crate::effect::{Effect, Effects};
use crate::partition::Partition;
use crate::partition::transactions::AbortedSet;
use crate::time::{Mono, Now};

/// After a compaction that could not be, for want of room, descriptors or an executor.
const REST: Duration = Duration::from_secs(60);
/// Where records go by age, segments are joined whose newest records differ by one such part of it at most: what is old stays as long as
/// anything that lies in its segment.
const PARTS_OF_RETENTION: u64 = 8;

/// What is compacted, and when it is looked again for what is to be.
#[derive(Debug, Default)]
pub(super) struct Compactions {
    /// Some partition has asked for it.
    is_wanted: bool,
    due: Option<Mono>,
    /// What the last look found, the partition last that is to be next.
    candidates: Vec<PartitionId>,
    /// When this start looked first.
    began: Option<TimestampMs>,
    under_way: Option<UnderWay>,
    /// Partitions with a segment that cannot be read: not before the next start.
    set_aside: BTreeSet<PartitionId>,
}

#[derive(Debug)]
struct UnderWay {
    partition: PartitionId,
    /// As it was when the compaction began: void if it has moved.
    truncations: u64,
    /// What has still to be replaced, and by what.
    groups: Vec<CompactionGroup>,
    /// What was deleted below is forgotten.
    deletions_upto: Offset,
    only_aborted: bool,
    /// Not even those go: only the files are others.
    is_copy: bool,
    is_cancelled: bool,
}

impl Compactions {
    /// A partition has new limits.
    pub(super) fn want(&mut self, is_wanted: bool) {
        self.is_wanted |= is_wanted;
    }

    /// A partition begins anew: what could not be read of it is gone.
    pub(super) fn begin_anew(&mut self, partition: PartitionId) {
        self.set_aside.remove(&partition);
    }

    /// A partition may be compacted from now on.
    pub(super) fn add(&mut self, partition: PartitionId) {
        self.candidates.push(partition);
    }

    /// Nothing can be compacted until then.
    fn rest(&mut self, until: Mono) {
        self.candidates.clear();
        self.due = Some(until);
    }

    /// When there is something to do although nothing happens.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let is_free = self.is_wanted && self.under_way.is_none();
        let due = if self.candidates.is_empty() { self.due.unwrap_or_default() } else { Mono::default() };
        is_free.then_some(due)
    }

    /// Whether this segment of `partition`, or any of its segments, is read or made.
    pub(super) fn works_on(&self, partition: PartitionId, base: Option<Offset>) -> bool {
        let is_in = |group: &CompactionGroup| {
            base.is_none_or(|base| group.sources.iter().any(|source| source.base == base))
        };
        let mut under_way = self.under_way.iter().filter(|under_way| under_way.partition == partition);
        under_way.any(|under_way| base.is_none() || under_way.groups.iter().any(is_in))
    }

    /// The names of what may have been begun for a partition.
    pub(super) fn begun(&self, partition: PartitionId) -> Vec<SegmentName> {
        let under_way = self.under_way.iter().filter(|under_way| under_way.partition == partition);
        under_way.flat_map(|under_way| under_way.groups.iter().map(|group| group.target)).collect()
    }
}

impl Store {
    /// Between two looks for partitions to be compacted.
    pub const fn compaction_every(&self) -> Duration {
        self.config.upkeep.compaction_every
    }

    /// Begins the compaction that is due, and ends the one that something waits for.
    pub(super) fn compact<M>(&mut self, now: Now, effects: &mut Effects<M>) {
        if self.is_compaction_void()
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
            self.compaction.is_wanted =
                self.sparse.has_found() || self.residents.iter().flatten().any(Resident::may_be_compacted);
            if self.is_ready() {
                self.look_for_aged(clock);
                if self.sparse.has_found()
                    && self.residents.iter().flatten().all(|here| self.copyable(here).is_none())
                {
                    self.sparse.take_next();
                }
                self.compaction.candidates = self.dirty_partitions(clock);
            }
        }
        // What is written anew needs room before what it was made of gives any back, on the disk and in the log, where the state of its
        // partition goes with every segment.
        if self.is_disk_full() || self.lacks_log(false, self.commit.gathered_bytes()) {
            return self.compaction.candidates.clear();
        }
        let mut candidates = core::mem::take(&mut self.compaction.candidates);
        let next = core::iter::from_fn(|| candidates.pop()).find_map(|id| {
            let sifting = self.compaction_of(id, clock).or_else(|| self.purge_of(id, clock));
            sifting.map(|request| (request, false)).or_else(|| Some((self.copy_of(id, clock)?, true)))
        });
        self.compaction.candidates = candidates;
        if let Some((request, is_copy)) = next {
            self.compaction.under_way = Some(UnderWay {
                partition: request.partition,
                truncations: self.partition(request.partition).map_or(0, Partition::truncations),
                groups: request.groups.clone(),
                deletions_upto: request.deletions_upto,
                only_aborted: request.only_aborted,
                is_copy,
                is_cancelled: false,
            });
            effects.push(Effect::Compact { request: Box::new(request) });
        }
    }

    /// All copies of a replicated partition hold its log below this offset: what was deleted there is forgotten in its time. It may go
    /// back, when a copy begins anew.
    pub fn note_held_by_all(&mut self, id: PartitionId, offset: Offset) {
        if let Some(&slot) = self.slots.get(&id) {
            super::resident(&mut self.residents, slot).held_by_all = offset;
        }
    }

    /// Word of the compaction under way.
    ///
    /// # Panics
    /// When none is.
    pub fn handle_compacted<M>(&mut self, now: Now, compacted: Compacted, effects: &mut Effects<M>) {
        let Compacted { partition: id, news } = compacted;
        match news {
            CompactionNews::Written(replacement) => {
                let takes_too_much = self.takes_too_much();
                // That room is for the entries that let files of the log go: without them nothing goes on here.
                let lacks_log = self.lacks_log(true, self.commit.gathered_bytes());
                let under_way = self.compaction.under_way.as_mut().expect("a compaction is under way");
                let group = under_way.groups.remove(0);
                let is_void = under_way.is_cancelled || takes_too_much || lacks_log;
                if is_void || !self.replace(id, *replacement, effects) {
                    self.remove_begun(id, vec![group.target]);
                    // What follows rests on what could not be replaced.
                    if let Some(under_way) = &mut self.compaction.under_way
                        && !core::mem::replace(&mut under_way.is_cancelled, true)
                    {
                        effects.push(Effect::CancelCompaction);
                    }
                }
            }
            CompactionNews::Ended(result) => {
                let is_void = self.is_compaction_void();
                let under_way = self.compaction.under_way.take().expect("a compaction ends once");
                self.remove_begun(id, under_way.groups.iter().map(|group| group.target).collect());
                self.judge_compaction(now.mono, id, is_void || under_way.is_cancelled, result);
            }
        }
    }

    /// Removes what was written and is not named. With its partition it goes anyway.
    fn remove_begun(&mut self, id: PartitionId, begun: Vec<SegmentName>) {
        if !begun.is_empty() && self.partition(id).is_some() {
            self.removal.remove(Void::Segments(id, begun));
        }
    }

    fn judge_compaction(&mut self, now: Mono, id: PartitionId, is_void: bool, result: Result<(), Obstacle>) {
        let (path, problem) = match result {
            Ok(()) => {
                self.counters.compactions += 1;
                // There may be more: what there was no room for.
                return self.compaction.add(id);
            }
            Err(Obstacle::Cancelled) => return,
            Err(Obstacle::Unavailable) => return self.compaction.rest(now + REST),
            Err(Obstacle::Failed { error, .. }) if error.is_shortage() => {
                self.counters.compactions_failed += 1;
                return self.compaction.rest(now + REST);
            }
            // What was read may be void, and its file gone for good reason.
            Err(_) if is_void => return,
            Err(Obstacle::Damaged { path, position, reason }) => {
                self.damaged.insert(id);
                (path, format!("damaged at byte {position}: {reason}; its partition is not compacted"))
            }
            Err(Obstacle::Failed { path, error }) => (path, format!("cannot be compacted: {error}")),
        };
        self.counters.compactions_failed += 1;
        self.compaction.set_aside.insert(id);
        self.note_fault(id, path, problem);
    }

    /// Names a segment that was written anew in place of its sources. False where they have changed meanwhile.
    fn replace<M>(&mut self, id: PartitionId, replacement: Replacement, effects: &mut Effects<M>) -> bool {
        let Replacement { sources, segment, index, compacted_upto, forgotten_upto } = replacement;
        let truncations = self.compaction.under_way.as_ref().map(|under_way| under_way.truncations);
        let only_aborted = self.compaction.under_way.as_ref().is_some_and(|under_way| under_way.only_aborted);
        let is_copy = self.compaction.under_way.as_ref().is_some_and(|under_way| under_way.is_copy);
        let Some(&slot) = self.slots.get(&id) else { return false };
        let partition = &mut super::resident(&mut self.residents, slot).partition;
        if Some(partition.truncations()) != truncations
            || !partition.compacted(&sources, segment, compacted_upto.filter(|_| !only_aborted))
        {
            return false;
        }
        // At once: what is read from now on lacks them.
        partition.note_forgotten(forgotten_upto);
        // Their records went with a pass before this one: nobody reads them any more.
        partition.forget_aborted(forgotten_upto);
        if !only_aborted {
            super::resident(&mut self.residents, slot).arrivals.forget_below(segment.end);
        } else if !is_copy {
            self.handle_purged(slot, segment.end);
        }
        for source in &sources {
            self.reading.forget(id, Some(source.base), effects);
        }
        self.learn_index(id, segment.name(), &index);
        self.upkeep.want(id, segment.base);
        let bytes: u64 = sources.iter().map(|source| source.bytes).sum();
        self.counters.compacted_away_bytes += bytes.saturating_sub(segment.bytes);
        // Refused only when the log is being closed: then the next start finds the sources and does it again.
        if let Ok(sequence) = self.log_state(id) {
            let names = sources.iter().map(SegmentExtent::name).collect();
            self.removal.promise(sequence, Void::Segments(id, names));
        }
        true
    }

    /// Whether the compaction under way can come to nothing, or keeps something from being removed.
    fn is_compaction_void(&self) -> bool {
        let under_way = self.compaction.under_way.as_ref().filter(|under_way| !under_way.is_cancelled);
        under_way.is_some_and(|under_way| {
            let id = under_way.partition;
            let truncations = self.partition(id).map(Partition::truncations);
            let mut sources = under_way.groups.iter().flat_map(|group| &group.sources);
            self.closing
                || truncations != Some(under_way.truncations)
                || self.takes_too_much()
                || sources.any(|source| self.removal.concerns_segment(id, source.name()))
        })
    }

    /// Whether what the compaction under way leaves out is to stay by now: the topic keeps all records, or a copy has begun anew, which
    /// may get what was deleted and then has to hear of the deletion.
    fn takes_too_much(&self) -> bool {
        let Some(under_way) = self.compaction.under_way.as_ref().filter(|under_way| !under_way.only_aborted)
        else {
            return false;
        };
        let slot = self.slots.get(&under_way.partition);
        let here = slot.and_then(|slot| self.residents[slot.0].as_ref());
        here.is_some_and(|here| {
            let is_held = !here.partition.is_replicated() || here.held_by_all >= under_way.deletions_upto;
            here.limits.compaction.is_none() || !is_held
        })
    }

    /// What the age of records is told by.
    pub(super) fn clock(&mut self, now: Now) -> Clock {
        let now = self.retention.time(now);
        Clock { now, began: *self.compaction.began.get_or_insert(now) }
    }

    /// Partitions of whose bytes enough were not compacted yet, or some for too long: these and those with the largest part last.
    fn dirty_partitions(&self, clock: Clock) -> Vec<PartitionId> {
        let dirty = self.residents.iter().flatten().filter_map(|here| {
            let purge = || here.purgeable(self.aborted_kept()).map(|_| (true, 0));
            let copy = || self.copyable(here).map(|_| (false, 0));
            let urgency =
                self.compactable(here, clock).map(|(_, urgency)| urgency).or_else(purge).or_else(copy)?;
            Some((urgency, here.partition.id()))
        });
        let mut dirty: Vec<_> = dirty.collect();
        dirty.sort_unstable();
        dirty.into_iter().map(|(_, id)| id).collect()
    }

    /// What is to be compacted of a partition, if that is due, and how urgent it is: whether it is late, and how much of a million bytes
    /// is new.
    fn compactable<'a>(
        &self,
        here: &'a Resident,
        clock: Clock,
    ) -> Option<(&'a [SegmentExtent], (bool, u32))> {
        let (partition, limits) = (&here.partition, here.limits.compaction?);
        let compacted_upto = partition.segments().compacted_upto();
        // Most are compacted to their end.
        partition.segments().extents().last().filter(|last| last.end > compacted_upto)?;
        let extents = old_enough(partition, &here.limits, clock.now);
        let parts = dirty_parts(extents, compacted_upto);
        let is_late = parts > 0 && here.is_late(extents, clock);
        let is_possible = (is_late || parts > limits.dirty_parts) && self.can_write_anew(partition, extents);
        is_possible.then_some((extents, (is_late, parts)))
    }

    fn can_write_anew(&self, partition: &Partition, extents: &[SegmentExtent]) -> bool {
        let is_free = |extent: &SegmentExtent| {
            let names = [extent.name(), next_name(extent)];
            !names.into_iter().any(|name| self.removal.concerns_segment(partition.id(), name))
        };
        !partition.is_damaged()
            && !self.compaction.set_aside.contains(&partition.id())
            && extents.iter().all(is_free)
    }

    /// That a partition's aborted records go and no others, if that is due.
    fn purge_of(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.residents[self.slots.get(&id)?.0].as_ref()?;
        let extents =
            here.purgeable(self.aborted_kept()).filter(|it| self.can_write_anew(&here.partition, it))?;
        let alone =
            |extent: &SegmentExtent| CompactionGroup { sources: vec![*extent], target: next_name(extent) };
        let request = self.request_for(here, extents.iter().map(alone).collect(), clock)?;
        // So no keys are read.
        Some(CompactionRequest { only_aborted: true, compacted_upto: extents.last()?.end, ..request })
    }

    /// Segments in shared files that are being emptied.
    fn copyable(&self, here: &Resident) -> Option<Vec<SegmentExtent>> {
        self.sparse.segments_of(&here.partition).filter(|it| self.can_write_anew(&here.partition, it))
    }

    /// That segments get files of their own, with all that they hold, where little is needed of those that they share.
    fn copy_of(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.residents[self.slots.get(&id)?.0].as_ref()?;
        let extents = self.copyable(here)?;
        let request = self.request_for(here, group(&extents, &here.limits), clock)?;
        let (aborted, compacted_upto) = (AbortedSet::default(), extents.last()?.end);
        Some(CompactionRequest { only_aborted: true, aborted, compacted_upto, ..request })
    }

    /// The compaction of a partition, if that is due.
    fn compaction_of(&self, id: PartitionId, clock: Clock) -> Option<CompactionRequest> {
        let here = self.residents[self.slots.get(&id)?.0].as_ref()?;
        let (extents, _) = self.compactable(here, clock)?;
        self.request_for(here, group(extents, &here.limits), clock)
    }

    fn request_for(
        &self,
        here: &Resident,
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
            compacted_upto: partition.segments().compacted_upto(),
            log_start: partition.log_start(),
            deletions_upto: if partition.is_replicated() { here.held_by_all } else { Offset(i64::MAX) },
            epochs: partition.epochs().clone(),
            remembered,
            aborted: partition.transactions().aborted_within(Offset::ZERO..end).collect(),
            now: clock.now,
            delete_retention_ms: limits.delete_retention_ms,
            keys_max: config.compaction_keys_max,
            secret: self.config.commit.salt,
            bytes_per_second: config.compaction_bytes_per_second,
        })
    }
}

/// The oldest segments up to the first that grows, or that has a record which is too young to be replaced or not stable.
fn old_enough<'a>(
    partition: &'a Partition,
    limits: &PartitionLimits,
    now: TimestampMs,
) -> &'a [SegmentExtent] {
    let extents = partition.segments().extents();
    let open = partition.segments().open().map(|open| open.base);
    let lag_ms = limits.compaction.map_or(0, |compaction| compaction.lag_ms);
    let lag_ms = i64::try_from(lag_ms).unwrap_or(i64::MAX);
    let is_young =
        |extent: &SegmentExtent| lag_ms > 0 && newest_of(extent).get() > now.get().saturating_sub(lag_ms);
    let stable_end = partition.stable_end();
    let end = extents
        .iter()
        .position(|extent| Some(extent.base) == open || is_young(extent) || extent.end > stable_end);
    &extents[..end.unwrap_or(extents.len())]
}

/// The time of a segment's newest record, or of its file where no record has one.
const fn newest_of(extent: &SegmentExtent) -> TimestampMs {
    if extent.max_timestamp.get() < 0 { extent.created } else { extent.max_timestamp }
}

/// How much of a million of their bytes lies in segments that were not compacted, or not to their end; something, if there is
/// any.
fn dirty_parts(extents: &[SegmentExtent], compacted_upto: Offset) -> u32 {
    let dirty = extents.iter().filter(|extent| extent.end > compacted_upto);
    let dirty: u128 = dirty.map(|extent| u128::from(extent.bytes)).sum();
    let all: u128 = extents.iter().map(|extent| u128::from(extent.bytes)).sum();
    (dirty * 1_000_000).div_ceil(all.max(1)) as u32
}

/// What a segment is called once it is written anew.
const fn next_name(extent: &SegmentExtent) -> SegmentName {
    SegmentName { base: extent.base, revision: extent.revision + 1, is_shared: false }
}

/// Neighbours that fit one segment together and go at about the same time, each group under the next revision of its first.
fn group(extents: &[SegmentExtent], limits: &PartitionLimits) -> Vec<CompactionGroup> {
    // Counted from a fixed time, so that joining them over and over gets no further.
    let span_of = |extent: &SegmentExtent| {
        limits.retention_ms.map(|age_ms| {
            let span_ms = i64::try_from(age_ms / PARTS_OF_RETENTION).unwrap_or(i64::MAX).max(1);
            newest_of(extent).get().div_euclid(span_ms)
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
