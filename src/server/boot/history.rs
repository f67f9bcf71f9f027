//! A durable history of the starts on a data directory.
//!
//! Peers remember the last start of a node that they saw. A copy of the directory that has been started several times has a higher
//! generation than that, so it needs its own history to find out that it does not descend from that start.
//!
//! The file is a ring of blocks, one for each generation. All integers are little-endian:
//!
//! | bytes | field |
//! |---|---|
//! | 4 | CRC-32C of the disk id and the rest of the block |
//! | 4, 8 | generation and id of the start |
//! | 2 | number of logs |
//! | 4, 2, 8 each | generation, id and last sequence number of a log that the start found, newest first |

use ringmain_node::host::StartHistory;
use ringmain_wal::block::BLOCK_BYTES;
use ringmain_wal::checkpoint::LogExtent;
use ringmain_wal::group::{Generation, LogId, Sequence};
use tracing::warn;

use super::Booted;
use super::directory::{Directory, ReadDirectory};

/// The file in the data directory.
pub(super) const STARTS: &str = "starts";
/// The number of starts that are remembered.
const SLOTS: u32 = 256;
const HEADER_BYTES: usize = 18;
const LOG_BYTES: usize = 14;

/// Reads the history and adds the start that has just booted, whose random id is `id`.
///
/// A node has to start on a full disk, so an entry that cannot be read or written is only logged.
pub fn record_start(directory: &mut dyn Directory, booted: &Booted, id: u64) -> StartHistory {
    append(directory, booted.superblock.disk_id, (booted.superblock.generation, id), &booted.former_ends)
}

fn append(
    directory: &mut dyn Directory,
    disk: [u8; 16],
    (generation, id): (Generation, u64),
    log_ends: &[LogExtent],
) -> StartHistory {
    let mut history = StartHistory::from(log_ends.to_vec());
    load(&mut history, directory, disk);
    let position = u64::from(generation.0 % SLOTS) * BLOCK_BYTES as u64;
    if let Err(error) = directory.write(STARTS, position, &encode(disk, (generation, id), log_ends)) {
        warn!(
            "this start is missing from the history that detects older copies of the data directory: {error}"
        );
    }
    history
}

fn load(history: &mut StartHistory, directory: &mut dyn ReadDirectory, disk: [u8; 16]) {
    let read = directory.file_bytes(STARTS).and_then(|length| {
        let mut bytes = vec![0; length.unwrap_or(0).min(u64::from(SLOTS) * BLOCK_BYTES as u64) as usize];
        if !bytes.is_empty() {
            directory.read(STARTS, 0, &mut bytes)?;
        }
        Ok(bytes)
    });
    match read {
        Ok(bytes) => bytes.chunks_exact(BLOCK_BYTES).for_each(|block| _ = decode(history, disk, block)),
        Err(error) => {
            warn!("the history that detects older copies of the data directory is unreadable: {error}");
        }
    }
}

/// Adds the entry in `block`, unless it is unused, torn, or left over from another disk.
fn decode(history: &mut StartHistory, disk: [u8; 16], mut block: &[u8]) -> Option<()> {
    if u32::from_le_bytes(take(&mut block)?) != checksum(disk, block) {
        return None;
    }
    history
        .ids
        .push((Generation(u32::from_le_bytes(take(&mut block)?)), u64::from_le_bytes(take(&mut block)?)));
    for _ in 0..u16::from_le_bytes(take(&mut block)?) {
        history.log_ends.push(LogExtent {
            generation: Generation(u32::from_le_bytes(take(&mut block)?)),
            log: LogId(u16::from_le_bytes(take(&mut block)?)),
            last: Sequence(u64::from_le_bytes(take(&mut block)?)),
        });
    }
    Some(())
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

fn checksum(disk: [u8; 16], bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&disk), bytes)
}

fn encode(disk: [u8; 16], (generation, id): (Generation, u64), log_ends: &[LogExtent]) -> Vec<u8> {
    let mut newest = log_ends.to_vec();
    newest.sort_by_key(|end| core::cmp::Reverse(end.generation));
    newest.truncate((BLOCK_BYTES - HEADER_BYTES) / LOG_BYTES);
    let mut block = vec![0; 4];
    block.extend(generation.0.to_le_bytes());
    block.extend(id.to_le_bytes());
    block.extend((newest.len() as u16).to_le_bytes());
    for end in newest {
        block.extend(end.generation.0.to_le_bytes());
        block.extend(end.log.0.to_le_bytes());
        block.extend(end.last.0.to_le_bytes());
    }
    block.resize(BLOCK_BYTES, 0);
    let checksum = checksum(disk, &block[4..]);
    block[..4].copy_from_slice(&checksum.to_le_bytes());
    block
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boot::disk::DataDirectory;

    const DISK: [u8; 16] = [1; 16];

    fn end(generation: u32) -> LogExtent {
        LogExtent {
            generation: Generation(generation),
            log: LogId(1),
            last: Sequence(u64::from(generation) * 10),
        }
    }

    fn start(directory: &mut DataDirectory, generation: u32) -> StartHistory {
        append(directory, DISK, (Generation(generation), u64::from(generation) + 70), &[end(generation - 1)])
    }

    #[test]
    fn earlier_starts_are_remembered_after_their_logs_are_gone() {
        let root = tempfile::tempdir().unwrap();
        let mut directory = DataDirectory::lock(root.path()).unwrap();
        assert_eq!(start(&mut directory, 255), StartHistory::from(vec![end(254)]));
        start(&mut directory, 256);
        let expected = StartHistory {
            ids: vec![(Generation(256), 326), (Generation(255), 325)],
            log_ends: vec![end(256), end(255), end(254)],
        };
        assert_eq!(start(&mut directory, 257), expected);
    }

    #[test]
    fn torn_entries_and_those_of_another_disk_are_ignored() {
        let root = tempfile::tempdir().unwrap();
        let mut directory = DataDirectory::lock(root.path()).unwrap();
        start(&mut directory, 1);
        let mut torn = encode(DISK, (Generation(2), 5), &[end(1)]);
        torn[9] ^= 1;
        directory.write(STARTS, 2 * BLOCK_BYTES as u64, &torn).unwrap();
        directory.write(STARTS, 3 * BLOCK_BYTES as u64, &encode([2; 16], (Generation(3), 5), &[])).unwrap();
        assert_eq!(start(&mut directory, 3).ids, [(Generation(1), 71)]);
    }
}
