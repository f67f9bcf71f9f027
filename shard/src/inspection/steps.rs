//! The state machine that sequences the file operations of an inspection.

use bytes::Bytes;
use ringmain_wal::block::{aligned_zeroes, round_up};
use ringmain_wal::segment::{INDEX_FILE_BYTES_MAX, Index, IndexDamage};

use super::walk::{Progress, SegmentScanner};
use super::{Inspected, InspectionRequest, Intact, Unsound};
use crate::effect::{FileId, FileOperation, OpenMode, WriteSync};
use crate::event::{FileError, FileOutcome};

/// The state of one segment's inspection.
#[derive(Debug)]
pub struct Inspection {
    request: InspectionRequest,
    file: FileId,
    step: Step,
    /// The contents of the existing index file. Empty if there was none.
    index: Bytes,
    walk: SegmentScanner,
    is_cancelled: bool,
    result: Option<Result<Intact, Unsound>>,
}

/// The next or current operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    OpenIndex,
    ReadIndex,
    CloseIndex,
    OpenSegment,
    ReadSegment,
    CloseSegment,
    /// Open the index file to rewrite it.
    ReplaceIndex,
    WriteIndex,
    SyncIndex,
    /// The result is known. Close the open file.
    CloseLast,
    Done,
}

impl Inspection {
    /// Creates an inspection of the requested segment. `file` is the id of the one file that is open at a time.
    pub fn new(request: InspectionRequest, file: FileId) -> Self {
        Self {
            walk: SegmentScanner::of(request.extent, request.epochs.clone()),
            step: if request.is_open { Step::OpenSegment } else { Step::OpenIndex },
            request,
            file,
            index: Bytes::new(),
            is_cancelled: false,
            result: None,
        }
    }

    /// Cancels the inspection. It ends as soon as its file is closed.
    pub fn cancel(&mut self) {
        self.is_cancelled = true;
    }

    /// Returns the number of bytes that the next operation reads, for throttling.
    pub fn next_bytes(&self) -> u64 {
        if self.step == Step::ReadSegment { self.walk.next_bytes() } else { 0 }
    }

    /// Returns the next operation, or `None` when done. No other operation may be in flight.
    pub fn poll(&mut self) -> Option<FileOperation> {
        self.apply_cancellation();
        let file = self.file;
        let open = |path, mode| FileOperation::Open { file, path, mode };
        Some(match self.step {
            Step::OpenIndex => open(self.request.index_path(), OpenMode::Read),
            Step::ReadIndex => FileOperation::Read { file, position: 0, length: INDEX_FILE_BYTES_MAX as u32 },
            Step::OpenSegment => open(self.request.path(), OpenMode::Read),
            Step::ReadSegment => self.walk.poll(self.request.partition, file),
            Step::CloseIndex | Step::CloseSegment | Step::CloseLast => FileOperation::Close { file },
            Step::ReplaceIndex => open(self.request.index_path(), OpenMode::Replace),
            Step::WriteIndex => {
                let bytes = aligned(&self.walk.index().encode(self.walk.footer()));
                FileOperation::Write { file, position: 0, bytes, sync: WriteSync::Deferred }
            }
            Step::SyncIndex => FileOperation::Sync { file },
            Step::Done => return None,
        })
    }

    /// Handles the outcome of the operation.
    pub fn handle(&mut self, outcome: Result<FileOutcome, FileError>) {
        let outcome = if self.step == Step::ReadSegment { self.walk.gather(outcome) } else { Some(outcome) };
        let Some(outcome) = outcome else { return };
        self.step = match (self.step, outcome) {
            // An index file with any problem is rewritten. If that fails too, its error is more informative.
            (Step::OpenIndex, Err(_)) => Step::OpenSegment,
            (Step::OpenIndex, Ok(_)) => Step::ReadIndex,
            (Step::ReadIndex, outcome) => {
                if let Ok(FileOutcome::Read(bytes)) = outcome {
                    self.index = bytes;
                }
                Step::CloseIndex
            }
            (Step::CloseIndex, _) => Step::OpenSegment,
            (Step::OpenSegment, Ok(_)) => Step::ReadSegment,
            (Step::ReadSegment, Ok(FileOutcome::Read(bytes))) => self.handle_chunk(&bytes),
            (Step::CloseSegment, Ok(_)) => Step::ReplaceIndex,
            (Step::ReplaceIndex, Ok(_)) => Step::WriteIndex,
            (Step::WriteIndex, Ok(_)) => Step::SyncIndex,
            (Step::SyncIndex, Ok(_)) => {
                let index_damage = self.decode_index().err().flatten();
                self.result = Some(Ok(self.intact(true, index_damage)));
                Step::CloseLast
            }
            (Step::CloseLast, _) => Step::Done,
            (step, Err(error)) => self.fail(step, error),
            (step, Ok(outcome)) => unreachable!("{outcome:?} of {step:?}"),
        };
    }

    /// Returns the result.
    ///
    /// # Panics
    /// Panics if the inspection is not done.
    pub fn finish(self) -> Inspected {
        assert_eq!(self.step, Step::Done, "an inspection is asked for its result when it is done");
        Inspected { request: self.request, result: self.result.expect("it is done with a result") }
    }

    fn handle_chunk(&mut self, bytes: &[u8]) -> Step {
        let damage = match self.walk.handle_read(bytes, &mut |_, _| {}) {
            Progress::More => return Step::ReadSegment,
            Progress::Whole => match self.compare_index() {
                IndexComparison::Matches => {
                    self.result = Some(Ok(self.intact(false, None)));
                    return Step::CloseLast;
                }
                IndexComparison::NeedsRewrite => return Step::CloseSegment,
                IndexComparison::SegmentChanged { found, sealed } => Unsound::Changed { found, sealed },
            },
            Progress::Damaged { position, reason } => Unsound::Damaged { position, reason },
        };
        self.result = Some(Err(damage));
        Step::CloseLast
    }

    fn intact(&self, index_was_written: bool, index_damage: Option<IndexDamage>) -> Intact {
        Intact { index_was_written, index_damage, newest: self.walk.footer().max_timestamp }
    }

    /// Compares the index file with the scanned segment.
    fn compare_index(&self) -> IndexComparison {
        let found = self.walk.footer();
        match self.decode_index() {
            _ if self.request.is_open => IndexComparison::Matches,
            Ok((_, footer)) if (footer.segment_bytes, footer.end) == (found.segment_bytes, found.end) => {
                if footer.segment_crc != found.segment_crc {
                    IndexComparison::SegmentChanged { found: found.segment_crc, sealed: footer.segment_crc }
                } else if Index::has_record_timestamps(&self.index) {
                    IndexComparison::Matches
                } else {
                    IndexComparison::NeedsRewrite
                }
            }
            _ => IndexComparison::NeedsRewrite,
        }
    }

    /// Decodes the existing index file. The error is `None` if there is no index.
    fn decode_index(&self) -> Result<(Index, ringmain_wal::segment::IndexFooter), Option<IndexDamage>> {
        // A file that was created but not written before a crash is empty or all zeroes.
        if self.index.iter().all(|&byte| byte == 0) {
            return Err(None);
        }
        Index::decode(&self.index).map_err(Some)
    }

    fn apply_cancellation(&mut self) {
        if !self.is_cancelled || self.result.is_some() {
            return;
        }
        self.step = match self.step {
            Step::OpenIndex | Step::OpenSegment | Step::ReplaceIndex | Step::Done => Step::Done,
            _ => Step::CloseLast,
        };
        self.result = Some(Err(Unsound::Cancelled));
    }

    fn fail(&mut self, step: Step, error: FileError) -> Step {
        let (path, next) = match step {
            Step::OpenSegment => (self.request.path(), Step::Done),
            Step::ReadSegment => (self.request.path(), Step::CloseLast),
            Step::CloseSegment => (self.request.path(), Step::Done),
            Step::ReplaceIndex => (self.request.index_path(), Step::Done),
            _ => (self.request.index_path(), Step::CloseLast),
        };
        self.result = Some(Err(Unsound::Failed { path, error }));
        next
    }
}

/// The result of comparing an index file with its segment.
enum IndexComparison {
    Matches,
    NeedsRewrite,
    /// The index and all batches are intact, but they disagree.
    SegmentChanged {
        found: u32,
        sealed: u32,
    },
}

fn aligned(bytes: &[u8]) -> Bytes {
    let mut whole = aligned_zeroes(round_up(bytes.len()));
    whole[..bytes.len()].copy_from_slice(bytes);
    whole.freeze()
}
