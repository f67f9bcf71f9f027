//! A simulated disk with a cache. It tracks what was written, what is durable, and what survives a crash.
//!
//! Contents are kept twice: as the next read sees them, and as they are on stable storage. A sector that differs between the two is dirty.
//! Directory entries are kept twice in the same way. An emptied file may regain its contents after a crash, until it is synced or written
//! durably.

mod contents;
mod image;
mod names;
mod rot;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use ringmain_shard::effect::{OpenMode, WriteSync};
use ringmain_shard::event::{FileError, FileOutcome};
use ringmain_wal::names::parse_log_file_name;

use self::contents::Contents;
pub(super) use self::contents::Unsynced;
use self::image::Image;
use self::names::Names;
pub(super) use self::names::UnsyncedNames;
use super::random::Random;

/// The unit that a crash keeps or loses.
const SECTOR_BYTES: usize = 512;
/// The unit that two writes may not share.
const BLOCK_BYTES: u64 = 4096;
/// `ENOENT`.
pub(super) const ENOENT: i32 = 2;
/// `EIO`.
pub(super) const EIO: i32 = 5;
const EEXIST: i32 = 17;
const ENOTDIR: i32 = 20;
const EISDIR: i32 = 21;
pub(super) const ENOTEMPTY: i32 = 39;

/// Identifies a file independently of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Inode(usize);

/// A write that was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WriteId(u64);

#[derive(Clone, Debug)]
struct Write {
    inode: Inode,
    position: u64,
    bytes: Bytes,
    checksum: u32,
    sync: WriteSync,
}

/// A read that was started.
#[derive(Debug)]
pub(super) struct Read {
    inode: Inode,
    position: u64,
    length: usize,
    /// The contents when the read started.
    before: Image,
}

/// The effects of a power loss.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Loss {
    /// Number of in-flight durable writes of which only some sectors were kept.
    pub(super) torn: u64,
    /// Number of durable writes in flight.
    pub(super) in_flight: u64,
    /// Number of files that expose stale data from other files.
    pub(super) stale: u64,
}

/// The disk of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    files: Vec<Contents>,
    names: Names,
    writes: BTreeMap<WriteId, Write>,
    writes_started: u64,
    /// Whether the disk is full.
    pub(super) full: bool,
    /// Failures per thousand reads.
    pub(super) read_errors: u64,
}

impl Disk {
    /// Returns the names in a directory, or none if it does not exist.
    pub(super) fn list(&self, directory: &str) -> Vec<String> {
        self.names.list(directory)
    }

    /// Returns the file at `path`.
    pub(super) fn find(&self, path: &str) -> Option<Inode> {
        self.names.find(path)
    }

    /// Returns the size of a file.
    pub(super) fn file_bytes(&self, inode: Inode) -> u64 {
        self.files[inode.0].cached().len() as u64
    }

    /// Returns the number of durable writes in flight.
    pub(super) fn durable_writes_in_flight(&self) -> usize {
        self.writes.values().filter(|write| write.sync == WriteSync::Durable).count()
    }

    /// Opens or creates a file.
    pub(super) fn open(&mut self, path: &str, mode: OpenMode) -> Result<Inode, FileError> {
        match (self.find(path), mode) {
            (Some(_), OpenMode::Create) => Err(FileError::Failed(EEXIST)),
            (None, OpenMode::Create | OpenMode::Replace) => self.create(path),
            (None, OpenMode::Read | OpenMode::Write) => Err(FileError::Failed(ENOENT)),
            (Some(inode), OpenMode::Read | OpenMode::Write) => Ok(inode),
            (Some(inode), OpenMode::Replace) => {
                self.files[inode.0].empty();
                Ok(inode)
            }
        }
    }

    /// Creates a file. Its name is durable once its directory is synced.
    pub(super) fn create(&mut self, path: &str) -> Result<Inode, FileError> {
        if self.full {
            return Err(FileError::Full);
        }
        let inode = Inode(self.files.len());
        self.names.add_file(path, inode)?;
        self.files.push(Contents::named(path));
        Ok(inode)
    }

    /// Adds a hard link, unless the name exists. It is durable once its directory is synced.
    pub(super) fn link(&mut self, path: &str, second: &str) -> Result<(), FileError> {
        let inode = self.find(path).ok_or(FileError::Failed(ENOENT))?;
        unless(EEXIST, self.names.add_file(second, inode))
    }

    /// Adds a hard link whose name must not exist yet.
    pub(super) fn link_exclusive(&mut self, path: &str, second: &str) -> Result<(), FileError> {
        let inode = self.find(path).ok_or(FileError::Failed(ENOENT))?;
        if self.full {
            return Err(FileError::Full);
        }
        self.names.add_file(second, inode)
    }

    /// Returns all paths of a file.
    pub(super) fn paths_of(&self, inode: Inode) -> Vec<String> {
        self.names.paths_of(inode)
    }

    /// Returns a file's link count and size.
    pub(super) fn status(&self, path: &str) -> Result<FileOutcome, FileError> {
        let inode = self.find(path).ok_or(FileError::Failed(ENOENT))?;
        Ok(FileOutcome::Status { links: self.paths_of(inode).len() as u32, bytes: self.file_bytes(inode) })
    }

    /// Allocates space for a file. The allocation is durable once the file is synced.
    pub(super) fn allocate(&mut self, inode: Inode, bytes: u64) -> Result<(), FileError> {
        if self.full {
            return Err(FileError::Full);
        }
        let end = self.file_bytes(inode);
        self.write_cached(inode, end, &vec![0; bytes.saturating_sub(end) as usize]);
        Ok(())
    }

    /// Unlinks a file, if it exists. This is durable once its directory is synced.
    pub(super) fn remove(&mut self, path: &str) -> Result<(), FileError> {
        unless(ENOENT, self.names.remove(path))
    }

    /// Renames a file to an unused name. This is durable once its directory is synced.
    pub(super) fn rename(&mut self, from: &str, to: &str) -> Result<(), FileError> {
        self.names.rename(from, to)?;
        let inode = self.find(to).ok_or(FileError::Failed(ENOENT))?;
        self.files[inode.0].rename(to);
        Ok(())
    }

    /// Creates a directory, unless it exists. Its name is durable once its parent is synced.
    pub(super) fn create_directory(&mut self, path: &str) -> Result<(), FileError> {
        if self.full && !self.names.has_directory(path) {
            return Err(FileError::Full);
        }
        unless(EEXIST, self.names.create_directory(path))
    }

    /// Removes an empty directory, if it exists. This is durable once its parent is synced.
    pub(super) fn remove_directory(&mut self, path: &str) -> Result<(), FileError> {
        unless(ENOENT, self.names.remove_directory(path))
    }

    /// Returns the entries that a directory sync started now would make durable.
    pub(super) fn unsynced_names(&self, path: &str) -> Result<UnsyncedNames, FileError> {
        self.names.unsynced(path)
    }

    /// Completes a directory sync.
    pub(super) fn finish_sync_directory(&mut self, unsynced: &UnsyncedNames) {
        self.names.finish_sync(unsynced);
    }

    /// Syncs a directory. Its created and removed entries are durable on return.
    pub(super) fn sync_directory(&mut self, path: &str) -> Result<(), FileError> {
        let unsynced = self.unsynced_names(path)?;
        self.finish_sync_directory(&unsynced);
        Ok(())
    }

    /// Reads up to the end of the file.
    pub(super) fn read(&self, inode: Inode, position: u64, buffer: &mut [u8]) -> usize {
        self.files[inode.0].cached().read(position as usize, buffer)
    }

    /// Starts a read.
    ///
    /// # Errors
    /// Returns an error if the read is not block-aligned.
    pub(super) fn start_read(&self, inode: Inode, position: u64, length: usize) -> Result<Read, String> {
        if !position.is_multiple_of(BLOCK_BYTES)
            || !(length as u64).is_multiple_of(BLOCK_BYTES)
            || length == 0
        {
            return Err(format!("a read of {length} bytes at {position} is not of whole blocks"));
        }
        let before = self.files[inode.0].cached().part(position as usize, length);
        Ok(Read { inode, position, length, before })
    }

    /// Returns the original name and the current names of the file that a read was started on.
    pub(super) fn names_of_read(&self, read: &Read) -> BTreeSet<String> {
        self.paths_of(read.inode).into_iter().chain([self.files[read.inode.0].name().to_owned()]).collect()
    }

    /// Completes a read. For each sector, it may or may not see writes that overlapped with it in time.
    pub(super) fn finish_read(&self, read: &Read, random: &mut Random) -> Vec<u8> {
        let from = read.position as usize;
        let now = self.files[read.inode.0].cached().part(from, read.length);
        let mut bytes = now.get(0, now.len());
        if now != read.before {
            if read.before.len() < bytes.len() && random.chance(500) {
                bytes.truncate(read.before.len());
            }
            overlay_some(&mut bytes, &read.before.get(0, read.before.len()), random);
        }
        for write in self.writes.values().filter(|write| write.inode == read.inode) {
            let start = write.position as usize;
            if let Some(skipped) = from.checked_sub(start) {
                overlay_some(&mut bytes, write.bytes.get(skipped..).unwrap_or_default(), random);
            } else if let Some(seen) = bytes.get_mut(start - from..) {
                overlay_some(seen, &write.bytes, random);
            }
        }
        bytes
    }

    /// Starts a write.
    ///
    /// # Errors
    /// Returns an error if the write shares a block with another one or is not block-aligned.
    pub(super) fn start_write(
        &mut self,
        inode: Inode,
        position: u64,
        bytes: Bytes,
        sync: WriteSync,
    ) -> Result<WriteId, String> {
        let end = position + bytes.len() as u64;
        if !position.is_multiple_of(BLOCK_BYTES) || !end.is_multiple_of(BLOCK_BYTES) || bytes.is_empty() {
            return Err(format!("a write of {} bytes at {position} is not of whole blocks", bytes.len()));
        }
        if !bytes.as_ptr().addr().is_multiple_of(BLOCK_BYTES as usize) {
            return Err(format!("the buffer of a write at {position} is not aligned"));
        }
        for other in self.writes.values().filter(|other| other.inode == inode) {
            if position < other.position + other.bytes.len() as u64 && other.position < end {
                return Err(format!(
                    "writes at {position} and {} share a block while in flight",
                    other.position
                ));
            }
        }
        self.writes_started += 1;
        let id = WriteId(self.writes_started);
        let checksum = crc32c::crc32c(&bytes);
        self.writes.insert(id, Write { inode, position, bytes, checksum, sync });
        Ok(id)
    }

    /// Completes a write.
    ///
    /// # Errors
    /// The outer error indicates a broker bug: the buffer changed while the write was in flight.
    pub(super) fn finish_write(&mut self, id: WriteId) -> Result<Result<(), FileError>, String> {
        let Some(write) = self.writes.remove(&id) else { return Err("a write completes twice".to_owned()) };
        if crc32c::crc32c(&write.bytes) != write.checksum {
            return Err(format!("the buffer of the write at {} changed while in flight", write.position));
        }
        let file = &mut self.files[write.inode.0];
        let end = write.position + write.bytes.len() as u64;
        if self.full && end > file.cached().len() as u64 {
            return Ok(Err(FileError::Full));
        }
        match write.sync {
            WriteSync::Durable => file.put_durably(write.position as usize, &write.bytes),
            WriteSync::Deferred => file.put(write.position as usize, &write.bytes),
        }
        Ok(Ok(()))
    }

    /// Fails a write. Part of it may have reached the cache or stable storage.
    pub(super) fn fail_write(&mut self, id: WriteId, random: &mut Random) {
        if let Some(write) = self.writes.remove(&id) {
            self.files[write.inode.0].put_some(write.position as usize, &write.bytes, 500, random);
        }
    }

    /// Returns the data that a sync started now would make durable.
    pub(super) fn unsynced(&self, inode: Inode) -> Unsynced {
        self.files[inode.0].unsynced()
    }

    /// Completes a sync.
    pub(super) fn finish_sync(&mut self, inode: Inode, unsynced: &Unsynced) {
        self.files[inode.0].finish_sync(unsynced);
    }

    /// Fails a sync. Some sectors are marked clean although they are not durable, and no later sync writes them.
    pub(super) fn fail_sync(&mut self, inode: Inode, random: &mut Random) {
        self.files[inode.0].fail_sync(random);
    }

    /// Writes into the cache.
    pub(super) fn write_cached(&mut self, inode: Inode, position: u64, bytes: &[u8]) {
        self.files[inode.0].put(position as usize, &Bytes::copy_from_slice(bytes));
    }

    /// Writes durably before returning. Keeps `keep` per thousand of the sectors; less than all simulates a torn write.
    pub(super) fn write_now(
        &mut self,
        inode: Inode,
        position: u64,
        bytes: &[u8],
        keep: u64,
        random: &mut Random,
    ) {
        let (file, bytes) = (&mut self.files[inode.0], Bytes::copy_from_slice(bytes));
        if keep >= 1000 {
            file.put_durably(position as usize, &bytes);
        } else {
            file.put_some(position as usize, &bytes, keep, random);
        }
    }

    /// Truncates a file durably.
    pub(super) fn truncate(&mut self, inode: Inode, bytes: u64) {
        self.files[inode.0].truncate(bytes as usize);
    }

    /// Handles a process kill: started writes complete in the cache.
    pub(super) fn handle_kill(&mut self) -> Loss {
        let mut loss = Loss::default();
        for write in core::mem::take(&mut self.writes).into_values() {
            loss.in_flight += u64::from(write.sync == WriteSync::Durable);
            self.files[write.inode.0].put(write.position as usize, &write.bytes);
        }
        loss
    }

    /// Fails the cache's write-back. Some sectors are marked clean although they are not durable, and no later sync writes them.
    pub(super) fn fail_write_back(&mut self, random: &mut Random) {
        for file in &mut self.files {
            file.fail_sync(random);
        }
    }

    /// Handles a power loss: a random subset of the non-durable sectors, lengths and names survives.
    pub(super) fn handle_power_loss(&mut self, random: &mut Random) -> Loss {
        let mut loss = Loss::default();
        for file in &mut self.files {
            file.decide_emptied(random);
        }
        for write in core::mem::take(&mut self.writes).into_values() {
            let keep = *random.pick(&[0, 200, 500, 800, 1000]);
            let file = &mut self.files[write.inode.0];
            let kept = file.put_some(write.position as usize, &write.bytes, keep, random);
            if write.sync == WriteSync::Durable {
                loss.in_flight += 1;
                loss.torn += u64::from(kept > 0 && kept < write.bytes.len() / SECTOR_BYTES);
            }
        }
        for index in 0..self.files.len() {
            loss.stale += u64::from(self.settle_file(index, random));
        }
        self.names.handle_power_loss(random);
        loss
    }

    /// Applies a power loss to one file. A lost sector that was never durable may expose stale data from another file. Returns whether one
    /// does.
    fn settle_file(&mut self, index: usize, random: &mut Random) -> bool {
        if !self.files[index].has_unsynced() {
            return false;
        }
        let others: Vec<usize> = (0..index)
            .filter(|&other| may_show(self.files[index].name(), self.files[other].name()))
            .collect();
        let stale = (random.chance(400) && !others.is_empty()).then(|| *random.pick(&others));
        let stale = stale.map(|other| self.files[other].durable().clone());
        self.files[index].handle_power_loss(stale.as_ref(), random);
        stale.is_some()
    }

    /// Flips one bit in a written part of a log file. Returns the file and the position.
    pub(super) fn flip_in_log(&mut self, random: &mut Random) -> Option<(String, u64)> {
        let logs = self.list("logs");
        if logs.is_empty() {
            return None;
        }
        for _ in 0..16 {
            let path = format!("logs/{}", random.pick(&logs));
            let inode = self.names.find(&path)?;
            // Skip linked segments: corruption in segments is checked separately.
            if self.paths_of(inode).len() == 1
                && let Some(position) = self.flip(inode, random)
            {
                return Some((path, position));
            }
        }
        None
    }

    /// Flips one bit in a written part of a file, if it has one, and returns the position.
    pub(super) fn flip(&mut self, inode: Inode, random: &mut Random) -> Option<u64> {
        let file = &mut self.files[inode.0];
        if file.cached().is_empty() {
            return None;
        }
        let index = random.below(file.cached().len() as u64) as usize;
        let sector = index / SECTOR_BYTES * SECTOR_BYTES;
        if file.cached().get(sector, SECTOR_BYTES).iter().all(|&byte| byte == 0) {
            return None;
        }
        file.flip(index, 1 << random.below(8));
        Some(index as u64)
    }

    /// Flips one bit within a byte range of a file.
    pub(super) fn flip_within(&mut self, inode: Inode, bytes: &Range<u64>, random: &mut Random) {
        let position = bytes.start + random.below(bytes.end - bytes.start);
        self.files[inode.0].flip(position as usize, 1 << random.below(8));
    }

    /// Returns the positions of a file's corrupt bytes.
    pub(super) fn rotten(&self, inode: Inode) -> impl Iterator<Item = u64> {
        self.files[inode.0].rotten().map(|position| position as u64)
    }

    /// Returns a whole file as it was written, ignoring later corruption.
    pub(super) fn written(&self, inode: Inode) -> Vec<u8> {
        self.files[inode.0].written()
    }
}

/// Treats the error `already`, which means that the operation was done before, as success.
fn unless(already: i32, result: Result<(), FileError>) -> Result<(), FileError> {
    match result {
        Err(FileError::Failed(errno)) if errno == already => Ok(()),
        result => result,
    }
}

/// Returns whether a file may expose stale data from the file `older`: a log from a log of an older generation, a segment from any other
/// segment.
fn may_show(file: &str, older: &str) -> bool {
    let generation = |name: &str| Some(parse_log_file_name(name)?.0);
    let is_segment = |name: &str| name.starts_with("partitions/");
    match (generation(older), generation(file)) {
        (Some(older), Some(newer)) => older < newer,
        _ => is_segment(older) && is_segment(file),
    }
}

/// Copies random sectors of `other` to the same positions in `bytes`, as far as both extend.
fn overlay_some(bytes: &mut [u8], other: &[u8], random: &mut Random) {
    for (sector, other) in bytes.chunks_mut(SECTOR_BYTES).zip(other.chunks(SECTOR_BYTES)) {
        let length = sector.len().min(other.len());
        if sector[..length] != other[..length] && random.chance(500) {
            sector[..length].copy_from_slice(&other[..length]);
        }
    }
}
