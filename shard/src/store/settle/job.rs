//! Appends a run of a partition's batches to a segment and syncs it with its directory, one step at a time.
//!
//! Segments are written in whole blocks. A run that begins within a block first reads that block and rewrites it with the same leading
//! bytes, so a torn write cannot damage them. The last block is padded with zeroes.

use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wal::block::{BLOCK_BYTES, aligned_with_capacity, round_up};
use ringmain_wal::names::{PARTITIONS_DIRECTORY, partition_directory, segment_file_name};
use ringmain_wal::segment::IndexBuilder;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::effect::{FileId, FileOperation, OpenMode, WriteSync};
use crate::event::{FileError, FileOutcome};
use crate::partition::tail::TailBatch;

/// Bytes per write: large enough to be efficient, small enough not to delay a commit group for long.
pub const CHUNK_BYTES: usize = 512 * 1024;

/// A job that flushes one run of batches to a segment.
#[derive(Debug)]
pub struct SegmentFlushJob {
    file: FileId,
    partition: PartitionId,
    /// The segment's extent after the job.
    extent: SegmentExtent,
    is_new: bool,
    step: Step,
    /// The measure taken so far against an obstacle to creating the segment.
    workaround: Workaround,
    /// The next file position to write. Block-aligned except at the start of the run.
    position: u64,
    /// The batches not yet copied into a chunk, each with its newest timestamp. The first may be partly copied.
    left: VecDeque<(Bytes, TimestampMs)>,
    /// Bytes of those batches that are not yet copied.
    remaining_bytes: usize,
    /// Bytes of the first batch that are already copied.
    copied_bytes: usize,
    /// The existing bytes of the block in which the run begins.
    front: Bytes,
    index: IndexBuilder,
}

/// The current or next step of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    MoveFileAside,
    MoveDirectoryAside,
    CreateDirectory,
    SyncParent,
    Open,
    ReadFront,
    Write,
    Sync,
    SyncDirectory,
    Close,
    Done,
}

/// Measures against an obstacle to creating a segment, from least to most drastic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Workaround {
    Nothing,
    /// The partition's directory was missing and is recreated.
    DirectoryCreated,
    /// Something else had the segment's name and is renamed.
    FileAside,
    /// The directory was not a directory, or was inaccessible to the broker. It is renamed and a new one is created.
    DirectoryAside,
}

/// The result of a flush job.
#[derive(Debug)]
pub struct Settled {
    /// The segment's new extent.
    pub extent: SegmentExtent,
    /// The index of the run's batches, or of the whole segment if the previous job's index was passed in.
    pub index: IndexBuilder,
}

impl SegmentFlushJob {
    /// Creates a job that flushes the consecutive `batches`. They are appended to `open`, given with its known index, or to a new segment
    /// whose creation time is `now`.
    ///
    /// # Panics
    /// Panics if there are no batches.
    pub fn new(
        file: FileId,
        partition: PartitionId,
        open: Option<(SegmentExtent, IndexBuilder)>,
        has_directory: bool,
        batches: &[TailBatch],
        now: TimestampMs,
    ) -> Self {
        let (first, last) = (&batches[0], &batches[batches.len() - 1]);
        let is_new = open.is_none();
        let (mut extent, index) = open.unwrap_or_else(|| {
            let base = first.base_offset;
            let max_timestamp = TimestampMs(i64::MIN);
            (
                SegmentExtent {
                    base,
                    end: base,
                    bytes: 0,
                    created: now,
                    max_timestamp,
                    revision: 0,
                    shared: None,
                },
                IndexBuilder::default(),
            )
        });
        let position = extent.bytes;
        for batch in batches {
            extent.bytes += batch.bytes.len() as u64;
            extent.max_timestamp = extent.max_timestamp.max(batch.max_timestamp);
        }
        extent.end = last.next_offset;
        Self {
            file,
            partition,
            extent,
            is_new,
            step: if is_new && !has_directory { Step::CreateDirectory } else { Step::Open },
            workaround: Workaround::Nothing,
            position,
            left: batches.iter().map(|batch| (batch.bytes.clone(), batch.max_timestamp)).collect(),
            remaining_bytes: (extent.bytes - position) as usize,
            copied_bytes: 0,
            front: Bytes::new(),
            index,
        }
    }

    /// Returns the segment's path, relative to the data directory.
    pub fn path(&self) -> String {
        segment_file_name(self.partition, self.extent.base)
    }

    /// Returns the partition being flushed.
    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// Returns the segment's base offset.
    pub fn base(&self) -> Offset {
        self.extent.base
    }

    /// Returns how many bytes the next operation writes, given a limit of `piece_bytes`.
    pub fn next_bytes(&self, piece_bytes: usize) -> usize {
        if self.step == Step::Write { self.remaining_bytes.min(piece_bytes).min(CHUNK_BYTES) } else { 0 }
    }

    /// Returns the next operation, or `None` once the job is done. No other operation may be in flight. A write has at most `piece_bytes`,
    /// which must be whole blocks unless it exceeds a chunk.
    pub fn poll(&mut self, piece_bytes: usize) -> Option<FileOperation> {
        let file = self.file;
        let directory = || partition_directory(self.partition);
        Some(match self.step {
            Step::MoveFileAside => {
                FileOperation::Rename { from: self.path(), to: self.name_aside(&self.path()) }
            }
            Step::MoveDirectoryAside => {
                FileOperation::Rename { from: directory(), to: self.name_aside(&directory()) }
            }
            Step::CreateDirectory => FileOperation::CreateDirectory { path: directory() },
            Step::SyncParent => FileOperation::SyncDirectory { path: PARTITIONS_DIRECTORY.to_owned() },
            Step::Open => {
                let mode = if self.is_new { OpenMode::Replace } else { OpenMode::Write };
                FileOperation::Open { file, path: self.path(), mode }
            }
            Step::ReadFront => {
                let position = self.position - self.position % BLOCK_BYTES as u64;
                FileOperation::Read { file, position, length: BLOCK_BYTES as u32 }
            }
            Step::Write => {
                let position = self.position - self.position % BLOCK_BYTES as u64;
                let bytes = self.chunk(piece_bytes.min(CHUNK_BYTES));
                FileOperation::Write { file, position, bytes, sync: WriteSync::Deferred }
            }
            Step::Sync => FileOperation::Sync { file },
            Step::SyncDirectory => FileOperation::SyncDirectory { path: directory() },
            Step::Close => FileOperation::Close { file },
            Step::Done => return None,
        })
    }

    /// Handles the result of the operation. Returns true once the job is done.
    ///
    /// # Errors
    /// Returns the operation's error, after which the job must not be polled. [`is_open`](Self::is_open) tells whether the file is open.
    pub fn handle(&mut self, result: Result<FileOutcome, FileError>) -> Result<bool, FileError> {
        let outcome = match result {
            Err(error) if error.is_path_error() => {
                self.step = self.resolve_obstacle(error)?;
                return Ok(false);
            }
            result => result?,
        };
        self.step = match self.step {
            Step::MoveFileAside => Step::Open,
            Step::MoveDirectoryAside => Step::CreateDirectory,
            Step::CreateDirectory => Step::SyncParent,
            Step::SyncParent => Step::Open,
            Step::Open if !self.position.is_multiple_of(BLOCK_BYTES as u64) => Step::ReadFront,
            Step::Open => Step::Write,
            Step::ReadFront => {
                let front = (self.position % BLOCK_BYTES as u64) as usize;
                match outcome {
                    FileOutcome::Read(bytes) if bytes.len() >= front => self.front = bytes.slice(..front),
                    _ => return Err(FileError::Short),
                }
                Step::Write
            }
            Step::Write if self.left.is_empty() => Step::Sync,
            Step::Write => Step::Write,
            Step::Sync if self.is_new => Step::SyncDirectory,
            Step::Sync | Step::SyncDirectory => Step::Close,
            Step::Close | Step::Done => Step::Done,
        };
        Ok(self.step == Step::Done)
    }

    /// Returns whether the job is reading the segment's last block and has changed nothing yet.
    pub fn is_reading(&self) -> bool {
        self.step == Step::ReadFront
    }

    /// Returns whether `error` means that the segment, or the directory it was created in, has disappeared. The batches then go into a new
    /// segment.
    pub fn has_lost_segment(&self, error: FileError) -> bool {
        let is_named = !self.is_new && self.step == Step::Open || self.step == Step::SyncDirectory;
        is_named && error.is_path_error()
    }

    /// Returns the new name of the file or directory that was moved out of the segment's way, if any.
    pub fn put_aside(&self) -> Option<String> {
        match self.workaround {
            Workaround::Nothing | Workaround::DirectoryCreated => None,
            Workaround::FileAside => Some(self.name_aside(&self.path())),
            Workaround::DirectoryAside => Some(self.name_aside(&partition_directory(self.partition))),
        }
    }

    /// Returns whether the partition's directory, with its contents, was missing or unusable.
    pub fn has_lost_directory(&self) -> bool {
        matches!(self.workaround, Workaround::DirectoryCreated | Workaround::DirectoryAside)
    }

    /// Returns whether the job's file is still open after a failure.
    pub fn is_open(&self) -> bool {
        !matches!(
            self.step,
            Step::MoveFileAside
                | Step::MoveDirectoryAside
                | Step::CreateDirectory
                | Step::SyncParent
                | Step::Open
                | Step::Done
        )
    }

    /// Returns the job's result.
    ///
    /// # Panics
    /// Panics unless the job is done.
    pub fn finish(self) -> Settled {
        assert_eq!(self.step, Step::Done, "a settled run is synced and its directory too");
        Settled { extent: self.extent, index: self.index }
    }

    /// Chooses the next measure against an obstacle to creating a segment. One partition's files must not stop the node, so anything else
    /// that occupies one of their names is moved aside.
    fn resolve_obstacle(&mut self, error: FileError) -> Result<Step, FileError> {
        let (workaround, step) = match (self.step, self.workaround) {
            _ if !self.is_new => return Err(error),
            (Step::Open, Workaround::Nothing) if error.is_missing() => {
                (Workaround::DirectoryCreated, Step::CreateDirectory)
            }
            (Step::Open, Workaround::Nothing | Workaround::DirectoryCreated) => {
                (Workaround::FileAside, Step::MoveFileAside)
            }
            (Step::Open | Step::MoveFileAside, Workaround::FileAside) => {
                (Workaround::DirectoryAside, Step::MoveDirectoryAside)
            }
            // The problem is not limited to this partition.
            _ => return Err(error),
        };
        self.workaround = workaround;
        Ok(step)
    }

    /// Returns the name under which `path` is moved aside. The segment's base offset makes it different each time.
    fn name_aside(&self, path: &str) -> String {
        format!("{path}.{}.aside", self.extent.base)
    }

    /// Builds the next chunk of whole blocks and advances past it.
    fn chunk(&mut self, bytes_max: usize) -> Bytes {
        let front = core::mem::take(&mut self.front);
        let length = round_up((front.len() + self.remaining_bytes).min(bytes_max));
        let mut chunk = aligned_with_capacity(length);
        chunk.extend_from_slice(&front);
        let mut filled = front.len();
        while filled < length
            && let Some((batch, newest)) = self.left.front()
        {
            if self.copied_bytes == 0 {
                let header =
                    BatchHeader::parse(batch).expect("batches were checked before they were appended");
                let header = BatchHeader { max_timestamp: *newest, ..header };
                let position = self.position + (filled - front.len()) as u64;
                self.index.append(&header, position);
            }
            let take = (batch.len() - self.copied_bytes).min(length - filled);
            chunk.extend_from_slice(&batch[self.copied_bytes..self.copied_bytes + take]);
            filled += take;
            self.copied_bytes += take;
            if self.copied_bytes == batch.len() {
                self.left.pop_front();
                self.copied_bytes = 0;
            }
        }
        self.position += (filled - front.len()) as u64;
        self.remaining_bytes -= filled - front.len();
        chunk.resize(length, 0);
        chunk.freeze()
    }
}

#[cfg(test)]
#[path = "job_tests.rs"]
mod tests;
