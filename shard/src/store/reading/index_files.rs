//! Loads index files, each once, before the first scan of a segment with no cached index.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ringmain_wal::names::index_file_name;
use ringmain_wal::segment::{INDEX_FILE_BYTES_MAX, Index};
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::collections::SortedMap;

use super::request::{JobId, ReadRequest, SegmentId};
use super::token::{ReadToken, token};
use crate::effect::{Effect, Effects, FileId, FileOperation, OpenMode};
use crate::event::{FileError, FileOutcome};

/// Index files have these bits set in their [`FileId`], with their number in the lower bits. Segment file numbers never reach this range.
const FILE_ID_BITS: u32 = 3 << 29;
/// Maximum number of index files loaded concurrently. Further loads are queued.
const LOADS_MAX: usize = 4;

/// Identifies an in-flight load. Reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) struct LoadNumber(pub(super) u32);

/// Index files being read, and the reads that wait for them.
#[derive(Debug, Default)]
pub(super) struct IndexFiles {
    queue: VecDeque<SegmentId>,
    in_flight: SortedMap<LoadNumber, Load>,
    /// For each segment, its extent according to the first waiting read, and the waiting reads.
    waiting: SortedMap<SegmentId, (SegmentExtent, Vec<(JobId, ReadRequest)>)>,
}

#[derive(Debug)]
struct Load {
    segment: SegmentId,
    step: Step,
    read: Bytes,
    /// The segment was forgotten during the load, so the data may belong to another segment of the same name.
    is_stale: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Opening,
    Reading,
    Closing,
}

/// The result of loading an index file, which may be missing or unreliable.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) segment: SegmentId,
    pub(super) index: Option<Index>,
    /// Whether the index has the record timestamps.
    pub(super) has_times: bool,
    /// Whether the file was actually checked. False if no descriptor was available.
    pub(super) was_checked: bool,
    /// The reads that waited for the index.
    pub(super) waiting: Vec<(JobId, ReadRequest)>,
}

impl IndexFiles {
    /// Upper bound of the memory used by loads, in bytes.
    pub(super) const HELD_BYTES_MAX: usize = LOADS_MAX * INDEX_FILE_BYTES_MAX;

    /// Returns the memory that in-flight loads will fill, in bytes.
    pub(super) fn held_bytes(&self) -> usize {
        self.in_flight.len() * INDEX_FILE_BYTES_MAX
    }

    /// Makes a read wait for the index of its segment.
    pub(super) fn await_index(&mut self, id: JobId, request: ReadRequest) {
        let segment = request.segment();
        let (_, waiting) = self.waiting.entry(segment).or_insert_with(|| {
            self.queue.push_back(segment);
            (request.extent, Vec::new())
        });
        waiting.push((id, request));
    }

    /// Handles the result of a step of a load. Returns the outcome once the load is finished.
    pub(super) fn handle<M>(
        &mut self,
        number: LoadNumber,
        result: Result<FileOutcome, FileError>,
        effects: &mut Effects<M>,
    ) -> Option<Loaded> {
        let load = self.in_flight.get_mut(&number).expect("a step belongs to a load");
        let file = file_id(number);
        let was_checked = !matches!(result, Err(FileError::Exhausted));
        match (load.step, result) {
            (Step::Opening, Ok(_)) => {
                load.step = Step::Reading;
                let length = u32::try_from(INDEX_FILE_BYTES_MAX).expect("an index file is small");
                push(number, FileOperation::Read { file, position: 0, length }, effects);
                return None;
            }
            (Step::Reading, result) => {
                load.step = Step::Closing;
                if let Ok(FileOutcome::Read(bytes)) = result {
                    load.read = bytes;
                }
                push(number, FileOperation::Close { file }, effects);
                return None;
            }
            (Step::Opening, Err(_)) | (Step::Closing, _) => {}
        }
        let Load { segment, read, is_stale, .. } = self.in_flight.remove(&number)?;
        self.start_queued(effects);
        if is_stale {
            return None;
        }
        let (extent, waiting) = self.waiting.remove(&segment)?;
        let (index, has_times) = (decode(&read, &extent), Index::has_record_timestamps(&read));
        let index = index.map(|index| if has_times { index } else { index.without_times() });
        Some(Loaded { segment, index, has_times, was_checked, waiting })
    }

    /// Removes and returns the reads that wait for these segments, whose index files may now describe other data.
    pub(super) fn forget(&mut self, segments: &RangeInclusive<SegmentId>) -> Vec<ReadRequest> {
        self.queue.retain(|segment| !segments.contains(segment));
        for load in self.in_flight.values_mut() {
            load.is_stale |= segments.contains(&load.segment);
        }
        let gone: Vec<SegmentId> =
            self.waiting.range(segments.clone()).map(|(&segment, _)| segment).collect();
        let waiting = gone.iter().filter_map(|segment| self.waiting.remove(segment));
        waiting.flat_map(|(_, waiting)| waiting.into_iter().map(|(_, request)| request)).collect()
    }

    /// Starts queued loads up to the concurrency limit.
    pub(super) fn start_queued<M>(&mut self, effects: &mut Effects<M>) {
        while self.in_flight.len() < LOADS_MAX {
            // One load per segment at a time: a void one may still be in flight.
            let is_free = |segment: &SegmentId| self.in_flight.values().all(|load| load.segment != *segment);
            let Some(position) = self.queue.iter().position(is_free) else { return };
            let Some(segment) = self.queue.remove(position) else { return };
            let unused = |number: &LoadNumber| !self.in_flight.contains_key(number);
            let number = (0..).map(LoadNumber).find(unused).expect("few are under way");
            self.in_flight
                .insert(number, Load { segment, step: Step::Opening, read: Bytes::new(), is_stale: false });
            let path = index_file_name(segment.partition, segment.name);
            let open = FileOperation::Open { file: file_id(number), path, mode: OpenMode::Read };
            push(number, open, effects);
        }
    }
}

/// Decodes an index file if it matches this segment. A segment truncated since has fewer batches than its index.
fn decode(read: &[u8], extent: &SegmentExtent) -> Option<Index> {
    let (index, footer) = Index::decode(read).ok()?;
    (footer.segment_bytes <= extent.bytes && footer.end >= extent.end).then_some(index)
}

fn file_id(number: LoadNumber) -> FileId {
    FileId(FILE_ID_BITS | number.0)
}

fn push<M>(number: LoadNumber, operation: FileOperation, effects: &mut Effects<M>) {
    effects.push(Effect::File { token: token(ReadToken::Index(number)), operation });
}
