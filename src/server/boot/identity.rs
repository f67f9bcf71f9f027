//! Manages the superblock, which identifies the directory's node and gets a new generation on every boot.

use ringmain_wal::block::BLOCK_BYTES;
use ringmain_wal::group::Generation;
use ringmain_wal::superblock::{SLOT_BYTES, Superblock, SuperblockError, choose, decode};

use super::directory::{Directory, DirectoryError, ReadDirectory, belongs_to_filesystem, read_copy};
use super::logs::create_checkpoint;
use super::{BootError, BootOptions};

/// The file in the data directory.
pub const SUPERBLOCK: &str = "superblock";
/// Holds the disk id until there is a superblock. The superblock needs the node id, which the cluster may assign.
pub(super) const JOINING: &str = "joining";
/// Directories that shards expect to exist.
const DIRECTORIES: &[&str] =
    &[ringmain_shard::store::LOG_DIRECTORY, ringmain_wal::names::PARTITIONS_DIRECTORY];

/// Loads the superblock of the last run and makes it durable again. A new directory gets generation 0.
pub(super) fn load(directory: &mut dyn Directory, options: BootOptions) -> Result<Superblock, BootError> {
    match find(&read_slots(directory)?) {
        Ok(superblock) if superblock.node_id != options.node => Err(BootError::Identity(format!(
            "the data directory belongs to node {}, not {}; start it with --node-id {} or use another --data-dir",
            superblock.node_id, options.node, superblock.node_id
        ))),
        Ok(superblock) => {
            // An interrupted boot may have left this slot only in the page cache, and the next write overwrites the other slot.
            write(directory, &superblock)?;
            Ok(superblock)
        }
        Err(SuperblockError::Empty) => create(directory, options),
        Err(error) => Err(BootError::Identity(format!(
            "the data directory cannot be used: {error}; use another --data-dir, or the version that wrote it"
        ))),
    }
}

/// Durably chooses the disk id with which a new directory requests to join a cluster: that of an earlier attempt, or else `drawn`.
///
/// A member gets voting replicas as soon as it is admitted. If it returned with another disk id, they would count as lost.
///
/// # Errors
/// Returns an error if a directory operation fails.
pub fn name_disk(directory: &mut dyn Directory, drawn: [u8; 16]) -> Result<[u8; 16], DirectoryError> {
    let mut found = [0; 16];
    if directory.file_bytes(JOINING)?.is_some() {
        directory.read(JOINING, 0, &mut found)?;
    }
    let name = if found == [0; 16] { drawn } else { found };
    let mut block = [0; BLOCK_BYTES];
    block[..name.len()].copy_from_slice(&name);
    // An existing id may be only in the page cache.
    directory.write(JOINING, 0, &block)?;
    Ok(name)
}

/// Reads both slots. Bytes past the end of the file, or of a missing file, are zero.
pub(super) fn read_slots(directory: &mut dyn ReadDirectory) -> Result<[[u8; SLOT_BYTES]; 2], DirectoryError> {
    let mut slots = [[0; SLOT_BYTES]; 2];
    if directory.file_bytes(SUPERBLOCK)?.is_some() {
        for (index, slot) in slots.iter_mut().enumerate() {
            read_copy(directory, SUPERBLOCK, (index * SLOT_BYTES) as u64, slot)?;
        }
    }
    Ok(slots)
}

/// Returns the superblock in the slots, or [`SuperblockError::Empty`] for a new directory.
pub(super) fn find(slots: &[[u8; SLOT_BYTES]; 2]) -> Result<Superblock, SuperblockError> {
    match choose(&slots[0], &slots[1]) {
        Err(SuperblockError::WrongMagic | SuperblockError::Damaged) if is_first_write_torn(slots) => {
            Err(SuperblockError::Empty)
        }
        chosen => chosen,
    }
}

/// Returns whether boot would initialize the directory as a new node.
pub(super) fn is_new(directory: &mut dyn ReadDirectory) -> bool {
    let is_empty =
        read_slots(directory).is_ok_and(|slots| matches!(find(&slots), Err(SuperblockError::Empty)));
    // The subdirectories may not exist yet.
    is_empty && !matches!(find_data(directory), Ok(Some(_)))
}

/// Returns whether the directory's very first write was torn, leaving only some sectors of the first slot. Nothing is logged before that
/// write completes, so the directory counts as new. If it has logs anyway, initialization fails.
fn is_first_write_torn(slots: &[[u8; SLOT_BYTES]; 2]) -> bool {
    /// A slot is all zeroes between the fields at its start and the checksum at its end.
    const SECTOR_BYTES: usize = 512;
    const CHECKSUM_BYTES: usize = 4;
    let (front, rest) = slots[0].split_at(SECTOR_BYTES);
    let between = &rest[..rest.len() - CHECKSUM_BYTES];
    // Do not overwrite an unrelated file of the same name.
    decode(front, 0) != Err(SuperblockError::WrongMagic)
        && between.iter().chain(&slots[1]).all(|&byte| byte == 0)
}

/// Starts a new generation. It is durable in both copies before anything is written under it: a copy with the previous generation could not
/// replace the other, because there would be logs newer than it.
pub(super) fn begin_generation(
    directory: &mut dyn Directory,
    before: &Superblock,
    shards: u16,
) -> Result<Superblock, BootError> {
    // Remove it before anything is promised under this disk id: a directory that is emptied except for this file must get a new id.
    if before.generation == Generation(0) && directory.file_bytes(JOINING)?.is_some() {
        directory.remove(JOINING)?;
    }
    let generation = before.generation.0.checked_add(1).ok_or_else(|| {
        BootError::Identity("the data directory was started four thousand million times".to_owned())
    })?;
    let first = Superblock { generation: Generation(generation), shards, ..before.successor() };
    write(directory, &first)?;
    let second = first.successor();
    write(directory, &second)?;
    Ok(second)
}

/// Returns the path of any log or partition directory. A directory that counts as new has none.
pub(super) fn find_data(directory: &mut dyn ReadDirectory) -> Result<Option<String>, DirectoryError> {
    for path in DIRECTORIES {
        let names = directory.list(path)?;
        if let Some(name) = names.iter().find(|name| !belongs_to_filesystem(name)) {
            return Ok(Some(format!("{path}/{name}")));
        }
    }
    Ok(None)
}

fn create(directory: &mut dyn Directory, options: BootOptions) -> Result<Superblock, BootError> {
    if let Some(path) = find_data(directory)? {
        return Err(BootError::Identity(format!(
            "the data directory holds data ({path}) but no superblock; restore it, or use another --data-dir"
        )));
    }
    for path in DIRECTORIES {
        directory.create_directory(path)?;
    }
    create_checkpoint(directory)?;
    let superblock = Superblock {
        cluster_id: options.entropy.cluster_id,
        node_id: options.node,
        disk_id: options.entropy.disk_id,
        log_salt: options.entropy.salt,
        generation: Generation(0),
        shards: options.shards,
        write_number: 0,
    };
    write(directory, &superblock)?;
    Ok(superblock)
}

fn write(directory: &mut dyn Directory, superblock: &Superblock) -> Result<(), BootError> {
    let position = superblock.slot() * SLOT_BYTES;
    Ok(directory.write(SUPERBLOCK, position as u64, &superblock.encode())?)
}

#[cfg(test)]
mod tests {
    use ringmain_wal::group::LogSalt;
    use ringmain_wire::ids::{NodeId, TimestampMs};

    use super::*;
    use crate::boot::disk::DataDirectory;
    use crate::boot::{Entropy, boot};

    #[test]
    fn a_disk_keeps_the_name_under_which_it_has_asked_to_join() {
        let root = tempfile::tempdir().unwrap();
        let mut directory = DataDirectory::lock(root.path()).unwrap();
        assert_eq!(name_disk(&mut directory, [1; 16]), Ok([1; 16]));
        drop(directory);
        let mut directory = DataDirectory::lock(root.path()).expect("the next start takes it for its own");
        assert!(is_new(&mut directory));
        assert_eq!(name_disk(&mut directory, [2; 16]), Ok([1; 16]), "the start before did not get on");
        let entropy = Entropy { cluster_id: [3; 16], disk_id: [1; 16], salt: LogSalt(3) };
        let options =
            BootOptions { node: NodeId(4), shards: 1, tail_bytes_max: 1 << 20, now: TimestampMs(0), entropy };
        assert!(boot(&mut directory, options, &mut |_| ()).is_ok());
        assert_eq!(directory.file_bytes(JOINING), Ok(None), "the superblock has it now");
    }

    #[test]
    fn only_what_a_first_write_leaves_counts_as_nothing() {
        let first = Superblock {
            cluster_id: [1; 16],
            node_id: NodeId(1),
            disk_id: [2; 16],
            log_salt: LogSalt(3),
            generation: Generation(0),
            shards: 1,
            write_number: 0,
        };
        let found = |position: usize, bytes: &[u8]| {
            let mut slots = [[0; SLOT_BYTES]; 2];
            slots[0][position..position + bytes.len()].copy_from_slice(bytes);
            find(&slots)
        };
        let whole = first.encode();
        assert_eq!(found(0, &whole), Ok(first));
        let end = SLOT_BYTES - 512;
        for (position, left) in [(0, &whole[..512]), (0, &whole[..end]), (end, &whole[end..])] {
            assert_eq!(found(position, left), Err(SuperblockError::Empty), "{} bytes", left.len());
        }
        for (position, foreign) in [(0, b"buy milk"), (end, b"buy milk")] {
            assert_eq!(found(position, foreign), Err(SuperblockError::WrongMagic), "at {position}");
        }
    }
}
