//! The superblock: whose directory this is, and a new generation for every start.

use ringmain_wal::block::BLOCK_BYTES;
use ringmain_wal::group::Generation;
use ringmain_wal::superblock::{SLOT_BYTES, Superblock, SuperblockError, choose, decode};

use super::directory::{Directory, DirectoryError, LOST_AND_FOUND, ReadDirectory, read_copy};
use super::logs::create_checkpoint;
use super::{BootError, BootOptions};

/// The file in the data directory.
pub const SUPERBLOCK: &str = "superblock";
/// The name of the disk while there is no superblock for it: that needs the node's id, which the cluster may give.
pub(super) const JOINING: &str = "joining";
/// Directories that shards expect to exist.
const DIRECTORIES: &[&str] =
    &[ringmain_shard::store::LOG_DIRECTORY, ringmain_wal::names::PARTITIONS_DIRECTORY];

/// The superblock as the last start left it, made durable again; generation 0 for a new directory.
pub(super) fn load(directory: &mut dyn Directory, options: BootOptions) -> Result<Superblock, BootError> {
    match find(&read_slots(directory)?) {
        Ok(superblock) if superblock.node_id != options.node => Err(BootError::Identity(format!(
            "the data directory belongs to node {}, not {}; start it with --node-id {} or use another --data-dir",
            superblock.node_id, options.node, superblock.node_id
        ))),
        Ok(superblock) => {
            // A start that was cut off may have left it in the kernel's cache only, and the next one goes where the other is.
            write(directory, &superblock)?;
            Ok(superblock)
        }
        Err(SuperblockError::Empty) => create(directory, options),
        Err(error) => Err(BootError::Identity(format!(
            "the data directory cannot be used: {error}; use another --data-dir, or the version that wrote it"
        ))),
    }
}

/// The name under which a new directory asks to join a cluster, durably: the one of an earlier attempt, or else `drawn`.
///
/// A member gets copies that vote from the moment it is admitted. If it came back under another name, they would be lost ones.
///
/// # Errors
/// When the directory fails.
pub fn name_disk(directory: &mut dyn Directory, drawn: [u8; 16]) -> Result<[u8; 16], DirectoryError> {
    let mut found = [0; 16];
    if directory.file_bytes(JOINING)?.is_some() {
        directory.read(JOINING, 0, &mut found)?;
    }
    let name = if found == [0; 16] { drawn } else { found };
    let mut block = [0; BLOCK_BYTES];
    block[..name.len()].copy_from_slice(&name);
    // One that was found may be in the kernel's cache only.
    directory.write(JOINING, 0, &block)?;
    Ok(name)
}

/// Both slots as they stand in the file; zeroes where it ends or does not exist.
pub(super) fn read_slots(directory: &mut dyn ReadDirectory) -> Result<[[u8; SLOT_BYTES]; 2], DirectoryError> {
    let mut slots = [[0; SLOT_BYTES]; 2];
    if directory.file_bytes(SUPERBLOCK)?.is_some() {
        for (place, slot) in slots.iter_mut().enumerate() {
            read_copy(directory, SUPERBLOCK, (place * SLOT_BYTES) as u64, slot)?;
        }
    }
    Ok(slots)
}

/// The superblock that they hold; [`SuperblockError::Empty`] for a new directory.
pub(super) fn find(slots: &[[u8; SLOT_BYTES]; 2]) -> Result<Superblock, SuperblockError> {
    match choose(&slots[0], &slots[1]) {
        Err(SuperblockError::WrongMagic | SuperblockError::Damaged) if is_first_write_cut_short(slots) => {
            Err(SuperblockError::Empty)
        }
        chosen => chosen,
    }
}

/// Whether a start would make a new node of it.
pub(super) fn is_new(directory: &mut dyn ReadDirectory) -> bool {
    let is_empty =
        read_slots(directory).is_ok_and(|slots| matches!(find(&slots), Err(SuperblockError::Empty)));
    // Its folders need not exist yet.
    is_empty && !matches!(find_data(directory), Ok(Some(_)))
}

/// Whether a directory's very first write was cut short, which leaves some sectors of its first slot. Nothing was logged
/// before it was whole, so the directory is as good as new; where there are logs all the same, creating it refuses.
fn is_first_write_cut_short(slots: &[[u8; SLOT_BYTES]; 2]) -> bool {
    /// Nothing is in between the fields at the front and the checksum at the end.
    const SECTOR_BYTES: usize = 512;
    const CHECKSUM_BYTES: usize = 4;
    let (front, rest) = slots[0].split_at(SECTOR_BYTES);
    let between = &rest[..rest.len() - CHECKSUM_BYTES];
    // Whatever else has a file of this name is not to be written over.
    decode(front, 0) != Err(SuperblockError::WrongMagic)
        && between.iter().chain(&slots[1]).all(|&byte| byte == 0)
}

/// Starts a generation: durable before anything is written under it, and in both copies. One that knew only the start before would
/// not do in place of the other: there are logs newer than that.
pub(super) fn begin_generation(
    directory: &mut dyn Directory,
    before: &Superblock,
    shards: u16,
) -> Result<Superblock, BootError> {
    // Before anything is promised under that name: a directory that is emptied but for this file must get another one.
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

/// A log, or a partition's directory: there is none in a directory that is as good as new.
pub(super) fn find_data(directory: &mut dyn ReadDirectory) -> Result<Option<String>, DirectoryError> {
    for path in DIRECTORIES {
        let names = directory.list(path)?;
        if let Some(name) = names.iter().find(|name| *name != LOST_AND_FOUND) {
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
