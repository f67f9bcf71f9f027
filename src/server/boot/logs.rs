//! Makes the replayed logs of previous runs durable and records where each of them ends.

use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_node::host::FormerLogs;
use ringmain_shard::store::LOG_DIRECTORY;
use ringmain_wal::block::{BLOCK_BYTES, aligned_zeroes};
use ringmain_wal::checkpoint::{self, Checkpoint, LogExtent};
use ringmain_wal::group::{Generation, LogId, Sequence};
use ringmain_wal::names::log_file_name;
use ringmain_wal::replay::RepairedHeader;
use ringmain_wal::superblock::Superblock;

use super::BootError;
use super::directory::{Directory, DirectoryError, ReadDirectory, read_copy};
use super::replay::{GroupPastDurableLsn, ReplayedLog};

/// The file in the data directory.
pub(super) const CHECKPOINT: &str = "checkpoint";
/// Size of a checkpoint slot, enough for about ten thousand logs.
pub(super) const CHECKPOINT_SLOT_BYTES: usize = 256 * 1024;

/// Reads both slots. Bytes past the end of the file, or of a missing file, are zero.
pub(super) fn read_checkpoint_slots(
    directory: &mut dyn ReadDirectory,
) -> Result<[Vec<u8>; 2], DirectoryError> {
    let mut slots = [vec![0; CHECKPOINT_SLOT_BYTES], vec![0; CHECKPOINT_SLOT_BYTES]];
    if directory.file_bytes(CHECKPOINT)?.is_some() {
        for (index, slot) in slots.iter_mut().enumerate() {
            read_copy(directory, CHECKPOINT, (index * CHECKPOINT_SLOT_BYTES) as u64, slot)?;
        }
    }
    Ok(slots)
}

/// Loads the checkpoint of the last run and makes it durable again.
pub(super) fn load_checkpoint(directory: &mut dyn Directory) -> Result<Checkpoint, BootError> {
    let slots = read_checkpoint_slots(directory)?;
    match checkpoint::choose(&slots[0], &slots[1]) {
        Ok(checkpoint) => {
            // Files are removed based on this checkpoint, so it must not be lost even if its write never completed.
            save_checkpoint(directory, &checkpoint)?;
            let index = checkpoint.next_slot();
            let other = checkpoint::decode(&slots[index], index);
            if other.is_ok_and(|other| other.oldest_generation == checkpoint.oldest_generation) {
                return Ok(checkpoint);
            }
            // The last run stopped between writing the two copies. On its own, the other copy would report those files as missing.
            let second = Checkpoint { write_number: checkpoint.write_number + 1, ..checkpoint };
            save_checkpoint(directory, &second)?;
            Ok(second)
        }
        Err(error) => Err(BootError::Checkpoint(error)),
    }
}

/// Rewrites the commit groups past the last durable LSN, in logs that this boot is the first to read.
pub(super) fn rewrite_past_durable_lsn(
    directory: &mut dyn Directory,
    logs: &[ReplayedLog],
) -> Result<(), BootError> {
    for ReplayedLog { generation, log, past_durable_lsn, .. } in logs {
        for groups in past_durable_lsn.chunk_by(|one, next| one.file == next.file) {
            rewrite_groups(directory, &log_file_name(*generation, *log, groups[0].file), groups)?;
        }
    }
    Ok(())
}

/// Writes back the headers that replay has corrected. Once the log ends are recorded, they would count as corruption.
pub(super) fn repair_headers(directory: &mut dyn Directory, logs: &[ReplayedLog]) -> Result<(), BootError> {
    for ReplayedLog { generation, log, report, .. } in logs {
        for RepairedHeader { file, position, byte, .. } in &report.mended {
            let path = log_file_name(*generation, *log, *file);
            let in_block = position % BLOCK_BYTES as u64;
            let mut block = vec![0; BLOCK_BYTES];
            directory.read(&path, position - in_block, &mut block)?;
            block[in_block as usize] = *byte;
            directory.write(&path, position - in_block, &block)?;
        }
    }
    Ok(())
}

/// Records in the checkpoint where each log ends, so that data served from now on is never mistaken for a torn tail. Then frees the space
/// that no log needs. Returns what to remove once nothing depends on the logs.
pub(super) fn record_log_ends(
    directory: &mut dyn Directory,
    known: Checkpoint,
    logs: &[ReplayedLog],
    missing: &[(Generation, LogId)],
    serving: Generation,
) -> Result<FormerLogs, BootError> {
    let is_noted = |&(generation, log): &(Generation, LogId)| {
        known.logs.iter().any(|extent| (extent.generation, extent.log) == (generation, log))
    };
    // If the node restarts before the damage is logged, that boot must detect it again.
    let newly_missing = missing.iter().copied().filter(|missing| !is_noted(missing));
    let mut extents: Vec<LogExtent> =
        newly_missing.map(|(generation, log)| LogExtent { generation, log, last: Sequence::ZERO }).collect();
    for ReplayedLog { generation, log, report, .. } in logs {
        let former = known.logs.iter().find(|extent| (extent.generation, extent.log) == (*generation, *log));
        // Include the corruption after the last surviving group, or the next boot would consider the log intact. A log without any group
        // has no known sequence numbers.
        let corrupt = report.rot.iter().map(|corruption| corruption.last).filter(|_| report.groups > 0);
        let last = corrupt.fold(report.last_sequence, Sequence::max);
        // If its last files are missing, the log may continue further. All of it counts if they are back at the next boot.
        let last = if report.is_end_lost { Sequence::ZERO } else { last };
        let last = last.max(former.map_or(Sequence::ZERO, |extent| extent.last));
        extents.push(LogExtent { generation: *generation, log: *log, last });
    }
    // Logs that were not replayed stay recorded: those that vanished, and corrupt ones kept for repair.
    let is_other = |extent: &&LogExtent| {
        !logs.iter().any(|log| (log.generation, log.log) == (extent.generation, extent.log))
    };
    extents.extend(known.logs.iter().filter(is_other));
    extents.sort_by_key(|extent| (extent.generation, extent.log));
    let mut noted = known;
    if noted.logs != extents {
        // A recorded log must exist from now on, and one that never got its first group may not have a durable directory entry yet.
        directory.sync_directory(LOG_DIRECTORY)?;
        noted = Checkpoint { write_number: noted.write_number + 1, logs: extents, ..noted };
        save_checkpoint(directory, &noted)?;
    }
    for log in logs {
        trim(directory, log)?;
    }
    previous_logs(noted, logs, serving)
}

/// Returns the ends of the intact logs. A log of the last run that neither exists nor counts as missing never had a group.
pub(super) fn ends_of(
    before: &Superblock,
    logs: &[ReplayedLog],
    missing: &[(Generation, LogId)],
) -> Vec<LogExtent> {
    let is_whole = |log: &&ReplayedLog| log.report.rot.is_empty() && !log.report.is_end_lost;
    let found = logs.iter().filter(is_whole).map(|found| {
        let ReplayedLog { generation, log, report, .. } = found;
        LogExtent { generation: *generation, log: *log, last: report.last_sequence }
    });
    let newest = (0..before.shards).map(|shard| (before.generation, LogId(shard)));
    let unwritten = newest.filter(|name| {
        !missing.contains(name) && !logs.iter().any(|found| (found.generation, found.log) == *name)
    });
    let unwritten = unwritten.map(|(generation, log)| LogExtent { generation, log, last: Sequence::ZERO });
    found.chain(unwritten).collect()
}

/// Returns what to remove once every shard has flushed its data from previous runs. Corrupt logs are kept and stay recorded.
fn previous_logs(
    noted: Checkpoint,
    logs: &[ReplayedLog],
    serving: Generation,
) -> Result<FormerLogs, BootError> {
    let (sound, corrupt): (Vec<&ReplayedLog>, Vec<_>) =
        logs.iter().partition(|log| log.report.rot.is_empty());
    let is_kept = |extent: &LogExtent| {
        extent.generation < noted.oldest_generation
            || corrupt.iter().any(|log| (log.generation, log.log) == (extent.generation, extent.log))
    };
    let kept = noted.logs.iter().copied().filter(is_kept).collect();
    let first = Checkpoint { write_number: noted.write_number + 1, oldest_generation: serving, logs: kept };
    // If one copy still listed the logs and the other were damaged, the logs would count as missing, and with them every partition without
    // an entry in later logs.
    let second = Checkpoint { write_number: first.write_number + 1, ..first.clone() };
    let mut checkpoint_slots = VecDeque::new();
    for checkpoint in [first, second] {
        let (position, bytes) = encode_checkpoint(&checkpoint)?;
        let mut aligned = aligned_zeroes(bytes.len());
        aligned.copy_from_slice(&bytes);
        checkpoint_slots.push_back((position, aligned.freeze()));
    }
    let paths: VecDeque<String> = sound
        .iter()
        .flat_map(|log| {
            let (last_file, _) = log.report.end;
            let needed = log.files.clone().filter(move |number| *number <= last_file);
            needed.map(|number| log_file_name(log.generation, log.log, number))
        })
        .collect();
    Ok(FormerLogs { checkpoint_path: CHECKPOINT.to_owned(), checkpoint_slots, paths })
}

/// Creates the checkpoint of a new directory with both slots at full size, so that writing it never needs free space.
pub(super) fn create_checkpoint(directory: &mut dyn Directory) -> Result<(), BootError> {
    directory.write(CHECKPOINT, 0, &vec![0; 2 * CHECKPOINT_SLOT_BYTES])?;
    save_checkpoint(directory, &Checkpoint::default())
}

/// Makes commit groups durable by rewriting them. A sync is not enough: after a failed sync the kernel may mark unwritten pages clean, and
/// the next sync succeeds without writing them. The bytes are unchanged, so a torn write does no harm.
fn rewrite_groups(
    directory: &mut dyn Directory,
    path: &str,
    groups: &[GroupPastDurableLsn],
) -> Result<(), BootError> {
    for GroupPastDurableLsn { range, .. } in groups {
        let mut bytes = vec![0; usize::try_from(range.end - range.start).unwrap_or(usize::MAX)];
        let read = directory.read(path, range.start, &mut bytes)?;
        if read < bytes.len() {
            return Err(BootError::Log(format!("{path} became shorter while it was replayed")));
        }
        directory.write_deferred(path, range.start, &bytes)?;
    }
    // Sync once for all groups: a thousand may have been waiting for a sync.
    directory.sync(path)?;
    Ok(directory.sync_directory(LOG_DIRECTORY)?)
}

/// Frees the space that a log of a previous generation does not need: files it never reached, and preallocated space after its last group.
fn trim(directory: &mut dyn Directory, replayed: &ReplayedLog) -> Result<(), BootError> {
    let ReplayedLog { generation, log, files, report, .. } = replayed;
    if !report.rot.is_empty() {
        // Keep everything for a later repair.
        return Ok(());
    }
    let (last_file, end) = report.end;
    for number in files.clone().rev() {
        let path = log_file_name(*generation, *log, number);
        if number > last_file {
            directory.remove(&path)?;
        } else if number == last_file && directory.file_bytes(&path)?.is_some_and(|bytes| bytes > end) {
            directory.truncate(&path, end)?;
        }
    }
    Ok(())
}

fn save_checkpoint(directory: &mut dyn Directory, checkpoint: &Checkpoint) -> Result<(), BootError> {
    let (position, bytes) = encode_checkpoint(checkpoint)?;
    Ok(directory.write(CHECKPOINT, position, &bytes)?)
}

/// Returns the file position and the encoded bytes of a checkpoint.
fn encode_checkpoint(checkpoint: &Checkpoint) -> Result<(u64, Bytes), BootError> {
    let bytes = checkpoint
        .encode_used(CHECKPOINT_SLOT_BYTES)
        .map_err(|error| BootError::Log(format!("too many logs in the data directory: {error}")))?;
    Ok(((checkpoint.slot() * CHECKPOINT_SLOT_BYTES) as u64, bytes.into()))
}
