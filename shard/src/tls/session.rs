//! An established TLS connection between the event loop and a host. Buffers received data that the host has not requested yet, and the
//! host's data that is not sent yet.

use bytes::{Buf, Bytes, BytesMut};
use rustls::Error;

use super::channel::{Channel, RECORD_BYTES, Standing, ciphertext_bytes};
use crate::event::Received;
use crate::time::Mono;

/// Maximum plaintext encrypted at a time, which matches the chunk size of a send.
const PIECE_BYTES: usize = 128 * 1024;

/// An established TLS connection.
#[derive(Debug)]
pub(super) struct Session {
    channel: Box<Channel>,
    pub(super) inbox: Inbox,
    /// The host's current send, until all of it has been sent.
    saying: Option<Saying>,
    /// Ciphertext to send before anything else.
    due: Vec<u8>,
    /// Whether a send is in flight. `sending_bytes` is its size.
    is_sending: bool,
    sending_bytes: usize,
    pub(super) end: End,
}

/// The progress of closing a session from this side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The session is open.
    Open,
    /// The host has requested a close. Its pending data has until this deadline.
    Asked(Mono),
    /// The peer is being notified and the event loop closes the connection.
    Said,
}

impl Session {
    /// Creates a session after the handshake. `plain` is data that arrived with its end, and `due` is its remaining output.
    pub(super) fn new(
        channel: Box<Channel>,
        plain: BytesMut,
        standing: Standing,
        due: Vec<u8>,
        is_sending: bool,
    ) -> Self {
        let inbox = Inbox { surplus: plain, has_ended: standing == Standing::Ended, wanted: None };
        Self { channel, inbox, saying: None, due, is_sending, sending_bytes: 0, end: End::Open }
    }

    /// Returns whether the host initiated the connection.
    pub(super) const fn has_dialled(&self) -> bool {
        self.channel.has_dialled()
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
        let standing = self.channel.receive(arrived, plain, &mut self.due)?;
        self.inbox.has_ended |= standing == Standing::Ended;
        Ok(())
    }

    /// Queues a send of the host.
    pub(super) fn say(&mut self, segments: Vec<Bytes>) {
        assert!(self.saying.is_none(), "one send at a time");
        self.saying = Some(Saying { segments, next: 0, next_bytes: 0 });
    }

    /// Returns the buffer memory that the host does not account for.
    pub(super) fn held_bytes(&self) -> usize {
        self.channel.held_bytes() + self.inbox.surplus.len() + self.due.len() + self.sending_bytes
    }

    /// Returns how many of the host's bytes would be encrypted next.
    pub(super) fn piece_bytes(&self) -> usize {
        if self.is_sending { 0 } else { self.saying.as_ref().map_or(0, Saying::piece_bytes) }
    }

    /// Returns the next ciphertext to send, if any. All of the host's data precedes `close_notify`.
    pub(super) fn poll_send(&mut self) -> Result<Option<Bytes>, Error> {
        if self.is_sending || self.end == End::Said {
            return Ok(None);
        }
        let mut out = core::mem::take(&mut self.due);
        if let Some(saying) = &mut self.saying {
            out.reserve(ciphertext_bytes(saying.piece_bytes()));
            saying.encrypt(&mut self.channel, &mut out)?;
        }
        if matches!(self.end, End::Asked(_)) && self.saying.as_ref().is_none_or(Saying::is_whole) {
            self.end = End::Said;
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
        self.saying.take_if(|saying| saying.is_whole()).map(|saying| saying.segments)
    }

    /// Ends the session after an error. Returns the host's possibly unsent segments, and the alert for the peer, if any.
    pub(super) fn fail(mut self) -> (Vec<Bytes>, Option<Bytes>) {
        let mut alert = Vec::new();
        if !self.is_sending {
            self.channel.last_words(&mut alert);
        }
        (self.into_unsent(), (!alert.is_empty()).then(|| Bytes::from(alert)))
    }

    /// Returns the host's segments that may not have been sent.
    pub(super) fn into_unsent(self) -> Vec<Bytes> {
        self.saying.map(|saying| saying.segments).unwrap_or_default()
    }
}

/// The segments of a host's send and the progress of their encryption. They are kept until the ciphertext is sent, because others own their
/// memory.
#[derive(Debug)]
struct Saying {
    segments: Vec<Bytes>,
    /// Index of the first segment that is not completely encrypted.
    next: usize,
    /// Bytes of that segment already encrypted.
    next_bytes: usize,
}

impl Saying {
    fn is_whole(&self) -> bool {
        self.next == self.segments.len()
    }

    fn piece_bytes(&self) -> usize {
        let mut bytes = 0;
        for segment in self.segments.iter().skip(self.next) {
            bytes += segment.len();
            if bytes >= self.next_bytes + PIECE_BYTES {
                return PIECE_BYTES;
            }
        }
        bytes - self.next_bytes
    }

    /// Encrypts the next chunk. Segments shorter than a record are coalesced, because each record costs the peer a step.
    fn encrypt(&mut self, channel: &mut Channel, out: &mut Vec<u8>) -> Result<(), Error> {
        let mut left = self.piece_bytes();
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
    wanted: Option<Wanted>,
}

#[derive(Debug)]
enum Wanted {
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
        assert!(self.wanted.is_none(), "one receive at a time");
        self.wanted = Some(match into {
            None => Wanted::Lent,
            Some(buffer) => {
                let before = buffer.len();
                Wanted::Into(buffer, before)
            }
        });
        self.is_ready()
    }

    /// Returns whether the host's pending receive can complete.
    pub(super) fn is_ready(&self) -> bool {
        match &self.wanted {
            None => false,
            Some(Wanted::Into(buffer, before)) if buffer.len() > *before => true,
            Some(_) => self.has_ended || !self.surplus.is_empty(),
        }
    }

    /// Returns whether no bytes are buffered.
    pub(super) fn is_empty(&self) -> bool {
        self.surplus.is_empty()
    }

    /// Returns the buffer for up to `bytes_max` more bytes: the host's own if they fit.
    fn buffer_with_capacity_for(&mut self, bytes_max: usize) -> &mut BytesMut {
        match &mut self.wanted {
            Some(Wanted::Into(buffer, _))
                if self.surplus.is_empty() && buffer.capacity() - buffer.len() >= bytes_max =>
            {
                buffer
            }
            _ => &mut self.surplus,
        }
    }

    /// Completes the host's pending receive with the buffered bytes.
    pub(super) fn give<T>(&mut self, give: impl FnOnce(Received<'_>) -> T) -> Option<T> {
        match self.wanted.take()? {
            Wanted::Lent => {
                // An idle connection holds no receive buffer.
                let lent = core::mem::take(&mut self.surplus);
                Some(give(Received::Lent(&lent)))
            }
            Wanted::Into(mut buffer, _) => {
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
