//! Read-ahead: tracks where fetches ended, and the data after that point that has been or is being read.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::Offset;

use super::recency::Recency;
use super::request::{JobId, ReadRequest, SegmentId};
use super::window::{Span, Window};

/// Fixed memory charge per stream, which also bounds the number of streams.
const STREAM_BYTES: usize = 512;

/// Identifies a stream. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StreamId(u64);

/// Read-ahead streams, indexed by the position at which their next fetch is expected.
#[derive(Debug)]
pub(super) struct Streams {
    bytes_max: usize,
    bytes: usize,
    created: u64,
    streams: SortedMap<StreamId, Stream>,
    by_position: SortedMap<(SegmentId, Offset), StreamId>,
    recency: Recency<StreamId>,
}

/// One sequential reader's progress through a segment.
#[derive(Debug)]
pub(super) struct Stream {
    segment: SegmentId,
    extent: SegmentExtent,
    truncations: u64,
    /// The data that follows the previous fetch.
    pub(super) window: Window,
    /// The span after the window that is being read.
    reading: Option<Span>,
    /// Whether a chunk has arrived since the previous fetch, so that the window is at its full size.
    is_filled: bool,
    /// Fetches that wait for the in-flight read, all from the same offset.
    pub(super) waiting: Vec<JobId>,
}

impl Streams {
    pub(super) const fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            bytes: 0,
            created: 0,
            streams: SortedMap::new(),
            by_position: SortedMap::new(),
            recency: Recency::new(),
        }
    }

    /// Returns the memory held by completed and in-flight read-ahead, in bytes.
    pub(super) const fn held_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the stream that a fetch from `offset` continues.
    pub(super) fn find(&mut self, request: &ReadRequest, offset: Offset) -> Option<StreamId> {
        let id = *self.by_position.get(&(request.segment(), offset))?;
        let stream = &self.streams[&id];
        if stream.is_of(request) {
            return Some(id);
        }
        if !stream.is_reading() {
            self.remove(id);
        }
        None
    }

    pub(super) fn get(&self, id: StreamId) -> Option<&Stream> {
        self.streams.get(&id)
    }

    /// Makes a fetch wait for the stream's in-flight read.
    pub(super) fn join(&mut self, id: StreamId, job: JobId) {
        let stream = self.streams.get_mut(&id).expect("only a stream that was found is joined");
        assert!(stream.reading.is_some(), "nothing would end the wait");
        stream.waiting.push(job);
    }

    /// Creates a stream for a fetch that ended where `window` begins. Returns `None` if the stream cannot be kept.
    pub(super) fn insert(&mut self, request: &ReadRequest, mut window: Window) -> Option<StreamId> {
        let key = (request.segment(), window.expected());
        if let Some(&existing) = self.by_position.get(&key) {
            let stream = &self.streams[&existing];
            if stream.is_of(request) {
                return Some(existing);
            }
            if stream.is_reading() {
                return None;
            }
            self.remove(existing);
        }
        if STREAM_BYTES + window.buffer_bytes() > self.bytes_max {
            window.empty();
        }
        if !self.evict_for(STREAM_BYTES + window.buffer_bytes(), None) {
            return None;
        }
        self.created += 1;
        let id = StreamId(self.created);
        let stream = Stream {
            segment: key.0,
            extent: request.extent,
            truncations: request.truncations,
            window,
            reading: None,
            is_filled: false,
            waiting: Vec::new(),
        };
        self.bytes += stream.charge();
        self.streams.insert(id, stream);
        self.by_position.insert(key, id);
        self.recency.touch(id);
        Some(id)
    }

    /// Advances a stream to `window` after serving a fetch from it. Drops it and returns `None` if another stream is already there.
    pub(super) fn advance(&mut self, id: StreamId, window: Window) -> Option<StreamId> {
        let stream = self.streams.get_mut(&id).expect("a stream stays while it is fetched from");
        assert!(stream.waiting.is_empty(), "a stream does not move away from who waits for it");
        let (before, after) = (stream.window.expected(), window.expected());
        let segment = stream.segment;
        if self.by_position.contains_key(&(segment, after)) {
            self.remove(id);
            return None;
        }
        self.bytes -= stream.charge();
        stream.window = window;
        stream.is_filled = false;
        self.bytes += stream.charge();
        self.by_position.remove(&(segment, before));
        self.by_position.insert((segment, after), id);
        self.recency.touch(id);
        Some(id)
    }

    /// Starts reading past the window if less than half a chunk of it is left and there is enough memory.
    pub(super) fn read_ahead(&mut self, id: StreamId, read_bytes: usize) -> Option<(SegmentId, Span)> {
        let stream = &self.streams[&id];
        let left_bytes = stream.window.bytes().len();
        if stream.reading.is_some() || stream.window.is_last(&stream.extent) || left_bytes >= read_bytes / 2 {
            return None;
        }
        let span = stream.window.next_read(&stream.extent, read_bytes, 0);
        if !self.evict_for(span.length as usize, Some(id)) {
            return None;
        }
        let stream = self.streams.get_mut(&id).expect("room is not made at its own cost");
        stream.reading = Some(span);
        self.bytes += span.length as usize;
        Some((stream.segment, span))
    }

    /// Adds the result of the in-flight read to the window. Returns false if the stream no longer exists.
    pub(super) fn handle_filled(&mut self, id: StreamId, read: Bytes) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        self.bytes -= stream.charge();
        let span = stream.reading.take().expect("a piece is asked for once");
        stream.window.fill(&stream.extent, span, read);
        stream.is_filled = true;
        self.bytes += stream.charge();
        true
    }

    /// Removes and returns a stream, with its waiting fetches.
    pub(super) fn remove(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.streams.remove(&id)?;
        self.bytes -= stream.charge();
        self.by_position.remove(&(stream.segment, stream.window.expected()));
        self.recency.remove(id);
        Some(stream)
    }

    /// Drops the streams of these segments.
    pub(super) fn forget(&mut self, segments: &RangeInclusive<SegmentId>) {
        let by_position = (*segments.start(), Offset::ZERO)..=(*segments.end(), Offset(i64::MAX));
        let gone: Vec<_> = self.by_position.range(by_position).map(|(_, &id)| id).collect();
        for id in gone {
            self.remove(id);
        }
    }

    /// Evicts the least recently used streams until `bytes` more fit. Returns false if too many are in use.
    fn evict_for(&mut self, bytes: usize, except: Option<StreamId>) -> bool {
        while self.bytes + bytes > self.bytes_max {
            let is_free = |id: &StreamId| Some(*id) != except && !self.streams[id].is_reading();
            let Some(oldest) = self.recency.oldest_first().find(is_free) else { return false };
            self.remove(oldest);
        }
        true
    }
}

impl Stream {
    /// Returns whether a fetch of up to `bytes` can be served from the window, provided that it holds a whole batch.
    pub(super) fn has_enough(&self, bytes: usize) -> bool {
        let is_enough =
            self.is_filled || self.window.bytes().len() >= bytes || self.window.is_last(&self.extent);
        is_enough && self.waiting.is_empty()
    }

    /// Returns whether a read is in flight. Only then may a fetch wait for the stream.
    pub(super) const fn is_reading(&self) -> bool {
        self.reading.is_some()
    }

    fn is_of(&self, request: &ReadRequest) -> bool {
        self.extent.end == request.extent.end
            && self.extent.bytes == request.extent.bytes
            && self.truncations == request.truncations
    }

    /// Returns the stream's memory charge, in bytes.
    fn charge(&self) -> usize {
        STREAM_BYTES + self.window.buffer_bytes() + self.reading.map_or(0, |span| span.length as usize)
    }
}
