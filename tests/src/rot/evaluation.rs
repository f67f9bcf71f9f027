//! Checks one flipped bit by comparing what verification reports with the result of recovery. Everything runs in-process, and nothing is
//! written.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ringmain_metadata::catalog::Catalog;
use ringmain_server::boot::disk::StoppedDirectory;
use ringmain_server::boot::verify::{Finding, verify};
use ringmain_server::boot::{BootOptions, Booted, Entropy, boot};
use ringmain_wal::group::LogSalt;
use ringmain_wal::names::{index_file_name, segment_file_name};
use ringmain_wal::state::PartitionState;
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, PartitionIndex, TimestampMs};

use super::error::CorruptionError;
use super::files::{FileKind, Flip};
use super::make::SHARDS;
use super::overlay::Overlay;
use super::stored::Stored;
use super::workload::{TOPICS, Written, WrittenPartition};

/// The effect of a flipped bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// Nothing is reported, and recovery finds the same data as before.
    HarmlessFlip,
    /// The damage is reported, and everything is still served.
    ReportedAllServed,
    /// The damage is reported, and the affected data is not served.
    ReportedPartRefused,
    /// The damage is reported, and the node refuses to start.
    ReportedStartRefused,
}

/// All outcomes.
pub(super) const OUTCOMES: [Outcome; 4] = [
    Outcome::HarmlessFlip,
    Outcome::ReportedAllServed,
    Outcome::ReportedPartRefused,
    Outcome::ReportedStartRefused,
];

/// Classifies flips, using the directory's contents from before any corruption.
#[derive(Debug)]
pub(super) struct Evaluator {
    root: PathBuf,
    written: Written,
    before: Started,
    /// Number of meaningful bytes in each segment and index file.
    counted_bytes: BTreeMap<String, u64>,
}

/// The result of recovery.
#[derive(Debug, PartialEq)]
struct Started {
    catalog: Catalog,
    /// The state of each partition, without its records. Those are compared with what was written.
    states: BTreeMap<PartitionId, PartitionState>,
    damaged: Vec<PartitionId>,
    /// Number of acknowledged records that are served.
    records: u64,
}

impl Evaluator {
    /// Takes the baseline from the directory `root`, which must still be intact.
    pub(super) fn of(root: &Path, written: &Written) -> Result<Self, CorruptionError> {
        let findings = look_through(root)?;
        if !findings.is_empty() {
            return Err(CorruptionError::Unsound(format!("{findings:?}")));
        }
        let before =
            start(root, written).map_err(CorruptionError::Unsound)?.map_err(CorruptionError::Unsound)?;
        if before.records != written.records() {
            let what = format!("{} of {} records are served", before.records, written.records());
            return Err(CorruptionError::Unsound(what));
        }
        let counted_bytes = count_bytes(root, &before).map_err(CorruptionError::io("reading an index"))?;
        Ok(Self { root: root.to_owned(), written: written.clone(), before, counted_bytes })
    }

    /// Returns all index files with their number of meaningful bytes.
    pub(super) fn indexes(&self) -> impl Iterator<Item = (&str, u64)> {
        let all = self.counted_bytes.iter().map(|(path, bytes)| (path.as_str(), *bytes));
        all.filter(|(path, _)| path.ends_with(".index"))
    }

    /// Determines the effect of the flipped bit.
    pub(super) fn evaluate(&self, flip: &Flip) -> Result<Outcome, CorruptionError> {
        let violation = |what: String| CorruptionError::Violation { flip: flip.to_string(), what };
        let findings = look_through(&self.root)?;
        let is_position = |finding: &&Finding| {
            finding.path == flip.path && finding.position.is_none_or(|position| position <= flip.position)
        };
        let location = findings.iter().find(is_position);
        let is_damage = findings.iter().any(|finding| finding.kind.is_damage());
        if location.is_none() && !findings.is_empty() {
            return Err(violation(format!("told at another place: {findings:?}")));
        }
        let after = match start(&self.root, &self.written).map_err(violation)? {
            Ok(after) => after,
            Err(_) if is_damage => return Ok(Outcome::ReportedStartRefused),
            Err(error) => return Err(violation(format!("no start is made, which nobody tells: {error}"))),
        };
        self.evaluate_kind(flip, &findings, &after).map_err(violation)?;
        match (findings.is_empty(), after.records == self.before.records) {
            (true, _) if after == self.before => Ok(Outcome::HarmlessFlip),
            (true, _) => Err(violation(format!("nothing is told, but a start finds {after:?}"))),
            (false, true) => Ok(Outcome::ReportedAllServed),
            (false, false) if is_damage => Ok(Outcome::ReportedPartRefused),
            (false, false) => Err(violation(format!(
                "{} of {} records are left, and that is no damage: {findings:?}",
                after.records, self.before.records
            ))),
        }
    }

    /// Checks the additional invariants for the kind of file that was hit.
    fn evaluate_kind(&self, flip: &Flip, findings: &[Finding], after: &Started) -> Result<(), String> {
        match flip.kind {
            FileKind::Segment | FileKind::Index
                if (flip.position < self.counted_bytes(&flip.path)?) == findings.is_empty() =>
            {
                Err(format!("what is told is not whether the byte counts: {findings:?}"))
            }
            FileKind::Index if findings.iter().any(|finding| finding.kind.is_damage()) => {
                Err(format!("an index is called damage: {findings:?}"))
            }
            FileKind::Index if *after != self.before => {
                Err(format!("an index changes what a start finds: {after:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of meaningful bytes in a segment or index file.
    fn counted_bytes(&self, path: &str) -> Result<u64, String> {
        self.counted_bytes.get(path).copied().ok_or_else(|| format!("no partition names {path}"))
    }

    /// Returns all topic batches that are stored in segments.
    pub(super) fn segment_batches(&self) -> Result<Vec<SegmentBatch>, CorruptionError> {
        let mut batches = Vec::new();
        for (id, state) in &self.before.states {
            let Some(topic) = self.before.catalog.topic_of(*id) else { continue };
            let partition =
                find_partition(&self.written, &topic.name, id.index).map_err(CorruptionError::Unsound)?;
            for extent in &state.segments {
                let path = segment_file_name(*id, extent.name());
                let bytes =
                    fs::read(self.root.join(&path)).map_err(CorruptionError::io("reading a segment"))?;
                let mut position = 0;
                for batch in Batches::new(&bytes[..usize::try_from(extent.bytes).unwrap_or(usize::MAX)]) {
                    let (header, batch) =
                        batch.map_err(|error| CorruptionError::Unsound(error.to_string()))?;
                    let range = position..position + batch.len() as u64;
                    position = range.end;
                    batches.push(SegmentBatch {
                        partition: *partition,
                        path: path.clone(),
                        range,
                        base: header.base_offset,
                    });
                }
            }
        }
        Ok(batches)
    }
}

/// A batch stored in a segment.
#[derive(Clone, Debug)]
pub(super) struct SegmentBatch {
    pub(super) partition: WrittenPartition,
    /// The segment, relative to the data directory.
    pub(super) path: String,
    /// The batch's byte range in the segment.
    pub(super) range: Range<u64>,
    pub(super) base: Offset,
}

fn look_through(root: &Path) -> Result<Vec<Finding>, CorruptionError> {
    let mut directory = StoppedDirectory::lock(root)
        .map_err(|error| CorruptionError::Unsound(format!("it cannot be read: {error:?}")))?;
    let mut findings = Vec::new();
    let verified = verify(&mut directory, &mut |finding| {
        findings.push(finding);
        Ok(())
    });
    verified.map_err(|_| CorruptionError::Unsound("a look through it was stopped".to_owned()))?;
    Ok(findings)
}

/// Runs recovery. The inner error says why the node cannot start. The outer error means that a served record differs from what was written.
fn start(root: &Path, written: &Written) -> Result<Result<Started, String>, String> {
    let options = BootOptions {
        node: NodeId(0),
        shards: SHARDS,
        // Prevents flushing.
        tail_bytes_max: usize::MAX,
        now: TimestampMs(0),
        entropy: Entropy { cluster_id: [0; 16], disk_id: [0; 16], salt: LogSalt(0) },
    };
    let mut overlay = Overlay::over(root).map_err(|error| error.to_string())?;
    let Booted { catalog, partitions, damaged, .. } = match boot(&mut overlay, options, &mut |_| ()) {
        Ok(booted) => booted,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let mut started =
        Started { states: BTreeMap::new(), damaged: damaged.into_iter().collect(), records: 0, catalog };
    for partition in partitions.iter().flatten() {
        started.states.insert(partition.id(), partition.state());
        let Some(topic) = started.catalog.topic_of(partition.id()) else { continue };
        let expected = find_partition(written, &topic.name, partition.id().index)?;
        let stored = Stored::of(&mut overlay, partition)?;
        let mut next = 0;
        for (offset, content) in &stored.records {
            expected.check(*offset, content)?;
            if offset.get() < next {
                return Err(format!("{expected} serves {offset} twice"));
            }
            next = offset.get() + 1;
        }
        let served = stored.records.len() as u64;
        if served < expected.records && !stored.damaged {
            return Err(format!(
                "{expected} serves {served} of {} records as if they were all",
                expected.records
            ));
        }
        started.records += served;
    }
    if started.catalog.topics().count() != TOPICS.len() {
        return Err("a topic is gone".to_owned());
    }
    Ok(Ok(started))
}

/// Returns the number of meaningful bytes in every segment and its index file.
fn count_bytes(root: &Path, started: &Started) -> io::Result<BTreeMap<String, u64>> {
    /// The layout from `wal/src/segment/index/`: a header whose last field is the entry count, followed by the entries.
    const HEADER_BYTES: usize = 48;
    const ENTRY_BYTES: u64 = 24;
    let mut counted = BTreeMap::new();
    for (id, state) in &started.states {
        for extent in &state.segments {
            counted.insert(segment_file_name(*id, extent.name()), extent.bytes);
            let path = index_file_name(*id, extent.name());
            let index = match fs::read(root.join(&path)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                index => index?,
            };
            let entries = index[..HEADER_BYTES].last_chunk().map_or(0, |field| u32::from_le_bytes(*field));
            counted.insert(path, HEADER_BYTES as u64 + u64::from(entries) * ENTRY_BYTES);
        }
    }
    Ok(counted)
}

fn find_partition<'a>(
    written: &'a Written,
    topic: &str,
    index: PartitionIndex,
) -> Result<&'a WrittenPartition, String> {
    let is_it = |expected: &&WrittenPartition| expected.topic.name == topic && expected.index == index;
    let found = written.partitions.iter().find(is_it);
    found.ok_or_else(|| format!("nobody made the partition {topic}-{index}"))
}
