//! Finds the logs of previous runs and replays them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};

use ringmain_shard::partition::tail::LogPosition;
use ringmain_shard::recovery::{CorruptedLog, Recovered, Recovery};
use ringmain_shard::store::LOG_DIRECTORY;
use ringmain_wal::checkpoint::Checkpoint;
use ringmain_wal::group::{EntryHead, EntryKind, Generation, LogId, Sequence, group_bytes};
use ringmain_wal::names::{is_spare_file_name, log_file_name, parse_log_file_name};
use ringmain_wal::replay::{
    Corruption, LogSource, Lost, ReadFailed, Replay, ReplayConfig, ReplayReport, ReplayedGroup,
};
use ringmain_wal::superblock::Superblock;
use ringmain_wire::ids::{Offset, PartitionId};

use super::directory::{ReadDirectory, belongs_to_filesystem};
use super::{BootError, BootReport, LogName};

/// The files of all logs, split by whether boot needs them.
pub(super) struct FoundLogs {
    /// The file numbers of the needed logs, by generation and shard.
    pub(super) needed: BTreeMap<(Generation, LogId), RangeInclusive<u32>>,
    /// Paths of the files that the checkpoint shows to be unneeded.
    pub(super) unneeded: Vec<String>,
}

/// The result of replaying all logs.
pub(super) struct Replayed {
    pub(super) recovered: Recovered,
    pub(super) report: BootReport,
    pub(super) logs: Vec<ReplayedLog>,
    /// Logs that should exist but have no file.
    pub(super) missing: Vec<(Generation, LogId)>,
}

/// The result of replaying one log.
pub(super) struct ReplayedLog {
    pub(super) generation: Generation,
    pub(super) log: LogId,
    pub(super) files: RangeInclusive<u32>,
    pub(super) report: ReplayReport,
    /// Batches in the log's commit groups, including relogged ones.
    pub(super) batches: u64,
    /// Bytes of the log's commit groups.
    pub(super) bytes: u64,
    /// The newest groups, if no boot has recorded the log yet. A write that never completed may be only in the disk's cache.
    pub(super) past_durable_lsn: Vec<GroupPastDurableLsn>,
}

/// A replayed commit group that no durable LSN covers.
pub(super) struct GroupPastDurableLsn {
    pub(super) file: u32,
    /// The group's byte range in the file.
    pub(super) range: Range<u64>,
}

/// Lists the files of all logs. Unneeded corrupt logs are kept for repair and appear in neither list.
pub(super) fn find_logs(
    directory: &mut dyn ReadDirectory,
    newest: Generation,
    known: &Checkpoint,
) -> Result<FoundLogs, BootError> {
    let mut found = FoundLogs { needed: BTreeMap::new(), unneeded: Vec::new() };
    for name in directory.list(LOG_DIRECTORY)?.into_iter().filter(|name| !belongs_to_filesystem(name)) {
        let path = format!("{LOG_DIRECTORY}/{name}");
        if is_spare_file_name(&path) {
            found.unneeded.push(path);
            continue;
        }
        let Some((generation, log, number)) = parse_log_file_name(&path) else {
            return Err(BootError::Stranger { path, expected: "a log file" });
        };
        if generation > newest {
            return Err(BootError::NewerLog { path, newest });
        }
        if generation < known.oldest_generation {
            if !known.logs.iter().any(|extent| (extent.generation, extent.log) == (generation, log)) {
                found.unneeded.push(path);
            }
            continue;
        }
        let files = found.needed.entry((generation, log)).or_insert(number..=number);
        *files = *files.start().min(&number)..=*files.end().max(&number);
    }
    Ok(found)
}

/// Replays every log in the order of generations.
pub(super) fn replay_logs(
    directory: &mut dyn ReadDirectory,
    before: &Superblock,
    known: &Checkpoint,
    found: &BTreeMap<(Generation, LogId), RangeInclusive<u32>>,
) -> Result<Replayed, BootError> {
    let mut recovery = Recovery::default();
    let mut report = BootReport::default();
    let (mut logs, mut missing) = (Vec::new(), Vec::new());
    let noted = known.logs.iter().filter(|extent| extent.generation >= known.oldest_generation);
    let names: BTreeSet<(Generation, LogId)> = found
        .keys()
        .copied()
        .chain(noted.map(|extent| (extent.generation, extent.log)))
        .chain(sole_logs(before, known))
        .collect();
    for (generation, log) in names {
        let extent = known.logs.iter().find(|extent| (extent.generation, extent.log) == (generation, log));
        let served_upto = extent.map(|extent| extent.last).filter(|last| *last > Sequence::ZERO);
        let name = LogName { generation: generation.0, log: log.0 };
        let Some(files) = found.get(&(generation, log)) else {
            // A previous run wrote this log, and it has since disappeared.
            missing.push((generation, log));
            let corruption = Corruption {
                file: 0,
                position: 0,
                first: Sequence(1),
                last: served_upto.unwrap_or(Sequence(1)),
                lost: Lost::Groups,
            };
            // A missing log names no partition, regardless of the log before it.
            recovery.begin_log(false);
            recovery.handle_log_corruption(&corruption, CorruptedLog { generation, log });
            report.rot.push((name, corruption));
            continue;
        };
        let position = (generation, log);
        let mut replayed = replay_log(directory, before, position, files, served_upto, &mut recovery)?;
        if served_upto.is_some() {
            // The boot that recorded the log has made these groups durable.
            replayed.past_durable_lsn.clear();
        }
        report.groups += replayed.report.groups;
        report.batches += replayed.batches;
        report.log_bytes += replayed.bytes;
        report.cuts.extend(replayed.report.cut.map(|cut| (name, cut)));
        report.rot.extend(replayed.report.rot.iter().map(|corruption| (name, corruption.clone())));
        report.mended.extend(replayed.report.mended.iter().map(|mended| (name, *mended)));
        logs.push(replayed);
    }
    Ok(Replayed { recovered: recovery.finish(), report, logs, missing })
}

/// Returns the logs of the last run once they are the only ones needed. Each of its shards has one, however short.
fn sole_logs(before: &Superblock, known: &Checkpoint) -> impl Iterator<Item = (Generation, LogId)> {
    let is_alone = before.generation > Generation(0) && known.oldest_generation == before.generation;
    let shards = if is_alone { before.shards } else { 0 };
    let generation = before.generation;
    (0..shards).map(move |shard| (generation, LogId(shard)))
}

fn replay_log(
    directory: &mut dyn ReadDirectory,
    superblock: &Superblock,
    (generation, log): (Generation, LogId),
    files: &RangeInclusive<u32>,
    served_upto: Option<Sequence>,
    recovery: &mut Recovery,
) -> Result<ReplayedLog, BootError> {
    let mut replay = Replay::new(ReplayConfig {
        generation,
        log,
        salt: superblock.log_salt,
        first_file: *files.start(),
        last_file: *files.end(),
        served_upto,
    });
    let failed = |error| BootError::Replay { generation, log, first_file: *files.start(), error };
    recovery.begin_log(*files.start() > 0);
    let (mut floor, mut batches, mut bytes) = (0, 0, 0);
    let (mut corruption_reported, mut has_metadata) = (0, false);
    let mut newest = VecDeque::new();
    loop {
        let mut source = LogFiles { directory, generation, log };
        let group = replay.next_group(&mut source).map_err(failed)?;
        let corruption = &replay.rot()[corruption_reported..];
        corruption_reported = replay.rot().len();
        // Lost groups precede this group; lost entries belong to it.
        let (groups, entries): (Vec<_>, Vec<_>) =
            corruption.iter().partition(|corruption| corruption.lost == Lost::Groups);
        groups.into_iter().for_each(|corruption| {
            recovery.handle_log_corruption(corruption, CorruptedLog { generation, log });
        });
        let Some(group) = &group else {
            break;
        };
        if let Some(since) = group.no_metadata_since {
            recovery.handle_no_metadata(since);
        }
        // One of the next few groups may still carry a durable LSN that covers this one.
        newest.push_back((
            group.sequence,
            GroupPastDurableLsn { file: group.file, range: group.range.clone() },
        ));
        while newest.front().is_some_and(|(sequence, _)| *sequence <= replay.durable_upto()) {
            newest.pop_front();
        }
        bytes += group.range.end - group.range.start;
        let charge = memory_per_batch(group);
        let position = LogPosition { generation, sequence: group.sequence };
        for (head, entry) in &group.entries {
            recovery.apply(position, head, entry.clone(), charge);
            batches += u64::from(head.kind.is_batch());
            has_metadata |= head.partition == PartitionId::METADATA && supersedes_earlier_entries(head);
            if head.kind == EntryKind::TruncationPoint {
                floor = head.offset.get();
            }
        }
        entries.into_iter().for_each(|corruption| {
            recovery.handle_log_corruption(corruption, CorruptedLog { generation, log });
        });
    }
    let mut report = replay.finish();
    newest.retain(|(sequence, _)| *sequence > report.durable_upto);
    let past_durable_lsn = newest.into_iter().map(|(_, group)| group).collect();
    // If groups are lost, the newest truncation point may be among them, and the affected partitions have been reported. But the rest of a
    // truncated log must hold all of the metadata: with only a vote left, it would look as if no topic had ever existed.
    let may_lack_floor = report.rot.iter().any(|corruption| corruption.lost == Lost::Groups)
        && (log != LogId::METADATA || has_metadata);
    if i64::from(*files.start()) > floor && !may_lack_floor {
        // Files that the log says are needed are gone.
        let file = u32::try_from(floor).unwrap_or(0);
        let lost =
            Corruption { file, position: 0, first: Sequence(1), last: Sequence(1), lost: Lost::Groups };
        recovery.handle_log_corruption(&lost, CorruptedLog { generation, log });
        report.rot.push(lost);
    }
    Ok(ReplayedLog { generation, log, files: files.clone(), report, batches, bytes, past_durable_lsn })
}

/// Returns whether this entry makes all earlier log entries of its partition unnecessary.
fn supersedes_earlier_entries(head: &EntryHead) -> bool {
    match head.kind {
        EntryKind::State
        | EntryKind::CompactedState
        | EntryKind::TransactionalState
        | EntryKind::LinkedState
        | EntryKind::Restart => true,
        kind => kind.is_batch() && head.offset == Offset::ZERO,
    }
}

/// Returns the memory charged to each batch of a group: an equal fraction of the group, as when it was written.
fn memory_per_batch(group: &ReplayedGroup) -> usize {
    let batches = group.entries.iter().filter(|(head, _)| head.kind.is_batch()).count();
    let bytes: usize = group.entries.iter().map(|(_, bytes)| bytes.len()).sum();
    group_bytes(group.entries.len(), bytes).checked_div(batches).unwrap_or(0)
}

/// The files of one log, as replay reads them.
struct LogFiles<'a> {
    directory: &'a mut dyn ReadDirectory,
    generation: Generation,
    log: LogId,
}

impl LogSource for LogFiles<'_> {
    fn read_at(&mut self, file: u32, position: u64, buffer: &mut [u8]) -> Result<usize, ReadFailed> {
        let path = log_file_name(self.generation, self.log, file);
        let read = self.directory.read(&path, position, buffer);
        read.map_err(|error| ReadFailed { errno: error.errno })
    }

    fn file_bytes(&mut self, file: u32) -> Result<Option<u64>, ReadFailed> {
        let bytes = self.directory.file_bytes(&log_file_name(self.generation, self.log, file));
        bytes.map_err(|error| ReadFailed { errno: error.errno })
    }
}
