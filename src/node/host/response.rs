//! Responses to clients: small ones in a reused buffer, the others as byte slices that are sent without copying.

use bytes::Bytes;
use ringmain_scheduling::stages::ProduceTimes;
use ringmain_shard::event::ConnectionId;
use ringmain_wire::ids::ShardId;

use super::ShardHost;
use super::connection::ResponseKey;
use crate::host::components::Clients;

/// A slice of a response, and the shard that owns its memory.
#[derive(Clone, Debug)]
pub struct Segment {
    /// The bytes.
    pub bytes: Bytes,
    /// The shard whose records these are; `None` for bytes that were encoded for this response.
    pub owner: Option<ShardId>,
}

impl Segment {
    /// Creates a segment from bytes that were encoded for a response.
    pub const fn made(bytes: Bytes) -> Self {
        Self { bytes, owner: None }
    }
}

/// A response to a client.
#[derive(Clone, Debug)]
pub enum EncodedResponse {
    /// A response to a produce or fetch request, in a buffer that can be [reused](super::spares).
    Buffered {
        /// The response.
        bytes: Vec<u8>,
        /// Whether it has a copy of records.
        has_records: bool,
        /// The timings of the produce request.
        times: Option<ProduceTimes>,
    },
    /// A single buffer that was encoded for this response.
    Made(Segment),
    /// A sequence of slices.
    Gathered(Vec<Segment>),
}

impl EncodedResponse {
    /// Returns the buffer and the slices, of which only one is not empty.
    #[inline]
    fn parts(&self) -> (&[u8], &[Segment]) {
        match self {
            Self::Buffered { bytes, .. } => (bytes, &[]),
            Self::Made(segment) => (&[], core::slice::from_ref(segment)),
            Self::Gathered(segments) => (&[], segments),
        }
    }

    pub(super) fn segment_count(&self) -> usize {
        self.parts().1.len().max(1)
    }

    pub(super) const fn times(&self) -> Option<ProduceTimes> {
        if let Self::Buffered { times, .. } = self { *times } else { None }
    }

    pub(super) fn for_each_segment(self, mut visit: impl FnMut(Segment)) {
        match self {
            Self::Buffered { bytes, .. } => visit(Segment::made(bytes.into())),
            Self::Made(segment) => visit(segment),
            Self::Gathered(segments) => segments.into_iter().for_each(visit),
        }
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        let (buffer, segments) = self.parts();
        buffer.len() + segments.iter().map(|segment| segment.bytes.len()).sum::<usize>()
    }

    /// Returns the size without borrowed records.
    pub(super) fn made_bytes(&self) -> usize {
        let borrowed = self.parts().1.iter().filter(|segment| segment.owner.is_some());
        self.bytes() - borrowed.map(|segment| segment.bytes.len()).sum::<usize>()
    }
}

impl ShardHost {
    /// Responds to a request.
    pub fn respond(&mut self, key: ResponseKey, segments: Vec<Segment>) {
        match self.clients.connections.get_mut(&key.connection) {
            Some(connection) => {
                if connection.respond(key, EncodedResponse::Gathered(segments)) {
                    self.clients.turns.postpone(key.connection);
                }
                self.clients.touched.push(key.connection);
            }
            None => {
                let segments = segments.into_iter().map(|segment| (segment.owner, segment.bytes));
                self.release(segments);
            }
        }
    }
}

impl Clients {
    /// Responds with bytes that this shard owns.
    pub fn respond_owned(&mut self, key: ResponseKey, bytes: Bytes) {
        self.respond(key, EncodedResponse::Made(Segment::made(bytes)));
    }

    /// Responds to a produce request, and measures its remaining stages.
    pub fn respond_timed(&mut self, key: ResponseKey, bytes: Vec<u8>, times: ProduceTimes) {
        self.respond(key, EncodedResponse::Buffered { bytes, has_records: false, times: Some(times) });
    }

    /// Responds without borrowed records.
    #[inline(always)]
    pub(super) fn respond(&mut self, key: ResponseKey, response: EncodedResponse) {
        if let Some(connection) = self.connections.get_mut(&key.connection) {
            if connection.respond(key, response) {
                self.turns.postpone(key.connection);
            }
            self.touched.push(key.connection);
        }
    }

    /// Responds immediately to the request that is being processed.
    pub fn respond_immediately(&mut self, id: ConnectionId, bytes: Bytes) {
        if let Some(connection) = self.connections.get_mut(&id) {
            let key = connection.reserve_response();
            self.respond_owned(key, bytes);
        }
    }
}
