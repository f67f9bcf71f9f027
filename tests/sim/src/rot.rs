//! Injects corruption and read failures into segments and index files, and checks which refusals they justify and what must be reported.
//!
//! The simulated disk remembers what was written, so the checkers see every original record and excuse nothing else. A read may be refused
//! for a batch with a flipped bit, and for the following batches of the same segment up to the next one in an intact index file, because
//! those can only be reached through the damage.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_shard::event::FileError;
use ringmain_shard::inspection::{InspectionRequest, Intact, Unsound};
use ringmain_shard::partition::Partition;
use ringmain_wal::names::{
    PARTITIONS_DIRECTORY, SegmentName, SegmentPart, index_file_name, parse_partition_directory,
    parse_segment_name, segment_file_name,
};
use ringmain_wal::segment::Index;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::batch::{BatchHeader, RecordReader};
use ringmain_wire::ids::{Offset, PartitionId};

use super::MILLISECOND;
use super::checker::Violation;
use super::client::{READER, Reading};
use super::disk::Disk;
use super::queue::SimEvent;
use super::stored::Segment;
use super::world::{Phase, Step, World};

/// The corruption injected so far.
#[derive(Debug, Default)]
pub(super) struct Corruption {
    /// Every batch of a segment that was ever hit.
    hits: Vec<Hit>,
    /// Index files that were ever hit.
    indexes: BTreeSet<String>,
    /// Files that verification reported as damaged before this start.
    reported: BTreeSet<String>,
    /// For each partition, the time of the last failed read of one of its files.
    reads_failed: BTreeMap<PartitionId, u64>,
    /// Index files that could not be read since this start. The node may continue without them.
    indexes_unread: BTreeSet<String>,
}

/// A batch in which a bit has flipped.
#[derive(Clone, Debug)]
struct Hit {
    partition: PartitionId,
    /// Its segment.
    segment: SegmentName,
    batch: Placed,
}

/// A batch in a segment.
#[derive(Clone, Copy, Debug)]
struct Placed {
    base: Offset,
    next: Offset,
    position: u64,
    end: u64,
}

impl Placed {
    fn holds(&self, offset: Offset) -> bool {
        (self.base..self.next).contains(&offset)
    }

    fn covers(&self, position: u64) -> bool {
        (self.position..self.end).contains(&position)
    }
}

impl Corruption {
    /// Returns whether any segment of a partition was ever hit.
    pub(super) fn has_hit(&self, partition: PartitionId) -> bool {
        self.hits.iter().any(|hit| hit.partition == partition)
    }

    /// Returns whether a bit has ever flipped in the file at `path`.
    pub(super) fn has_hit_file(&self, path: &str) -> bool {
        self.indexes.contains(path)
            || self.hits.iter().any(|hit| segment_file_name(hit.partition, hit.segment) == path)
    }

    /// Notes that the node has started.
    pub(super) fn handle_started(&mut self) {
        self.indexes_unread.clear();
    }

    /// Clears the reported damage before a new verification.
    pub(super) fn clear_reported_damage(&mut self) {
        self.reported.clear();
    }

    /// Notes that verification reported a file as damaged.
    pub(super) fn handle_report(&mut self, path: &str) {
        self.reported.insert(path.to_owned());
    }
}

impl World {
    /// Corrupts segments and index files while the node is up.
    pub(super) fn rot(&mut self) {
        if self.phase == Phase::Active {
            self.flip_in_segments();
            let gap = self.random.disk.between(10, 150) * MILLISECOND;
            self.after(gap, SimEvent::Corruption);
        }
    }

    /// Flips bits in a few segments and index files.
    pub(super) fn flip_in_segments(&mut self) {
        let files = segment_files(&self.disk);
        for _ in 0..self.random.disk.between(1, 3) {
            let wanted = if self.random.disk.chance(400) { SegmentPart::Index } else { SegmentPart::Data };
            let candidates: Vec<_> = files.iter().filter(|(_, _, part)| *part == wanted).collect();
            if candidates.is_empty() {
                continue;
            }
            let (partition, segment, part) = **self.random.disk.pick(&candidates);
            // Rarely corrupt the metadata: without its topics the node refuses to start, and nothing more can be tested.
            if partition == PartitionId::METADATA && self.random.disk.chance(950) {
                continue;
            }
            let is_index = part == SegmentPart::Index;
            let path = if is_index { index_file_name } else { segment_file_name }(partition, segment);
            let Some(inode) = self.disk.find(&path) else { continue };
            let found = Segment::find(&self.disk, partition, segment);
            // Most of an index file is unused space for further entries.
            let (disk, random) = (&mut self.disk, &mut self.random.disk);
            let flip =
                |_| if is_index { disk.flip(inode, random) } else { found.as_ref()?.flip(disk, random) };
            let Some(position) = (0..16).find_map(flip) else { continue };
            self.note("segment rots", [u64::from(is_index), segment.base.get() as u64, position]);
            if is_index {
                self.met.index_flips += 1;
                self.rot.indexes.insert(path);
                continue;
            }
            let written = found.map(|found| found.written(&self.disk)).unwrap_or_default();
            if let Some(batch) = placed(&written, segment.base).find(|batch| batch.covers(position)) {
                self.met.segment_flips += 1;
                self.rot.hits.push(Hit { partition, segment, batch });
            }
        }
    }

    /// Checks a response which says that a client's next record is damaged. Returns where the client may resume.
    pub(super) fn check_read_refusal(
        &mut self,
        index: usize,
        reading: Reading,
    ) -> Result<Option<Offset>, Violation> {
        let Reading { partition, next: offset, since } = reading;
        if self.checker.is_damaged(partition) {
            return Ok(None);
        }
        if self.rot.reads_failed.get(&partition).is_some_and(|&failed| failed >= since) {
            self.met.failure_refusals += 1;
            return Ok(Some(offset));
        }
        let refused = format!("client {index} is refused offset {offset} of {partition} as damaged");
        let excuse_of = |offset| {
            if index == READER {
                self.excuse_now(partition, offset)
            } else {
                self.excuse_ever(partition, offset)
            }
        };
        if index == READER {
            let faults = self.node.shards().iter().map(|shard| shard.host.storage_faults()).sum::<u64>();
            if faults == 0 {
                return Err(Violation { invariant: "I14", what: format!("{refused}, and no fault is told") });
            }
        }
        let excuse = excuse_of(offset).or_else(|| excuse_of(self.next_record(partition, offset)));
        if excuse.is_none() {
            let served = self.node.partition(partition);
            let extents = served.map(|served| served.segments().extents()).unwrap_or_default();
            let hits: Vec<Vec<Placed>> =
                extents.iter().map(|&extent| self.hits_now(partition, extent)).collect();
            let indexes: Vec<_> =
                extents.iter().map(|&extent| self.intact_index(partition, extent)).collect();
            let what = format!("{refused}, where {hits:?} of {extents:?} have rotted, with {indexes:?}");
            return Err(Violation { invariant: "I14", what });
        }
        self.met.rot_refusals += 1;
        Ok(excuse.flatten())
    }

    /// Returns the offset of the next existing record. Clients do not see records that compaction removed.
    fn next_record(&self, partition: PartitionId, offset: Offset) -> Offset {
        let served = self.node.partition(partition);
        let extents = served.map(|served| served.segments().extents()).unwrap_or_default();
        let mut next = offset;
        for extent in extents.iter().filter(|extent| extent.end > offset) {
            let found = Segment::find(&self.disk, partition, extent.name());
            let written = found.map(|found| found.written(&self.disk)).unwrap_or_default();
            for batch in placed(&written, extent.base) {
                if batch.next <= next {
                    continue;
                }
                let stored = &written[batch.position as usize..batch.end as usize];
                if has_record_from(stored, next) {
                    return next;
                }
                next = batch.next;
            }
        }
        next
    }

    /// Returns whether a possibly stale response may refuse a record, and if known, where the reader resumes.
    fn excuse_ever(&self, partition: PartitionId, offset: Offset) -> Option<Option<Offset>> {
        let mut hits = self.rot.hits.iter().filter(|hit| hit.partition == partition);
        let held = hits.clone().find(|hit| hit.batch.holds(offset)).map(|hit| hit.batch.next);
        let is_behind = |hit: &Hit| {
            let files = segment_files(&self.disk);
            let mut others =
                files.iter().filter(|(id, _, part)| *id == partition && *part == SegmentPart::Data);
            hit.batch.base <= offset
                && !others.any(|&(_, other, _)| hit.segment.base < other.base && other.base <= offset)
        };
        (held.is_some() || hits.any(is_behind)).then_some(held)
    }

    /// Returns whether a record may be refused in the current state, and where the reader resumes.
    fn excuse_now(&self, partition: PartitionId, offset: Offset) -> Option<Option<Offset>> {
        let served = self.node.partition(partition)?;
        let extents = served.segments().extents();
        let extent = *extents.iter().rfind(|extent| extent.base <= offset && offset < extent.end)?;
        let written = Segment::find(&self.disk, partition, extent.name())?.written(&self.disk);
        let next = placed(&written, extent.base).find(|batch| batch.holds(offset))?.next;
        let hit = self.hits_now(partition, extent).into_iter().rfind(|hit| hit.base <= offset)?;
        let is_passed = || {
            let entries = self.intact_index(partition, extent).unwrap_or_default();
            let mut entries = entries.entries().iter();
            entries.any(|entry| entry.position > hit.position && entry.base <= offset)
        };
        (hit.holds(offset) || !is_passed()).then_some(Some(next))
    }

    /// Returns the batches of a segment that currently differ from what was written, in order.
    fn hits_now(&self, partition: PartitionId, extent: SegmentExtent) -> Vec<Placed> {
        let Some(found) = Segment::find(&self.disk, partition, extent.name()) else { return Vec::new() };
        let mut rotten = found.rotten(&self.disk);
        rotten.retain(|&position| position < extent.bytes);
        if rotten.is_empty() {
            return Vec::new();
        }
        let written = found.written(&self.disk);
        let is_hit = |batch: &Placed| rotten.iter().any(|&position| batch.covers(position));
        let batches = placed(&written, extent.base);
        // Ignore batches that a truncation has removed.
        batches.take_while(|batch| batch.base < extent.end).filter(is_hit).collect()
    }

    /// Returns the current index of a segment, if its file is intact.
    fn intact_index(&self, partition: PartitionId, extent: SegmentExtent) -> Option<Index> {
        let path = index_file_name(partition, extent.name());
        let inode = self.disk.find(&path).filter(|_| !self.rot.indexes_unread.contains(&path))?;
        let mut bytes = vec![0; self.disk.file_bytes(inode) as usize];
        self.disk.read(inode, 0, &mut bytes);
        let (index, footer) = Index::decode(&bytes).ok()?;
        ((footer.segment_bytes, footer.end) == (extent.bytes, extent.end)).then_some(index)
    }

    /// Checks that the verification before this start reported every corrupt batch of a recovered partition.
    pub(super) fn check_corruption_reported(&self, partition: &Partition) -> Step {
        for &extent in partition.segments().extents() {
            let path = segment_file_name(partition.id(), extent.name());
            let hits = self.hits_now(partition.id(), extent);
            if !hits.is_empty() && !self.rot.reported.contains(&path) {
                let what = format!("{path} has rotted, and no look through it tells: {hits:?}");
                return Err(Violation { invariant: "I14", what });
            }
        }
        Ok(())
    }

    /// Notes that a read of a segment or an index file failed.
    pub(super) fn note_read_failed(&mut self, path: &str) {
        self.note("read fails", [0; 3]);
        let named = path.strip_prefix(PARTITIONS_DIRECTORY).and_then(|path| path[1..].split_once('/'));
        let Some((directory, name)) = named else { return };
        let is_index = parse_segment_name(name).is_some_and(|(_, part)| part == SegmentPart::Index);
        self.met.segment_reads_failed += u64::from(!is_index);
        self.met.index_reads_failed += u64::from(is_index);
        if is_index {
            self.rot.indexes_unread.insert(path.to_owned());
        }
        if let Some(partition) = parse_partition_directory(directory) {
            self.rot.reads_failed.insert(partition, self.now);
        }
    }

    /// Returns whether meaningful bytes of the metadata log were corrupted.
    pub(super) fn is_metadata_corrupted(&self) -> bool {
        self.rot.has_hit(PartitionId::METADATA)
    }

    /// Records the corruption that exists when an inspection begins. The inspection must find it.
    pub(super) fn note_corruption_at_inspection(&mut self, shard: u16, request: &InspectionRequest) {
        let hits = self.hits_now(request.partition, request.extent);
        let found = Segment::find(&self.disk, request.partition, request.extent.name());
        let rotten = found.into_iter().flat_map(|found| found.rotten(&self.disk));
        let rotten = rotten.filter(|&position| hits.iter().any(|hit| hit.covers(position))).collect();
        self.node.shard(shard).rotten.insert(request.kind, rotten);
    }

    /// Compares an inspection's findings with the injected corruption.
    pub(super) fn check_inspection_result(
        &mut self,
        shard: u16,
        request: &InspectionRequest,
        result: &Result<Intact, Unsound>,
    ) -> Step {
        let path = request.path();
        let rotten = self.node.shard(shard).rotten.remove(&request.kind).unwrap_or_default();
        let broken = |what: String| Err(Violation { invariant: "I14", what });
        match result {
            Err(Unsound::Damaged { position, reason }) => {
                let is_there = |hit: &&Hit| {
                    let is_its = (hit.partition, hit.segment) == (request.partition, request.extent.name());
                    is_its && hit.batch.covers(*position)
                };
                if !self.rot.hits.iter().any(|hit| is_there(&hit)) {
                    return broken(format!(
                        "{request} is called damaged at byte {position} where nothing rotted: {reason}"
                    ));
                }
                self.met.rot_inspected += 1;
            }
            Err(Unsound::Changed { .. }) => {
                if !self.rot.has_hit_file(&path) {
                    return broken(format!("{request} is called changed where nothing rotted"));
                }
                self.met.rot_inspected += 1;
            }
            Ok(Intact { index_damage, .. }) => {
                let still = |location: &&u64| {
                    let found = Segment::find(&self.disk, request.partition, request.extent.name());
                    found.is_some_and(|found| found.rotten(&self.disk).contains(location))
                };
                if let Some(location) = rotten.iter().find(|location| still(location)) {
                    return broken(format!("{request} is called sound, and byte {location} has rotted"));
                }
                let is_hit = self.rot.has_hit_file(&request.index_path());
                self.met.indexes_mended += u64::from(index_damage.is_some() && is_hit);
            }
            Err(Unsound::Cancelled) => self.met.inspections_cancelled += 1,
            Err(Unsound::Failed { error, .. })
                if error.is_missing() && self.node.unreadable.contains(&request.partition) => {}
            Err(Unsound::Failed { error: FileError::Failed(_), path }) => {
                if self.plan.read_errors == 0 && self.plan.disk_errors == 0 {
                    return broken(format!("{request} cannot be inspected for {path}, and no disk failed"));
                }
                self.met.inspections_failed += 1;
            }
            Err(Unsound::Failed { .. } | Unsound::Unavailable) => {}
        }
        Ok(())
    }

    /// Checks that a truncation which had to look up its batch was rightly refused as damaged.
    pub(super) fn check_truncation_refusal(&self, partition: PartitionId) -> Step {
        let has_failed = self.rot.reads_failed.contains_key(&partition);
        if has_failed || self.rot.has_hit(partition) || self.checker.is_damaged(partition) {
            return Ok(());
        }
        let what = format!("a truncation of {partition} is refused as damaged where nothing rotted");
        Err(Violation { invariant: "I14", what })
    }
}

/// Returns all segment and index files with their partitions.
fn segment_files(disk: &Disk) -> Vec<(PartitionId, SegmentName, SegmentPart)> {
    let mut files = Vec::new();
    for directory in disk.list(PARTITIONS_DIRECTORY) {
        let Some(partition) = parse_partition_directory(&directory) else { continue };
        let names = disk.list(&format!("{PARTITIONS_DIRECTORY}/{directory}"));
        let parsed = names.iter().filter_map(|name| parse_segment_name(name));
        let counting = parsed.filter(|&(_, part)| part != SegmentPart::Stray);
        files.extend(counting.map(|(segment, part)| (partition, segment, part)));
    }
    files
}

/// Returns whether the batch has a record at or after `offset`.
fn has_record_from(batch: &[u8], offset: Offset) -> bool {
    let Ok(mut records) = RecordReader::new(batch, 1 << 20) else { return true };
    core::iter::from_fn(|| records.next()?.ok().map(|record| record.offset)).any(|found| found >= offset)
}

/// Returns the batches, as they were written, of a segment that starts at `base`.
fn placed(written: &[u8], base: Offset) -> impl Iterator<Item = Placed> {
    let (mut next, mut position) = (base, 0_usize);
    core::iter::from_fn(move || {
        let header = BatchHeader::parse(written.get(position..)?).ok()?;
        let end = position + header.length as usize;
        if header.base_offset != next || end > written.len() {
            return None;
        }
        let batch =
            Placed { base: next, next: header.next_offset(), position: position as u64, end: end as u64 };
        (next, position) = (batch.next, end);
        Some(batch)
    })
}
