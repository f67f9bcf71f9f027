//! The bytes that wait for one connection. Small pieces are copied into one buffer, which is cheaper than a list of them for both this process
//! and the kernel. Large ones are sent from where they are.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

/// Pieces up to this size are copied.
const COPIED_BYTES_MAX: usize = 2 << 10;
/// The size of a buffer for copies. It is used again once all that it holds has been sent.
const BUFFER_BYTES: usize = 16 << 10;
/// Maximum number of segments per send.
const SEND_SEGMENTS_MAX: usize = 512;
/// Maximum bytes per send, unless a single segment is larger.
pub(super) const SEND_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct SendQueue {
    segments: VecDeque<Bytes>,
    /// The copies that follow the `segments`.
    open: BytesMut,
    bytes: usize,
    /// The emptied list of the last send.
    spare: Vec<Bytes>,
}

impl SendQueue {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, piece: Bytes) {
        if piece.len() <= COPIED_BYTES_MAX {
            return self.push_copy(&piece);
        }
        self.close_buffer();
        self.bytes += piece.len();
        self.segments.push_back(piece);
    }

    #[inline]
    pub(super) fn push_copy(&mut self, piece: &[u8]) {
        if self.open.capacity() - self.open.len() < piece.len() {
            self.close_buffer();
            self.open.reserve(piece.len().max(BUFFER_BYTES));
        }
        self.bytes += piece.len();
        self.open.extend_from_slice(piece);
    }

    fn close_buffer(&mut self) {
        if !self.open.is_empty() {
            self.segments.push_back(self.open.split().freeze());
        }
    }

    /// Offers `send` the bytes if they are all in the buffer, and drops as many as it returns.
    #[inline]
    pub(super) fn try_send(&mut self, send: impl FnOnce(&[u8]) -> usize) {
        if self.bytes > 0 && self.segments.is_empty() {
            let sent = send(&self.open);
            self.bytes -= sent;
            if self.bytes == 0 { self.open.clear() } else { self.open.advance(sent) }
        }
    }

    /// Takes the segments of the next send, and returns them with their size.
    #[inline]
    pub(super) fn pop_send(&mut self) -> Option<(Vec<Bytes>, usize)> {
        if self.bytes == 0 {
            return None;
        }
        if !self.segments.is_empty() {
            self.close_buffer();
        }
        let first = self.segments.pop_front().unwrap_or_else(|| self.open.split().freeze());
        let (mut bytes, mut segments) = (first.len(), core::mem::take(&mut self.spare));
        segments.push(first);
        while segments.len() < SEND_SEGMENTS_MAX
            && let Some(next) = self.segments.pop_front_if(|next| bytes + next.len() <= SEND_BYTES_MAX)
        {
            bytes += next.len();
            segments.push(next);
        }
        self.bytes -= bytes;
        Some((segments, bytes))
    }

    /// Takes back the segments of a completed send.
    pub(super) fn recycle(&mut self, mut segments: Vec<Bytes>) {
        segments.clear();
        self.spare = segments;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_all_sizes_keep_their_order_and_only_small_ones_are_copied() {
        let sizes = [0, 1, COPIED_BYTES_MAX, COPIED_BYTES_MAX + 1, 100, SEND_BYTES_MAX + 1]
            .into_iter()
            .chain([1_000; 40]);
        let pieces: Vec<Bytes> = sizes.zip(0..).map(|(size, fill)| vec![fill; size].into()).collect();
        let mut queue = SendQueue::default();
        pieces.iter().for_each(|piece| queue.push(piece.clone()));
        let sent: Vec<Bytes> =
            core::iter::from_fn(|| queue.pop_send()).flat_map(|(segments, _)| segments).collect();
        assert!(sent.concat() == pieces.concat() && queue.bytes() == 0);
        assert_eq!(
            (sent.len(), sent[1].as_ptr(), sent[3].as_ptr()),
            (7, pieces[3].as_ptr(), pieces[5].as_ptr())
        );
    }
}
