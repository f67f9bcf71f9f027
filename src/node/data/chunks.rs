//! Tracks produce requests that are too large for the store to accept at once, and are therefore appended one chunk after another.

use std::collections::VecDeque;
use std::time::Duration;

use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;

use super::ProducedPart;

/// Chunks that start later than this after the first no longer wait for capacity. Each chunk may wait a few seconds, and clients wait only
/// half a minute for the whole response.
const CAPACITY_WAIT_MAX: Duration = Duration::from_secs(10);

/// The chunked produce requests in progress on one shard.
#[derive(Debug, Default)]
pub struct ChunkedProduces {
    /// The request of each connection that has one.
    pub requests: SortedMap<ConnectionId, Progress>,
    /// Connections whose current chunk has completed, with the completion time. An entry stays until the next chunk starts.
    ready: VecDeque<(Mono, ConnectionId)>,
}

/// The progress of a chunked request.
#[derive(Debug)]
pub struct Progress {
    /// When the request began.
    pub began: Mono,
    /// The results of the completed chunks.
    pub results: Vec<ProducedPart>,
    /// Whether a chunk has been submitted and has not completed.
    pub is_in_flight: bool,
}

impl ChunkedProduces {
    /// Returns whether the request of `connection` has used up its time to wait for capacity.
    pub(super) fn is_wait_exhausted(&self, now: Mono, connection: ConnectionId) -> bool {
        self.requests.get(&connection).is_some_and(|request| now >= request.began + CAPACITY_WAIT_MAX)
    }

    /// Records that all batches of a chunk have completed.
    pub fn handle_completed(&mut self, now: Mono, connection: ConnectionId, parts: Vec<ProducedPart>) {
        // The client may have disconnected in the meantime.
        if let Some(request) = self.requests.get_mut(&connection) {
            request.results.extend(parts);
            request.is_in_flight = false;
            self.ready.push_back((now, connection));
        }
    }

    /// Returns a connection whose next chunk can start.
    pub(crate) fn poll_ready(&mut self) -> Option<ConnectionId> {
        self.ready.pop_front().map(|(_, connection)| connection)
    }

    /// Returns the time since which a next chunk has been ready to start, so the deadline is always due.
    pub fn deadline(&self) -> Option<Mono> {
        self.ready.front().map(|&(since, _)| since)
    }
}
