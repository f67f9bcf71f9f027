//! A small LRU cache of segment files that are open for reading, shared by all reads.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ringmain_wal::segment::shared::Part;
use ringmain_wire::collections::SortedMap;

use super::operations::ReadChunkId;
use super::recency::Recency;
use super::request::SegmentId;
use super::token::{ReadToken, token};
use crate::effect::{Effect, Effects, FileId, FileOperation, OpenMode};

/// Segment files open for reading have this bit set in their [`FileId`], with their number in the lower bits.
const FILE_ID_BIT: u32 = 1 << 30;

/// Identifies an open file. Reused once the file is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) struct FileNumber(pub(super) u32);

impl FileNumber {
    pub(super) const fn id(self) -> FileId {
        FileId(FILE_ID_BIT | self.0)
    }
}

/// The open files, indexed by segment.
#[derive(Debug)]
pub(super) struct Descriptors {
    files_max: usize,
    files: SortedMap<FileNumber, Descriptor>,
    /// The files that new reads may use.
    current: SortedMap<SegmentId, FileNumber>,
    recency: Recency<FileNumber>,
}

#[derive(Debug)]
struct Descriptor {
    segment: SegmentId,
    state: State,
    /// The segment was forgotten, so the file is closed as soon as no read uses it.
    is_forgotten: bool,
    /// For a linked file, the location of the segment's batches, once a read has determined it.
    part: Option<Arc<Part>>,
}

#[derive(Debug)]
enum State {
    Opening {
        /// Chunks waiting to be read from the file.
        waiting: Vec<ReadChunkId>,
    },
    /// No descriptor was available. The file is opened after another one has been closed.
    Starved {
        /// Chunks waiting to be read from the file.
        waiting: Vec<ReadChunkId>,
    },
    Open {
        /// Number of chunks being read from the file.
        reads: usize,
    },
    Closing,
}

/// Whether a chunk can be read immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Acquired {
    /// The file is open and stays so until it is released.
    Open(FileNumber),
    /// The chunk must wait until the file has been opened.
    Opening,
}

/// The chunks that waited for a file, and the outcome of opening it.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) waiting: Vec<ReadChunkId>,
    /// Whether the chunks can be read now. If not, the open failed or the segment was forgotten.
    pub(super) is_usable: bool,
}

impl Descriptors {
    pub(super) const fn new(files_max: usize) -> Self {
        Self { files_max, files: SortedMap::new(), current: SortedMap::new(), recency: Recency::new() }
    }

    /// Acquires the file for one chunk of `segment`. Each chunk acquires once and, if the file was opened, releases once.
    ///
    /// # Panics
    /// Panics if every file is in use. Fewer chunks must be in flight than files may be open.
    pub(super) fn acquire<M>(
        &mut self,
        segment: SegmentId,
        chunk: ReadChunkId,
        effects: &mut Effects<M>,
    ) -> Acquired {
        if let Some(&number) = self.current.get(&segment) {
            self.recency.touch(number);
            return match &mut self.file(number).state {
                State::Opening { waiting } | State::Starved { waiting } => {
                    waiting.push(chunk);
                    Acquired::Opening
                }
                State::Open { reads } => {
                    *reads += 1;
                    Acquired::Open(number)
                }
                State::Closing => unreachable!("a file that is being closed is not current"),
            };
        }
        self.evict_idle(effects);
        let number = self.unused_number();
        let state = State::Opening { waiting: vec![chunk] };
        self.files.insert(number, Descriptor { segment, state, is_forgotten: false, part: None });
        self.current.insert(segment, number);
        self.recency.touch(number);
        open(number, segment, effects);
        Acquired::Opening
    }

    /// Sets the maximum number of open files.
    pub(super) const fn set_files_max(&mut self, files_max: usize) {
        self.files_max = files_max;
    }

    /// Returns the location of the segment's batches in a linked file, if known.
    pub(super) fn part(&self, number: FileNumber) -> Option<Arc<Part>> {
        self.files[&number].part.clone()
    }

    /// Caches the location of the segment's batches, if a read has determined it.
    pub(super) fn set_part(&mut self, number: FileNumber, part: Option<Arc<Part>>) {
        self.file(number).part = part;
    }

    /// Releases the file after a chunk has been read from it.
    pub(super) fn release<M>(&mut self, number: FileNumber, effects: &mut Effects<M>) {
        let file = self.file(number);
        let State::Open { reads } = &mut file.state else { unreachable!("a file is open while it is read") };
        *reads -= 1;
        if *reads == 0 && file.is_forgotten {
            self.close(number, effects);
        }
        self.free_descriptor_for_starved(effects);
    }

    /// Handles an open that found no free descriptor: closes an idle file and retries after the next close. Returns false if no other file
    /// is open, in which case the open has failed.
    pub(super) fn put_off<M>(&mut self, number: FileNumber, effects: &mut Effects<M>) -> bool {
        let is_held = |file: &Descriptor| matches!(file.state, State::Open { .. } | State::Closing);
        if !self.files.values().any(is_held) {
            return false;
        }
        let file = self.file(number);
        let State::Opening { waiting } = &mut file.state else { unreachable!("a file is opened once") };
        file.state = State::Starved { waiting: core::mem::take(waiting) };
        self.free_descriptor_for_starved(effects);
        true
    }

    /// Closes the least recently used idle file, if any, to free its descriptor.
    pub(super) fn close_oldest_idle<M>(&mut self, effects: &mut Effects<M>) {
        if let Some(idle) = self.oldest_idle() {
            self.close(idle, effects);
        }
    }

    /// Handles the result of opening a file.
    pub(super) fn opened<M>(
        &mut self,
        number: FileNumber,
        is_open: bool,
        effects: &mut Effects<M>,
    ) -> Opened {
        let file = self.file(number);
        let State::Opening { waiting } = &mut file.state else { unreachable!("a file is opened once") };
        let waiting = core::mem::take(waiting);
        let is_usable = is_open && !file.is_forgotten;
        file.state = State::Open { reads: if is_usable { waiting.len() } else { 0 } };
        if !is_open {
            self.retire(number);
            self.files.remove(&number);
            self.open_starved(effects);
        } else if !is_usable {
            self.close(number, effects);
        }
        Opened { waiting, is_usable }
    }

    /// Handles that a file was closed, which frees its number and its descriptor.
    pub(super) fn closed<M>(&mut self, number: FileNumber, effects: &mut Effects<M>) {
        self.files.remove(&number);
        self.open_starved(effects);
    }

    /// Stops new reads from using the files of these segments, and closes them as soon as they are idle.
    pub(super) fn forget<M>(&mut self, segments: &RangeInclusive<SegmentId>, effects: &mut Effects<M>) {
        let numbers: Vec<_> = self.current.range(segments.clone()).map(|(_, &number)| number).collect();
        for number in numbers {
            self.retire(number);
            let file = self.file(number);
            file.is_forgotten = true;
            if matches!(file.state, State::Open { reads: 0 }) {
                self.close(number, effects);
            }
        }
    }

    fn evict_idle<M>(&mut self, effects: &mut Effects<M>) {
        while self.files.values().filter(|file| !matches!(file.state, State::Closing)).count()
            >= self.files_max
        {
            let oldest = self.oldest_idle();
            self.close(oldest.expect("fewer pieces are under way than files may be open"), effects);
        }
    }

    fn oldest_idle(&self) -> Option<FileNumber> {
        let is_idle = |number: &FileNumber| matches!(self.files[number].state, State::Open { reads: 0 });
        self.recency.oldest_first().find(is_idle)
    }

    fn starved(&self) -> Option<FileNumber> {
        let mut files = self.files.iter();
        files.find(|(_, file)| matches!(file.state, State::Starved { .. })).map(|(&number, _)| number)
    }

    /// Closes an idle file if another one waits for a descriptor and no close is in flight.
    fn free_descriptor_for_starved<M>(&mut self, effects: &mut Effects<M>) {
        let is_closing = |file: &Descriptor| matches!(file.state, State::Closing);
        if self.starved().is_some() && !self.files.values().any(is_closing) {
            self.close_oldest_idle(effects);
        }
    }

    /// Retries opening a file that waits for a descriptor, if any.
    fn open_starved<M>(&mut self, effects: &mut Effects<M>) {
        let Some(number) = self.starved() else { return };
        let file = self.file(number);
        if let State::Starved { waiting } = &mut file.state {
            file.state = State::Opening { waiting: core::mem::take(waiting) };
        }
        open(number, self.files[&number].segment, effects);
        self.free_descriptor_for_starved(effects);
    }

    fn close<M>(&mut self, number: FileNumber, effects: &mut Effects<M>) {
        self.retire(number);
        self.file(number).state = State::Closing;
        let close = FileOperation::Close { file: number.id() };
        effects.push(Effect::File { token: token(ReadToken::Close(number)), operation: close });
    }

    /// Stops new reads from using the file.
    fn retire(&mut self, number: FileNumber) {
        let segment = self.file(number).segment;
        if self.current.get(&segment) == Some(&number) {
            self.current.remove(&segment);
        }
        self.recency.remove(number);
    }

    fn file(&mut self, number: FileNumber) -> &mut Descriptor {
        self.files.get_mut(&number).expect("a file stays known until it is closed")
    }

    fn unused_number(&self) -> FileNumber {
        let unused = (0..FILE_ID_BIT).map(FileNumber).find(|number| !self.files.contains_key(number));
        unused.expect("few files are open")
    }
}

fn open<M>(number: FileNumber, segment: SegmentId, effects: &mut Effects<M>) {
    let open = FileOperation::Open { file: number.id(), path: segment.path(), mode: OpenMode::Read };
    effects.push(Effect::File { token: token(ReadToken::Open(number)), operation: open });
}
