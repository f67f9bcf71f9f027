//! Responses to clients, represented as byte slices that are sent without copying.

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
    /// The timings of the produce request that this responds to.
    pub times: Option<ProduceTimes>,
}

impl Segment {
    /// Creates a segment from bytes that were encoded for a response.
    pub const fn made(bytes: Bytes) -> Self {
        Self { bytes, owner: None, times: None }
    }
}

/// A response to a client.
#[derive(Clone, Debug)]
pub enum EncodedResponse {
    /// A single buffer that was encoded for this response.
    Made(Segment),
    /// A sequence of slices.
    Gathered(Vec<Segment>),
}

impl EncodedResponse {
    pub(super) fn segments(&self) -> &[Segment] {
        match self {
            Self::Made(segment) => core::slice::from_ref(segment),
            Self::Gathered(segments) => segments,
        }
    }

    pub(super) fn into_segments(self) -> impl Iterator<Item = Segment> {
        let (made, gathered) = match self {
            Self::Made(segment) => (Some(segment), Vec::new()),
            Self::Gathered(segments) => (None, segments),
        };
        made.into_iter().chain(gathered)
    }

    pub(super) fn bytes(&self) -> usize {
        self.segments().iter().map(|segment| segment.bytes.len()).sum()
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
        self.respond_timed(key, bytes, None);
    }

    /// Responds with bytes that this shard owns. If `times` is given, the remaining stages of the produce request are measured.
    pub fn respond_timed(&mut self, key: ResponseKey, bytes: Bytes, times: Option<ProduceTimes>) {
        if let Some(connection) = self.connections.get_mut(&key.connection) {
            if connection.respond(key, EncodedResponse::Made(Segment { bytes, owner: None, times })) {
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
