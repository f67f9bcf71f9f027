//! One client connection: splits received bytes into frames and sends responses in request order.
//!
//! Owned by the shard that accepted it. It receives only while it has credit: a client that sends requests faster than it reads responses
//! is no longer read, which bounds the memory that it can make the broker hold.

mod entry;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::host::Transport;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};

use super::mail::RequestNumber;
pub use super::phase::Phase;
pub use super::protocol::Protocol;
pub use super::response::{EncodedResponse, Segment};
use crate::data::fetch_session::FetchSession;
use crate::host::frame_budget::{FrameBudget, buffer_bytes};
use ringmain_access::quotas::connection_state::QuotaState;
use ringmain_access::session::Admission;
use ringmain_scheduling::stages::ProduceTimes;
use ringmain_scheduling::traffic::{ApiIndex, TrafficCounters};

use super::requester::Requester;
use super::spares::Pool;
use crate::data::fetch_order::FetchOrder;

/// Maximum number of outstanding requests per connection.
const PENDING_RESPONSES_MAX: usize = 256;
/// Bytes of pending responses at which the broker stops reading from a connection.
const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Frames of at least this size are received directly into a dedicated buffer.
const LARGE_FRAME_BYTES: usize = 16 * 1024;
/// Maximum frame size before hello and authentication, so that unauthenticated clients get no large buffers.
const HANDSHAKE_BYTES_MAX: u32 = 16 * 1024;
/// Record bytes per response for a client that has not read any records yet.
const FIRST_RECORDS_BYTES: usize = 256 * 1024;
/// Maximum record bytes per response for any client.
const RECORDS_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A connection is closed if a response is not read within this time, because it holds memory that others wait for.
const RESPONSE_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A client that reads this many bytes per second never times out: a batch is sent whole, however large it is.
const READ_BYTES_PER_SECOND_MIN: usize = 64 * 1024;
/// A client that takes longer than this to read a response with records gets smaller responses, well before it would be disconnected.
const SLOW_READ_THRESHOLD: Duration = Duration::from_secs(8);
/// Maximum number of segments per send.
const SEND_SEGMENTS_MAX: usize = 512;
/// Maximum bytes per send, unless a single response is larger.
const SEND_BYTES_MAX: usize = 1024 * 1024;

/// The capacity up to which a connection keeps the lists of a send for the next one.
const SPARE_SEGMENTS_MAX: usize = 8;

/// The metadata of a [`Segment`], kept while the event loop is sending its bytes.
#[derive(Clone, Copy, Debug)]
pub struct Sending {
    /// The shard that owns the segment's memory.
    pub owner: Option<ShardId>,
    /// The timings of the produce request that the segment responds to.
    pub times: Option<ProduceTimes>,
}

/// Identifies the slot that a response is to fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseKey {
    /// The connection.
    pub connection: ConnectionId,
    /// The response's position among all responses of that connection.
    pub position: u64,
}

/// The place of one response.
#[derive(Debug)]
struct ResponseSlot {
    /// The request's API and arrival. Of several slots for one request, only the first has them.
    request: Option<(ApiIndex, Mono)>,
    response: Option<EncodedResponse>,
}

/// The state of one client connection.
#[derive(Debug)]
pub struct Connection {
    client: Requester,
    protocol: Protocol,
    phase: Phase,
    frame_bytes_max: u32,
    /// Bytes received but not yet processed. The event loop holds this buffer while a large frame is received.
    received: BytesMut,
    receiving: bool,
    /// The time by which all buffered bytes had arrived.
    arrived: Mono,
    /// The number of bytes of a partial frame already in the buffer that the event loop holds.
    borrowed_bytes: usize,
    /// The fetch that the client is waiting for.
    fetch: Option<RequestNumber>,
    /// The next frame is blocked on something other than more input.
    stalled: bool,
    /// A request that spans several iterations. Later requests wait until it has been responded to.
    long_request: Option<ResponseKey>,
    /// The API of the frame that is being handled, until it has a response slot.
    api: Option<ApiIndex>,
    /// Response slots in request order; the first has position `first_position`.
    responses: VecDeque<ResponseSlot>,
    first_position: u64,
    /// Total size of the responses that are ready but not yet being sent.
    ready_bytes: usize,
    /// The segments being sent, in order.
    sending: Option<Vec<Sending>>,
    /// The emptied lists of the last send.
    spare: (Vec<Bytes>, Vec<Sending>),
    /// When that send began.
    sending_since: Mono,
    /// The deadline by which the client must have read the whole send.
    sending_until: Mono,
    /// Records were sent since the last receive, so the client may not have read them yet.
    has_sent_records: bool,
    records_bytes_max: usize,
    /// Which partitions its fetches serve first.
    pub(crate) fetch_order: FetchOrder,
    /// The partitions that its incremental fetches read.
    pub fetch_session: Option<Box<FetchSession>>,
    /// The native client has asked for the ids of topics, which it caches.
    pub has_resolved_topics: bool,
    /// The group and member of the last share fetch for which ACLs kept partitions out of the session, and those partitions.
    pub denied_shares: Option<Box<(String, String, Vec<PartitionId>)>>,
    /// The client's authentication progress.
    pub admission: Admission,
    /// See [`partial_request`](super::partial_request).
    pub(super) partial_request: Option<Box<dyn core::any::Any + Send + Sync>>,
    /// The connection's quota state.
    pub(crate) quota_state: QuotaState,
    /// The connection holds, or is waiting for, frame budget.
    has_requested_budget: bool,
    /// The frame that the budget was for has been processed, and the buffer holds the next one.
    has_next_frame: bool,
    close_requested: bool,
}

impl Connection {
    /// Creates the state for a newly accepted connection that may send frames of up to `frame_bytes_max`.
    pub(crate) fn new(client: Requester, protocol: Protocol, frame_bytes_max: u32) -> Self {
        Self {
            client,
            protocol,
            phase: if protocol == Protocol::Native { Phase::Greeting } else { Phase::Serving },
            frame_bytes_max,
            received: BytesMut::new(),
            receiving: false,
            arrived: Mono(0),
            borrowed_bytes: 0,
            fetch: None,
            stalled: false,
            long_request: None,
            api: None,
            responses: VecDeque::new(),
            first_position: 0,
            ready_bytes: 0,
            sending: None,
            spare: Default::default(),
            sending_since: Mono(0),
            sending_until: Mono(0),
            has_sent_records: false,
            records_bytes_max: FIRST_RECORDS_BYTES,
            fetch_order: FetchOrder::default(),
            fetch_session: None,
            has_resolved_topics: false,
            denied_shares: None,
            admission: Admission::default(),
            partial_request: None,
            quota_state: QuotaState::default(),
            has_requested_budget: false,
            has_next_frame: false,
            close_requested: false,
        }
    }

    /// Returns the client at the other end.
    pub fn client(&self) -> &Requester {
        &self.client
    }

    /// Returns the client's protocol.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns the connection's phase.
    #[inline]
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether all responses have been sent.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.responses.is_empty() && self.sending.is_none()
    }

    /// Whether it has sent all responses and is receiving, so that [`poll`](Self::poll) has nothing to start.
    #[inline]
    pub(crate) fn awaits_request(&self) -> bool {
        self.receiving && self.is_idle() && self.phase != Phase::Closing
    }

    /// How many of its requests have responses that are not being sent yet.
    pub(crate) fn outstanding(&self) -> usize {
        self.responses.len()
    }

    /// Returns the size of the responses that are complete and not sent yet.
    pub(crate) const fn ready_bytes(&self) -> usize {
        self.ready_bytes
    }

    /// Whether the connection may accept another request.
    pub fn has_credit(&self) -> bool {
        self.phase != Phase::Closing
            && self.long_request.is_none()
            && self.quota_state.muted_until.is_none()
            && self.responses.len() < PENDING_RESPONSES_MAX
            && self.ready_bytes < RESPONSE_BYTES_MAX
    }

    /// Returns the number of bytes received but not yet processed, excluding those that the event loop holds.
    pub fn received_bytes(&self) -> usize {
        self.received.len()
    }

    /// Returns the bytes encoded for pending responses, excluding borrowed records.
    pub fn made_bytes(&self) -> usize {
        self.responses.iter().flat_map(|slot| &slot.response).map(EncodedResponse::made_bytes).sum()
    }

    /// Whether the next frame is blocked on something other than more input.
    pub fn is_stalled(&self) -> bool {
        self.stalled
    }

    /// Returns the largest frame that the client may send in the current phase.
    pub fn frame_bytes_max(&self) -> u32 {
        if matches!(self.phase, Phase::Greeting | Phase::LoggingIn) {
            self.frame_bytes_max.min(HANDSHAKE_BYTES_MAX)
        } else {
            self.frame_bytes_max
        }
    }

    /// Whether a send is in flight.
    pub fn is_sending(&self) -> bool {
        self.sending.is_some()
    }

    /// Whether the client has left a response unread for too long.
    pub fn is_untaken(&self, now: Mono) -> bool {
        self.is_sending() && now >= self.sending_until
    }

    /// Returns the record bytes that one response may contain. The limit doubles each time the client reads records, so a client that never
    /// reads its responses holds little memory. A further request counts as proof of reading; a completed send does not, because the
    /// kernels on both sides buffer data for a client that does not read.
    pub fn records_bytes_max(&self) -> usize {
        self.records_bytes_max
    }

    /// Stops reading, and closes the connection once the pending responses are sent.
    pub fn close(&mut self) {
        self.phase = Phase::Closing;
        self.received = BytesMut::new();
    }

    /// Marks the next frame as blocked or unblocked.
    pub fn set_stalled(&mut self, stalled: bool) {
        self.stalled = stalled;
    }

    /// Completes the receive in flight, whose bytes had arrived by `arrived`. Returns how many bytes its buffer held before.
    pub fn handle_received(&mut self, arrived: Mono) -> usize {
        self.receiving = false;
        self.arrived = arrived;
        if core::mem::take(&mut self.has_sent_records) {
            self.records_bytes_max = (2 * self.records_bytes_max).min(RECORDS_BYTES_MAX);
        }
        core::mem::take(&mut self.borrowed_bytes)
    }

    /// Returns the time by which all received bytes had arrived.
    pub fn arrived(&self) -> Mono {
        self.arrived
    }

    /// Returns the fetch that the client is waiting for.
    pub fn fetch(&self) -> Option<RequestNumber> {
        self.fetch
    }

    /// Sets or clears the fetch that the client is waiting for.
    pub fn set_fetch(&mut self, fetch: Option<RequestNumber>) {
        self.fetch = fetch;
    }

    /// Takes the receive buffer so that frames can be parsed from it.
    pub fn take_received(&mut self) -> BytesMut {
        core::mem::take(&mut self.received)
    }

    /// Puts back the unconsumed bytes: a partial frame, or frames that are blocked.
    pub fn put_back(&mut self, mut received: BytesMut, consumed: usize) {
        if self.phase != Phase::Closing {
            self.has_next_frame |= consumed > 0;
            received.advance(consumed);
            // Free an empty buffer, so that an idle connection holds no receive memory.
            self.received = if received.is_empty() { BytesMut::new() } else { received };
        }
    }

    /// Copies the unconsumed bytes of a borrowed receive buffer.
    pub fn keep(&mut self, rest: &[u8]) {
        if !rest.is_empty() && self.phase != Phase::Closing {
            self.received.extend_from_slice(rest);
        }
    }

    /// Whether there are buffered bytes that may contain a frame.
    pub fn has_received(&self) -> bool {
        !self.received.is_empty()
    }

    /// Begins to handle the frame at the start of `bytes`, and returns its API.
    pub(crate) fn begin_request(&mut self, bytes: &[u8]) -> Option<ApiIndex> {
        self.api = match self.protocol {
            Protocol::Native => ApiIndex::of_native(bytes),
            Protocol::Kafka if self.admission.uses_raw_sasl => None,
            Protocol::Kafka => ApiIndex::of_kafka(bytes),
        };
        self.api
    }

    /// Reserves the next response slot.
    #[inline]
    pub fn reserve_response(&mut self) -> ResponseKey {
        let position = self.first_position + self.responses.len() as u64;
        let request = self.api.take().map(|api| (api, self.arrived));
        self.responses.push_back(ResponseSlot { request, response: None });
        ResponseKey { connection: self.client.connection, position }
    }

    /// Blocks later requests until `request` has been responded to.
    pub fn wait_for(&mut self, request: ResponseKey) {
        self.long_request = Some(request);
    }

    /// Fills a reserved response slot. Returns whether the next request was blocked on this one.
    ///
    /// # Panics
    /// If the slot is already filled or was never reserved.
    #[inline(always)]
    pub fn respond(&mut self, key: ResponseKey, response: EncodedResponse) -> bool {
        let index = usize::try_from(key.position - self.first_position).expect("few answers wait");
        self.ready_bytes += response.bytes();
        self.has_sent_records |= matches!(response, EncodedResponse::Buffered { has_records: true, .. });
        let position = self.responses.get_mut(index).expect("an answer has a reserved place");
        assert!(position.response.replace(response).is_none(), "a request is answered once");
        self.long_request.take_if(|request| *request == key).is_some()
    }

    /// Completes the send in flight and returns its segments, in order.
    pub fn handle_sent(&mut self, now: Mono) -> Vec<Sending> {
        let sent = self.take_sending();
        if sent.iter().any(|sending| sending.owner.is_some()) {
            let is_slow = now >= self.sending_since + SLOW_READ_THRESHOLD;
            self.has_sent_records = !is_slow;
            if is_slow {
                self.records_bytes_max = (self.records_bytes_max / 2).max(FIRST_RECORDS_BYTES);
            }
        }
        sent
    }

    /// Takes back the emptied lists of a send, unless they are large.
    pub fn recycle(&mut self, segments: Vec<Bytes>, sending: Vec<Sending>) {
        if segments.capacity() <= SPARE_SEGMENTS_MAX {
            self.spare = (segments, sending);
        }
    }

    /// Returns the segments of the completed or failed send, in order.
    pub fn take_sending(&mut self) -> Vec<Sending> {
        self.sending.take().unwrap_or_default()
    }

    /// Drains the segments of unsent responses so that their memory can be returned.
    pub fn unsent_responses(&mut self) -> Vec<Segment> {
        self.ready_bytes = 0;
        let mut segments = Vec::new();
        for response in self.responses.drain(..).filter_map(|slot| slot.response) {
            response.for_each_segment(|segment| segments.push(segment));
        }
        segments
    }

    /// Sends a buffered response at once, if it is the only one ready. Returns its produce request's timings if all of it is sent.
    #[inline]
    pub(crate) fn try_send(
        &mut self,
        now: Mono,
        transport: &mut dyn Transport,
        traffic: &mut TrafficCounters,
        buffers: &mut Pool<u8>,
    ) -> Option<ProduceTimes> {
        let ResponseSlot { request, response } = self.responses.front_mut()?;
        let Some(EncodedResponse::Buffered { bytes, times, .. }) = response else { return None };
        // It is the event of a send that resumes the requests which wait for credit.
        let needs_event = !self.received.is_empty();
        if bytes.len() < self.ready_bytes || self.sending.is_some() || self.close_requested || needs_event {
            return None;
        }
        let (sent, times) = (transport.try_send(self.client.connection, bytes), *times);
        self.ready_bytes -= sent;
        if sent < bytes.len() {
            bytes.drain(..sent);
            return None;
        }
        buffers.put(core::mem::take(bytes));
        if let Some((api, arrived)) = *request {
            traffic.handle_response(now, api, arrived);
        }
        self.responses.pop_front();
        self.first_position += 1;
        times
    }

    /// Starts whatever is possible: a send if responses are ready and none is in flight, a receive if there is credit and frame budget, or
    /// the close if nothing is left to do.
    pub fn poll<M>(
        &mut self,
        now: Mono,
        budget: &mut FrameBudget,
        traffic: &mut TrafficCounters,
        effects: &mut Effects<M>,
    ) {
        if self.responses.front().is_some_and(|slot| slot.response.is_some()) {
            self.poll_send(now, traffic, effects);
        }
        if self.has_requested_budget && !self.receiving {
            self.poll_frame_budget(budget);
        }
        if self.phase == Phase::Closing {
            if self.is_idle() && !self.close_requested && self.admission.may_close(now) {
                self.close_requested = true;
                effects.push(Effect::Close { connection: self.client.connection });
            }
        } else if !self.receiving && !self.stalled && self.has_credit() {
            self.poll_receive(now, budget, effects);
        }
    }

    /// Starts the receive of the next request, if [`poll`](Self::poll) would do just that. Returns whether it has.
    #[inline]
    pub(crate) fn try_receive<M>(&mut self, effects: &mut Effects<M>) -> bool {
        let has_other_work = self.ready_bytes > 0 || self.has_requested_budget || self.has_received();
        if has_other_work || self.receiving || self.stalled || !self.has_credit() {
            return false;
        }
        self.receiving = true;
        effects.push(Effect::Receive { connection: self.client.connection, into: None });
        true
    }

    /// Closes the connection immediately, regardless of operations in flight.
    pub fn abort<M>(&mut self, effects: &mut Effects<M>) {
        self.close();
        if !self.close_requested {
            self.close_requested = true;
            effects.push(Effect::Close { connection: self.client.connection });
        }
    }

    #[inline(never)]
    fn poll_send<M>(&mut self, now: Mono, traffic: &mut TrafficCounters, effects: &mut Effects<M>) {
        if self.sending.is_some() || self.close_requested {
            return;
        }
        let ((mut segments, mut sending), mut bytes) = (core::mem::take(&mut self.spare), 0);
        while let Some(ResponseSlot { request, response: Some(response) }) = self.responses.front() {
            let (response_segments, response_bytes) = (response.segment_count(), response.bytes());
            let full = segments.len() + response_segments > SEND_SEGMENTS_MAX
                || bytes + response_bytes > SEND_BYTES_MAX;
            if full && !segments.is_empty() {
                break;
            }
            if let Some((api, arrived)) = *request {
                traffic.handle_response(now, api, arrived);
            }
            let Some(response) = self.responses.pop_front().and_then(|slot| slot.response) else { break };
            self.first_position += 1;
            bytes += response_bytes;
            self.ready_bytes -= response_bytes;
            let times = response.times();
            response.for_each_segment(|Segment { bytes, owner }| {
                segments.push(bytes);
                sending.push(Sending { owner, times });
            });
        }
        if !segments.is_empty() {
            self.sending = Some(sending);
            self.sending_since = now;
            let time_for_large = Duration::from_secs((bytes / READ_BYTES_PER_SECOND_MIN) as u64);
            self.sending_until = now + RESPONSE_READ_TIMEOUT.max(time_for_large);
            effects.push(Effect::Send { connection: self.client.connection, segments });
        }
    }

    /// Updates the frame budget, which is held as long as all or part of a large frame is buffered.
    fn poll_frame_budget(&mut self, budget: &mut FrameBudget) {
        // The start of the next frame may have arrived with the end of the last one. It gets its own budget and deadline.
        let is_next = core::mem::take(&mut self.has_next_frame);
        match self.large_frame_bytes().filter(|_| !is_next) {
            None => {
                self.has_requested_budget = false;
                budget.give_back(self.client.connection);
            }
            Some(frame_bytes) if frame_bytes <= self.received.len() => {
                budget.handle_frame_complete(self.client.connection);
            }
            Some(_) => {}
        }
    }

    /// Receives into a buffer of the event loop, or directly into a large frame's buffer if there is budget for it.
    fn poll_receive<M>(&mut self, now: Mono, budget: &mut FrameBudget, effects: &mut Effects<M>) {
        let rest = self.large_frame_bytes().filter(|&frame_bytes| frame_bytes > self.received.len());
        let into = match rest {
            None => None,
            Some(frame_bytes) => {
                (self.has_requested_budget, self.has_next_frame) = (true, false);
                if !budget.try_acquire(self.client.connection, frame_bytes, now) {
                    return;
                }
                let mut into = self.take_received();
                self.borrowed_bytes = into.len();
                into.reserve(buffer_bytes(frame_bytes, into.len()) - into.len());
                budget.hold(self.client.connection, frame_bytes, into.capacity(), now);
                Some(into)
            }
        };
        self.receiving = true;
        effects.push(Effect::Receive { connection: self.client.connection, into });
    }

    /// Returns the length of the first buffered frame if it is a large one.
    fn large_frame_bytes(&self) -> Option<usize> {
        let frame_bytes = self.protocol.frame_bytes(&self.received, self.frame_bytes_max());
        frame_bytes.filter(|&frame_bytes| frame_bytes >= LARGE_FRAME_BYTES)
    }
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
