//! Appends fields to a message and records the positions of record batches that are sent without copying.

use bytes::Bytes;

use super::reader::cut;
use crate::kafka::frame::SIZE_BYTES;

/// Initial capacity, large enough to encode most responses with one allocation.
const CAPACITY: usize = 256;

/// A frame being encoded.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::kafka) struct Writer {
    bytes: Vec<u8>,
    version: i16,
    flexible: bool,
    positions: Vec<usize>,
    /// Pre-encoded chunks, each with its position in `bytes`.
    pieces: Vec<(usize, Bytes)>,
    bytes_apart: usize,
}

impl Writer {
    /// Starts a frame, reserving space for the size prefix.
    pub(in crate::kafka) fn new(version: i16) -> Self {
        Self::in_buffer(Vec::new(), version)
    }

    /// Like [`new`](Self::new), in the memory of `bytes`.
    #[inline]
    pub(in crate::kafka) fn in_buffer(mut bytes: Vec<u8>, version: i16) -> Self {
        bytes.clear();
        bytes.reserve(CAPACITY);
        bytes.extend([0; SIZE_BYTES]);
        Self { bytes, version, flexible: false, positions: Vec::new(), pieces: Vec::new(), bytes_apart: 0 }
    }

    /// Sets whether subsequent fields use the encoding of flexible versions.
    pub(in crate::kafka) fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    pub(in crate::kafka) fn version(&self) -> i16 {
        self.version
    }

    #[inline(always)]
    pub(in crate::kafka) fn put(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Appends the first `length` of `bytes`, and returns them for changes. A copy of a constant size needs no call.
    #[inline]
    pub(in crate::kafka) fn put_prefix<const N: usize>(
        &mut self,
        bytes: &[u8; N],
        length: usize,
    ) -> &mut [u8] {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        self.bytes.truncate(start + length);
        &mut self.bytes[start..]
    }

    pub(in crate::kafka) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    #[inline]
    pub(in crate::kafka) fn varint(&mut self, value: u32) {
        let mut rest = value;
        while rest >= 0x80 {
            self.bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.bytes.push(rest as u8);
    }

    /// Writes a string, truncating it if it is too long for the protocol.
    pub(in crate::kafka) fn text(&mut self, text: Option<&str>) {
        let text = text.map(cut);
        match text {
            _ if self.flexible => self.length(text.map(str::len)),
            Some(text) => self.put(&(text.len() as i16).to_be_bytes()),
            None => self.put(&(-1_i16).to_be_bytes()),
        }
        self.put(text.unwrap_or_default().as_bytes());
    }

    /// Writes the length of a byte string or an array.
    ///
    /// # Panics
    /// Panics if the length does not fit in 31 bits. No message comes close to that.
    #[inline(always)]
    pub(in crate::kafka) fn length(&mut self, length: Option<usize>) {
        let length =
            length.map(|length| i32::try_from(length).expect("messages are bounded far below 2 GiB"));
        if self.flexible {
            self.varint(length.map_or(0, |length| length.unsigned_abs() + 1));
        } else {
            self.put(&length.unwrap_or(-1).to_be_bytes());
        }
    }

    /// Records the position of `length` bytes that will be sent without copying.
    pub(in crate::kafka) fn apart(&mut self, length: usize) {
        self.positions.push(self.bytes.len());
        self.bytes_apart += length;
    }

    /// Appends bytes without copying them.
    pub(in crate::kafka) fn piece(&mut self, piece: Bytes) {
        self.bytes_apart += piece.len();
        self.pieces.push((self.bytes.len(), piece));
    }

    /// Starts the tagged fields that end every structure in a flexible version. Returns the position of their count.
    pub(in crate::kafka) fn begin_tagged_fields(&mut self) -> Option<usize> {
        self.flexible.then(|| {
            self.bytes.push(0);
            self.bytes.len() - 1
        })
    }

    /// Appends a tagged field. No structure has as many as 128, so the count at `count_at` stays one byte.
    pub(in crate::kafka) fn tagged_field(
        &mut self,
        count_at: usize,
        tag: u32,
        write: impl FnOnce(&mut Self),
    ) {
        self.bytes[count_at] += 1;
        self.varint(tag);
        let size_at = self.bytes.len();
        write(self);
        let value = self.bytes.split_off(size_at);
        self.varint(u32::try_from(value.len()).expect("messages are bounded far below 2 GiB"));
        self.put(&value);
    }

    /// Returns the bytes written so far, without the size prefix.
    pub(in crate::kafka) fn written(&self) -> &[u8] {
        &self.bytes[SIZE_BYTES..]
    }

    /// Converts the bytes written, without the size prefix, into a chunk for another message.
    pub(in crate::kafka) fn into_written(self) -> Bytes {
        Bytes::from(self.bytes).slice(SIZE_BYTES..)
    }

    /// Finishes the frame.
    ///
    /// # Panics
    /// Panics if the frame would reach 2 GiB. No message comes close to that.
    pub(in crate::kafka) fn finish(mut self) -> Encoded {
        self.write_size();
        Encoded { bytes: Bytes::from(self.bytes), positions: self.positions, pieces: self.pieces }
    }

    /// Finishes a frame of which nothing is sent separately.
    #[inline]
    pub(in crate::kafka) fn into_frame(mut self) -> Vec<u8> {
        assert_eq!(self.bytes_apart, 0, "records that are sent apart belong into this frame");
        self.write_size();
        self.bytes
    }

    fn write_size(&mut self) {
        let size = self.written().len() + self.bytes_apart;
        let size = i32::try_from(size).expect("messages are bounded far below 2 GiB");
        self.bytes[..SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
    }
}

/// An encoded frame, including its size prefix but excluding record batches declared as [`Records::Apart`](super::Records::Apart).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Encoded {
    bytes: Bytes,
    positions: Vec<usize>,
    /// Pre-encoded chunks, each with its position in `bytes`.
    pieces: Vec<(usize, Bytes)>,
}

impl Encoded {
    /// Returns the whole frame as one buffer.
    ///
    /// # Panics
    /// Panics if the message has records that are sent separately.
    pub fn into_bytes(self) -> Bytes {
        if !self.pieces.is_empty() {
            return self.into_pieces().concat().into();
        }
        assert!(self.positions.is_empty(), "records that are sent apart belong into this frame");
        self.bytes
    }

    /// Returns the frame as chunks to send in order, without copying long pre-encoded arrays.
    ///
    /// # Panics
    /// As [`into_bytes`](Self::into_bytes).
    pub fn into_pieces(self) -> Vec<Bytes> {
        assert!(self.positions.is_empty(), "records that are sent apart belong into this frame");
        let mut pieces = Vec::with_capacity(2 * self.pieces.len() + 1);
        let mut sent = 0;
        for (position, piece) in self.pieces {
            if sent < position {
                pieces.push(self.bytes.slice(sent..position));
                sent = position;
            }
            pieces.push(piece);
        }
        if sent < self.bytes.len() {
            pieces.push(self.bytes.slice(sent..));
        }
        pieces
    }

    /// Returns the frame as chunks to send in order. For each [`Records::Apart`](super::Records::Apart), in message order, `records` yields
    /// the chunks to insert there. Their total size must equal the declared size.
    pub fn weave<P>(
        self,
        records: impl IntoIterator<Item = impl IntoIterator<Item = P>>,
        piece: impl Fn(Bytes) -> P,
    ) -> Vec<P> {
        assert!(self.pieces.is_empty(), "no message has records and a long array");
        let mut pieces = Vec::with_capacity(2 * self.positions.len() + 1);
        let mut sent = 0;
        for (&position, records) in self.positions.iter().zip(records) {
            let mut records = records.into_iter().peekable();
            if records.peek().is_some() {
                pieces.push(piece(self.bytes.slice(sent..position)));
                pieces.extend(records);
                sent = position;
            }
        }
        if sent < self.bytes.len() {
            pieces.push(piece(self.bytes.slice(sent..)));
        }
        pieces
    }
}
