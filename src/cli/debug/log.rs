//! `debug log`: prints the commit groups of a log file with their entries.

mod lines;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_server::boot::SUPERBLOCK;
use ringmain_shard::store::LOG_DIRECTORY;
use ringmain_wal::block::BLOCK_BYTES;
use ringmain_wal::group::{
    GROUP_HEADER_BYTES, Generation, GroupDamage, GroupHeader, LogId, LogSalt, Sequence, parse_directory,
};
use ringmain_wal::names::{parse_log_file_name, parse_segment_name};
use ringmain_wal::superblock::{self, SLOT_BYTES};

use self::lines::{EndLine, EntryLine, GroupLine, NextGroup};
use super::chunk_reader::{CHUNK_READ_BYTES_MAX, ChunkReader};
use super::report::{Damage, Report, print_to_stdout};

/// The hint printed when damage is found.
const DAMAGE_HINT: &str = "at the end of the log this may be an unfinished write, not damage: with the broker stopped, `ringmain debug verify` \
     tells";

#[derive(Debug, Args)]
#[command(after_help = "Example: ringmain debug log ringmain-data/logs/0000000001-0000-000000.log")]
pub(in crate::cli) struct LogArguments {
    /// The log file: <data-dir>/logs/<generation>-<shard>-<number>.log.
    file: PathBuf,
}

/// The identity of the log file being inspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LogFile {
    generation: Generation,
    log: LogId,
    number: u32,
    salt: LogSalt,
}

/// Prints every commit group.
pub(super) fn run(arguments: &LogArguments, format: Format) -> Result<(), Failure> {
    let path = &arguments.file;
    let mut pieces = ChunkReader::open(path)?;
    let (generation, log, number) = parse_name(path)?;
    let file = LogFile { generation, log, number, salt: read_salt(path)? };
    print_to_stdout(&mut pieces, format, DAMAGE_HINT, |pieces, report| print(pieces, file, report))
}

fn parse_name(path: &Path) -> Result<(Generation, LogId, u32), Failure> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if let Some(parsed) = parse_log_file_name(&format!("{LOG_DIRECTORY}/{name}")) {
        return Ok(parsed);
    }
    let hint = if parse_segment_name(&name).is_some() {
        format!("print a segment with: ringmain debug segment {}", path.display())
    } else {
        "a log file's name is generation, shard and number, such as 0000000007-0003-000012.log".to_owned()
    };
    Err(Failure::failed("not_a_log_file", format!("{} is not a log file", path.display())).hint(hint))
}

/// Reads the secret salt of the data directory that contains the log file. The salt is needed to distinguish group headers from record
/// bytes.
fn read_salt(path: &Path) -> Result<LogSalt, Failure> {
    let failed = |message: String| {
        Failure::failed("superblock", message)
            .hint("a log file is read with the superblock of its data directory: give the file's path inside that directory")
    };
    let whole = fs::canonicalize(path)
        .map_err(|error| failed(format!("cannot resolve the path {}: {error}", path.display())))?;
    let logs = whole.parent().filter(|logs| logs.ends_with(LOG_DIRECTORY));
    let Some(data_directory) = logs.and_then(Path::parent) else {
        return Err(failed(format!("{} is not in {LOG_DIRECTORY}/ of a data directory", path.display())));
    };
    let superblock_path = data_directory.join(SUPERBLOCK);
    let unusable = |reason: String| {
        failed(format!("cannot read the superblock {}: {reason}", superblock_path.display()))
    };
    let mut pieces = ChunkReader::open(&superblock_path)
        .map_err(|_| unusable("it does not exist or may not be read".to_owned()))?;
    let mut slots = vec![0; 2 * SLOT_BYTES];
    let bytes = pieces.at(0, 2 * SLOT_BYTES)?;
    let length = bytes.len().min(slots.len());
    slots[..length].copy_from_slice(&bytes[..length]);
    let (first, second) = slots.split_at(SLOT_BYTES);
    let superblock = superblock::choose(first, second).map_err(|error| unusable(error.to_string()))?;
    Ok(superblock.log_salt)
}

/// Prints all commit groups and the end line. Returns the first damage found.
fn print(
    pieces: &mut ChunkReader,
    file: LogFile,
    report: &mut Report<impl Write>,
) -> Result<Option<Damage>, Failure> {
    let mut end = EndLine::default();
    let was_shared = pieces.table()?.is_some();
    let mut damage = None;
    // The first file starts with the first group. For a later file, the preceding group is in the previous file.
    let mut previous = (file.number == 0).then_some((Sequence::ZERO, 0));
    loop {
        let position = end.position_bytes;
        let bytes = pieces.at(position, BLOCK_BYTES)?;
        if bytes.is_empty() {
            break;
        }
        let decoded = GroupHeader::decode(bytes, file.salt);
        let left_bytes = pieces.file_bytes().saturating_sub(position);
        // A file that served as a linked segment can be recycled into any log.
        let is_foreign = |header: &GroupHeader| !header.is_of(file.generation, file.log, file.number);
        let is_unused_space =
            is_unused_space(&decoded, file) || was_shared && decoded.as_ref().is_ok_and(is_foreign);
        let header = match check(decoded, file, previous, left_bytes) {
            Ok(header) => header,
            Err(reason) => {
                if pieces.first_nonzero(position)?.is_none() {
                    (end.how, end.zero_bytes) = ("zeroes", left_bytes);
                    break;
                }
                end.next_group = find_group_after(pieces, file, position)?;
                if is_unused_space && end.next_group.is_none() {
                    end.how = "former";
                    break;
                }
                damage.get_or_insert(Damage { position, reason: reason.clone() });
                (end.how, end.reason) = ("damage", Some(reason));
                break;
            }
        };
        let bytes = pieces.at(position, header.length as usize)?;
        let line = describe(position, &header, bytes);
        if let Some(reason) = line.reason() {
            damage.get_or_insert(Damage { position, reason });
        }
        end.count(&line);
        end.closed = header.closed;
        end.position_bytes += u64::from(header.length);
        previous = Some((header.sequence, header.encode(file.salt, &mut [0; GROUP_HEADER_BYTES])));
        report.line(&line)?;
    }
    report.line(&end)?;
    Ok(damage)
}

/// Returns whether the bytes here look like stale or unused space. Log files are recycled without being erased.
fn is_unused_space(decoded: &Result<GroupHeader, GroupDamage>, file: LogFile) -> bool {
    match decoded {
        Ok(header) => {
            let is_of_log = (header.generation, header.log) == (file.generation, file.log);
            is_of_log && !header.is_of(file.generation, file.log, file.number)
        }
        Err(damage) => *damage == GroupDamage::NotAGroup,
    }
}

/// Returns the header if it can follow `previous` (the sequence and header CRC of the preceding group), or else the reason why not.
fn check(
    decoded: Result<GroupHeader, GroupDamage>,
    file: LogFile,
    previous: Option<(Sequence, u32)>,
    left_bytes: u64,
) -> Result<GroupHeader, String> {
    let header = decoded.map_err(|damage| damage.to_string())?;
    let GroupHeader { generation, log, sequence, length, .. } = header;
    if (generation, log) != (file.generation, file.log) {
        return Err(format!("the group is of shard {log} in generation {generation}"));
    }
    if !header.is_of(generation, log, file.number) {
        return Err(format!("group {sequence} is left over from before the file was recycled"));
    }
    if let Some((before, crc)) = previous {
        if sequence != before.next() {
            return Err(format!("group {sequence} where {} should be", before.next()));
        }
        if header.previous_crc != crc {
            return Err(format!("group {sequence} does not follow the group before it, but another"));
        }
    }
    if u64::from(length) > left_bytes {
        return Err(format!("group {sequence} of {length} bytes, of which the file holds {left_bytes}"));
    }
    if length as usize > CHUNK_READ_BYTES_MAX {
        return Err(format!("group {sequence} of {length} bytes, above the maximum size"));
    }
    Ok(header)
}

/// Builds the output line for the commit group in `bytes`, which may be damaged.
fn describe(position: u64, header: &GroupHeader, bytes: &[u8]) -> GroupLine {
    match parse_directory(header, bytes) {
        Ok(heads) => {
            let entries = heads.iter().map(|head| EntryLine::new(head, head.matches(bytes))).collect();
            GroupLine::new(position, header, entries, None)
        }
        Err(damage) => GroupLine::new(position, header, Vec::new(), Some(damage.to_string())),
    }
}

/// Finds the first commit group of this log after the damage. If there is one, the log continued past this position.
fn find_group_after(
    pieces: &mut ChunkReader,
    file: LogFile,
    position: u64,
) -> Result<Option<NextGroup>, Failure> {
    let mut position = position - position % BLOCK_BYTES as u64;
    loop {
        position += BLOCK_BYTES as u64;
        let bytes = pieces.at(position, BLOCK_BYTES)?;
        if bytes.is_empty() {
            return Ok(None);
        }
        if let Ok(header) = GroupHeader::decode(bytes, file.salt)
            && header.is_of(file.generation, file.log, file.number)
        {
            return Ok(Some(NextGroup { position_bytes: position, sequence: header.sequence.0 }));
        }
    }
}

#[cfg(test)]
mod tests;
