//! The state of a client connection.

use core::convert::Infallible;

use bytes::{Bytes, BytesMut};
use ringmain_scheduling::stages::ProduceTimes;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;

use super::mail::RequestNumber;

/// The protocol that a client uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The native protocol, which begins with hello.
    Native,
    /// The Kafka protocol.
    Kafka,
}

/// The phase of a connection, which determines the requests that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Waits for hello, and accepts nothing else.
    Greeting,
    /// Has to log in before it is served anything else.
    LoggingIn,
    /// Serves requests.
    Serving,
    /// Sends the pending responses, reads nothing more, then closes.
    Closing,
}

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
pub enum Answer {
    /// A single buffer that was encoded for this response.
    Made(Segment),
    /// A sequence of slices.
    Gathered(Vec<Segment>),
}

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
pub struct AnswerKey {
    /// The connection.
    pub connection: ConnectionId,
    /// The response's position among all responses of that connection.
    pub place: u64,
}

/// The state of one client connection. No release has had a way to obtain one, so the type has no values, and the broker's own connections are
/// not tied to its methods.
#[derive(Debug)]
pub struct Connection(Infallible);

mod budget {
    /// The memory for the frames of all connections. Programs can neither name nor obtain it.
    #[derive(Debug)]
    pub enum FrameBudget {}
}

impl Connection {
    /// Records a successful hello.
    pub fn greet(&mut self) {
        match self.0 {}
    }

    /// Returns the client's protocol.
    pub fn protocol(&self) -> Protocol {
        match self.0 {}
    }

    /// Returns the connection's phase.
    pub fn phase(&self) -> Phase {
        match self.0 {}
    }

    /// Whether all responses have been sent.
    pub fn is_idle(&self) -> bool {
        match self.0 {}
    }

    /// Whether the connection may accept another request.
    pub fn has_credit(&self) -> bool {
        match self.0 {}
    }

    /// Returns the number of bytes received but not yet processed, excluding those that the event loop holds.
    pub fn received_bytes(&self) -> usize {
        match self.0 {}
    }

    /// Returns the bytes encoded for pending responses, excluding borrowed records.
    pub fn made_bytes(&self) -> usize {
        match self.0 {}
    }

    /// Whether the next frame is blocked on something other than more input.
    pub fn is_stalled(&self) -> bool {
        match self.0 {}
    }

    /// Returns the largest frame that the client may send in the current phase.
    pub fn frame_bytes_max(&self) -> u32 {
        match self.0 {}
    }

    /// Whether a send is in flight.
    pub fn is_sending(&self) -> bool {
        match self.0 {}
    }

    /// Whether the client has left a response unread for too long.
    pub fn is_untaken(&self, _: Mono) -> bool {
        match self.0 {}
    }

    /// Returns the record bytes that one response may contain. The limit doubles each time the client reads records, so a client that never
    /// reads its responses holds little memory. A further request counts as proof of reading; a completed send does not, because the
    /// kernels on both sides buffer data for a client that does not read.
    pub fn records_bytes_max(&self) -> usize {
        match self.0 {}
    }

    /// Stops reading, and closes the connection once the pending responses are sent.
    pub fn close(&mut self) {
        match self.0 {}
    }

    /// Marks the next frame as blocked or unblocked.
    pub fn set_stalled(&mut self, _: bool) {
        match self.0 {}
    }

    /// Completes the receive in flight, whose bytes had arrived by `arrived`. Returns how many bytes its buffer held before.
    pub fn handle_received(&mut self, _: Mono) -> usize {
        match self.0 {}
    }

    /// Returns the time by which all received bytes had arrived.
    pub fn arrived(&self) -> Mono {
        match self.0 {}
    }

    /// Returns the fetch that the client is waiting for.
    pub fn fetch(&self) -> Option<RequestNumber> {
        match self.0 {}
    }

    /// Sets or clears the fetch that the client is waiting for.
    pub fn set_fetch(&mut self, _: Option<RequestNumber>) {
        match self.0 {}
    }

    /// Takes the receive buffer so that frames can be parsed from it.
    pub fn take_received(&mut self) -> BytesMut {
        match self.0 {}
    }

    /// Puts back the unconsumed bytes: a partial frame, or frames that are blocked.
    pub fn put_back(&mut self, _: BytesMut, _: usize) {
        match self.0 {}
    }

    /// Copies the unconsumed bytes of a borrowed receive buffer.
    pub fn keep(&mut self, _: &[u8]) {
        match self.0 {}
    }

    /// Whether there are buffered bytes that may contain a frame.
    pub fn has_received(&self) -> bool {
        match self.0 {}
    }

    /// Reserves the next response slot.
    pub fn reserve_answer(&mut self) -> AnswerKey {
        match self.0 {}
    }

    /// Blocks later requests until `request` has been responded to.
    pub fn wait_for(&mut self, _: AnswerKey) {
        match self.0 {}
    }

    /// Fills a reserved response slot. Returns whether the next request was blocked on this one.
    pub fn answer(&mut self, _: AnswerKey, _: Answer) -> bool {
        match self.0 {}
    }

    /// Completes the send in flight and returns its segments, in order.
    pub fn handle_sent(&mut self, _: Mono) -> Vec<Sending> {
        match self.0 {}
    }

    /// Returns the segments of the completed or failed send, in order.
    pub fn take_sending(&mut self) -> Vec<Sending> {
        match self.0 {}
    }

    /// Starts whatever is possible: a send if responses are ready and none is in flight, a receive if there is credit and frame budget, or
    /// the close if nothing is left to do.
    pub fn poll<M>(&mut self, _: Mono, _: &mut budget::FrameBudget, _: &mut Effects<M>) {
        match self.0 {}
    }

    /// Closes the connection immediately, regardless of operations in flight.
    pub fn abort<M>(&mut self, _: &mut Effects<M>) {
        match self.0 {}
    }

    /// Drains the segments of unsent responses so that their memory can be returned.
    pub fn unsent_answers(&mut self) -> impl Iterator<Item = Segment> {
        core::iter::from_fn(|| match self.0 {})
    }
}
