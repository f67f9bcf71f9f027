//! Finds the records that only the old primary has, and saves them to files.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use ringmain_admin::documents::RecordDocument;
use ringmain_base::files::Readers;
use ringmain_client::{Client, Start};
use ringmain_metadata::config::SettingsInForce;
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::mirror::TopicStatus;
use serde::Serialize;

use super::read;
use crate::clock::now;
use crate::failure::Failure;

/// How many offsets before a promoted end are compared.
const COMPARED_OFFSETS: i64 = 100;

/// Records that expire within this time count as expired.
const CLOCK_SKEW_MS: i64 = 5_000;

/// A partition of the old primary that the reverse mirror cannot continue. Fields may only be added: programs read them.
#[derive(Debug, Serialize)]
pub(super) struct Gap {
    pub(super) partition: u32,
    /// The first offset to save.
    pub(super) from_offset: i64,
    /// The end of the partition.
    pub(super) to_offset: i64,
    /// It could not be shown to be what the mirror had copied, so all of it is saved.
    pub(super) diverged: bool,
    /// The promoted cluster was restored without these records, and has the same ones after them.
    #[serde(skip)]
    pub(super) is_unrestored: bool,
    /// The number of committed records that were saved.
    pub(super) records: u64,
    /// The number of offsets before `from_offset` that the mirror had not copied, and that the old primary has deleted since.
    pub(super) lost_offsets: u64,
    pub(super) file: Option<String>,
}

impl Gap {
    /// Describes the records that neither cluster has, if there are any.
    pub(super) fn describe_loss(&self, topic: &str) -> Option<String> {
        let (first, last) =
            (self.from_offset.saturating_sub_unsigned(self.lost_offsets), self.from_offset - 1);
        (self.lost_offsets > 0).then(|| {
            format!(
                "offsets {first} to {last} of {topic}/{} are lost: the mirror had not copied them, and the old primary has deleted them since",
                self.partition
            )
        })
    }
}

/// Compares a topic of the old primary with its promoted copy. Without a gap, it can be adopted. It `is_original` if it has the id that
/// the mirror has copied.
pub(super) async fn find(
    old: &Client,
    new: &Client,
    topic: &TopicStatus,
    is_original: bool,
) -> Result<Vec<Gap>, Failure> {
    let name = &topic.name;
    let old_ends = read::known_ends(old, name).await?;
    // The promoted cluster may lack a topic that the mirror has not had.
    let new_ends = if topic.partitions.is_empty() { Vec::new() } else { read::known_ends(new, name).await? };
    let mut gaps = Vec::new();
    for index in 0..old_ends.len().max(topic.partitions.len()) {
        let partition = PartitionIndex(index as u32);
        let (start, end) = old_ends.get(index).map_or((Offset::ZERO, Offset::ZERO), |it| (it.start, it.end));
        let (from, diverged) = match topic.partitions.get(index).filter(|_| index < new_ends.len()) {
            // It was added after the mirror last reached the old primary.
            None => (start, false),
            Some(status) => {
                let unknown = || format!("the promoted end of {name}/{partition} is not known");
                let promoted = status.end.ok_or_else(|| Failure::failed("no_leader", unknown()))?;
                let is_copied = !status.is_stopped
                    && promoted <= end
                    && ends_alike(old, new, name, partition, start..promoted).await?.unwrap_or(is_original);
                if is_copied && promoted == end {
                    continue;
                }
                if is_copied { (promoted.max(start), false) } else { (start, true) }
            }
        };
        let (from_offset, to_offset) = (from.get(), end.get());
        let copied_end = topic.partitions.get(index).and_then(|status| status.end).unwrap_or(Offset::ZERO);
        let lost_offsets =
            if is_original { u64::try_from(start.get() - copied_end.get()).unwrap_or(0) } else { 0 };
        gaps.push(Gap {
            partition: partition.get(),
            from_offset,
            to_offset,
            diverged,
            is_unrestored: false,
            lost_offsets,
            records: 0,
            file: None,
        });
    }
    Ok(gaps)
}

/// Returns what the old primary has of the records that a restore of the promoted cluster has left out, before its `later` gaps.
pub(super) async fn find_unrestored(
    old: &Client,
    new: &Client,
    topic: &str,
    later: &[Gap],
) -> Result<Vec<Gap>, Failure> {
    let (ends, mut gaps) = (read::known_ends(old, topic).await?, Vec::new());
    for missing in new.list_gaps(Some(topic)).await? {
        let partition = missing.index.get();
        let Some(own) = ends.get(partition as usize) else { continue };
        let end =
            later.iter().find(|gap| gap.partition == partition).map_or(own.end.get(), |gap| gap.from_offset);
        let (from_offset, to_offset) =
            (missing.offsets.start.max(own.start).get(), missing.offsets.end.get().min(end));
        gaps.extend((from_offset < to_offset).then_some(Gap {
            partition,
            from_offset,
            to_offset,
            diverged: false,
            is_unrestored: true,
            lost_offsets: 0,
            records: 0,
            file: None,
        }));
    }
    Ok(gaps)
}

/// Returns whether the old primary's topic cannot continue in place, even if it has no records of its own: it lacks first records, was
/// restored with gaps, or is encrypted only on the promoted cluster.
pub(super) async fn must_be_replaced(old: &Client, new: &Client, topic: &str) -> Result<bool, Failure> {
    let lacks_encryption =
        settings(new, topic).await?.is_encrypted && !settings(old, topic).await?.is_encrypted;
    Ok(lacks_encryption
        || !old.list_gaps(Some(topic)).await?.is_empty()
        || lacks_start(old, new, topic).await?)
}

/// Returns whether the old primary has deleted records that the promoted cluster has, and is to keep. A mirror only appends.
async fn lacks_start(old: &Client, new: &Client, topic: &str) -> Result<bool, Failure> {
    let (own, kept) = (settings(old, topic).await?.limits(), settings(new, topic).await?.limits());
    // Each cluster deletes whole segments of its own, so their starts differ even if both are at the same limit.
    if kept.retention_bytes.is_some_and(|bytes| own.retention_bytes.is_none_or(|own| own >= bytes)) {
        return Ok(false);
    }
    let unexpired = |ms| Start::Time(TimestampMs(now().get().saturating_sub_unsigned(ms) + CLOCK_SKEW_MS));
    let oldest = kept.retention_ms.map_or(Start::Beginning, unexpired);
    let ends = read::known_ends(old, topic).await?.into_iter().zip(read::known_ends(new, topic).await?);
    for (index, (own, kept)) in (0..).zip(ends) {
        if own.start > kept.start && new.offset_of(topic, PartitionIndex(index), oldest).await? < own.start {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) async fn settings(client: &Client, topic: &str) -> Result<SettingsInForce, Failure> {
    let configs =
        client.describe_topic(topic).await?.configs.into_iter().map(|entry| (entry.key, entry.value));
    Ok(SettingsInForce::of(&configs.collect()))
}

/// Returns whether the last records of `range` in the old primary are those of the copy. Either side may have compacted or deleted some
/// of them. Returns `None` if the copy has none left.
async fn ends_alike(
    old: &Client,
    new: &Client,
    topic: &str,
    partition: PartitionIndex,
    range: Range<Offset>,
) -> Result<Option<bool>, Failure> {
    let from = Offset(range.end.get() - COMPARED_OFFSETS).max(range.start);
    let originals = read::collect_retained(old, topic, partition, from..range.end).await?;
    let copies = read::collect_retained(new, topic, partition, from..range.end).await?;
    let pairs =
        originals.iter().filter_map(|it| Some((it, copies.iter().find(|copy| copy.offset == it.offset)?)));
    let matches: Vec<bool> = pairs.map(|(original, copy)| read::is_same(original, copy)).collect();
    Ok((originals.is_empty() || !matches.is_empty()).then(|| !matches.contains(&false)))
}

/// Writes the records of a gap, if it has any, to a file below `directory`. Returns when the file and its name are durable.
pub(super) async fn save(
    old: &Client,
    topic: &str,
    id: TopicId,
    gap: &mut Gap,
    directory: &Path,
) -> Result<(), Failure> {
    let Gap { partition, from_offset, to_offset, .. } = *gap;
    if from_offset >= to_offset {
        return Ok(());
    }
    // The name includes the range, so that a repeated command cannot replace a file by one that retention has shortened.
    let path = directory.join(topic).join(format!("{partition}-{from_offset}-{to_offset}-{id}.jsonl"));
    let partial = path.with_extension("partial");
    let failed = |error: io::Error| {
        Failure::failed("cannot_save", format!("cannot write {}: {error}", path.display()))
            .hint("the topic was not deleted; repeat the command, with another --save-to if necessary")
    };
    let mut file = BufWriter::new(create(&partial).map_err(failed)?);
    let range = Offset(from_offset)..Offset(to_offset);
    let write = |record| {
        gap.records += 1;
        let written = serde_json::to_writer(&mut file, &RecordDocument::new(&record));
        written.map_err(io::Error::from).and_then(|()| file.write_all(b"\n")).map_err(failed)
    };
    read::scan(old, topic, PartitionIndex(partition), range, write).await?;
    if gap.records == 0 {
        return fs::remove_file(&partial).map_err(failed);
    }
    gap.file = Some(publish(file, &partial, &path).map_err(failed)?.display().to_string());
    Ok(())
}

/// Creates a file and its directories, for their owner only: the records were protected by ACLs.
pub(super) fn create(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        Readers::Owner.create_directories(directory)?;
    }
    Readers::Owner.create(path)
}

/// Syncs and renames a file, and returns its absolute path.
pub(super) fn publish(mut file: BufWriter<File>, partial: &Path, path: &Path) -> io::Result<PathBuf> {
    file.flush()?;
    file.get_ref().sync_all()?;
    fs::rename(partial, path)?;
    // Any of its directories may be new, also from an earlier attempt.
    rustix::fs::syncfs(file.get_ref())?;
    path.canonicalize()
}
