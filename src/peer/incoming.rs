//! Incoming connections from other nodes: splits their bytes into frames, which are read in place.

use core::time::Duration;

use bytes::{Bytes, BytesMut};
use ringmain_shard::effect::Effect;
use ringmain_shard::event::{ConnectionId, Ends, Received};
use ringmain_shard::time::Mono;
use ringmain_wire::native::frame::{self, FRAME_BYTES_MAX_DEFAULT, Frame, FrameError, FrameHeader};
use ringmain_wire::peer::{Kind, Peer};

use super::instances::{Greeting, Process};
use super::proof::Proof;

/// Maximum frame size during the handshake, so that unidentified peers get no large buffers.
pub(super) const HANDSHAKE_BYTES_MAX: u32 = 16 * 1024;
/// The time within which a new connection must send its hello.
const PEER_HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Frames of at least this size are received directly into a dedicated buffer.
const LARGE_FRAME_BYTES: usize = 16 * 1024;

/// A shard of another node, in one run of that node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sender {
    /// The shard.
    pub peer: Peer,
    /// The node's generation, which increases with every restart.
    pub generation: u32,
}

/// One incoming connection.
#[derive(Debug)]
pub(super) struct Incoming {
    /// The sender, known once its hello is accepted.
    from: Option<Sender>,
    /// What the connection proves about the sender's identity.
    pub(super) proof: Proof,
    pub(super) ends: Option<Ends>,
    /// The other end sent a join request instead of a hello.
    pub(super) is_join_request: bool,
    /// The process at the other end, once it is accepted.
    pub(super) process: Process,
    /// Its hello, while the process is being verified. Nothing is received meanwhile.
    pub(super) unverified: Option<Box<Greeting>>,
    /// When data was last received from the other end.
    pub(super) heard: Mono,
    /// Whether anything has arrived since the hello was accepted.
    pub(super) is_in_use: bool,
    /// Whether the welcome is still being sent.
    pub(super) is_sending: bool,
    /// A partial frame. The event loop holds this buffer while a large frame is received.
    received: BytesMut,
    /// The number of bytes already in the buffer that the event loop holds.
    in_flight_buffer_bytes: usize,
}

impl Incoming {
    pub(super) fn new(now: Mono, proof: Proof, ends: Option<Ends>) -> Self {
        Self {
            from: None,
            proof,
            ends,
            is_join_request: false,
            process: Process::default(),
            unverified: None,
            heard: now,
            is_in_use: false,
            is_sending: false,
            received: BytesMut::new(),
            in_flight_buffer_bytes: 0,
        }
    }

    /// Returns the sender, if it is known.
    pub(super) const fn from(&self) -> Option<Sender> {
        self.from
    }

    /// Records that the sender's hello was accepted.
    pub(super) fn greet(&mut self, now: Mono, from: Sender, process: Process) {
        self.from = Some(from);
        self.process = process;
        self.heard = now;
    }

    /// Returns when the connection is closed if no hello has been accepted by then.
    pub(super) fn deadline(&self) -> Option<Mono> {
        if self.from.is_none() { Some(self.heard + PEER_HELLO_TIMEOUT) } else { None }
    }

    /// Returns the bytes held for incomplete frames.
    pub(super) fn held_bytes(&self) -> usize {
        self.received.len() + self.in_flight_buffer_bytes
    }

    /// Returns the sender if the connection is in use and its next bytes begin a frame.
    #[inline(always)]
    pub(super) fn sender_between_frames(&self) -> Option<Sender> {
        self.from.filter(|_| self.is_in_use && self.received.is_empty())
    }

    /// Handles a completed receive. Returns `None` at end of stream.
    pub(super) fn handle_received<'a>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        data: Received<'a>,
    ) -> Option<Arrived<'a>> {
        let before = core::mem::take(&mut self.in_flight_buffer_bytes);
        let owned_buffer = match data {
            Received::Lent([]) => return None,
            Received::Lent(bytes) if self.received.is_empty() => Err(bytes),
            Received::Lent(bytes) => {
                let mut owned_buffer = core::mem::take(&mut self.received);
                owned_buffer.extend_from_slice(bytes);
                Ok(owned_buffer)
            }
            Received::Filled(buffer) if buffer.len() == before => return None,
            Received::Filled(buffer) => Ok(buffer),
        };
        let data = match owned_buffer {
            Err(bytes) => Data::Lent(bytes),
            Ok(owned_buffer) if is_partial_frame(&owned_buffer) => {
                self.received = owned_buffer;
                Data::Lent(&[])
            }
            Ok(owned_buffer) => Data::Owned(owned_buffer.freeze()),
        };
        if self.from.is_some() {
            self.heard = now;
        }
        Some(Arrived { connection, from: self.from, data, consumed: 0, error: None, has_switched: false })
    }

    /// Keeps the bytes that were not consumed as frames.
    #[inline(always)]
    pub(super) fn retain_unconsumed(&mut self, arrived: &Arrived<'_>) {
        // This copy is small: a large frame is received exactly to its end.
        if let rest @ [_, ..] = &arrived.data.bytes()[arrived.consumed..] {
            self.received.extend_from_slice(rest);
        }
    }

    /// Returns the next receive: into a buffer of the event loop, or directly into the buffer of a large frame.
    #[inline(always)]
    pub(super) fn receive<M>(&mut self, connection: ConnectionId) -> Effect<M> {
        if self.received.is_empty() {
            return Effect::Receive { connection, into: None };
        }
        let rest = self.large_frame_bytes().filter(|&frame_bytes| frame_bytes > self.received.len());
        let into = rest.map(|frame_bytes| {
            let mut into = core::mem::take(&mut self.received);
            self.in_flight_buffer_bytes = into.len();
            into.reserve(frame_bytes - into.len());
            into
        });
        Effect::Receive { connection, into }
    }

    /// Returns the length of the buffered partial frame if it is a large one.
    #[inline]
    fn large_frame_bytes(&self) -> Option<usize> {
        let header = FrameHeader::parse(&self.received).ok()??;
        header.check_size(frame_bytes_max(self.from)).ok()?;
        usize::try_from(header.frame_bytes()).ok().filter(|&frame_bytes| frame_bytes >= LARGE_FRAME_BYTES)
    }
}

/// Whether `bytes` hold only the beginning of a frame.
fn is_partial_frame(bytes: &[u8]) -> bool {
    match FrameHeader::parse(bytes) {
        Ok(Some(header)) => {
            header.check_size(FRAME_BYTES_MAX_DEFAULT).is_ok() && header.frame_bytes() > bytes.len() as u64
        }
        Ok(None) => true,
        Err(_) => false,
    }
}

const fn frame_bytes_max(from: Option<Sender>) -> u32 {
    if from.is_some() { FRAME_BYTES_MAX_DEFAULT } else { HANDSHAKE_BYTES_MAX }
}

/// A frame from another node, borrowed from the receive buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerFrame<'a> {
    /// The sender.
    pub from: Sender,
    /// The message kind.
    pub kind: Kind,
    /// Its archived body, not yet validated: see [`access`](frame::access).
    pub body: &'a [u8],
    /// The batches, unmodified.
    pub payload: &'a [u8],
    /// The buffer that contains the frame, if it outlives this borrow.
    owned_buffer: Option<&'a Bytes>,
}

impl PeerFrame<'_> {
    /// Returns an owned slice of the payload. Only data from small frames is copied.
    pub fn keep(&self, part: &[u8]) -> Bytes {
        self.owned_buffer
            .map_or_else(|| Bytes::copy_from_slice(part), |owned_buffer| owned_buffer.slice_ref(part))
    }
}

/// The data received on one connection. Call [`next_frame`](Self::next_frame) until no frame is left, then pass this to
/// [`Links::give_back`](super::Links::give_back), which continues receiving.
#[derive(Debug)]
pub struct Arrived<'a> {
    pub(super) connection: ConnectionId,
    pub(super) from: Option<Sender>,
    data: Data<'a>,
    consumed: usize,
    /// Set if the remaining bytes are not a valid frame.
    pub(super) error: Option<FrameError>,
    /// The sender has ended the connection with a [switch](super::duplex).
    pub(super) has_switched: bool,
}

#[derive(Debug)]
enum Data<'a> {
    Lent(&'a [u8]),
    Owned(Bytes),
}

impl Data<'_> {
    #[inline]
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Lent(bytes) => bytes,
            Self::Owned(owned_buffer) => owned_buffer,
        }
    }
}

impl Arrived<'_> {
    /// Returns the next complete frame. Kinds that this version does not know are skipped.
    #[inline(always)]
    pub fn next_frame(&mut self) -> Option<PeerFrame<'_>> {
        self.next_frame_if(|_| true)
    }

    /// Returns the next complete frame of a kind that is `wanted`, and skips the others.
    #[inline(always)]
    pub fn next_frame_if(&mut self, wanted: impl Fn(Kind) -> bool) -> Option<PeerFrame<'_>> {
        let from = self.from.filter(|_| !self.has_switched)?;
        loop {
            let (data, consumed, error) = (&self.data, &mut self.consumed, &mut self.error);
            let Frame { header, body, payload } = split(data, consumed, error, FRAME_BYTES_MAX_DEFAULT)?;
            match Kind::from_number(header.api) {
                Some(Kind::Switch) => {
                    self.has_switched = true;
                    return None;
                }
                Some(kind) if !kind.is_greeting() && wanted(kind) => {
                    let owned_buffer =
                        if let Data::Owned(owned_buffer) = data { Some(owned_buffer) } else { None };
                    return Some(PeerFrame { from, kind, body, payload, owned_buffer });
                }
                _ => {}
            }
        }
    }

    /// Returns the first frame of a connection.
    pub(super) fn greeting(&mut self) -> Option<Frame<'_>> {
        split(&self.data, &mut self.consumed, &mut self.error, frame_bytes_max(None))
    }
}

#[inline(always)]
fn split<'a>(
    data: &'a Data<'_>,
    consumed: &mut usize,
    error: &mut Option<FrameError>,
    frame_bytes_max: u32,
) -> Option<Frame<'a>> {
    if error.is_some() || *consumed == data.bytes().len() {
        return None;
    }
    match frame::split(&data.bytes()[*consumed..], frame_bytes_max) {
        Ok(Some((frame, length))) => {
            *consumed += length;
            Some(frame)
        }
        Ok(None) => None,
        Err(problem) => {
            *error = Some(problem);
            None
        }
    }
}
