//! Executes the shards' file operations on their node's simulated disk.

use std::collections::BTreeMap;

use ringmain_shard::effect::{FileId, FileOperation, FileToken};
use ringmain_shard::event::{FileError, FileOutcome};

use super::arrival::Arrival;
use super::{SimEvent, Step, World};
use crate::checker::Violation;
use crate::disk::{EIO, Inode, Read, Unsynced, UnsyncedNames, WriteId};
use crate::{MICROSECOND, MILLISECOND};

/// Failures per thousand operations on a failing disk.
const FAILURES: u64 = 8;

/// A disk's active faults and their end times.
#[derive(Debug, Default)]
pub(super) struct Trouble {
    pub(super) slow_until: u64,
    pub(super) hangs_until: u64,
    pub(super) full_until: u64,
    pub(super) fails_until: u64,
    /// Whether an operation that durability depends on has failed. The process must then exit.
    pub(super) has_failed: bool,
}

impl Trouble {
    pub(super) fn end(&mut self) {
        *self = Self { has_failed: self.has_failed, ..Self::default() };
    }
}

/// An operation in flight.
#[derive(Debug)]
pub(super) struct Work {
    shard: u16,
    token: FileToken,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Write(WriteId),
    Read(Read),
    Sync(Inode, Unsynced),
    SyncDirectory(Result<UnsyncedNames, FileError>),
    Allocate(Inode, u64),
    /// An operation that takes effect when it completes.
    Other(FileOperation),
}

fn broken(what: String) -> Violation {
    Violation { invariant: "I14", what }
}

fn inode(files: &BTreeMap<FileId, Inode>, file: FileId) -> Result<Inode, Violation> {
    files.get(&file).copied().ok_or_else(|| broken(format!("file {} is used and not open", file.0)))
}

impl World {
    pub(super) fn start_file(
        &mut self,
        node: usize,
        shard: u16,
        token: FileToken,
        operation: FileOperation,
    ) -> Step {
        let found = &mut self.nodes[node];
        let files = &mut found.shards[usize::from(shard)].files;
        let kind = match operation {
            FileOperation::Write { file, position, bytes, sync } => {
                let started = found.disk.start_write(inode(files, file)?, position, bytes, sync);
                Kind::Write(started.map_err(broken)?)
            }
            FileOperation::Read { file, position, length } => {
                let started = found.disk.start_read(inode(files, file)?, position, length as usize);
                Kind::Read(started.map_err(broken)?)
            }
            FileOperation::Sync { file } => {
                let inode = inode(files, file)?;
                Kind::Sync(inode, found.disk.unsynced(inode))
            }
            FileOperation::SyncDirectory { path } => Kind::SyncDirectory(found.disk.unsynced_names(&path)),
            FileOperation::Allocate { file, bytes } => Kind::Allocate(inode(files, file)?, bytes),
            FileOperation::Close { file } => {
                files.remove(&file);
                Kind::Other(FileOperation::Close { file })
            }
            other => Kind::Other(other),
        };
        found.works_made += 1;
        let (start, operation) = (found.start, found.works_made);
        found.works.insert(operation, Work { shard, token, kind });
        let mut latency = self.random.between(50 * MICROSECOND, self.plan.disk_latency_max);
        if found.trouble.slow_until > self.now {
            latency += self.random.between(5, 200) * MILLISECOND;
        }
        self.after(latency, SimEvent::DiskDone { node, start, operation });
        Ok(())
    }

    pub(super) fn disk_done(&mut self, node: usize, start: u64, operation: u64) -> Step {
        let found = &mut self.nodes[node];
        if !found.is_up(start) {
            return Ok(());
        }
        if found.trouble.hangs_until > self.now {
            let late = found.trouble.hangs_until - self.now + self.random.between(1, 500) * MICROSECOND;
            self.after(late, SimEvent::DiskDone { node, start, operation });
            return Ok(());
        }
        let Some(Work { shard, token, kind }) = found.works.remove(&operation) else { return Ok(()) };
        let disk = &mut found.disk;
        disk.full = found.trouble.full_until > self.now;
        let done = |()| FileOutcome::Done;
        let fails = found.trouble.fails_until > self.now && self.random.chance(FAILURES);
        let failed = Err(FileError::Failed(EIO));
        let result = match kind {
            Kind::Write(write) if fails => {
                disk.fail_write(write, &mut self.random);
                found.trouble.has_failed = true;
                failed
            }
            Kind::Sync(inode, _) if fails => {
                disk.fail_sync(inode, &mut self.random);
                found.trouble.has_failed = true;
                failed
            }
            Kind::SyncDirectory(_) if fails => {
                found.trouble.has_failed = true;
                failed
            }
            Kind::Read(_) if fails => failed,
            Kind::Write(write) => disk.finish_write(write).map_err(broken)?.map(done),
            Kind::Read(read) => Ok(FileOutcome::Read(disk.finish_read(&read, &mut self.random).into())),
            Kind::Sync(inode, unsynced) => {
                disk.finish_sync(inode, &unsynced);
                Ok(FileOutcome::Done)
            }
            Kind::SyncDirectory(unsynced) => {
                unsynced.map(|unsynced| disk.finish_sync_directory(&unsynced)).map(done)
            }
            Kind::Other(FileOperation::Open { file, path, mode }) => disk.open(&path, mode).map(|inode| {
                found.shards[usize::from(shard)].files.insert(file, inode);
                FileOutcome::Done
            }),
            Kind::Other(FileOperation::Remove { path }) => disk.remove(&path).map(done),
            Kind::Other(FileOperation::Rename { from, to }) => disk.rename(&from, &to).map(done),
            Kind::Allocate(inode, bytes) => disk.allocate(inode, bytes).map(done),
            Kind::Other(FileOperation::Link { from, to }) => disk.link_exclusive(&from, &to).map(done),
            Kind::Other(FileOperation::Status { path }) => disk.status(&path),
            Kind::Other(FileOperation::CreateDirectory { path }) => disk.create_directory(&path).map(done),
            Kind::Other(FileOperation::RemoveDirectory { path }) => disk.remove_directory(&path).map(done),
            Kind::Other(_) => Ok(FileOutcome::Done),
        };
        if crate::compactions::is_its(token) {
            return self.continue_compaction(node, shard, Some(result));
        }
        self.arrived(node, shard, Arrival::File { token, result });
        Ok(())
    }
}
