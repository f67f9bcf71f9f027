//! A vectored send that is continued until its last byte has been sent.

use bytes::Bytes;
use libc::{iovec, msghdr};

use super::pacing::CHUNK_BYTES;

/// Maximum number of segments in one system call (`UIO_MAXIOV`).
const SEGMENTS_MAX: usize = 1024;

/// The segments of a send and its progress.
#[derive(Debug)]
pub(super) struct Outgoing {
    segments: Vec<Bytes>,
    /// Index of the first segment that is not completely sent.
    next: usize,
    /// Bytes of that segment already sent.
    next_bytes: usize,
    gather: Option<Box<Gather>>,
}

/// The message header and iovecs that the kernel reads. Boxed because they must not move while a send is in flight.
struct Gather {
    message: msghdr,
    vectors: Vec<iovec>,
}

/// The data for one send call.
pub(super) enum Piece<'outgoing> {
    One(&'outgoing [u8]),
    /// Points to the segments and their iovec list, which stay in place until the next chunk is requested.
    Several(&'outgoing msghdr),
}

impl Outgoing {
    /// # Panics
    /// Panics if there are no segments or a segment is empty.
    #[inline]
    pub(super) fn whole(segments: Vec<Bytes>) -> Self {
        assert!(!segments.is_empty(), "a send has at least one segment");
        assert!(segments.iter().all(|segment| !segment.is_empty()), "no segment of a send is empty");
        Self { segments, next: 0, next_bytes: 0, gather: None }
    }

    /// Records that `sent` more bytes were sent. Returns whether the send is complete.
    #[inline]
    pub(super) fn advance(&mut self, sent: usize) -> bool {
        let mut left = sent;
        while left > 0 {
            let segment_left = self.segments[self.next].len() - self.next_bytes;
            if left < segment_left {
                self.next_bytes += left;
                return false;
            }
            left -= segment_left;
            self.next += 1;
            self.next_bytes = 0;
        }
        self.next == self.segments.len()
    }

    /// Returns all segments, whether sent or not.
    #[inline]
    pub(super) fn into_segments(self) -> Vec<Bytes> {
        self.segments
    }

    /// Returns the number of bytes that the next call sends.
    #[inline]
    pub(super) fn piece_bytes(&self) -> usize {
        let mut bytes = self.segments[self.next].len() - self.next_bytes;
        for segment in self.segments[self.next + 1..].iter().take(SEGMENTS_MAX - 1) {
            if bytes >= CHUNK_BYTES {
                break;
            }
            bytes += segment.len();
        }
        bytes.min(CHUNK_BYTES)
    }

    /// Returns the data for the next call: everything that is left, or a chunk of it.
    #[inline]
    pub(super) fn next_send(&mut self) -> Piece<'_> {
        let first = &self.segments[self.next][self.next_bytes..];
        if self.next + 1 == self.segments.len() {
            return Piece::One(&first[..first.len().min(CHUNK_BYTES)]);
        }
        let gather = self.gather.get_or_insert_with(Gather::empty);
        gather.fill(first, &self.segments[self.next + 1..]);
        Piece::Several(&gather.message)
    }
}

impl Gather {
    #[expect(unsafe_code, reason = "msghdr has private padding on some targets and no constructor")]
    fn empty() -> Box<Self> {
        // SAFETY: all fields of msghdr are integers and pointers, for which zero is a value: no address, no vectors.
        let message = unsafe { core::mem::zeroed() };
        Box::new(Self { message, vectors: Vec::new() })
    }

    fn fill(&mut self, first: &[u8], rest: &[Bytes]) {
        self.vectors.clear();
        let mut bytes = 0;
        for segment in core::iter::once(first).chain(rest.iter().map(Bytes::as_ref)).take(SEGMENTS_MAX) {
            let length = segment.len().min(CHUNK_BYTES - bytes);
            if length == 0 {
                break;
            }
            bytes += length;
            self.vectors.push(iovec { iov_base: segment.as_ptr().cast_mut().cast(), iov_len: length });
        }
        self.message.msg_iov = self.vectors.as_mut_ptr();
        self.message.msg_iovlen = self.vectors.len();
    }
}

impl core::fmt::Debug for Gather {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        out.debug_struct("Gather").field("vectors", &self.vectors.len()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_send_goes_on_where_it_stopped() {
        let segments = [&b"abc"[..], b"d", b"efgh"].map(Bytes::from_static).to_vec();
        let mut outgoing = Outgoing::whole(segments.clone());
        assert!(!outgoing.advance(2));
        assert_eq!((outgoing.next, outgoing.next_bytes), (0, 2));
        assert!(!outgoing.advance(2));
        assert_eq!((outgoing.next, outgoing.next_bytes), (2, 0));
        assert!(!outgoing.advance(3));
        assert_eq!((outgoing.next, outgoing.next_bytes), (2, 3));
        assert!(outgoing.advance(1));
        assert_eq!(outgoing.into_segments(), segments);
    }

    #[test]
    fn one_call_takes_a_bounded_number_of_segments() {
        let mut outgoing = Outgoing::whole(vec![Bytes::from_static(b"xy"); SEGMENTS_MAX + 5]);
        outgoing.advance(1);
        outgoing.next_send();
        let gather = outgoing.gather.as_ref().expect("many segments are gathered");
        assert_eq!(gather.vectors.len(), SEGMENTS_MAX);
        assert_eq!(gather.vectors[0].iov_len, 1);
        assert_eq!(gather.vectors[1].iov_len, 2);
    }

    #[test]
    #[should_panic(expected = "no segment of a send is empty")]
    fn an_empty_segment_is_a_bug() {
        Outgoing::whole(vec![Bytes::from_static(b"x"), Bytes::new()]);
    }
}
