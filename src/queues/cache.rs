//! The results of a share partition's recent reads, so that many small fetches share one read.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ringmain_base::time::Mono;
use ringmain_wire::batch::{BatchError, BatchHeader, Batches, Codec, RecordReader};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::Offset;
use ringmain_wire::native::queues::dead_letter::ONLY_GROUP;

use crate::context::{Context, Effect, Handle, ReadResult};

/// The most that a batch is decompressed to.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// The size of a read for single records: redeliveries and dead letters.
pub(crate) const SMALL_READ_BYTES: usize = 32 << 10;
/// The number of reads whose results are kept: new records, redeliveries and dead letters are at different offsets.
const CHUNKS_MAX: usize = 3;
/// The delay after a read that should have returned records but did not.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A read that has not succeeded for this long is reported.
const REPORT_AFTER: Duration = Duration::from_secs(10);

/// What the log has at consecutive offsets.
#[derive(Debug)]
pub(crate) enum Content {
    /// A record at each offset, in the batch that begins at `base`.
    Records { base: Offset, batch: Bytes },
    /// Nothing to deliver: markers, aborted records, another group's redriven ones, or what a restore lacks.
    Gap,
    /// Compaction has removed the records.
    Compacted,
    /// Retention has removed the records.
    Expired,
}

/// The result of one read.
#[derive(Debug)]
struct Chunk {
    from: Offset,
    /// Adjacent ranges of offsets, each given by its end.
    ranges: Vec<(Offset, Content)>,
    bytes: usize,
}

impl Chunk {
    fn add_batch(&mut self, header: &BatchHeader, batch: Bytes, queue: (&str, &str), is_compacted: bool) {
        let base = header.base_offset;
        let gap = |is_compacted| if is_compacted { Content::Compacted } else { Content::Gap };
        self.push(base, gap(is_compacted));
        // A read replaces markers and aborted batches with blanks, which have no timestamp. One that compaction has emptied keeps its own.
        let is_blank = header.is_control() || header.records == 0 && header.base_timestamp.get() < 0;
        let missing = || gap(is_compacted && !is_blank && header.records < header.offsets());
        if header.is_control() || header.records == 0 {
            self.push(header.next_offset(), missing());
        } else if (header.records < header.offsets() || may_be_redriven(header, &batch))
            && let Ok(offsets) = record_offsets(&batch, queue)
        {
            for run in offsets.chunk_by(|one, next| one.plus(1) == *next) {
                self.push(run[0], missing());
                self.push(run[0].plus(run.len() as u32), Content::Records { base, batch: batch.clone() });
            }
            self.push(header.next_offset(), missing());
        } else {
            self.push(header.next_offset(), Content::Records { base, batch });
        }
    }

    fn push(&mut self, end: Offset, content: Content) {
        if end > self.ranges.last().map_or(self.from, |&(end, _)| end) {
            self.ranges.push((end, content));
            self.bytes += size_of::<(Offset, Content)>();
        }
    }
}

/// Returns whether a redrive may have written a batch for one group alone. It uses a transaction, which a mirror or a restore removes with
/// the producer, and marks every record. It compresses with gzip, if at all.
fn may_be_redriven(header: &BatchHeader, batch: &[u8]) -> bool {
    let is_first_marked = || {
        let reader = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX).ok()?;
        let mut first = reader.records().next()?.ok()?;
        Some(first.headers.any(|(name, _)| name == ONLY_GROUP.as_bytes()))
    };
    header.is_transactional()
        || !header.is_idempotent()
            && (header.codec() == Ok(Codec::Gzip)
                || header.codec() == Ok(Codec::None) && is_first_marked() == Some(true))
}

/// Leaves out the records that a redrive has sent for another group alone.
fn record_offsets(batch: &[u8], (topic, group): (&str, &str)) -> Result<Vec<Offset>, BatchError> {
    let reader = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX)?;
    let mut offsets = Vec::new();
    for record in &reader {
        let mut record = record?;
        let only = record.headers.find(|(name, _)| *name == ONLY_GROUP.as_bytes());
        let only = only.and_then(|(_, value)| value?.strip_prefix(topic.as_bytes())?.strip_prefix(b"/"));
        let is_for_other = only.is_some_and(|it| it != group.as_bytes());
        offsets.extend((!is_for_other).then_some(record.offset));
    }
    Ok(offsets)
}

#[derive(Debug, Default)]
pub(crate) struct Cache {
    /// Newest first.
    chunks: VecDeque<Chunk>,
    /// The offsets of the reads in flight.
    reading: SortedSet<Offset>,
    retry_at: Option<Mono>,
    /// The last offset of the log that was requested and has not been read since, and from when on that is reported.
    unread: Option<(Offset, Mono)>,
}

impl Cache {
    /// Returns what is at `offset`, and where that ends.
    pub(crate) fn get(&self, offset: Offset) -> Option<(Offset, &Content)> {
        self.chunks.iter().filter(|chunk| chunk.from <= offset).find_map(|chunk| {
            let (end, content) = chunk.ranges.get(chunk.ranges.partition_point(|&(end, _)| end <= offset))?;
            Some((*end, content))
        })
    }

    /// Starts a read, unless it is in flight or has to wait for the deadline.
    pub(crate) fn read(&mut self, cx: &mut Context<'_>, handle: &Handle, from: Offset, bytes_max: usize) {
        if self.retry_at.is_none_or(|due| due <= cx.now.mono) && self.reading.insert(from) {
            if from < cx.log.readable_end && self.unread.is_none_or(|(offset, _)| offset != from) {
                self.unread = Some((from, cx.now.mono + REPORT_AFTER));
            }
            let read_committed = cx.settings.read_committed;
            cx.effects.push_back(Effect::Read { handle: handle.clone(), from, bytes_max, read_committed });
        }
    }

    pub(crate) fn handle_read(&mut self, cx: &Context<'_>, group: &str, from: Offset, result: ReadResult) {
        self.reading.remove(&from);
        let mut chunk = Chunk { from, ranges: Vec::new(), bytes: 0 };
        let is_timeout = matches!(result, ReadResult::Batches(_)) && from >= cx.log.readable_end;
        match result {
            ReadResult::Batches(bytes) => {
                chunk.bytes = bytes.len();
                for (header, batch) in Batches::new(&bytes).map_while(Result::ok) {
                    chunk.add_batch(
                        &header,
                        bytes.slice_ref(batch),
                        (cx.log.topic, group),
                        cx.log.is_compacted,
                    );
                }
            }
            ReadResult::RemovedBelow(start) => chunk.push(start, Content::Expired),
            ReadResult::Unreadable => self.unread = Some((from, cx.now.mono)),
            ReadResult::Unavailable => {}
        }
        if !chunk.ranges.is_empty() {
            self.unread.take_if(|(offset, _)| *offset <= from);
            self.chunks.push_front(chunk);
            self.chunks.truncate(CHUNKS_MAX);
        } else if !is_timeout {
            self.retry_at = Some(cx.now.mono + RETRY_DELAY);
        }
    }

    /// Returns the offset whose read has met damage, or has not succeeded for some time.
    pub(crate) fn unreadable(&self, now: Mono) -> Option<Offset> {
        let (offset, from) = self.unread?;
        (from <= now && (self.reading.contains(&offset) || self.retry_at >= Some(from))).then_some(offset)
    }

    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.retry_at
    }

    pub(crate) fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes).sum()
    }

    pub(crate) fn clear(&mut self) {
        self.chunks.clear();
    }
}
