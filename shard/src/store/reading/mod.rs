//! Reads old records from segment files: locates them, verifies them, and reads ahead for sequential readers.
//!
//! Owned by the store; view: core. A read scans a [window](window) of its segment and requests chunks of the file until it finds its
//! target. It leaves a [stream](ahead) behind, so that the next fetch continues where it ended. The module does no IO: file reads go out as
//! effects, and their results come in through [`Reading::handle_file`].

mod descriptors;
mod index_files;
mod indexes;
mod job;
mod operations;
mod read_ahead;
mod recency;
mod request;
mod token;
mod window;

use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wal::block::is_whole_blocks;
use ringmain_wal::names::SegmentName;
use ringmain_wal::segment::{Index, IndexEntry};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};

use crate::effect::Effects;
use crate::encryption::Keyring;
use crate::event::{FileError, FileOutcome};

pub(super) use request::{Purpose, ReadDone, ReadError, ReadRequest, ReadResult, ReadingConfig};
pub(super) use token::ReadToken;

use index_files::{IndexFiles, Loaded};
use indexes::Indexes;
use job::{Job, Step};
use operations::{Finished, Operations, Owner, Piece};
use read_ahead::{StreamId, Streams};
use request::{JobId, SegmentId};

/// All segment reads of one shard.
#[derive(Debug)]
pub(super) struct Reading {
    config: ReadingConfig,
    pub(super) keyring: Keyring,
    indexes: Indexes,
    index_files: IndexFiles,
    streams: Streams,
    operations: Operations,
    started: u64,
    /// Reads that wait for a chunk, either their own or that of the stream they joined.
    jobs: SortedMap<JobId, Job>,
    done: VecDeque<ReadDone>,
    /// Segments whose index file is missing or unreliable.
    unindexed: Vec<(PartitionId, Offset)>,
    /// Number of valid index files loaded.
    indexes_loaded: u64,
}

/// Where a read's next chunk goes in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QueuePosition {
    /// At the front, because the read has just received a chunk.
    Front,
    /// At the back.
    Back,
}

impl Reading {
    /// Creates the reader with no reads in progress.
    ///
    /// # Panics
    /// Panics if the limits contradict each other.
    pub(super) fn new(config: ReadingConfig) -> Self {
        assert!(config.reads_in_flight_max > 0, "no read could ever start");
        assert!(config.open_files_max >= config.reads_in_flight_max, "every read under way has a file");
        assert!(config.read_bytes > 0 && is_whole_blocks(config.read_bytes as u64));
        assert!(config.batch_bytes_max <= 1 << 30, "the longest read must fit its 32 bits");
        Self {
            indexes: Indexes::new(config.index_entries_max),
            index_files: IndexFiles::default(),
            streams: Streams::new(config.read_ahead_bytes_max),
            operations: Operations::new(&config),
            keyring: Keyring::default(),
            started: 0,
            jobs: SortedMap::new(),
            done: VecDeque::new(),
            unindexed: Vec::new(),
            indexes_loaded: 0,
            config,
        }
    }

    /// Returns the memory held by read-ahead and in-flight reads, in bytes.
    pub(super) fn held_bytes(&self) -> usize {
        let windows: usize = self.jobs.values().map(|job| job.window.buffer_bytes()).sum();
        windows + self.streams.held_bytes() + self.operations.held_bytes() + self.index_files.held_bytes()
    }

    /// Returns the upper bound of [`held_bytes`](Self::held_bytes), unless single batches are longer than a read.
    pub(super) fn held_bytes_max(&self) -> usize {
        let ReadingConfig { reads_in_flight_max, read_ahead_bytes_max, read_bytes, .. } = self.config;
        read_ahead_bytes_max + 2 * reads_in_flight_max * read_bytes + IndexFiles::HELD_BYTES_MAX
    }

    /// Returns the memory held by cached indexes, in bytes.
    pub(super) fn index_bytes(&self) -> usize {
        self.indexes.entries() * size_of::<IndexEntry>()
    }

    /// Returns the upper bound of `index_bytes`.
    pub(super) fn index_bytes_max(&self) -> usize {
        self.config.index_entries_max * size_of::<IndexEntry>()
    }

    /// Returns the number of index files loaded instead of scanning a segment.
    pub(super) fn indexes_loaded(&self) -> u64 {
        self.indexes_loaded
    }

    /// Returns the next segment found to have no usable index file.
    pub(super) fn poll_unindexed(&mut self) -> Option<(PartitionId, Offset)> {
        self.unindexed.pop()
    }

    /// Starts a read. [`poll_done`](Self::poll_done) returns its result, immediately if read-ahead already has the data.
    pub(super) fn start<M>(&mut self, request: ReadRequest, effects: &mut Effects<M>) {
        self.started += 1;
        let id = JobId(self.started);
        if let Purpose::Fetch { offset, bytes_max } = request.purpose
            && let Some(stream) = self.streams.find(&request, offset)
        {
            self.continue_stream(id, request, stream, bytes_max);
        } else {
            let known = self.indexes.take(request.segment());
            let needs_index = request.needs_index() && known.is_worth_loading();
            self.indexes.put(request.segment(), known);
            if needs_index {
                self.index_files.await_index(id, request);
            } else {
                self.begin(id, request, false);
            }
        }
        self.start_queued(effects);
    }

    fn start_queued<M>(&mut self, effects: &mut Effects<M>) {
        self.index_files.start_queued(effects);
        self.operations.start_queued(effects);
    }

    fn begin(&mut self, id: JobId, request: ReadRequest, has_awaited_index: bool) {
        let known = self.indexes.take(request.segment());
        let mut job = Job::new(request, &known);
        job.has_awaited_index = has_awaited_index;
        self.indexes.put(job.request.segment(), known);
        self.run(id, job, QueuePosition::Back);
    }

    /// Handles the completion of a file operation.
    pub(super) fn handle_file<M>(
        &mut self,
        token: ReadToken,
        result: Result<FileOutcome, FileError>,
        effects: &mut Effects<M>,
    ) {
        if let ReadToken::Index(number) = token {
            if let Some(loaded) = self.index_files.handle(number, result, effects) {
                self.handle_index_loaded(loaded);
            }
            self.start_queued(effects);
            return;
        }
        for Finished { chunk, result } in self.operations.handle(token, result, effects) {
            match chunk.owner {
                Owner::Job(id) => self.handle_job_read(id, chunk, result),
                Owner::Stream(id) => self.handle_stream_read(id, result),
            }
        }
        self.start_queued(effects);
    }

    /// Resumes the reads that waited for an index file.
    fn handle_index_loaded(&mut self, loaded: Loaded) {
        let Loaded { segment, index, has_times, was_checked, waiting } = loaded;
        // A timestamp lookup scans the whole segment if the index file lacks the record timestamps.
        let lacks_times = !has_times
            && waiting.iter().any(|(_, request)| matches!(request.purpose, Purpose::FindTime { .. }));
        self.indexes_loaded += u64::from(index.is_some());
        if was_checked && (index.is_none() || lacks_times) {
            self.unindexed.push((segment.partition, segment.name.base));
        }
        self.indexes.handle_load_attempted(segment, index);
        for (id, request) in waiting {
            self.begin(id, request, true);
        }
    }

    /// Returns whether a completed read has not been polled yet.
    pub(super) fn has_done(&self) -> bool {
        !self.done.is_empty()
    }

    /// Returns the next completed read.
    pub(super) fn poll_done(&mut self) -> Option<ReadDone> {
        self.done.pop_front()
    }

    /// Sets the maximum number of open segment files.
    pub(super) fn set_files_max(&mut self, files_max: usize) {
        self.operations.set_files_max(files_max);
    }

    /// Closes an idle file, if any, because another operation found no free descriptor.
    pub(super) fn spare_descriptor<M>(&mut self, effects: &mut Effects<M>) {
        self.operations.spare_descriptor(effects);
    }

    /// Drops everything cached of one segment, or of all segments of the partition, because of a removal or truncation. In-flight reads end
    /// with [`ReadError::Forgotten`], and the file is closed as soon as no read uses it.
    pub(super) fn forget<M>(
        &mut self,
        partition: PartitionId,
        base: Option<Offset>,
        effects: &mut Effects<M>,
    ) {
        let segments = SegmentId::range(partition, base);
        self.indexes.forget(&segments);
        self.streams.forget(&segments);
        self.operations.forget(&segments, effects);
        for request in self.index_files.forget(&segments) {
            self.done.push_back(request.done(Err(ReadError::Forgotten)));
        }
        for (_, job) in self.jobs.extract_if(.., |_, job| segments.contains(&job.request.segment())) {
            self.done.push_back(job.request.done(Err(ReadError::Forgotten)));
        }
    }

    /// Handles that a segment's index file has been written.
    pub(super) fn handle_index_written(&mut self, partition: PartitionId, name: SegmentName) {
        self.indexes.handle_written(SegmentId { partition, name });
    }

    /// Caches the index that a flush job has built, so that scans need not rebuild it.
    pub(super) fn learn(&mut self, partition: PartitionId, name: SegmentName, index: Index) {
        self.indexes.learn(SegmentId { partition, name }, index);
    }

    /// Starts a fetch where a previous one ended.
    fn continue_stream(&mut self, id: JobId, request: ReadRequest, stream_id: StreamId, bytes_max: usize) {
        let stream = self.streams.get(stream_id).expect("the stream was just found");
        if stream.has_enough(bytes_max.min(self.config.read_bytes)) {
            let job = Job::continuing(request, stream.window.clone(), Some(stream_id));
            self.run(id, job, QueuePosition::Back);
        } else {
            self.wait_for_stream(id, request, stream_id, 0);
        }
    }

    /// Makes a fetch wait for its stream's in-flight read. If there is none, the fetch reads on its own.
    fn wait_for_stream(&mut self, id: JobId, request: ReadRequest, stream_id: StreamId, needed_bytes: usize) {
        let stream = self.streams.get(stream_id).expect("a stream stays while it is fetched from");
        if stream.is_reading() {
            let mut window = stream.window.clone();
            window.empty();
            self.jobs.insert(id, Job::continuing(request, window, None));
            self.streams.join(stream_id, id);
        } else if let Some(stream) = self.streams.remove(stream_id) {
            self.read_more(
                id,
                Job::continuing(request, stream.window, None),
                needed_bytes,
                QueuePosition::Back,
            );
        }
    }

    /// Handles the result of a chunk that a read requested.
    fn handle_job_read(&mut self, id: JobId, chunk: Piece, result: Result<Bytes, FileError>) {
        let Some(mut job) = self.jobs.remove(&id) else { return };
        match result {
            Ok(read) => {
                job.window.fill(&job.request.extent, chunk.span, read);
                let turn = if job.must_yield() { QueuePosition::Back } else { QueuePosition::Front };
                self.run(id, job, turn);
            }
            Err(error) => self.fail(&job, error),
        }
    }

    /// Handles the result of a read-ahead chunk.
    fn handle_stream_read(&mut self, id: StreamId, result: Result<Bytes, FileError>) {
        let error = match result {
            Ok(read) => {
                let is_awaited = |stream: &read_ahead::Stream| !stream.waiting.is_empty();
                if !self.streams.handle_filled(id, read) || !self.streams.get(id).is_some_and(is_awaited) {
                    return;
                }
                None
            }
            Err(error) => Some(error),
        };
        // If no fetch is waiting, the error is dropped and the next fetch encounters it itself.
        let Some(stream) = self.streams.remove(id) else { return };
        for id in stream.waiting {
            let mut job = self.jobs.remove(&id).expect("a fetch that waits is known");
            job.window = stream.window.clone();
            match error {
                None => self.run(id, job, QueuePosition::Back),
                Some(error) => self.fail(&job, error),
            }
        }
    }

    /// Scans for the read's target, and requests more of the file if it is not in the window.
    fn run(&mut self, id: JobId, mut job: Job, turn: QueuePosition) {
        let segment = job.request.segment();
        let mut known = self.indexes.take(segment);
        let step = job.step(&mut known, &self.keyring, self.config.batch_bytes_max);
        let may_lead_past_damage = !job.has_awaited_index && known.may_lead_past_damage();
        self.indexes.put(segment, known);
        match (step, job.stream) {
            // Small and partly scanned segments are read without their index file, which may now lead past the damage.
            (Step::Done(Err(ReadError::Damaged { .. })), stream) if may_lead_past_damage => {
                if let Some(stream) = stream {
                    self.streams.remove(stream);
                }
                self.index_files.await_index(id, job.request);
            }
            (Step::Done(result), _) => self.finish(job, result),
            (Step::Read { needed_bytes }, Some(stream)) => {
                self.wait_for_stream(id, job.request, stream, needed_bytes);
            }
            (Step::Read { needed_bytes }, None) => self.read_more(id, job, needed_bytes, turn),
        }
    }

    /// Requests more of the file. A read that has to queue releases its window, which is read again later.
    fn read_more(&mut self, id: JobId, mut job: Job, needed_bytes: usize, turn: QueuePosition) {
        if turn == QueuePosition::Back && !self.operations.has_free_slot() {
            job.window.empty();
        }
        let span = job.next_read(needed_bytes, &self.config);
        let chunk = Piece {
            owner: Owner::Job(id),
            segment: job.request.segment(),
            shared: job.request.extent.shared,
            span,
        };
        match turn {
            QueuePosition::Front => self.operations.queue_first(chunk),
            QueuePosition::Back => self.operations.queue(chunk),
        }
        self.jobs.insert(id, job);
    }

    fn finish(&mut self, job: Job, result: Result<ReadResult, ReadError>) {
        let has_more = matches!(&result, Ok(ReadResult::Batches(batches)) if !batches.is_empty())
            && job.window.expected() < job.request.extent.end;
        self.done.push_back(job.request.done(result));
        let stream = match job.stream {
            Some(stream) if has_more => self.streams.advance(stream, job.window),
            Some(stream) => {
                self.streams.remove(stream);
                None
            }
            None if has_more => self.streams.insert(&job.request, job.window),
            None => None,
        };
        let read_bytes = self.config.read_bytes.min(job.request.read_chunk_bytes_max);
        if let Some(stream) = stream
            && job.is_sequential
            && let Some((segment, span)) = self.streams.read_ahead(stream, read_bytes)
        {
            let shared = job.request.extent.shared;
            self.operations.queue(Piece { owner: Owner::Stream(stream), segment, shared, span });
        }
    }

    fn fail(&mut self, job: &Job, error: FileError) {
        let path = job.request.segment().path();
        self.done.push_back(job.request.done(Err(ReadError::Failed { path, error })));
    }
}

#[cfg(test)]
mod tests;
