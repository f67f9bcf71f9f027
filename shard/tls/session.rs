//! An established TLS connection between the event loop and a host. Buffers received data that the host has not requested yet, and the
//! host's data that is not sent yet.

use bytes::{Buf, Bytes, BytesMut};
use rustls::Error;

use super::channel::{Channel, ChannelState, RECORD_BYTES, ciphertext_bytes};
use ringmain_shard::event::Received;
use ringmain_shard::time::Mono;

/// Maximum plaintext encrypted at a time, which matches the chunk size of a send.
const CHUNK_BYTES: usize = 128 * 1024;

/// An established TLS connection.
#[derive(Debug)]
pub(super) struct Session {
    channel: Box<Channel>,
    pub(super) inbox: Inbox,
    /// The host's current send, until all of it has been sent.
    pending_send: Option<PendingSend>,
    /// Ciphertext to send before anything else.
    outgoing: Vec<u8>,
    /// Whether a send is in flight. `sending_bytes` is its size.
    is_sending: bool,
    sending_bytes: usize,
    pub(super) end: End,
    /// The generation of the revocation lists that the peer was last checked against.
    pub(super) checked_generation: Option<u64>,
}

/// The progress of closing a session from this side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The session is open.
    Open,
    /// The host has requested a close. Its pending data has until this deadline.
    Requested(Mono),
    /// The peer is being notified and the event loop closes the connection.
    Notified,
}

impl Session {
    /// Creates a session after the handshake. `plain` is data that arrived with its end, and `outgoing` is its remaining output.
    pub(super) fn new(
        channel: Box<Channel>,
        plain: BytesMut,
        status: ChannelState,
        outgoing: Vec<u8>,
        is_sending: bool,
    ) -> Self {
        let inbox = Inbox { surplus: plain, has_ended: status == ChannelState::Ended, pending_receive: None };
        Self {
            channel,
            inbox,
            pending_send: None,
            outgoing,
            is_sending,
            sending_bytes: 0,
            end: End::Open,
            checked_generation: None,
        }
    }

    /// Returns whether the host initiated the connection.
    pub(super) const fn has_dialled(&self) -> bool {
        self.channel.has_dialled()
    }

    /// Returns the peer's certificate chain, leaf first.
    pub(super) fn certificates(&self) -> Vec<&[u8]> {
        self.channel.certificates()
    }

    /// Decrypts received bytes.
    pub(super) fn receive(&mut self, arrived: &[u8]) -> Result<(), Error> {
        if arrived.is_empty() {
            // A missing `close_notify` is harmless: requests are framed and never end with the stream.
            self.inbox.has_ended = true;
            return Ok(());
        }
        // The buffered part of a record is short, and plaintext is never longer than its record.
        let bytes_max = arrived.len() + self.channel.held_bytes();
        let plain = self.inbox.buffer_with_capacity_for(bytes_max);
        let status = self.channel.receive(arrived, plain, &mut self.outgoing)?;
        self.inbox.has_ended |= status == ChannelState::Ended;
        Ok(())
    }

    /// Queues a send of the host.
    pub(super) fn say(&mut self, segments: Vec<Bytes>) {
        assert!(self.pending_send.is_none(), "one send at a time");
        self.pending_send = Some(PendingSend { segments, next: 0, next_bytes: 0 });
    }

    /// Returns the buffer memory that the host does not account for.
    pub(super) fn held_bytes(&self) -> usize {
        self.channel.held_bytes() + self.inbox.surplus.len() + self.outgoing.len() + self.sending_bytes
    }

    /// Returns how many of the host's bytes would be encrypted next.
    pub(super) fn chunk_bytes(&self) -> usize {
        if self.is_sending { 0 } else { self.pending_send.as_ref().map_or(0, PendingSend::chunk_bytes) }
    }

    /// Returns the next ciphertext to send, if any. All of the host's data precedes `close_notify`.
    pub(super) fn poll_send(&mut self) -> Result<Option<Bytes>, Error> {
        if self.is_sending || self.end == End::Notified {
            return Ok(None);
        }
        let mut out = core::mem::take(&mut self.outgoing);
        if let Some(pending_send) = &mut self.pending_send {
            out.reserve(ciphertext_bytes(pending_send.chunk_bytes()));
            pending_send.encrypt(&mut self.channel, &mut out)?;
        }
        if matches!(self.end, End::Requested(_))
            && self.pending_send.as_ref().is_none_or(PendingSend::is_complete)
        {
            self.end = End::Notified;
            self.channel.end(&mut out)?;
        }
        self.is_sending = !out.is_empty();
        self.sending_bytes = out.len();
        Ok(self.is_sending.then(|| Bytes::from(out)))
    }

    /// Handles a completed send. Returns the host's segments if they have now been sent completely.
    pub(super) fn handle_sent(&mut self) -> Option<Vec<Bytes>> {
        self.is_sending = false;
        self.sending_bytes = 0;
        self.pending_send
            .take_if(|pending_send| pending_send.is_complete())
            .map(|pending_send| pending_send.segments)
    }

    /// Ends the session after an error. Returns the host's possibly unsent segments, and the alert for the peer, if any.
    pub(super) fn fail(mut self) -> (Vec<Bytes>, Option<Bytes>) {
        let mut alert = Vec::new();
        if !self.is_sending {
            self.channel.write_error_alert(&mut alert);
        }
        (self.into_unsent(), (!alert.is_empty()).then(|| Bytes::from(alert)))
    }

    /// Returns the host's segments that may not have been sent.
    pub(super) fn into_unsent(self) -> Vec<Bytes> {
        self.pending_send.map(|pending_send| pending_send.segments).unwrap_or_default()
    }
}

/// The segments of a host's send and the progress of their encryption. They are kept until the ciphertext is sent, because others own their
/// memory.
#[derive(Debug)]
struct PendingSend {
    segments: Vec<Bytes>,
    /// Index of the first segment that is not completely encrypted.
    next: usize,
    /// Bytes of that segment already encrypted.
    next_bytes: usize,
}

impl PendingSend {
    fn is_complete(&self) -> bool {
        self.next == self.segments.len()
    }

    fn chunk_bytes(&self) -> usize {
        let mut bytes = 0;
        for segment in self.segments.iter().skip(self.next) {
            bytes += segment.len();
            if bytes >= self.next_bytes + CHUNK_BYTES {
                return CHUNK_BYTES;
            }
        }
        bytes - self.next_bytes
    }

    /// Encrypts the next chunk. Segments shorter than a record are coalesced, because each record costs the peer a step.
    fn encrypt(&mut self, channel: &mut Channel, out: &mut Vec<u8>) -> Result<(), Error> {
        let mut left = self.chunk_bytes();
        let mut gathered = Vec::new();
        while left > 0 {
            let rest = &self.segments[self.next][self.next_bytes..];
            let mut length = rest.len().min(left);
            if gathered.is_empty() && (length >= RECORD_BYTES || length == left) {
                if length < left {
                    length -= length % RECORD_BYTES;
                }
                channel.send(&rest[..length], out)?;
            } else {
                if gathered.is_empty() {
                    gathered.reserve(left.min(RECORD_BYTES));
                }
                length = length.min(RECORD_BYTES - gathered.len());
                gathered.extend_from_slice(&rest[..length]);
                if gathered.len() == RECORD_BYTES || length == left {
                    channel.send(&gathered, out)?;
                    gathered.clear();
                }
            }
            left -= length;
            self.next_bytes += length;
            if self.next_bytes == self.segments[self.next].len() {
                (self.next, self.next_bytes) = (self.next + 1, 0);
            }
        }
        Ok(())
    }
}

/// Received plaintext for a host, and the host's pending receive.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    surplus: BytesMut,
    has_ended: bool,
    pending_receive: Option<PendingReceive>,
}

#[derive(Debug)]
enum PendingReceive {
    Lent,
    /// Append to this buffer, which initially held this many bytes.
    Into(BytesMut, usize),
}

impl Inbox {
    /// Creates an inbox that holds bytes already received.
    pub(super) fn of(arrived: &[u8]) -> Self {
        Self { surplus: BytesMut::from(arrived), ..Self::default() }
    }

    /// Registers the host's receive. Returns whether it can complete now.
    pub(super) fn want(&mut self, into: Option<BytesMut>) -> bool {
        assert!(self.pending_receive.is_none(), "one receive at a time");
        self.pending_receive = Some(match into {
            None => PendingReceive::Lent,
            Some(buffer) => {
                let before = buffer.len();
                PendingReceive::Into(buffer, before)
            }
        });
        self.is_ready()
    }

    /// Returns whether the host's pending receive can complete.
    pub(super) fn is_ready(&self) -> bool {
        match &self.pending_receive {
            None => false,
            Some(PendingReceive::Into(buffer, before)) if buffer.len() > *before => true,
            Some(_) => self.has_ended || !self.surplus.is_empty(),
        }
    }

    /// Returns whether no bytes are buffered.
    pub(super) fn is_empty(&self) -> bool {
        self.surplus.is_empty()
    }

    /// Returns the buffer for up to `bytes_max` more bytes: the host's own if they fit.
    fn buffer_with_capacity_for(&mut self, bytes_max: usize) -> &mut BytesMut {
        match &mut self.pending_receive {
            Some(PendingReceive::Into(buffer, _))
                if self.surplus.is_empty() && buffer.capacity() - buffer.len() >= bytes_max =>
            {
                buffer
            }
            _ => &mut self.surplus,
        }
    }

    /// Completes the host's pending receive with the buffered bytes.
    pub(super) fn give<T>(&mut self, give: impl FnOnce(Received<'_>) -> T) -> Option<T> {
        match self.pending_receive.take()? {
            PendingReceive::Lent => {
                // An idle connection holds no receive buffer.
                let lent = core::mem::take(&mut self.surplus);
                Some(give(Received::Lent(&lent)))
            }
            PendingReceive::Into(mut buffer, _) => {
                let length = self.surplus.len().min(buffer.capacity() - buffer.len());
                buffer.extend_from_slice(&self.surplus[..length]);
                self.surplus.advance(length);
                if self.surplus.is_empty() {
                    self.surplus = BytesMut::new();
                }
                Some(give(Received::Filled(buffer)))
            }
        }
    }
}
