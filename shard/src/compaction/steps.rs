//! The state machine that sequences the file operations of a compaction.

use std::borrow::Cow;

use ringmain_wal::names::{partition_directory, segment_file_name};
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::batch::{BatchHeader, emptied};
use ringmain_wire::ids::{Offset, TimestampMs};

use super::batch_filter::{RecordFilter, Retained, drop_deleted};
use super::output::Output;
use super::{Compacted, CompactionError, CompactionEvent, CompactionRequest, Probe, Replacement};
use crate::effect::{FileId, FileOperation, OpenMode, WriteSync};
use crate::encryption::is_encrypted;
use crate::event::{FileError, FileOutcome};
use crate::inspection::walk::{Progress, SegmentScanner};

/// The state of one partition's compaction.
#[derive(Debug)]
pub struct Compaction {
    request: CompactionRequest,
    /// The ids of the source file and the target file.
    files: [FileId; 2],
    step: Step,
    record_filter: RecordFilter,
    /// The indexes of the current group and of the current source in it.
    cursor: (usize, usize),
    /// The reader of the current source.
    walk: SegmentScanner,
    /// The output of the current group. `None` while keys are being recorded.
    output: Option<Output>,
    /// A scratch buffer for a rewritten batch.
    batch: Vec<u8>,
    /// A completed group or search that has not been reported yet.
    news: Option<CompactionEvent>,
    /// Whether [`Probe::DeletedRecords`] has found any.
    has_deleted: bool,
    /// The offset after the last batch that [`Probe::IntactBatches`] has found.
    salvaged_upto: Offset,
    is_cancelled: bool,
    /// Whether each of the two files is open.
    is_open: [bool; 2],
    result: Option<Result<(), CompactionError>>,
}

/// The next or current operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    OpenSource,
    ReadSource,
    CloseSource,
    OpenTarget,
    /// Write part of the output and continue reading, or write the last part.
    Write {
        is_last: bool,
    },
    Sync,
    CloseTarget,
    SyncDirectory,
    /// The result is known. Close the files that are still open.
    CloseRemaining,
    Done,
}

const SOURCE: usize = 0;
const TARGET: usize = 1;

impl Compaction {
    /// Creates a compaction of the requested segments. `files` are the ids of the two files that are open at a time.
    ///
    /// # Panics
    /// Panics if there are no segments.
    pub fn new(request: CompactionRequest, files: [FileId; 2]) -> Self {
        let last = request.groups.iter().flat_map(|group| &group.sources).last();
        let end = last.expect("a compaction has segments").end;
        let new = end.get() - request.compacted_upto.get();
        let mut compaction = Self {
            record_filter: RecordFilter::new(&request, u64::try_from(new).unwrap_or_default()),
            walk: SegmentScanner::of(request.groups[0].sources[0], request.epochs.clone()),
            salvaged_upto: request.groups[0].sources[0].base,
            request,
            files,
            step: Step::Done,
            cursor: (0, 0),
            output: None,
            batch: Vec::new(),
            news: None,
            has_deleted: false,
            is_cancelled: false,
            is_open: [false; 2],
            result: None,
        };
        compaction.step = match compaction.request.probe {
            Some(Probe::IntactBatches) => compaction.begin_group(0),
            _ => compaction.scan_keys_from((0, 0)),
        };
        compaction
    }

    /// Cancels the compaction. It ends as soon as its files are closed.
    pub fn cancel(&mut self) {
        self.is_cancelled = true;
    }

    /// Returns the number of bytes that the next operation reads or writes, for throttling.
    pub fn next_bytes(&self) -> u64 {
        match (self.step, &self.output) {
            (Step::ReadSource, _) => self.walk.next_bytes(),
            (Step::Write { .. }, Some(output)) => output.bytes.len() as u64,
            _ => 0,
        }
    }

    /// Returns the next operation, or `None` when done. No other operation may be in flight.
    pub fn poll(&mut self) -> Option<FileOperation> {
        // Once done, the result may already have been reported, and the compaction must not end twice.
        if self.is_cancelled && self.result.is_none() && self.step != Step::Done {
            self.step = self.end(Err(CompactionError::Cancelled));
        }
        let [source, target] = self.files;
        Some(match self.step {
            Step::OpenSource => {
                let path = self.source_path();
                FileOperation::Open { file: source, path, mode: OpenMode::Read }
            }
            Step::ReadSource => self.walk.poll(self.request.partition, source),
            Step::CloseSource => FileOperation::Close { file: source },
            Step::OpenTarget => {
                FileOperation::Open { file: target, path: self.target_path(), mode: OpenMode::Replace }
            }
            Step::Write { is_last } => {
                let output = self.output.as_mut().expect("only what a group becomes is written");
                let (position, bytes) = output.take_chunk(is_last);
                FileOperation::Write { file: target, position, bytes, sync: WriteSync::Deferred }
            }
            Step::Sync => FileOperation::Sync { file: target },
            Step::CloseTarget => FileOperation::Close { file: target },
            Step::SyncDirectory => {
                FileOperation::SyncDirectory { path: partition_directory(self.request.partition) }
            }
            Step::CloseRemaining => {
                let open = self.is_open.iter().position(|is_open| *is_open);
                FileOperation::Close { file: self.files[open.expect("something is left open")] }
            }
            Step::Done => return None,
        })
    }

    /// Handles the outcome of the operation. A completed group may be ready to report afterwards.
    pub fn handle(&mut self, outcome: Result<FileOutcome, FileError>) {
        let outcome = if self.step == Step::ReadSource { self.walk.gather(outcome) } else { Some(outcome) };
        let outcome = match outcome {
            Some(Ok(outcome)) => outcome,
            Some(Err(error)) => return self.fail(error),
            None => return,
        };
        self.step = match self.step {
            Step::OpenSource => {
                self.is_open[SOURCE] = true;
                Step::ReadSource
            }
            Step::ReadSource => match outcome {
                FileOutcome::Read(bytes) => self.handle_chunk(&bytes),
                other => unreachable!("a read gave {other:?}"),
            },
            Step::CloseSource => {
                self.is_open[SOURCE] = false;
                self.next_source()
            }
            Step::OpenTarget => {
                self.is_open[TARGET] = true;
                Step::OpenSource
            }
            Step::Write { is_last: false } if !self.is_open[SOURCE] => Step::OpenSource,
            Step::Write { is_last: false } => Step::ReadSource,
            Step::Write { is_last: true } => Step::Sync,
            Step::Sync => Step::CloseTarget,
            Step::CloseTarget => {
                self.is_open[TARGET] = false;
                Step::SyncDirectory
            }
            Step::SyncDirectory => self.finish_group(),
            Step::CloseRemaining => {
                let open = self.is_open.iter().position(|is_open| *is_open);
                self.is_open[open.expect("something was closed")] = false;
                self.close_remaining()
            }
            Step::Done => unreachable!("nothing is under way"),
        };
    }

    /// Returns the report for a completed group, or for the end once nothing is left to do.
    pub fn poll_news(&mut self) -> Option<Compacted> {
        let news = match self.news.take() {
            Some(news) => news,
            None if self.step == Step::Done => CompactionEvent::Ended(self.result.take()?),
            None => return None,
        };
        Some(Compacted { partition: self.request.partition, news })
    }

    fn handle_chunk(&mut self, bytes: &[u8]) -> Step {
        let Self { walk, record_filter, output, batch, request, salvaged_upto, .. } = self;
        let (mut has_capacity, mut key_error) = (true, None);
        let mut decrypt = |batch: &[u8]| -> Option<Vec<u8>> {
            request.keyring.decrypt(batch).map_err(|error| key_error = Some(error)).ok().map(Cow::into_owned)
        };
        let log_start = request.log_start;
        let (mut has_deleted, mut is_past_deleted) = (false, false);
        let progress = match (output, request.probe) {
            (None, None) => walk.handle_read(bytes, &mut |header, original| {
                if has_capacity && header.next_offset() > record_filter.upto() {
                    let plain = is_encrypted(header).then(|| decrypt(original)).flatten();
                    has_capacity = record_filter.note(header, plain.as_deref().unwrap_or(original));
                }
            }),
            (None, Some(Probe::Tombstones)) => walk.handle_read(bytes, &mut |header, original| {
                if header.delete_horizon().is_some() {
                    let plain = is_encrypted(header).then(|| decrypt(original)).flatten();
                    record_filter.note_tombstones(header, plain.as_deref().unwrap_or(original));
                }
            }),
            (None, Some(Probe::DeletedRecords)) => walk.handle_read(bytes, &mut |header, original| {
                is_past_deleted |= header.next_offset() >= log_start;
                if header.records > 0 && header.base_offset < log_start && !has_deleted {
                    has_deleted = header.next_offset() <= log_start || {
                        let plain = is_encrypted(header).then(|| decrypt(original)).flatten();
                        drop_deleted(plain.as_deref().unwrap_or(original), log_start, batch)
                            != Retained::Whole
                    };
                }
            }),
            (None, Some(Probe::IntactBatches)) => unreachable!("the search is part of the rewriting"),
            (Some(output), Some(Probe::IntactBatches)) => walk.salvage(bytes, &mut |header, original| {
                output.skip_lost(*salvaged_upto, header.base_offset, &request.epochs);
                output.push(original);
                *salvaged_upto = header.next_offset();
            }),
            (Some(output), _) => walk.handle_read(bytes, &mut |header, original| {
                batch.clear();
                if request.only_aborted {
                    if header.next_offset() <= log_start {
                        return output.skip_batch(header);
                    } else if request.aborted.has(header) {
                        return output.push(&emptied(header));
                    } else if header.base_offset >= log_start {
                        return output.push(original);
                    }
                }
                let plain = is_encrypted(header).then(|| decrypt(original)).flatten();
                let readable = plain.as_deref().unwrap_or(original);
                let retained = if request.only_aborted {
                    drop_deleted(readable, log_start, batch)
                } else {
                    record_filter.filter_batch(header, readable, batch)
                };
                match retained {
                    Retained::Whole => output.push(original),
                    Retained::Part if plain.is_some() => {
                        let header = BatchHeader::parse(batch).expect("it was just written");
                        output.push(&request.keyring.encrypt_rest(original, &header, batch));
                    }
                    Retained::Part => output.push(batch),
                    Retained::Nothing if may_be_resent(header, &request.remembered) => {
                        output.push(&emptied(header));
                    }
                    Retained::Nothing => output.skip_batch(header),
                }
            }),
        };
        if let Some(error) = key_error {
            return self.end(Err(CompactionError::Key { path: self.source_path(), error }));
        }
        self.has_deleted |= has_deleted;
        match progress {
            Progress::Damaged { position, reason } => {
                let path = self.source_path();
                self.end(Err(CompactionError::Damaged { path, position, reason }))
            }
            // The key table is full or the probe has its result, so reading further is pointless.
            _ if !has_capacity || has_deleted || is_past_deleted => Step::CloseSource,
            Progress::More if self.output.as_ref().is_some_and(Output::is_due) => {
                Step::Write { is_last: false }
            }
            Progress::More => Step::ReadSource,
            Progress::Whole => Step::CloseSource,
        }
    }

    /// Returns the step that follows the current source.
    fn next_source(&mut self) -> Step {
        let (group, source) = self.cursor;
        let next = (group, source + 1);
        if self.output.is_none() {
            let is_full = self.record_filter.upto() < self.source().end;
            return if is_full { self.begin_group(0) } else { self.scan_keys_from(next) };
        }
        if next.1 < self.request.groups[group].sources.len() {
            self.read(next);
            // Many small sources buffer as much output as one large source.
            let is_due = self.output.as_ref().is_some_and(Output::is_due);
            return if is_due { Step::Write { is_last: false } } else { Step::OpenSource };
        }
        let end = self.source().end;
        let output = self.output.as_mut().expect("a group is written");
        if self.request.probe == Some(Probe::IntactBatches) {
            output.skip_lost(self.salvaged_upto, end, &self.request.epochs);
        }
        output.end();
        Step::Write { is_last: true }
    }

    /// Starts recording the keys of the next uncompacted source from `cursor` on, or probing the next source, or starts writing if there is none.
    fn scan_keys_from(&mut self, (mut group, mut source): (usize, usize)) -> Step {
        while let Some(current_group) = self.request.groups.get(group) {
            match current_group.sources.get(source) {
                Some(extent) if extent.end > self.request.compacted_upto || self.request.probe.is_some() => {
                    self.read((group, source));
                    return Step::OpenSource;
                }
                Some(_) => source += 1,
                None => (group, source) = (group + 1, 0),
            }
        }
        match self.request.probe {
            Some(Probe::Tombstones) => {
                self.news = Some(CompactionEvent::Searched(self.record_filter.tombstones()));
                self.end(Ok(()))
            }
            Some(Probe::DeletedRecords) if !self.has_deleted => self.end(Ok(())),
            Some(Probe::DeletedRecords | Probe::IntactBatches) | None => self.begin_group(0),
        }
    }

    /// Starts rewriting a group if any of its records are covered by the key table.
    fn begin_group(&mut self, group: usize) -> Step {
        if !self.is_covered(group) {
            return self.end(Ok(()));
        }
        self.read((group, 0));
        self.output = Some(Output::default());
        Step::OpenTarget
    }

    fn is_covered(&self, group: usize) -> bool {
        let group = self.request.groups.get(group);
        group.is_some_and(|group| group.sources[0].base < self.record_filter.upto())
    }

    /// Completes the current group, whose output is now durable.
    fn finish_group(&mut self) -> Step {
        let (group, _) = self.cursor;
        let (bytes, index) = self.output.take().expect("a group was written").finish();
        let sources = self.request.groups[group].sources.clone();
        let target = self.request.groups[group].target;
        let created = sources.iter().map(|source| source.created).max();
        let segment = SegmentExtent {
            base: target.base,
            end: self.source().end,
            bytes,
            created: created.unwrap_or(TimestampMs(0)),
            max_timestamp: index.max_timestamp(),
            revision: target.revision,
            shared: None,
        };
        let compacted_upto = (!self.is_covered(group + 1)).then(|| self.record_filter.upto());
        let forgotten_upto = self.record_filter.forgotten_upto();
        let tombstones = self.record_filter.tombstones();
        let written = Replacement { sources, segment, index, compacted_upto, forgotten_upto, tombstones };
        self.news = Some(CompactionEvent::Written(Box::new(written)));
        self.begin_group(group + 1)
    }

    fn read(&mut self, cursor: (usize, usize)) {
        self.cursor = cursor;
        self.walk = SegmentScanner::of(*self.source(), self.request.epochs.clone());
    }

    fn source(&self) -> &SegmentExtent {
        let (group, source) = self.cursor;
        &self.request.groups[group].sources[source]
    }

    fn source_path(&self) -> String {
        segment_file_name(self.request.partition, self.source().name())
    }

    fn target_path(&self) -> String {
        segment_file_name(self.request.partition, self.request.groups[self.cursor.0].target)
    }

    fn fail(&mut self, error: FileError) {
        let path = match self.step {
            Step::OpenSource | Step::ReadSource | Step::CloseSource => self.source_path(),
            _ => self.target_path(),
        };
        match self.step {
            // The file is closed even if closing it failed.
            Step::CloseSource => self.is_open[SOURCE] = false,
            Step::CloseTarget => self.is_open[TARGET] = false,
            Step::CloseRemaining => self.is_open = [false; 2],
            _ => {}
        }
        self.step = self.end(Err(CompactionError::Failed { path, error }));
    }

    fn end(&mut self, result: Result<(), CompactionError>) -> Step {
        self.result.get_or_insert(result);
        self.close_remaining()
    }

    fn close_remaining(&self) -> Step {
        if self.is_open.contains(&true) { Step::CloseRemaining } else { Step::Done }
    }
}

/// Returns whether the producer may resend this batch. Replicas built from this log must then know about it.
fn may_be_resent(header: &BatchHeader, remembered: &[Offset]) -> bool {
    header.is_idempotent() && remembered.binary_search(&header.base_offset).is_ok()
}
