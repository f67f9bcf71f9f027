//! Reads chunks of segment files into memory, a few at a time, and queues the rest.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ringmain_wal::state::LinkedFile;
use ringmain_wire::collections::SortedMap;

use super::descriptors::{Acquired, Descriptors, FileNumber};
use super::read_ahead::StreamId;
use super::request::{JobId, ReadingConfig, SegmentId};
use super::token::{CHUNK_IDS, ReadToken, token};
use super::window::Span;
use crate::effect::{Effect, Effects, FileOperation};
use crate::event::{FileError, FileOutcome};
use crate::gathering::{GatherRead, Wanted};

/// Identifies an in-flight chunk. Reused only after hundreds of billions of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) struct ReadChunkId(pub(super) u64);

/// A requested range of whole blocks of a segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    pub(super) owner: Owner,
    pub(super) segment: SegmentId,
    /// The linked file that holds the segment, if any.
    pub(super) shared: Option<LinkedFile>,
    pub(super) span: Span,
}

/// The requester of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// A read.
    Job(JobId),
    /// Read-ahead.
    Stream(StreamId),
}

/// A chunk and the result of reading it.
#[derive(Debug)]
pub(super) struct Finished {
    pub(super) chunk: Piece,
    pub(super) result: Result<Bytes, FileError>,
}

/// The queued and in-flight file operations of segment reads.
#[derive(Debug)]
pub(super) struct Operations {
    in_flight_max: usize,
    queue: VecDeque<Piece>,
    /// Chunks that are being read or are waiting for their file to be opened.
    in_flight: SortedMap<ReadChunkId, Piece>,
    reading: SortedMap<ReadChunkId, (FileNumber, Option<GatherRead>)>,
    started: u64,
    descriptors: Descriptors,
}

impl Operations {
    pub(super) fn new(config: &ReadingConfig) -> Self {
        Self {
            in_flight_max: config.reads_in_flight_max,
            queue: VecDeque::new(),
            in_flight: SortedMap::new(),
            reading: SortedMap::new(),
            started: 0,
            descriptors: Descriptors::new(config.open_files_max),
        }
    }

    /// Returns the memory that in-flight chunks will fill for reads, in bytes. Read-ahead is counted separately.
    pub(super) fn held_bytes(&self) -> usize {
        let of_jobs = self.in_flight.values().filter(|chunk| matches!(chunk.owner, Owner::Job(_)));
        of_jobs.map(|chunk| chunk.span.length as usize).sum()
    }

    /// Returns whether a chunk queued now would start with the next [`start_queued`](Self::start_queued).
    pub(super) fn has_free_slot(&self) -> bool {
        self.in_flight.len() + self.queue.len() < self.in_flight_max
    }

    /// Queues a chunk. A later [`start_queued`](Self::start_queued) starts it.
    pub(super) fn queue(&mut self, chunk: Piece) {
        self.queue.push_back(chunk);
    }

    /// Queues a chunk at the front, for a read that holds memory and has just received a chunk.
    pub(super) fn queue_first(&mut self, chunk: Piece) {
        self.queue.push_front(chunk);
    }

    /// Starts queued chunks in order, up to the concurrency limit.
    pub(super) fn start_queued<M>(&mut self, effects: &mut Effects<M>) {
        while self.in_flight.len() < self.in_flight_max
            && let Some(chunk) = self.queue.pop_front()
        {
            self.started += 1;
            let id = ReadChunkId(self.started % CHUNK_IDS);
            self.in_flight.insert(id, chunk);
            if let Acquired::Open(file) = self.descriptors.acquire(chunk.segment, id, effects) {
                self.read(id, file, effects);
            }
        }
    }

    /// Handles the result of a file operation. Returns the chunks that finished with it.
    pub(super) fn handle<M>(
        &mut self,
        token: ReadToken,
        result: Result<FileOutcome, FileError>,
        effects: &mut Effects<M>,
    ) -> Vec<Finished> {
        match token {
            ReadToken::Open(file) => self.opened(file, result.err(), effects),
            ReadToken::Read(id, number) => {
                let (file, gathering) = self.reading.get_mut(&id).expect("a piece is read once");
                let result = match gathering {
                    Some(gathering) => {
                        let Some(result) = gathering.handle(number.into(), result) else {
                            gather(id, *file, gathering, effects);
                            return Vec::new();
                        };
                        self.descriptors.set_part(*file, gathering.part());
                        result
                    }
                    None => result.map(|outcome| match outcome {
                        FileOutcome::Read(bytes) => bytes,
                        other => unreachable!("a read gave {other:?}"),
                    }),
                };
                self.descriptors.release(*file, effects);
                self.reading.remove(&id);
                let chunk = self.in_flight.remove(&id).expect("a piece that is read is under way");
                vec![Finished { chunk, result }]
            }
            ReadToken::Close(file) => {
                // The file was only read, so a failed close loses nothing.
                self.descriptors.closed(file, effects);
                Vec::new()
            }
            ReadToken::Index(_) => unreachable!("index files have operations of their own"),
        }
    }

    /// Drops the queued chunks of these segments, and stops new reads from using their open files.
    pub(super) fn forget<M>(&mut self, segments: &RangeInclusive<SegmentId>, effects: &mut Effects<M>) {
        self.queue.retain(|chunk| !segments.contains(&chunk.segment));
        self.descriptors.forget(segments, effects);
    }

    /// Sets the maximum number of open files, but no lower than the number of concurrent reads.
    pub(super) fn set_files_max(&mut self, files_max: usize) {
        self.descriptors.set_files_max(files_max.max(self.in_flight_max));
    }

    /// Closes an idle file, if any.
    pub(super) fn spare_descriptor<M>(&mut self, effects: &mut Effects<M>) {
        self.descriptors.close_oldest_idle(effects);
    }

    fn opened<M>(
        &mut self,
        file: FileNumber,
        error: Option<FileError>,
        effects: &mut Effects<M>,
    ) -> Vec<Finished> {
        if error == Some(FileError::Exhausted) && self.descriptors.put_off(file, effects) {
            return Vec::new();
        }
        let opened = self.descriptors.opened(file, error.is_none(), effects);
        let mut failed = Vec::new();
        for id in opened.waiting {
            if opened.is_usable {
                self.read(id, file, effects);
                continue;
            }
            let chunk = self.in_flight.remove(&id).expect("a piece that waits for its file is under way");
            if let Some(error) = error {
                failed.push(Finished { chunk, result: Err(error) });
            }
        }
        failed
    }

    fn read<M>(&mut self, id: ReadChunkId, file: FileNumber, effects: &mut Effects<M>) {
        let Piece { segment, shared, span: Span { position, length }, .. } = self.in_flight[&id];
        let mut gathering = shared.map(|shared| {
            let wanted =
                Wanted { partition: segment.partition, base: segment.name.base, shared, position, length };
            GatherRead::new(wanted, self.descriptors.part(file))
        });
        match &mut gathering {
            Some(gathering) => gather(id, file, gathering, effects),
            None => {
                let operation = FileOperation::Read { file: file.id(), position, length };
                effects.push(Effect::File { token: token(ReadToken::Read(id, 0)), operation });
            }
        }
        self.reading.insert(id, (file, gathering));
    }
}

/// Starts all reads that a chunk of a linked file currently needs.
fn gather<M>(id: ReadChunkId, file: FileNumber, gathering: &mut GatherRead, effects: &mut Effects<M>) {
    while let Some((number, operation)) = gathering.poll(file.id()) {
        let number = u16::try_from(number).expect("a table has a few thousand pieces");
        effects.push(Effect::File { token: token(ReadToken::Read(id, number)), operation });
    }
}
